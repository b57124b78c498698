//! Applies a change to a world in memory.
//! Guarantees the same result as reading the database after the change: the store's contract suite compares the two after each change.
//! The store checks whether the change is allowed.

use std::collections::BTreeSet;

use crate::{
    Change, Cluster, ClusterId, Expect, ForeignPort, Node, Plugin, Pushed, Revision, SavedStream, World, Write,
};

impl World {
    /// Applies a change that the store has accepted, or would accept.
    pub fn apply(&mut self, change: &Change) {
        self.write_all(change);
    }

    /// Applies a change. Returns a port that it has taken from another tenant.
    pub(crate) fn write_all(&mut self, change: &Change) -> Option<ForeignPort> {
        let before = change.concerns_ports().then(|| self.clone());
        for write in &change.writes {
            self.write(write);
        }
        self.generation += u64::from(change.changes_what_nodes_host());
        self.settle_ports(&before?)
    }

    fn write(&mut self, write: &Write) {
        /// Returns a row with the revision that the store gives it.
        macro_rules! revised {
            ($row:expr, $expect:expr) => {{
                let mut row = $row.clone();
                row.revision = revision_after(*$expect);
                row
            }};
        }
        match write {
            Write::PutTenant(row, expect) => self.tenants.put(revised!(row, expect), |row| row.id),
            Write::DeleteTenant(id, _) => {
                self.plugins.delete(|row| row.tenant == *id);
                self.tenants.delete(|row| row.id == *id);
            }
            Write::PutCluster(row, expect) => self.put_cluster(revised!(row, expect)),
            Write::PutSlotsCrossed(id, at) => {
                let cross = |row: &mut Cluster| row.slots_crossed_at = Some(*at);
                self.clusters.update(*id, |row| row.id, cross);
            }
            Write::DeleteCluster(id, _) => self.delete_cluster(*id),
            Write::PutShard(row, expect) => self
                .shards
                .put(revised!(row, expect), |row| (row.cluster, row.name.clone())),
            Write::DeleteShard(id, _) => {
                let stream = self.shard(*id).map(|row| row.stream);
                self.saved.delete(|row| Some(row.stream) == stream);
                self.shards.delete(|row| row.id == *id);
            }
            Write::PutReplica(row, expect) => {
                self.replicas.delete(|other| row.displaces(other));
                self.replicas.put(revised!(row, expect), |row| (row.shard, row.node))
            }
            Write::DeleteReplica(shard, node, _) => {
                self.replicas.delete(|row| (row.shard, row.node) == (*shard, *node))
            }
            Write::RestPort(row) => self.rest_port(row.clone()),
            Write::FreePorts(rows) => self.free_ports(rows),
            Write::AgePorts(now) => self.age_ports(*now),
            &Write::AddPlugin(Plugin { id, tenant, bytes, .. }, _) => {
                self.plugins.put(Pushed { id, tenant, bytes }, |row| row.id)
            }
            Write::DeletePlugin(id) => self.plugins.delete(|row| row.id == *id),
            Write::PutAttachment(row, expect) => {
                let row = revised!(row, expect);
                self.attachments.put(row, |row| (row.cluster, row.name.clone()));
            }
            Write::DeleteAttachment(cluster, name, _) => {
                self.attachments
                    .delete(|row| row.cluster == *cluster && row.name == *name);
            }
            Write::PutGateway(gateway) => self.gateway = gateway.clone(),
            Write::PutNode(row, expect) => self.put_node(revised!(row, expect)),
            Write::RenewNode(id, at) => self.nodes.update(*id, |row| row.id, |row| row.seen_at = *at),
            Write::PutNodePolicy(id, policy, revision) => {
                let set = |row: &mut Node| (row.policy, row.revision) = (*policy, revision.next());
                self.nodes.update(*id, |row| row.id, set);
            }
            Write::DeleteNode(id, _) => {
                self.reports.delete(|row| row.node == *id);
                self.nodes.delete(|row| row.id == *id);
            }
            Write::PutReport(row) if self.nodes.find(row.node, |node| node.id).is_none() => {}
            Write::PutReport(row) => self.reports.put(row.clone(), |row| row.node),
            Write::PutOperation(row, _) if row.state.is_over() => self.operations.delete(|other| other.id == row.id),
            Write::PutOperation(row, expect) => self.operations.put(revised!(row, expect), |row| row.id),
            Write::PutSnapshotter(row) => self.snapshotters.put(row.clone(), |row| row.id),
            Write::PutObjectStore(name) => self.object_store = Some(name.clone()),
            Write::PutSaved(row, _) => self.saved.put(row.clone(), |row| row.stream),
            Write::PutSavedFailure(stream, failure) => {
                let known = self.saved.find(*stream, |row| row.stream).cloned();
                let row = SavedStream {
                    failure: failure.clone(),
                    ..known.unwrap_or(SavedStream::empty(*stream))
                };
                self.saved.put(row, |row| row.stream);
            }
            Write::AddRemoval(row) => self.removals.put(row.clone(), |row| row.stream),
            Write::DeleteRemoval(stream) => self.removals.delete(|row| row.stream == *stream),
            Write::PutControlPlane(row, expect) => {
                self.control_planes.put(revised!(row, expect), |row| row.name.clone())
            }
            Write::DeleteControlPlane(name, _) => self.control_planes.delete(|row| row.name == *name),
            Write::PutLoggedGeneration(generation) => self.logged_generation = self.logged_generation.max(*generation),
            Write::BeginTimeline(timeline) => self.generation = self.generation.max(timeline.first_generation()),
            Write::PutRecovery(recovery) => {
                self.recovery = *recovery;
                self.recalled.delete(|_| recovery.is_none());
            }
            Write::PutRecalled(_) if self.recovery.is_none() => {}
            Write::PutRecalled(row) => self.recalled.put(row.clone(), |row| row.node),
            Write::PutAuthority(row, expect) => self
                .authorities
                .put(revised!(row, expect), |row| (row.purpose, row.sha256)),
            Write::PutIdentity(row, expect) => self.identities.put(revised!(row, expect), |row| row.key_sha256),
            Write::PutJoinToken(row, expect) => self.join_tokens.put(revised!(row, expect), |row| row.id),
            Write::PutProcess(row) => self.processes.put(row.clone(), |row| row.name.clone()),
            Write::PutSweep(row, expect) => self.sweep = Some(revised!(row, expect)),
            // Rows that are not part of the world.
            Write::ExpectGeneration(_)
            | Write::ExpectLeader(_)
            | Write::PutApiKey(..)
            | Write::RevokeApiKey(..)
            | Write::AddSignIn(_)
            | Write::DeleteSignIn(_)
            | Write::PutFailover(_)
            | Write::AddEvent(_)
            | Write::AddPluginLog(..)
            | Write::PutAudit(_)
            | Write::Remember(_)
            | Write::PutUsage(..)
            | Write::AddUsage(_) => {}
        }
    }

    /// Keeps the columns that an update does not change.
    fn put_cluster(&mut self, mut row: Cluster) {
        if let Some(known) = self.clusters.find(row.id, |row| row.id) {
            (row.port, row.slots_crossed_at) = (known.port, known.slots_crossed_at);
        }
        self.clusters.put(row, |row| row.id);
    }

    /// Never moves the lease back.
    fn put_node(&mut self, mut row: Node) {
        if let Some(known) = self.nodes.find(row.id, |row| row.id).cloned() {
            row.seen_at = row.seen_at.max(known.seen_at);
            if known.host != row.host {
                self.copy_resting_ports(&known, &row.host);
            }
        }
        self.nodes.put(row, |row| row.id);
    }

    fn delete_cluster(&mut self, id: ClusterId) {
        let (shards, streams): (BTreeSet<_>, BTreeSet<_>) =
            self.all_shards_of(id).map(|row| (row.id, row.stream)).unzip();
        self.replicas.delete(|row| shards.contains(&row.shard));
        self.saved.delete(|row| streams.contains(&row.stream));
        self.shards.delete(|row| row.cluster == id);
        self.attachments.delete(|row| row.cluster == id);
        self.clusters.delete(|row| row.id == id);
    }
}

const fn revision_after(expect: Expect) -> Revision {
    match expect {
        Expect::Absent => Revision::FIRST,
        Expect::Revision(before) => before.next(),
    }
}
