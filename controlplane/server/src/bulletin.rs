//! Bulletin: a stream of the log in which the control plane notes what must be known without it. Nothing serves data without the log.
//! Guarantees that its generation never goes back, so an older copy of the database is found out whichever nodes answer. It has the current
//! users of every cluster on a silent node, in at most about three times their size. Both lag behind the database by one round.
//!
//! ```text
//!   node of the owner   newest generation of the desired states; each new one is a fence
//!   records             `Bulletin` of `api/wire`, which data nodes read when no session renews their lease on the users
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt;
use prost::Message;
use tenure_control_model::{Cluster, ClusterId, Revision, World, Write};
use tenure_log::{
    Append, AppendVerdict, Create, Description, Draft, EngineVersion, Fence, GroupStatus, Log, StreamPoint,
    StreamStatus, Trim, Unknown,
};
use tenure_types::{Epoch, Incarnation, LeaseLength, Lsn, NodeId, Owner, StreamId, TenantId};
use tenure_wire::{USERS_LEASE, control_v1 as wire};
use tokio::time::{Instant, sleep, timeout};
use tracing::debug;

use crate::desired;
use crate::shared::{Shared, Worlds};
use crate::view::View;

const STREAM: StreamId = StreamId::BULLETIN;
/// Incarnation of the owner. A recovery of the log replaces it, and keeps the node.
const INCARNATION: Incarnation = Incarnation::new(u64::from_be_bytes(*b"bulletin")).unwrap();
/// Lease of the owner. Nobody waits for it.
const LEASE: LeaseLength = LeaseLength::from_millis(1200).unwrap();

/// Pause between two rounds: after a new generation or with work left, and otherwise.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Size from which a record takes no further cluster, in bytes.
const RECORD_BYTES: usize = 256 << 10;
/// Size of outdated records that is not worth a rewrite, in bytes.
const SLACK_BYTES: u64 = 64 << 10;

/// Reason why a round has failed. The next one tries again.
type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Knowledge of the leader about the records. Without it they are written again.
#[derive(Debug, Default)]
struct Bulletin {
    /// Nodes that need the records, each with the generation at which it was last silent. One that is back has to store that first.
    silent: BTreeMap<NodeId, u64>,
    /// Silent nodes and number of losses of the log when the records were written.
    occasion: Option<(BTreeSet<NodeId>, u64)>,
    /// Clusters in the records, each with its size in bytes.
    written: BTreeMap<ClusterId, (Revision, u64)>,
    /// End of the records that are dropped once all clusters are written again.
    outdated: Option<StreamPoint>,
}

/// Compares the database with the bulletin, and keeps that current while this process leads. Never returns.
pub(crate) async fn keep_bulletin(shared: Shared, mut world: Worlds) {
    let (mut bulletin, began) = (Bulletin::default(), Instant::now());
    let generation = |world: &Option<Arc<World>>| world.as_ref().map(|world| world.generation);
    loop {
        let known = generation(&world.borrow());
        let outcome = bulletin.round(&shared, began.elapsed()).await;
        sleep(PAUSE_MIN).await;
        match outcome {
            Ok(true) => drop(timeout(PAUSE_MAX, world.wait_for(|world| generation(world) != known)).await),
            Ok(false) => {}
            // `tenure status` reports a log or a database that does not answer.
            Err(error) => debug!(%error, "the bulletin is not current"),
        }
    }
}

impl Bulletin {
    /// Runs a round. Returns whether nothing is left to do.
    async fn round(&mut self, shared: &Shared, watching_for: Duration) -> Result<bool, Failure> {
        // The log is read first: another control plane may begin and note a generation in between.
        let log = &*shared.log;
        let answer = log.describe(vec![STREAM]).next().await;
        let status = answer.ok_or(Unknown::Disconnected)?.outcome?;
        let view = shared.view(watching_for).await?;
        let current = status.and_then(|status| status.description.ownership);
        let noted = current.map_or(0, |current| current.owner.node.get());
        if noted > view.generation.max(view.logged_generation) {
            shared.store.apply(Write::PutLoggedGeneration(noted).into()).await?;
            shared.wake.notify_one();
        }
        let is_behind = noted > view.generation;
        shared.awaits_bulletin.store(is_behind, Ordering::Relaxed);
        if is_behind || view.is_behind() || view.leader().is_none_or(|leader| leader.process != shared.process) {
            *self = Self::default();
            return Ok(true);
        }
        let Some(status) = status else {
            log.create(Create::new(STREAM, TenantId::new(0))).await?;
            return Ok(false);
        };
        let owner = Owner::new(NodeId::new(view.generation), INCARNATION);
        let mut epoch = current.map_or(Epoch::NONE, |current| current.epoch);
        if current.is_none_or(|current| current.owner != owner) {
            let fence = Fence::by_control_plane(STREAM, epoch, owner, LEASE);
            epoch = log.fence(fence).await?.epoch;
        }
        // After a start all nodes are silent. The rest of a full disk is for elections.
        let mut groups = view.observed.log.iter().flat_map(|log| &log.groups);
        if watching_for < view.options.node_lease || groups.any(GroupStatus::are_disks_full) {
            return Ok(true);
        }
        self.write_users(log, &view, &status, epoch).await
    }

    /// Appends one record, or trims. Returns whether nothing is left to do.
    async fn write_users(
        &mut self,
        log: &dyn Log,
        view: &View,
        status: &StreamStatus,
        epoch: Epoch,
    ) -> Result<bool, Failure> {
        let Description { tail, chain, .. } = status.description;
        let end = tail.map(|lsn| StreamPoint { lsn, chain });
        let (mut clusters, mut added, mut bytes) = (Vec::new(), Vec::new(), 0);
        for cluster in self.unwritten(view, status, end) {
            let users = desired::users(view, cluster);
            bytes += users.encoded_len();
            added.push((cluster.id, (cluster.revision, users.encoded_len() as u64)));
            clusters.push(users);
            if bytes >= RECORD_BYTES {
                break;
            }
        }
        // The last record can't be trimmed, so an empty one may have to follow it.
        if !clusters.is_empty() || end.is_some() && self.outdated == end {
            let generation = view.generation;
            let draft = Draft {
                epoch,
                incarnation: INCARNATION,
                written_at: view.now,
                engine_version: EngineVersion::new(1),
                payload: wire::Bulletin { generation, clusters }.encode_to_vec().into(),
            };
            let append = Append {
                stream: STREAM,
                epoch,
                incarnation: INCARNATION,
                under_lease: false,
                prev_lsn: tail,
                records: vec![draft.close(Lsn::after(tail).ok_or("no positions are left")?, chain)],
            };
            if let AppendVerdict::Fenced(fenced) = log.append(append).await?.verdict {
                return Err(fenced.to_string().into());
            }
            self.written.extend(added);
            return Ok(false);
        }
        if let Some((second_newest, newest)) = self.outdated.zip(end) {
            let trim = Trim {
                stream: STREAM,
                upto: second_newest.lsn,
                newest,
                second_newest,
                archived: None,
            };
            // Another leader may have written meanwhile.
            log.trim(trim).await.inspect_err(|_| self.occasion = None)?;
            self.outdated = None;
            return Ok(false);
        }
        Ok(true)
    }

    /// Returns the clusters that the records lack. Begins a rewrite after `end` if one is due.
    fn unwritten<'v>(&mut self, view: &'v View, status: &StreamStatus, end: Option<StreamPoint>) -> Vec<&'v Cluster> {
        let nodes = view.nodes.iter().map(|node| node.id);
        let stored = |node| view.last_report(node).map_or(0, |report| report.generation);
        // A new leader doesn't know for which nodes the records were written.
        let unknown = (self.occasion.is_none() && end.is_some()).then_some(&view.generation);
        let missed = |node| match view.is_alive(node) {
            true => Some((
                node,
                *self
                    .silent
                    .get(&node)
                    .or(unknown)
                    .filter(|missed| stored(node) < **missed)?,
            )),
            false => Some((node, view.generation)),
        };
        self.silent = nodes.filter_map(missed).collect();
        let silent = BTreeSet::from_iter(self.silent.keys().copied());
        let wanted = BTreeSet::from_iter(silent.iter().flat_map(|node| hosted_by(view, *node)));
        self.written.retain(|id, _| wanted.contains(id));
        let needed_bytes: u64 = self.written.values().map(|(_, bytes)| bytes).sum();
        let is_bloated = self.outdated.is_none() && status.retained_bytes > 2 * needed_bytes + SLACK_BYTES;
        let occasion = Some((silent, status.description.losses()));
        if is_bloated || self.occasion != occasion {
            (self.occasion, self.outdated) = (occasion, end);
            self.written.clear();
        }
        // A rewrite takes each cluster once, or constant changes would keep it from its trim.
        let is_due = |cluster: &&Cluster| match self.written.get(&cluster.id) {
            Some((revision, _)) => self.outdated.is_none() && *revision != cluster.revision,
            None => true,
        };
        wanted
            .iter()
            .filter_map(|id| view.cluster(*id))
            .filter(is_due)
            .collect()
    }
}

/// Returns the nodes that may serve a cluster, and are silent.
pub(crate) fn silent_hosts(view: &View, cluster: ClusterId) -> BTreeSet<NodeId> {
    let silent = view
        .nodes
        .iter()
        .map(|node| node.id)
        .filter(|node| !view.is_alive(*node));
    BTreeSet::from_iter(silent.filter(|node| hosted_by(view, *node).any(|hosted| hosted == cluster)))
}

/// Waits until the nodes that are silent now serve nobody with older users than these: the bulletin has had them for a whole lease.
/// Has no timeout.
pub(crate) async fn outlast_leases(log: Arc<dyn Log>, users: wire::ClusterUsers) {
    let mut read = None;
    while !find(&*log, &users, &mut read).await.unwrap_or(false) {
        sleep(PAUSE_MIN).await;
    }
    // The clock of a node may be slower.
    sleep(USERS_LEASE + USERS_LEASE / 100).await;
}

/// Reads the records after `read`. Returns whether one has these users or newer ones.
async fn find(log: &dyn Log, users: &wire::ClusterUsers, read: &mut Option<Lsn>) -> Result<bool, Failure> {
    let answer = log.describe(vec![STREAM]).next().await;
    let Some(StreamStatus { description, .. }) = answer.ok_or(Unknown::Disconnected)?.outcome? else {
        return Ok(false);
    };
    let is_as_new = |noted: &wire::ClusterUsers| {
        (noted.tenant, &noted.name, noted.seed) == (users.tenant, &users.name, users.seed)
            && noted.revision >= users.revision
    };
    *read = description.trim.max(*read);
    while let Some(next) = Lsn::after(*read).filter(|_| *read < description.tail) {
        let batch = timeout(PAUSE_MAX, log.tail(STREAM, next).next()).await?;
        for (lsn, record) in batch.ok_or(Unknown::Disconnected)??.numbered() {
            *read = Some(lsn);
            if wire::Bulletin::decode(&*record.payload)?.clusters.iter().any(is_as_new) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Returns the clusters that a node may serve. One that is cut off does not learn that its replicas were replaced.
fn hosted_by(world: &World, node: NodeId) -> impl Iterator<Item = ClusterId> {
    let placed = world.all_replicas_on(node).map(|replica| world.shard(replica.shard));
    let reported = world.last_report(node).into_iter().flat_map(|report| &report.replicas);
    let shards = placed.chain(reported.map(|seen| world.shard_of(seen.stream)));
    shards.flatten().map(|shard| shard.cluster)
}

#[cfg(test)]
pub(crate) mod tests {
    use tenure_control_model::{ControlPlane, Expect};
    use tenure_types::User;

    use super::*;
    use crate::testing::{SHOP, TestDatabase, report, world};

    async fn leader() -> TestDatabase {
        let database = TestDatabase::new(&world()).await;
        lead(&database.shared).await;
        database
    }

    /// Makes this process the leader, and brings the bulletin up to date.
    pub(crate) async fn write_bulletin(shared: &Shared) {
        lead(shared).await;
        settle(&mut Bulletin::default(), shared).await;
    }

    async fn lead(shared: &Shared) {
        let row = ControlPlane {
            name: "one".to_owned(),
            process: shared.process,
            leads: true,
            host: String::new(),
            metrics: None,
            seen_at: shared.now(),
            revision: Revision::FIRST,
        };
        let put = Write::PutControlPlane(row, Expect::Absent);
        shared.store.apply(put.into()).await.unwrap();
    }

    async fn settle(bulletin: &mut Bulletin, shared: &Shared) -> StreamStatus {
        while !bulletin.round(shared, Duration::MAX).await.unwrap() {}
        let answer = shared.log.describe(vec![STREAM]).next().await.unwrap();
        answer.outcome.unwrap().unwrap()
    }

    async fn set_user(shared: &Shared, name: &str) {
        let mut cluster = shared.store.world().await.unwrap().clusters[SHOP].clone();
        cluster.users = vec![User::new(name, None); 100];
        shared.store.apply(Write::cluster(cluster).into()).await.unwrap();
    }

    #[tokio::test]
    async fn an_older_copy_is_found_out_by_the_log_alone_and_writes_nothing_to_it() {
        let (newest, mut older) = (leader().await, leader().await);
        older.shared.log = Arc::clone(&newest.shared.log);
        set_user(&newest.shared, "ann").await;
        let noted = settle(&mut Bulletin::default(), &newest.shared).await;
        assert!(!older.shared.store.world().await.unwrap().is_behind());
        assert_eq!(settle(&mut Bulletin::default(), &older.shared).await, noted);
        assert!(older.shared.store.world().await.unwrap().is_behind());
        assert!(!newest.shared.store.world().await.unwrap().is_behind());
    }

    #[tokio::test]
    async fn the_leases_of_silent_nodes_are_outlasted_only_from_a_record_that_has_the_change() {
        let (database, mut bulletin) = (leader().await, Bulletin::default());
        let (shared, log) = (&database.shared, &database.shared.log);
        database.clock.advance(2 * shared.options.node_lease);
        settle(&mut bulletin, shared).await;
        set_user(shared, "ann").await;
        let world = shared.store.world().await.unwrap();
        let (users, mut read) = (desired::users(&world, &world.clusters[SHOP]), None);
        assert!(!find(&**log, &users, &mut read).await.unwrap());
        settle(&mut bulletin, shared).await;
        assert!(find(&**log, &users, &mut read).await.unwrap());

        tokio::time::pause();
        let outlasting = || outlast_leases(Arc::clone(log), users.clone());
        assert!(timeout(USERS_LEASE, outlasting()).await.is_err());
        assert!(timeout(2 * USERS_LEASE, outlasting()).await.is_ok());
    }

    #[tokio::test]
    async fn the_records_have_the_newest_users_in_bounded_space_and_only_while_a_node_lacks_them() {
        let (database, mut bulletin) = (leader().await, Bulletin::default());
        let shared = &database.shared;
        assert_eq!(settle(&mut bulletin, shared).await.description.tail, None);
        database.clock.advance(2 * shared.options.node_lease);
        for name in (0..60).map(|number| format!("user-{number}")) {
            set_user(shared, &name).await;
            let status = settle(&mut bulletin, shared).await;
            assert!(status.retained_bytes < 2 * SLACK_BYTES, "{status:?}");
            let last = shared.log.tail(STREAM, status.description.tail.unwrap()).next().await;
            let last = wire::Bulletin::decode(&*last.unwrap().unwrap().records[0].payload).unwrap();
            assert!(last.clusters[0].users.contains(&name));
        }
        for node in &shared.store.world().await.unwrap().nodes {
            let renewal = Write::RenewNode(node.id, shared.now());
            shared.store.apply(renewal.into()).await.unwrap();
        }
        let is_kept = settle(&mut bulletin, shared).await.retained_bytes > 100;
        assert!(is_kept, "the nodes are back, but have not stored the users yet");
        bulletin = Bulletin::default();
        let is_kept = settle(&mut bulletin, shared).await.retained_bytes > 100;
        assert!(is_kept, "nor have they for a new leader");
        let world = shared.store.world().await.unwrap();
        for node in &world.nodes {
            let mut report = report(node.id.get(), Vec::new());
            report.generation = world.generation;
            shared.store.apply(Write::PutReport(report).into()).await.unwrap();
        }
        assert!(settle(&mut bulletin, shared).await.retained_bytes < 100);
    }
}
