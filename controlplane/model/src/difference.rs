//! Difference between two worlds, as the clusters that it concerns. Either world may be the newer one.
//! Guarantees that no such cluster is missing. Reads only rows that were written between the two.

use std::collections::BTreeSet;

use tenure_types::StreamId;

use crate::{ClusterId, NodeReport, ShardId, Table, World};

impl World {
    /// Returns the clusters of both worlds whose part of the desired states may differ.
    pub fn changed_clusters(&self, other: &Self) -> BTreeSet<ClusterId> {
        let both = [self, other];
        let [own, others] = both.map(|world| {
            let hosts = Vec::from_iter(world.nodes.iter().map(|node| (node.id, &node.host)));
            (
                &world.gateway.host,
                world.gateway.shared_port,
                &world.gateway.nodes,
                hosts,
            )
        });
        if own != others {
            let all = both.into_iter().flat_map(|world| &world.clusters);
            return all.map(|cluster| cluster.id).collect();
        }
        let tenants = self.tenants.differences(&other.tenants, |row| row.id);
        let of_tenants = tenants.into_iter().flat_map(|tenant| self.clusters_of(tenant.id));
        let clusters = self.clusters.differences(&other.clusters, |row| row.id);
        let mut changed = BTreeSet::from_iter(of_tenants.chain(clusters).map(|cluster| cluster.id));
        let shards = self.shards.differences(&other.shards, |row| (row.cluster, &row.name));
        changed.extend(shards.into_iter().map(|shard| shard.cluster));
        // The cluster of a shard that this world lacks is among them already.
        let cluster_of = |shard: ShardId| Some(self.shard(shard)?.cluster);
        let replicas = self.replicas.differences(&other.replicas, |row| (row.shard, row.node));
        changed.extend(replicas.into_iter().filter_map(|replica| cluster_of(replica.shard)));
        let plugins = (self.attachments).differences(&other.attachments, |row| (row.cluster, &row.name));
        changed.extend(plugins.into_iter().map(|attachment| attachment.cluster));
        changed
    }

    /// Returns the clusters whose operations, snapshots or reported replicas differ.
    pub fn reported_clusters(&self, other: &Self) -> BTreeSet<ClusterId> {
        let saved = self.saved.differences(&other.saved, |row| row.stream);
        let mut streams = BTreeSet::from_iter(saved.into_iter().map(|saved| saved.stream));
        let nodes = BTreeSet::from_iter(self.reports.iter().chain(&other.reports).map(|report| report.node));
        for node in nodes {
            let replicas = |report: &NodeReport| report.replicas.clone();
            let [own, others] =
                [self, other].map(|world| world.last_report(node).map_or_else(Table::default, replicas));
            streams.extend(
                own.differences(&others, |seen| seen.stream)
                    .iter()
                    .map(|seen| seen.stream),
            );
        }
        let cluster_of = |stream: StreamId| Some(self.shard_of(stream)?.cluster);
        let operations = self.operations.differences(&other.operations, |row| row.id);
        let of_operations = operations.into_iter().filter_map(|operation| operation.cluster);
        streams
            .into_iter()
            .filter_map(cluster_of)
            .chain(of_operations)
            .collect()
    }
}
