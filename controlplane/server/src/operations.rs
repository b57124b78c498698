//! Operations, one file each: the request that starts it, and the workflow that carries it out.
//! Only the workflow of a failover is elsewhere, in `handover`, because moves share its steps and have to wait for it.

pub(crate) mod change_password;
pub(crate) mod create_cluster;
pub(crate) mod create_snapshots;
pub(crate) mod delete_cluster;
pub(crate) mod drain_node;
pub(crate) mod failover;
pub(crate) mod plugins;
pub(crate) mod rebalance;
pub(crate) mod reshard;
pub(crate) mod rotate_authority;
pub(crate) mod update_cluster;
pub(crate) mod upgrade;
pub(crate) mod verify_log;

use crate::handover::Failover;
use crate::workflow::Kind;

/// Workflows of all operations.
pub(crate) const WORKFLOWS: &[Kind] = &[
    Kind::of::<change_password::ChangePassword>(),
    Kind::of::<create_cluster::CreateCluster>(),
    Kind::of::<create_snapshots::CreateSnapshots>(),
    Kind::of::<delete_cluster::DeleteCluster>(),
    Kind::of::<drain_node::DrainNode>(),
    Kind::of::<drain_node::RemoveNode>(),
    Kind::of::<Failover>(),
    Kind::of::<plugins::AttachPlugin>(),
    Kind::of::<plugins::DetachPlugin>(),
    Kind::of::<rebalance::Rebalance>(),
    Kind::of::<reshard::Reshard>(),
    Kind::of::<rotate_authority::RotateAuthority>(),
    Kind::of::<update_cluster::UpdateCluster>(),
    Kind::of::<upgrade::Upgrade>(),
    Kind::of::<verify_log::VerifyLog>(),
];
