//! Assignment of a cluster's shards to data nodes, based on their numbers only.
//! Equal numbers result in equal assignments, so a restarted cluster finds its shards on the same nodes. Primaries and
//! replicas are distributed evenly. Load, zones and movements of replicas are left to the control plane.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use tenure_server::{ReplicaLayout, ShardLayout, SlotRange};
use tenure_types::{GroupId, NodeId, StreamId};

const SLOTS: u16 = tenure_engine::SLOTS;
/// Maximum number of replicas of a shard, as in the control plane.
const REPLICAS_MAX: u16 = 5;

/// Numbers of shards, replicas and nodes. Nodes are numbered from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Placement {
    /// Number of shards.
    pub shards: u16,
    /// Number of replicas per shard, besides the primary.
    pub replicas: u16,
    /// Number of data nodes.
    pub data_nodes: u16,
}

impl Placement {
    /// Checks that the assignment is possible.
    pub fn check(&self) -> Result<()> {
        let Self {
            shards,
            replicas,
            data_nodes,
        } = *self;
        ensure!(data_nodes > 0, "a cluster needs a data node");
        ensure!(
            (1..=SLOTS).contains(&shards),
            "{SLOTS} slots cannot be divided among {shards} shards"
        );
        ensure!(
            replicas <= REPLICAS_MAX,
            "a shard has at most {REPLICAS_MAX} replicas, not {replicas}"
        );
        ensure!(
            replicas < data_nodes,
            "a primary and {replicas} replicas need {} data nodes, but there are {data_nodes}",
            replicas + 1
        );
        Ok(())
    }

    /// Returns the nodes of a shard, the primary first. `shard` counts from 0; names of shards count from 1.
    fn nodes_of(&self, shard: u16) -> impl Iterator<Item = NodeId> + use<> {
        let (shard, data_nodes) = (u64::from(shard), u64::from(self.data_nodes.max(1)));
        (0..=u64::from(self.replicas)).map(move |rank| NodeId::new((shard + rank) % data_nodes + 1))
    }

    /// Assigns all shards. Their streams are in group 0, numbered from `first_stream`. `next_port` returns an unused port
    /// of a node. It is called by shard, for the primary first.
    pub fn plan(
        &self,
        first_stream: u32,
        mut next_port: impl FnMut(NodeId) -> Option<SocketAddr>,
    ) -> Result<Vec<ShardLayout>> {
        self.check()?;
        let plan = |shard| {
            let stream = first_stream
                .checked_add(u32::from(shard))
                .context("the number of streams is too large")?;
            let replica = |node| {
                let address = next_port(node).with_context(|| format!("{node} has no port left"))?;
                Ok(ReplicaLayout {
                    node,
                    address: address.into(),
                    shares_port: false,
                })
            };
            let replicas = self.nodes_of(shard).map(replica).collect::<Result<Vec<_>>>()?;
            Ok(ShardLayout {
                name: shard_name(shard),
                stream: StreamId::new(GroupId::new(0), stream),
                slots: vec![self.slots(shard)],
                primary: replicas.first().context("a shard has a primary")?.node,
                replicas,
                give_up: None,
                begins_with_snapshot: false,
            })
        };
        (0..self.shards).map(plan).collect()
    }

    fn slots(&self, shard: u16) -> SlotRange {
        let bound = |shard: u16| {
            let bound = u32::from(shard) * u32::from(SLOTS) / u32::from(self.shards.max(1));
            u16::try_from(bound).unwrap_or(SLOTS)
        };
        SlotRange {
            first: bound(shard),
            last: bound(shard + 1).saturating_sub(1),
        }
    }
}

/// Name of a shard. The first one is `0001`.
fn shard_name(shard: u16) -> String {
    format!("{:04}", u32::from(shard) + 1)
}

#[cfg(test)]
mod tests {
    use tenure_server::ClusterLayout;
    use tenure_types::{ClusterSpec, TenantId, TenantSpec};

    use super::*;

    fn placement(shards: u16, replicas: u16, data_nodes: u16) -> Placement {
        Placement {
            shards,
            replicas,
            data_nodes,
        }
    }

    fn planned(placement: Placement) -> Vec<ShardLayout> {
        let mut addresses = (7501..).map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        placement.plan(1, |_| addresses.next()).unwrap()
    }

    #[test]
    fn shards_and_replicas_are_distributed_in_rotation() {
        let shards = planned(placement(4, 1, 3));
        let seen: Vec<_> = shards
            .iter()
            .map(|shard| {
                let replicas = shard.replicas.iter();
                let replicas: Vec<_> = replicas.map(|one| (one.node.get(), one.address.port)).collect();
                (
                    shard.name.as_str(),
                    shard.stream.to_string(),
                    shard.primary.get(),
                    replicas,
                )
            })
            .collect();
        let expected = [
            ("0001", "stream-0-1".to_owned(), 1, vec![(1, 7501), (2, 7502)]),
            ("0002", "stream-0-2".to_owned(), 2, vec![(2, 7503), (3, 7504)]),
            ("0003", "stream-0-3".to_owned(), 3, vec![(3, 7505), (1, 7506)]),
            ("0004", "stream-0-4".to_owned(), 1, vec![(1, 7507), (2, 7508)]),
        ];
        assert_eq!(seen, expected);
    }

    #[test]
    fn every_plan_is_a_valid_layout_with_slots_divided_evenly() {
        for shards in (1..40).chain([1000, SLOTS - 1, SLOTS]) {
            let shards = planned(placement(shards, 2, 3));
            let share = |shard: &ShardLayout| shard.slots[0].last - shard.slots[0].first;
            let (least, most) = (shards.iter().map(share).min(), shards.iter().map(share).max());
            assert!(most.unwrap() - least.unwrap() <= 1);
            let cluster = ClusterLayout {
                name: "demo".to_owned(),
                tenant: TenantId::new(1),
                tenant_name: "1".to_owned(),
                tenant_spec: TenantSpec::default(),
                seed: 0,
                users: tenure_server::Users::of_default(None),
                spec: ClusterSpec::default(),
                tls: None,
                shards,
                plugins: Vec::new(),
                resharding: None,
                retired: Vec::new(),
            };
            cluster.check().unwrap();
        }
    }

    #[test]
    fn impossible_placements_are_refused_with_the_reason() {
        let cases = [
            (placement(0, 1, 3), "16384 slots cannot be divided among 0 shards"),
            (
                placement(16_385, 1, 3),
                "16384 slots cannot be divided among 16385 shards",
            ),
            (placement(1, 0, 0), "a cluster needs a data node"),
            (placement(1, 6, 9), "a shard has at most 5 replicas, not 6"),
            (
                placement(1, 3, 3),
                "a primary and 3 replicas need 4 data nodes, but there are 3",
            ),
        ];
        for (placement, reason) in cases {
            assert_eq!(placement.check().unwrap_err().to_string(), reason);
            assert!(placement.plan(1, |_| None).is_err());
        }
        assert!(placement(1, 1, 3).plan(1, |_| None).is_err(), "without ports");
    }
}
