//! Reasons for which a node refuses a part of its layout. They are reported to the control plane.

use std::io;
use std::net::SocketAddr;

use tenure_tenant::UnusableCertificate;
use tenure_types::StreamId;

use crate::layout::LayoutError;
use crate::tenants::Undelivered;

/// Reason why a cluster or a replica isn't hosted.
#[derive(Debug, thiserror::Error)]
pub(super) enum HostError {
    #[error("the layout is invalid")]
    Layout(#[from] LayoutError),
    #[error(transparent)]
    Tls(#[from] UnusableCertificate),
    #[error("could not listen on {address} for shard {shard} of cluster {cluster}")]
    Port {
        cluster: String,
        shard: String,
        address: SocketAddr,
        source: io::Error,
    },
    #[error("shard {shard} of cluster {cluster} uses {stream}, which already belongs to another shard")]
    StreamTaken {
        cluster: String,
        shard: String,
        stream: StreamId,
    },
    #[error("shard {shard} of cluster {cluster} waits for the removal of its earlier replica, retrying")]
    Blocked { cluster: String, shard: String },
    #[error(transparent)]
    Tenant(#[from] Undelivered),
}
