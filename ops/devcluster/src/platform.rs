//! A whole platform on loopback, in one folder: log nodes, a control plane, data nodes and a snapshotter.

use std::path::Path;
use std::sync::Arc;

use anyhow::Result;

use crate::{
    Authority, ControlNode, ControlNodeOptions, DataNodes, DataNodesOptions, LogNodes, LogNodesOptions, SnapshotNode,
    SnapshotNodeOptions,
};

/// Options of a platform.
#[derive(Debug, Clone)]
pub struct PlatformOptions {
    /// Log nodes. They have the CA of the folder.
    pub log: LogNodesOptions,
    /// Control plane.
    pub control: ControlNodeOptions,
    /// Data nodes. The control plane assigns their replicas.
    pub data: DataNodesOptions,
    /// Snapshotter.
    pub snapshot: SnapshotNodeOptions,
}

impl PlatformOptions {
    /// Creates default options. `binary` is the path of `tenure`.
    pub fn new(binary: &Path, folder: &Path) -> Self {
        let data = DataNodesOptions::new(binary, folder);
        Self {
            log: LogNodesOptions::new(binary, folder),
            control: ControlNodeOptions::new(binary, folder),
            snapshot: SnapshotNodeOptions::new(binary, folder, data.snapshots.clone()),
            data,
        }
    }
}

/// Processes of a platform, running or not.
#[derive(Debug)]
pub struct Platform {
    // Dropped in this order.
    /// Snapshotter.
    pub snapshot: SnapshotNode,
    /// Data nodes.
    pub data: DataNodes,
    /// Control plane.
    pub control: ControlNode,
    /// Log nodes.
    pub log: LogNodes,
}

impl Platform {
    /// Writes all files that the processes need, without starting them.
    pub async fn prepare(mut options: PlatformOptions) -> Result<Self> {
        options.log.authority = Some(Arc::new(Authority::kept_in(&options.log.folder)?));
        let mut log = LogNodes::prepare(options.log).await?;
        options.control.snapshots = Some(options.snapshot.snapshots.clone());
        let control = ControlNode::prepare(options.control, &log).await?;
        log.set_control(control.nodes_port())?;
        options.data.control = Some(control.nodes_port());
        Ok(Self {
            snapshot: SnapshotNode::prepare(options.snapshot, &log, control.nodes_port()).await?,
            data: DataNodes::prepare(options.data, &log).await?,
            control,
            log,
        })
    }

    /// Starts the log and the control plane, and waits until they serve.
    pub async fn start_control(&mut self) -> Result<()> {
        // All at once, because a new quorum needs all of its nodes.
        self.log.launch_all()?;
        self.control.launch_all()?;
        tokio::try_join!(self.log.wait_all_ready(), self.control.wait_all_ready())?;
        Ok(())
    }
}
