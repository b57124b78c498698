//! Plans the rows for what data nodes know and a recovered database lacks: the inverse of `desired`.
//! Guarantees that the newest state of a cluster wins, and that a second plan from the same states is empty. Deletes a cluster's rows only
//! if the nodes have given it up, and the log has none of its streams.

use std::collections::{BTreeMap, BTreeSet};

use tenure_control_model::{
    Attachment, Beginning, Certificate, Change, Cluster, ClusterId, ClusterState, Expect, Lineage, Lock, Node,
    NodePolicy, Operation, Phase, Recovery, Removal, Replica, ReplicaState, Resharding, Revision, Shard, ShardId,
    SlotRange, Stage, Tenant, TenantKey, Write,
};
use tenure_control_store::{Store, StoreError};
use tenure_types::{Address, ClientCertificates, Epoch, NodeId, StreamId, TenantId, User, WallTime};
use tenure_wire::control_v1 as wire;

use super::States;
use crate::operations::reshard::{self, Reshard};
use crate::text::data_node;
use crate::view::{View, new_id};
use crate::workflow::{self, Progress};

/// Time for which the files of a cluster are kept whose deletion the database has missed: the longest that its tenant can have chosen.
const KEEP_MILLIS: u64 = 365 * 24 * 3600 * 1000;

/// Replicas that hold each port of each node.
type Holders<'a> = BTreeMap<(NodeId, u16), Holder<'a>>;

/// Users of a port.
struct Holder<'a> {
    is_shared: bool,
    /// Rows of the backup that have it. Empty once a newer state has claimed it.
    rows: Vec<&'a Replica>,
}

/// Comparison of the database with the states of the nodes.
pub(super) struct Adoption<'a> {
    view: &'a View,
    recovery: Recovery,
    states: &'a States,
    /// Clusters in states that are newer than the database, each from the newest one that has it, with its port. Newest first.
    clusters: Vec<(&'a wire::Cluster, Option<u16>)>,
    /// Copy of each cluster with the newest users, if those are newer than the database. A node that was cut off has them from the bulletin.
    users: BTreeMap<(u64, &'a str, u64), &'a wire::Cluster>,
    /// Things that cannot be adopted now, as messages.
    pub(super) missing: Vec<String>,
    /// The same for modules of plugins. Only their tenants lack them.
    pub(super) missing_modules: Vec<String>,
}

impl<'a> Adoption<'a> {
    pub(super) fn new(view: &'a View, recovery: Recovery, states: &'a States) -> Self {
        // A node that was away may have a cluster that was deleted since. The newest state has no route for that.
        let mut ports = BTreeMap::from_iter(states.routes().map(|route| (route.stream, route.port)));
        let clusters = states.newer(recovery).flat_map(|(_, desired)| &desired.clusters);
        let clusters = clusters.filter_map(|cluster| {
            let port = live_shards(cluster).find_map(|shard| ports.remove(&shard.stream))?;
            Some((cluster, u16::try_from(port).ok().filter(|port| *port != 0)))
        });
        let copies = states.0.iter().flat_map(|(_, desired)| {
            desired
                .clusters
                .iter()
                .map(|cluster| (desired.generation.max(cluster.users_generation), cluster))
        });
        let mut copies = Vec::from_iter(copies.filter(|(generation, _)| *generation > recovery.generation));
        copies.sort_by_key(|(generation, _)| *generation);
        Self {
            users: copies
                .into_iter()
                .map(|(_, cluster)| (identity(cluster), cluster))
                .collect(),
            view,
            recovery,
            states,
            clusters: clusters.collect(),
            missing: Vec::new(),
            missing_modules: Vec::new(),
        }
    }

    /// Plans the end of clusters that were deleted after the backup. Their names and ports may be in use again.
    pub(super) fn deletions(&mut self) -> Vec<Change> {
        let view = self.view;
        let is_given_up = |cluster: &&Cluster| match view.shards_of(cluster.id).next() {
            _ if cluster.state == ClusterState::Deleting => true,
            // A cluster that the nodes still have exists, even if a resharding has replaced its shards.
            _ if self
                .clusters
                .iter()
                .any(|(stored, _)| self.known(stored).is_some_and(|known| known.id == cluster.id)) =>
            {
                false
            }
            // Nodes learn of it only when its data is there.
            Some(first) if matches!(first.beginning, Beginning::Restoring(_)) => {
                self.is_replaced(cluster, first.stream)
            }
            first => first.is_some_and(|first| self.states.has_dropped(self.recovery, first.stream)),
        };
        let mut changes = Vec::new();
        for cluster in Vec::from_iter(view.clusters.iter().filter(is_given_up)) {
            let streams: Option<Vec<_>> = view.shards_of(cluster.id).map(|shard| view.stream(shard)).collect();
            match streams {
                Some(streams) if streams.iter().all(|seen| seen.owned.is_none()) => {
                    changes.push(deletion(view, cluster))
                }
                Some(_) => {}
                None => self.missing.push(format!(
                    "the log has not said whether {} still exists",
                    view.cluster_path(cluster)
                )),
            }
        }
        changes
    }

    /// Returns the row of a cluster. Its seed tells it from another one with the same name.
    fn known(&self, stored: &wire::Cluster) -> Option<&'a Cluster> {
        let tenant = self.view.tenant_named(&stored.tenant_name)?;
        let named = self.view.cluster_named(tenant.id, &stored.name);
        named.filter(|known| (tenant.number.get(), known.seed) == (stored.tenant, stored.seed))
    }

    /// Whether a newer cluster has the port or the name of this one, or a newer tenant that of its tenant.
    fn is_replaced(&self, cluster: &Cluster, first: StreamId) -> bool {
        let Some(tenant) = self.view.tenant(cluster.tenant) else {
            return false;
        };
        let mut others = self
            .clusters
            .iter()
            .filter(|(other, _)| other.shards.iter().all(|shard| shard.stream != first.to_bits()));
        others.any(|(other, port)| {
            let has_name = other.name == cluster.name.as_str() || other.tenant != tenant.number.get();
            port.is_some() && *port == cluster.port || other.tenant_name == tenant.name.as_str() && has_name
        })
    }

    /// Plans the rows that clusters refer to.
    pub(super) fn tenants_and_nodes(&mut self) -> Vec<Change> {
        let (view, mut changes) = (self.view, Vec::new());
        let (mut tenants, mut nodes) = (BTreeSet::new(), BTreeSet::new());
        for (cluster, _) in self.clusters.clone() {
            if tenants.insert(cluster.tenant) {
                changes.extend(self.tenant(cluster));
            }
            let unknown = live_shards(cluster)
                .chain(&cluster.retired)
                .flat_map(replicas_of)
                .filter(|(node, _)| view.node(*node).is_none());
            let unknown = unknown.filter(|(node, _)| nodes.insert(*node));
            changes.extend(
                unknown.map(|(node, address)| Write::PutNode(self.lost_node(node, address), Expect::Absent).into()),
            );
        }
        for (node, desired) in self.states.newer(self.recovery) {
            let is_closed = desired.gateway.as_ref().is_some_and(|gateway| gateway.is_closed);
            if let Some(row) = view
                .node(*node)
                .filter(|row| (row.policy == NodePolicy::Drained) != is_closed)
            {
                let (policy, word) = if is_closed {
                    (NodePolicy::Drained, "drained")
                } else {
                    (NodePolicy::Active, "undrained")
                };
                let event = adopted(view, None, format!("{} was {word} after the backup", data_node(*node)));
                let mut writes = vec![Write::PutNodePolicy(*node, policy, row.revision), event];
                let cancelled = view.holder_of(&Lock::node(*node)).filter(|_| !is_closed);
                writes.extend(cancelled.map(|drain| superseded(view, drain, "the node was undrained")));
                changes.push(Change { writes });
            }
        }
        changes
    }

    fn tenant(&self, of: &wire::Cluster) -> Option<Change> {
        let (view, spec) = (self.view, serde_json::from_str(&of.tenant_spec).unwrap_or_default());
        let named = view.tenant_named(&of.tenant_name);
        if let Some(known) = named.filter(|known| known.number.get() == of.tenant) {
            let event = adopted(
                view,
                None,
                format!("the settings of tenant {} were changed after the backup", known.name),
            );
            let write = Write::PutTenant(Tenant { spec, ..known.clone() }, Expect::Revision(known.revision));
            return (known.spec != spec).then(|| Change::from(write).with(event));
        }
        let tenant = Tenant {
            id: TenantKey::new(new_id()),
            number: TenantId::new(of.tenant),
            name: of.tenant_name.parse().ok()?,
            spec,
            created_at: self.recovery.at,
            revision: Revision::FIRST,
        };
        // One with the same name was deleted, and its keys must not open the new one.
        let mut writes = Vec::from_iter(named.map(|deleted| Write::DeleteTenant(deleted.id, deleted.revision)));
        writes.push(adopted(
            view,
            None,
            format!(
                "tenant {} was created after the backup, and needs new API keys",
                tenant.name
            ),
        ));
        writes.push(Write::PutTenant(tenant, Expect::Absent));
        Some(Change { writes })
    }

    /// Returns the row of a node that has not connected. It completes the row when it does.
    fn lost_node(&self, id: NodeId, address: Address) -> Node {
        Node {
            id,
            zone: "unknown".to_owned(),
            host: address.host,
            ports: Vec::new(),
            memory_bytes: 0,
            policy: NodePolicy::Active,
            process: 0,
            version: "unknown".to_owned(),
            engine_version: self
                .view
                .nodes
                .iter()
                .map(|node| node.engine_version)
                .max()
                .unwrap_or(1),
            metrics: None,
            registered_at: self.recovery.at,
            seen_at: self.recovery.at,
            revision: Revision::FIRST,
        }
    }

    /// Plans one change for each cluster that differs, after one that frees all ports: two shards may have swapped theirs.
    pub(super) async fn clusters(&mut self, store: &dyn Store) -> Result<Vec<Change>, StoreError> {
        let (view, mut changes) = (self.view, Vec::new());
        let mut freed = BTreeMap::new();
        let mut holders = Holders::new();
        for row in view.replicas.iter().filter(|row| !row.inherits_port) {
            let holder = Holder {
                is_shared: row.shares_port,
                rows: Vec::new(),
            };
            holders.entry((row.node, row.port)).or_insert(holder).rows.push(row);
        }
        for (stored, port) in self.clusters.clone() {
            let known = self.known(stored);
            let Some(row) = self.cluster(stored, port, known) else {
                self.missing.push(format!(
                    "the settings of {}/{} cannot be read",
                    stored.tenant_name, stored.name
                ));
                continue;
            };
            let put = Write::PutCluster(row.clone(), expect(known.map(|known| known.revision)));
            let parts = [
                (
                    "settings or users",
                    Vec::from_iter((known != Some(&row)).then_some(put)),
                ),
                ("replicas", self.shards(&row, stored, &mut holders)),
                ("operations", resumed(view, &row)),
                ("plugins", self.attachments(store, &row, stored).await?),
            ];
            let differing = Vec::from_iter(
                parts
                    .iter()
                    .filter(|(_, writes)| !writes.is_empty())
                    .map(|(part, _)| *part),
            );
            let message = match known {
                _ if differing.is_empty() => continue,
                Some(_) => format!(
                    "{} has newer {} than in the backup",
                    view.cluster_path(&row),
                    differing.join(" and ")
                ),
                None => format!(
                    "{} was created after the backup; set its tags and deletion protection again",
                    view.cluster_path(&row)
                ),
            };
            let mut writes = Vec::from_iter(parts.into_iter().flat_map(|(_, writes)| writes));
            writes.retain(|write| {
                let Write::DeleteReplica(shard, node, _) = write else {
                    return true;
                };
                freed.insert((*shard, *node), write.clone());
                false
            });
            changes.push(Change { writes }.with(adopted(view, Some(&row), message)));
        }
        if !freed.is_empty() {
            changes.insert(
                0,
                Change {
                    writes: freed.into_values().collect(),
                },
            );
        }
        // Last, because the changes above have users, too.
        if changes.is_empty() {
            changes.extend(self.users.values().filter_map(|stored| self.newer_users(stored)));
        }
        Ok(changes)
    }

    /// Plans the users of a cluster of which nothing else is newer.
    fn newer_users(&self, stored: &wire::Cluster) -> Option<Change> {
        let (known, (users, client_certificates)) = (self.known(stored)?, users_of(stored)?);
        let row = Cluster {
            users,
            client_certificates,
            ..known.clone()
        };
        let message = format!("{} has newer users than in the backup", self.view.cluster_path(known));
        (row != *known).then(|| Change::from(Write::cluster(row)).with(adopted(self.view, Some(known), message)))
    }

    fn cluster(&self, stored: &wire::Cluster, port: Option<u16>, known: Option<&Cluster>) -> Option<Cluster> {
        let spec = serde_json::from_str(&stored.spec).ok()?;
        let (users, client_certificates) = users_of(self.users.get(&identity(stored))?)?;
        let certificate = stored.tls.as_ref().and_then(|tls| {
            Some(Certificate {
                not_after: tenure_identity::Certificate::from_pem(&tls.certificate_pem)
                    .ok()?
                    .not_after,
                source: None,
                certificate_pem: tls.certificate_pem.clone(),
                key_pem: tls.key_pem.clone(),
            })
        });
        // A resharding that has already switched repeats the switch.
        let resharding = match &stored.resharding {
            Some(stored) => Some(Resharding {
                phase: if stored.is_sealing {
                    Phase::Sealing
                } else {
                    Phase::Loading
                },
                other: serde_json::from_str(&stored.spec).ok()?,
            }),
            None => None,
        };
        if let Some(known) = known {
            // An update that waits for moves goes on, unless the nodes have other settings by now.
            let (spec, held_memory_bytes) = if known.spec_of_nodes() == spec {
                (known.spec, known.held_memory_bytes)
            } else {
                (spec, None)
            };
            let certificate = known.certificate.clone().or(certificate);
            return Some(Cluster {
                spec,
                held_memory_bytes,
                resharding,
                users,
                client_certificates,
                certificate,
                ..known.clone()
            });
        }
        let tenant = self.view.tenant_named(&stored.tenant_name);
        Some(Cluster {
            id: ClusterId::new(new_id()),
            tenant: tenant.filter(|tenant| tenant.number.get() == stored.tenant)?.id,
            name: stored.name.parse().ok()?,
            state: ClusterState::Active,
            spec,
            tags: BTreeMap::new(),
            is_protected: false,
            window_from: None,
            lowered: None,
            held_memory_bytes: None,
            resharding,
            seed: stored.seed,
            users,
            client_certificates,
            certificate,
            port,
            slots_crossed_at: None,
            created_at: self.recovery.at,
            revision: Revision::FIRST,
        })
    }

    /// Plans the shards of a cluster in all stages, and the end of those that it no longer has.
    fn shards(&self, cluster: &Cluster, stored: &wire::Cluster, holders: &mut Holders<'a>) -> Vec<Write> {
        let (view, mut writes) = (self.view, Vec::new());
        let has = |row: &Shard| {
            live_shards(stored)
                .chain(&stored.retired)
                .any(|shard| shard.stream == row.stream.to_bits())
        };
        for gone in view.all_shards_of(cluster.id).filter(|row| !has(row)) {
            writes.extend(view.all_replicas_of(gone.id).map(Replica::deleted));
            writes.extend(removal(view, cluster, gone));
            writes.push(Write::DeleteShard(gone.id, gone.revision));
        }
        // Points in time before a resharding that the database missed can't be restored, so any unused depth will do.
        let unused = view
            .all_shards_of(cluster.id)
            .map(|row| row.lineage.depth + 1)
            .max()
            .unwrap_or(0);
        let depth_of = |shards: &[wire::Shard]| {
            let known = shards
                .iter()
                .find_map(|shard| view.shard_of(StreamId::from_bits(shard.stream)));
            known.map(|known| known.lineage.depth)
        };
        let depth = depth_of(&stored.shards).unwrap_or(unused);
        let children = stored
            .resharding
            .as_ref()
            .map_or(&[][..], |resharding| &resharding.children);
        let stages = [
            (&stored.shards[..], Stage::Current, depth),
            (children, Stage::Next, depth + 1),
            (
                &stored.retired,
                Stage::Retired { at: view.now },
                depth.saturating_sub(1),
            ),
        ];
        let older = BTreeSet::from_iter(stored.shards.iter().chain(&stored.retired).flat_map(replicas_of));
        for (shards, stage, depth) in stages {
            let lineage = Lineage {
                stage,
                depth,
                ..Lineage::default()
            };
            writes.extend(
                shards
                    .iter()
                    .flat_map(|shard| self.shard(cluster, shard, lineage, &older, holders)),
            );
        }
        // A replica may be deleted twice: because a child has its port, and with its own shard. Keep one deletion.
        let mut deleted = BTreeSet::new();
        writes
            .retain(|write| !matches!(write, Write::DeleteReplica(shard, node, _) if !deleted.insert((*shard, *node))));
        writes
    }

    /// Plans a shard with its replicas. `older`: the addresses that a child may have inherited.
    fn shard(
        &self,
        cluster: &Cluster,
        stored: &wire::Shard,
        lineage: Lineage,
        older: &BTreeSet<(NodeId, Address)>,
        holders: &mut Holders<'a>,
    ) -> Vec<Write> {
        let (view, stream) = (self.view, StreamId::from_bits(stored.stream));
        let known = view.shard_of(stream);
        let slots = |range: &wire::SlotRange| {
            Some(SlotRange {
                first: range.first.try_into().ok()?,
                last: range.last.try_into().ok()?,
            })
        };
        let mut row = Shard {
            id: known.map_or_else(|| ShardId::new(new_id()), |known| known.id),
            cluster: cluster.id,
            name: stored.name.clone(),
            slots: stored.slots.iter().filter_map(slots).collect(),
            stream,
            preferred: NodeId::new(stored.preferred),
            give_up: stored.give_up_epoch.map(Epoch::new),
            owned: known.and_then(|known| known.owned),
            beginning: if stored.begins_with_snapshot {
                Beginning::Restored
            } else {
                Beginning::Empty
            },
            lineage: match known {
                Some(known) if known.is_retired() => known.lineage,
                Some(known) => known.in_stage(lineage.stage).lineage,
                None => lineage,
            },
            portion_bytes_max: stored.portion_bytes_max.clone(),
            revision: known.map_or(Revision::FIRST, |known| known.revision),
        };
        row.lineage.position = stored.position;
        let has_members = !matches!(lineage.stage, Stage::Retired { .. });
        let (shard, expected) = (row.id, expect(known.map(|known| known.revision)));
        let files = match row.is_retired() {
            true => removal(view, cluster, &row).filter(|_| known.is_none_or(|known| !known.is_retired())),
            // The snapshotter would remove the files of a live shard.
            false => view.removal_of(stream).map(|_| Write::DeleteRemoval(stream)),
        };
        let mut writes = Vec::from_iter((known != Some(&row)).then_some(Write::PutShard(row, expected)));
        writes.extend(files);
        let delete = Replica::deleted;
        let mut wanted = BTreeMap::new();
        for (node, address) in replicas_of(stored) {
            let (port, member) = (address.port, stored.replicas.iter().find(|one| one.node == node.get()));
            let is_shared = member.is_some_and(|one| one.shares_port);
            let state = member
                .filter(|_| has_members)
                .map_or(ReplicaState::Retired, |_| ReplicaState::Wanted);
            if lineage.stage == Stage::Next && older.contains(&(node, address)) {
                wanted.insert(node, (port, false, true, state));
                continue;
            }
            let is_joined = is_shared && holders.get(&(node, port)).is_some_and(|holder| holder.is_shared);
            if !is_joined && let Some(holder) = holders.get_mut(&(node, port)) {
                if holder.rows.is_empty() {
                    continue;
                }
                writes.extend(holder.rows.drain(..).filter(|other| other.shard != shard).map(delete));
                holder.is_shared = is_shared;
            }
            let rows = Vec::new();
            holders.entry((node, port)).or_insert(Holder { is_shared, rows });
            wanted.insert(node, (port, is_shared, false, state));
        }
        let mut rows = BTreeMap::from_iter(view.all_replicas_of(shard).map(|row| (row.node, row)));
        for (node, (port, shares_port, inherits_port, state)) in wanted.clone() {
            let mut known = rows.remove(&node);
            writes.extend(
                known
                    .take_if(|known| (known.port, known.state) != (port, state))
                    .map(delete),
            );
            let row = Replica {
                shard,
                node,
                port,
                shares_port,
                inherits_port,
                state,
                replaces: known
                    .and_then(|known| known.replaces)
                    .filter(|old| stored.replicas.iter().any(|one| one.node == old.node.get())),
                why: known.map_or_else(
                    || "it was there when the control plane was recovered".to_owned(),
                    |known| known.why.clone(),
                ),
                since: known.map_or(view.now, |known| known.since),
                revision: known.map_or(Revision::FIRST, |known| known.revision),
            };
            let expected = expect(known.map(|known| known.revision));
            writes.extend((known != Some(&row)).then_some(Write::PutReplica(row, expected)));
        }
        writes.extend(
            rows.into_values()
                .filter(|row| row.state != ReplicaState::Leaving)
                .map(delete),
        );
        writes
    }

    async fn attachments(
        &mut self,
        store: &dyn Store,
        cluster: &Cluster,
        stored: &wire::Cluster,
    ) -> Result<Vec<Write>, StoreError> {
        let view = self.view;
        let detached = view
            .attachments_of(cluster.id)
            .filter(|row| stored.plugins.iter().all(|plugin| plugin.name != row.name));
        let mut writes =
            Vec::from_iter(detached.map(|row| Write::DeleteAttachment(row.cluster, row.name.clone(), row.revision)));
        for wire::Plugin {
            name, version, sha256, ..
        } in &stored.plugins
        {
            let (known, sha256) = (
                view.attachment(cluster.id, name),
                <[u8; 32]>::try_from(&sha256[..]).unwrap_or_default(),
            );
            if known.is_some_and(|known| known.sha256 == sha256) {
                continue;
            }
            let Some(plugin) = store.plugin_of_module(cluster.tenant, sha256).await? else {
                let path = view.cluster_path(cluster);
                self.missing_modules.push(format!(
                    "{path} runs the plugin {name}@{version}, whose module the backup lacks"
                ));
                continue;
            };
            let row = Attachment {
                cluster: cluster.id,
                name: plugin.name,
                plugin: plugin.id,
                version: plugin.version,
                sha256,
                bytes: plugin.bytes,
                evicts: plugin.evicts,
                attached_at: view.now,
                revision: Revision::FIRST,
            };
            writes.push(Write::PutAttachment(row, expect(known.map(|known| known.revision))));
        }
        Ok(writes)
    }
}

/// Returns the writes that start the operation for a resharding, if the database lacks it.
fn resumed(view: &View, cluster: &Cluster) -> Vec<Write> {
    let holder = view.holder_of(&Lock::cluster(cluster.id));
    if cluster.resharding.is_none() || holder.and_then(workflow::of::<Reshard>).is_some() {
        return Vec::new();
    }
    let ended = holder.map(|holder| superseded(view, holder, "a resharding began after the backup"));
    let started = Write::PutOperation(reshard::operation(view, cluster), Expect::Absent);
    ended.into_iter().chain([started]).collect()
}

fn deletion(view: &View, cluster: &Cluster) -> Change {
    let ended = |operation| superseded(view, operation, "the cluster is gone");
    let mut writes = Vec::from_iter(view.operations_of(cluster.id).map(ended));
    writes.extend(
        view.shards_of(cluster.id)
            .filter_map(|shard| removal(view, cluster, shard)),
    );
    let first = view
        .shards_of(cluster.id)
        .next()
        .map_or(0, |first| first.stream.to_bits());
    let message = format!(
        "{} was deleted after the backup. Its files stay in the object store for a year, from v1/streams/{first:016x} on",
        view.cluster_path(cluster)
    );
    writes.extend([
        adopted(view, Some(cluster), message),
        Write::DeleteCluster(cluster.id, cluster.revision),
    ]);
    Change { writes }
}

/// Returns the order to remove the files of a shard whose end the database has missed, unless there is one.
fn removal(view: &View, cluster: &Cluster, shard: &Shard) -> Option<Write> {
    let removal = Removal {
        stream: shard.stream,
        tenant: view.tenant(cluster.tenant)?.number,
        cluster: cluster.name.to_string(),
        shard: shard.name.clone(),
        keep_until: WallTime::from_unix_millis(view.now.as_unix_millis().saturating_add(KEEP_MILLIS)),
        stored_bytes: view.saved_of(shard.stream).map_or(0, |saved| saved.stored_bytes),
        final_snapshot: None,
    };
    view.removal_of(shard.stream)
        .is_none()
        .then_some(Write::AddRemoval(removal))
}

/// Returns the shards of a cluster that have streams. One of them has its stable address.
pub(super) fn live_shards(cluster: &wire::Cluster) -> impl Iterator<Item = &wire::Shard> {
    let children = cluster.resharding.iter().flat_map(|resharding| &resharding.children);
    cluster.shards.iter().chain(children)
}

fn superseded(view: &View, operation: &Operation, why: &str) -> Write {
    Write::operation(Progress::failed("superseded", why).of(operation, view.now))
}

fn identity(stored: &wire::Cluster) -> (u64, &str, u64) {
    (stored.tenant, &stored.name, stored.seed)
}

fn users_of(stored: &wire::Cluster) -> Option<(Vec<User>, Option<ClientCertificates>)> {
    let certificates = Some(stored.client_certificates.as_str()).filter(|json| !json.is_empty());
    let certificates = certificates.map(serde_json::from_str).transpose().ok()?;
    Some((serde_json::from_str(&stored.users).ok()?, certificates))
}

fn replicas_of(shard: &wire::Shard) -> impl Iterator<Item = (NodeId, Address)> {
    let replica = |replica: &wire::Replica| Some((NodeId::new(replica.node), replica.address.parse().ok()?));
    shard.replicas.iter().chain(&shard.retired_replicas).filter_map(replica)
}

fn expect(known: Option<Revision>) -> Expect {
    known.map_or(Expect::Absent, Expect::Revision)
}

fn adopted(view: &View, cluster: Option<&Cluster>, message: String) -> Write {
    Write::AddEvent(view.event("recovery-adopted", cluster, message))
}
