//! Creates the streams of new shards, and those of the probes. No node has the right to.
//! Guarantees that a shard that has had an owner gets no second stream: if the log has lost the first, the shard would be empty without a word.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tenure_control_model::{ClusterState, Shard};
use tenure_log::{CallError, Create, CreateRefused, Log};
use tenure_types::{StreamId, TenantId};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;
use tracing::{debug, warn};

use crate::view::View;

/// Pause before another attempt after an unknown outcome. The client of the log has retried until its own deadline.
const PAUSE: Duration = Duration::from_millis(100);

/// Pause before another attempt while the log group is full.
const PAUSE_WHILE_FULL: Duration = Duration::from_secs(10);

/// Creation of streams. Each has a task, so that a log group that is down delays no other.
#[derive(Debug, Default)]
pub(super) struct Streams {
    /// Task of each wanted stream, also after its end.
    begun: BTreeMap<StreamId, AbortHandle>,
    tasks: JoinSet<()>,
}

impl Streams {
    /// Begins to create the streams that may be missing.
    pub(super) fn act(&mut self, log: &Arc<dyn Log>, view: &View) {
        let wanted = BTreeMap::from_iter(wanted(view).map(|create| (create.stream, create)));
        let unwanted = self.begun.extract_if(.., |stream, _| !wanted.contains_key(stream));
        unwanted.for_each(|(_, task)| task.abort());
        while self.tasks.try_join_next().is_some() {}
        for (stream, wanted) in wanted {
            let spawn = || self.tasks.spawn(create(Arc::clone(log), wanted));
            self.begun.entry(stream).or_insert_with(spawn);
        }
    }
}

fn wanted(view: &View) -> impl Iterator<Item = Create> {
    let of_shard = |shard: &Shard| {
        let cluster = view.cluster(shard.cluster)?;
        let create = Create {
            stream: shard.stream,
            tenant: view.tenant(cluster.tenant)?.number,
            restore_window: view.spec_of(shard)?.restore_window_seconds > 0,
        };
        (shard.owned.is_none() && cluster.state != ClusterState::Deleting).then_some(create)
    };
    let groups = view.observed.log.iter().flat_map(|log| &log.groups);
    let probes = groups.map(|group| Create::new(StreamId::probe(group.group), TenantId::new(0)));
    view.shards_in_focus().filter_map(of_shard).chain(probes)
}

async fn create(log: Arc<dyn Log>, create: Create) {
    let stream = create.stream;
    loop {
        match log.create(create).await {
            // Replicas report a stream that was deleted, or that is of another tenant.
            Ok(()) | Err(CallError::Refused(CreateRefused::AlreadyExists { .. } | CreateRefused::Deleted)) => return,
            Err(CallError::Refused(CreateRefused::GroupFull)) => {
                warn!(%stream, "the log group has no capacity for the stream yet, retrying");
                sleep(PAUSE_WHILE_FULL).await;
            }
            Err(CallError::Unknown(unknown)) => {
                debug!(%stream, %unknown, "unknown whether the stream was created, retrying");
                sleep(PAUSE).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;
    use tenure_log::{ManualClock, MemoryLog, MemoryOptions};
    use tenure_types::GroupId;

    use super::*;
    use crate::options::Options;
    use crate::testing::{log_status, observed, stream, world};

    #[tokio::test(start_paused = true)]
    async fn probes_and_new_shards_get_their_streams_and_a_shard_that_had_an_owner_gets_none() {
        let (mut world, mut observed) = (world(), observed());
        (world.shards[0].owned, observed.log) = (None, Some(log_status(None)));
        assert!(world.shards[1].owned.is_some());
        let memory = MemoryLog::new(Arc::new(ManualClock::new()), MemoryOptions::default());
        memory.refuse_for(Duration::MAX);
        let (mut streams, log): (_, Arc<dyn Log>) = (Streams::default(), Arc::new(memory.clone()));
        streams.act(&log, &View::of(&world, &observed, &Options::default()));
        assert!(
            tokio::time::timeout(10 * PAUSE, streams.tasks.join_next())
                .await
                .is_err()
        );
        memory.refuse_for(Duration::ZERO);
        streams.tasks.join_all().await;
        for (stream, exists) in [
            (stream(1), true),
            (stream(2), false),
            (StreamId::probe(GroupId::new(0)), true),
        ] {
            let status = log.describe(vec![stream]).next().await.unwrap().outcome.unwrap();
            assert_eq!(status.is_some(), exists, "{stream}");
        }
    }
}
