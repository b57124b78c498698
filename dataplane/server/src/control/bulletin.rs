//! Users from the bulletin: the stream of the log in which the control plane notes them for nodes that it can't reach.
//! Guarantees that they become part of the stored desired state, and that only a whole state which is at least as new replaces them.
//! Leaves to `renewal` when the bulletin is read.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard, PoisonError};

use futures::StreamExt;
use prost::Message;
use tenure_log::{Log, Unknown};
use tenure_tenant::Batches;
use tenure_types::{Lsn, StreamId, TenantId};
use tenure_wire::USERS_LEASE;
use tenure_wire::control_v1::{Bulletin, Cluster, ClusterUsers, Desired, DesiredChange};
use tokio::time::timeout;
use tracing::{error, info};

use super::{Acceptance, DesiredFileError, Received, changes};
use crate::layout::{ClusterName, Scope};

/// Reason why a read has failed.
type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Users of clusters, each with its generation.
pub(super) type NewerUsers = BTreeMap<ClusterName, (u64, ClusterUsers)>;

/// Progress of reading the bulletin. Outlives a failure.
#[derive(Default)]
pub(super) struct Reader {
    /// Number of losses of the log, which uses lost positions again.
    losses: u64,
    read: Option<Lsn>,
    /// Users that were read before the end was reached. They may be revoked there, so they don't count yet.
    users: NewerUsers,
}

impl Received {
    /// Counts new clusters of the desired state as a change if they have other users than before.
    pub(super) fn count_user_changes(&self, before: Option<&Desired>, new: Option<&Desired>) {
        let differs = |new: &Cluster| {
            let (tenant, name) = (TenantId::new(new.tenant), new.name.clone());
            let known = before.and_then(|before| changes::cluster(before, &ClusterName { tenant, name }));
            known.is_some_and(|known| {
                (&known.users, &known.client_certificates) != (&new.users, &new.client_certificates)
            })
        };
        if new.is_some_and(|new| new.clusters.iter().any(differs)) {
            self.user_changes.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Stores those users that change something here, and has them applied, even after an error of the disk.
    pub(super) fn accept_users(&self, users: NewerUsers) -> Result<Acceptance, DesiredFileError> {
        let mut store = self.stored.lock().unwrap_or_else(PoisonError::into_inner);
        let before = self.wanted.borrow().clone().unwrap_or_default();
        self.noted(&before).extend(users.clone());
        let changed = |(name, (generation, new)): (ClusterName, (u64, ClusterUsers))| {
            let known = changes::cluster(&before, &name).filter(|known| known.seed == new.seed)?;
            let differs = (&known.users, &known.client_certificates) != (&new.users, &new.client_certificates);
            (differs && generation > before.generation.max(known.users_generation)).then(|| Cluster {
                users: new.users,
                client_certificates: new.client_certificates,
                users_generation: generation,
                ..known.clone()
            })
        };
        let clusters = Vec::from_iter(users.into_iter().filter_map(changed));
        if clusters.is_empty() {
            return Ok(Acceptance::Same);
        }
        info!(clusters = clusters.len(), "applying newer users from the log");
        let change = DesiredChange {
            after: before.generation,
            desired: Some(Desired {
                clusters,
                ..changes::part(&before, &Scope::of([], []))
            }),
            ..DesiredChange::default()
        };
        let stored = store.append(&before, &change);
        drop(before);
        self.patch(change);
        stored.map(|()| Acceptance::Newer)
    }

    /// Gives the clusters of a state or a change the users from the bulletin that are newer than it. Returns whether there are any.
    pub(super) fn keep_newer_users(&self, new: &mut Desired) -> bool {
        let before = self.wanted.borrow().clone().unwrap_or_default();
        let noted = self.noted(&before);
        for cluster in &mut new.clusters {
            let (tenant, name) = (TenantId::new(cluster.tenant), cluster.name.clone());
            let name = ClusterName { tenant, name };
            // 1. Those that are stored, which may be from before a restart.
            if let Some(known) = changes::cluster(&before, &name)
                && known.seed == cluster.seed
                && known.users_generation > new.generation
            {
                cluster.users.clone_from(&known.users);
                cluster.client_certificates.clone_from(&known.client_certificates);
                cluster.users_generation = known.users_generation;
            }
            // 2. Those that were not stored: the cluster was not here, or the node had missed both a password and its removal.
            if let Some((generation, newer)) = noted.get(&name)
                && newer.seed == cluster.seed
                && *generation > new.generation.max(cluster.users_generation)
                && (&newer.users, &newer.client_certificates) != (&cluster.users, &cluster.client_certificates)
            {
                cluster.users.clone_from(&newer.users);
                cluster.client_certificates.clone_from(&newer.client_certificates);
                cluster.users_generation = *generation;
            }
        }
        new.clusters
            .iter()
            .any(|cluster| cluster.users_generation > new.generation)
    }

    /// Returns the users from the bulletin, after dropping those that are no newer than the stored state.
    fn noted(&self, stored: &Desired) -> MutexGuard<'_, NewerUsers> {
        let mut noted = self.noted.lock().unwrap_or_else(PoisonError::into_inner);
        noted.retain(|_, (generation, _)| *generation > stored.generation);
        noted
    }
}

/// Returns the generation of the newest users from the bulletin in a desired state, or 0 without any.
pub(super) fn users_generation(wanted: &Option<Arc<Desired>>) -> u64 {
    let clusters = wanted.iter().flat_map(|desired| &desired.clusters);
    clusters.map(|cluster| cluster.users_generation).max().unwrap_or(0)
}

impl Reader {
    /// Reads to the end of the bulletin, and returns the newest users.
    pub(super) async fn read(&mut self, log: &dyn Log) -> Result<NewerUsers, Failure> {
        // A later answer renews no lease.
        let answer = timeout(USERS_LEASE, log.describe(vec![StreamId::BULLETIN]).next()).await?;
        let Some(status) = answer.ok_or(Unknown::Disconnected)?.outcome? else {
            return Ok(NewerUsers::new());
        };
        let (stream, mut batches) = (status.description, Batches::of(StreamId::BULLETIN));
        self.read = self.read.filter(|_| self.losses == stream.losses()).max(stream.trim);
        self.losses = stream.losses();
        while let Some(next) = Lsn::after(self.read).filter(|_| self.read < stream.tail) {
            for (lsn, record) in batches.reported(log, next).await?.numbered() {
                // Otherwise one record would keep every node from serving.
                let invalid =
                    |error: &prost::DecodeError| error!(%lsn, %error, "skipping an invalid record of the bulletin");
                let decoded = Bulletin::decode(&*record.payload).inspect_err(invalid);
                let Bulletin { generation, clusters } = decoded.unwrap_or_default();
                for cluster in clusters {
                    let (tenant, name) = (TenantId::new(cluster.tenant), cluster.name.clone());
                    self.users.insert(ClusterName { tenant, name }, (generation, cluster));
                }
                self.read = Some(lsn);
            }
        }
        Ok(std::mem::take(&mut self.users))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::DesiredFile;

    #[test]
    fn users_from_the_log_survive_a_restart_and_yield_only_to_a_whole_state_that_is_as_new() {
        let folder = tempfile::tempdir().unwrap();
        let start = || {
            let mut file = DesiredFile::open(folder.path()).unwrap();
            Received {
                wanted: tokio::sync::watch::Sender::new(file.take()),
                stored: file.into(),
                unapplied: Default::default(),
                user_changes: Default::default(),
                noted: Default::default(),
                refused: Default::default(),
            }
        };
        let state = |generation| Desired {
            generation,
            clusters: vec![Cluster::default()],
            gateway: None,
            is_fixed: false,
            awaited: Vec::new(),
        };
        let note = |received: &Received, generation, seed, users: &str| {
            let name = ClusterName {
                tenant: TenantId::new(0),
                name: String::new(),
            };
            let users = ClusterUsers {
                seed,
                users: users.to_owned(),
                ..ClusterUsers::default()
            };
            received.accept_users([(name, (generation, users))].into()).unwrap();
        };
        let users = |received: &Received| received.wanted.borrow().as_ref().unwrap().clusters[0].users.clone();
        let received = start();
        received.accept(state(5)).unwrap();
        note(&received, 5, 0, "no newer");
        assert_eq!(users(&received), "");
        note(&received, 9, 0, "new");
        note(&received, 8, 0, "older");
        note(&received, 10, 1, "of another cluster");

        let received = start();
        assert_eq!(received.accept(state(8)).unwrap(), Acceptance::OutOfStep);
        assert_eq!(
            received.stored.lock().unwrap().generation(),
            8,
            "all else is taken from an older state"
        );
        let change = |after, new| DesiredChange {
            after,
            desired: Some(new),
            ..DesiredChange::default()
        };
        assert_eq!(
            received.accept_change(change(8, state(9))).unwrap(),
            Acceptance::OutOfStep
        );
        assert_eq!(users(&received), "new");
        received.accept(state(9)).unwrap();
        assert_eq!(users(&received), "");

        // A password of generation 10 was removed in 11, and the node reads that first.
        note(&received, 11, 0, "");
        let mut late = state(10);
        late.clusters[0].users = "removed".to_owned();
        assert_eq!(
            received.accept_change(change(9, late.clone())).unwrap(),
            Acceptance::OutOfStep
        );
        assert_eq!(received.accept(late).unwrap(), Acceptance::OutOfStep);
        assert_eq!(users(&received), "");
    }
}
