//! Workflow that follows the creation of a cluster until every shard has a primary and every replica follows.

use serde::{Deserialize, Serialize};
use tenure_control_model::{Beginning, Change, Cluster, ClusterState, Shard, Write};

use crate::snapshots::{final_failure, obstacle};
use crate::view::View;
use crate::waits::{ROLLOUT_TIMEOUT, loaded, not_following, not_loaded, not_started};
use crate::workflow::{Progress, Run, Workflow};

const PLACE: &str = "place shards";
/// Left out for a cluster that begins without data.
pub(super) const RESTORE: &str = "restore data";
const START: &str = "start replicas";
const ELECT: &str = "elect primaries";

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CreateCluster {}

impl Workflow for CreateCluster {
    const KIND: &'static str = "create-cluster";
    const STEPS: &'static [&'static str] = &[PLACE, RESTORE, START, ELECT];

    fn advance(&self, run: &mut Run<'_>) -> Progress {
        let Some(cluster) = run.cluster() else {
            return Progress::failed("superseded", "the cluster was deleted");
        };
        let progress = progress(run.view, cluster);
        if matches!(progress, Progress::Done(_)) {
            // The cluster shows a plugin that takes longer, and the nodes keep trying.
            let mut members = run
                .view
                .members_of_cluster(cluster.id)
                .filter(|_| !run.is_late(ROLLOUT_TIMEOUT));
            if let Some(waiting) = members.find_map(|replica| not_loaded(run.view, cluster, replica)) {
                return Progress::At(ELECT, waiting);
            }
            run.write(Write::cluster(Cluster {
                state: ClusterState::Active,
                ..cluster.clone()
            }));
            run.event("cluster-active", format!("cluster {} is active", cluster.name));
        }
        progress
    }

    fn cancel(&self, _: &View) -> Result<Change, &'static str> {
        Err("delete the cluster instead")
    }
}

fn progress(view: &View, cluster: &Cluster) -> Progress {
    if cluster.spec.tls && cluster.certificate.is_none() {
        return Progress::At(PLACE, "the cluster's certificate is being issued".to_owned());
    }
    if let Some(progress) = restoring(view, cluster) {
        return progress;
    }
    let shards = || view.shards_of(cluster.id);
    let members = || view.members_of_cluster(cluster.id);
    if let Some(waiting) = members().find_map(|replica| not_started(view, cluster, replica)) {
        return Progress::At(START, waiting);
    }
    if let Some(shard) = shards().find(|shard| !view.is_served(shard) && !view.is_asleep(shard)) {
        let nodes = view.members_of(shard.id).map(|replica| replica.node);
        let loaded = loaded(view, shard, nodes);
        return Progress::At(
            ELECT,
            format!("shard {} has no primary that answers yet{loaded}", shard.name),
        );
    }
    if let Some(waiting) = members().find_map(|replica| not_following(view, replica)) {
        return Progress::At(ELECT, waiting);
    }
    Progress::Done("every shard has a primary, and every replica follows".to_owned())
}

/// Returns the progress of restoring the cluster's data. `None` if no shard is being restored.
fn restoring(view: &View, cluster: &Cluster) -> Option<Progress> {
    let is_restoring = |shard: &&Shard| matches!(shard.beginning, Beginning::Restoring(_));
    let (lacking, others): (Vec<_>, Vec<_>) = view.shards_of(cluster.id).partition(is_restoring);
    let (shard, all) = (lacking.first()?, lacking.len() + others.len());
    if let Some(reason) = lacking.iter().find_map(|shard| final_failure(view, shard)) {
        return Some(Progress::failed(
            "cannot-restore",
            format!("{reason}; delete the cluster"),
        ));
    }
    let waiting = || {
        let (name, done) = (&shard.name, others.len());
        format!("the data of shard {name} is being restored, {done} of {all} shards are done")
    };
    Some(Progress::At(
        RESTORE,
        obstacle(view, shard, view.now).unwrap_or_else(waiting),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Options;
    use crate::testing::{SHOP, before, drive, failure, observed, operation, refusal, report, seen, stream, world};
    use std::time::Duration;
    use tenure_control_model::{Loading, Standing};
    use tenure_control_model::{OperationState, World};

    fn creating() -> World {
        let mut world = world();
        world.clusters[SHOP].state = ClusterState::Creating;
        world.operations.push(operation(&CreateCluster {}));
        world
    }

    /// Returns the current step, and what it is waiting for.
    fn waiting_for(world: &World, observed: &crate::observed::Observed) -> (&'static str, String) {
        let options = Options::default();
        let progress = progress(&View::of(world, observed, &options), &world.clusters[SHOP]);
        let Progress::At(done, waiting) = progress else {
            panic!("nothing is waited for: {progress:?}");
        };
        (done, waiting)
    }

    #[test]
    fn the_progress_says_what_it_is_waiting_for() {
        let observed = observed();
        let mut world = creating();
        world.clusters[SHOP].spec.tls = true;
        assert_eq!(waiting_for(&world, &observed).0, PLACE);
        let mut world = creating();
        world.reports[1] = report(2, Vec::new());
        assert_eq!(
            waiting_for(&world, &observed),
            (START, "data-2 has not started shard 0001 yet".to_owned())
        );
        world.reports[1]
            .refusals
            .push(refusal(Some(stream(1)), "its port is in use"));
        let refused = "data-2 could not start shard 0001: its port is in use".to_owned();
        assert_eq!(waiting_for(&world, &observed), (START, refused));
        world.nodes[1].seen_at = before(60_000);
        let lost = "data-2, which should host shard 0001, is not responding".to_owned();
        assert_eq!(waiting_for(&world, &observed), (START, lost));
        let mut world = creating();
        world.reports[1].replicas[0] = seen(2, 1, Standing::Loading);
        assert_eq!(
            waiting_for(&world, &observed),
            (ELECT, "data-2 does not follow shard 0001 yet".to_owned())
        );
        let of_1000 = |loaded_bytes| Loading {
            loaded_bytes,
            total_bytes: 1000,
        };
        world.reports[1].replicas[0].loading = Some(of_1000(399));
        let loads = "data-2 does not follow shard 0001 yet, 30 % of its data is loaded".to_owned();
        assert_eq!(waiting_for(&world, &observed), (ELECT, loads));
        let mut silent = observed.clone();
        silent.streams.get_mut(&stream(2)).unwrap().silent = Duration::from_secs(2);
        let unserved = "shard 0002 has no primary that answers yet";
        let mut world = creating();
        assert_eq!(waiting_for(&world, &silent), (ELECT, unserved.to_owned()));
        for (report, loaded_bytes) in world.reports.iter_mut().zip([999, 250]) {
            report.replicas[1].loading = Some(of_1000(loaded_bytes));
        }
        let loads = format!("{unserved}, 90 % of its data is loaded");
        assert_eq!(
            waiting_for(&world, &silent),
            (ELECT, loads),
            "the most advanced replica counts"
        );
        world.reports[0].replicas[1].loading = None;
        assert_eq!(
            waiting_for(&world, &silent),
            (ELECT, unserved.to_owned()),
            "one replica has everything"
        );
    }

    #[test]
    fn data_is_restored_before_replicas_are_started() {
        let observed = observed();
        let mut world = creating();
        world.reports[1] = report(2, Vec::new());
        let origin = crate::testing::moment(stream(9), before(1000), None);
        world.shards[1].beginning = Beginning::Restoring(origin);
        world.shards[0].beginning = Beginning::Restored;
        let restores = "the data of shard 0002 is being restored, 1 of 2 shards are done";
        let restores = (RESTORE, restores.to_owned());
        assert_eq!(waiting_for(&world, &observed), restores);
        world.saved[1].failure = Some(failure("moments begin at noon"));
        assert_eq!(
            waiting_for(&world, &observed),
            (RESTORE, "shard 0002: moments begin at noon".to_owned())
        );
        world.snapshotters.clear();
        assert_eq!(
            waiting_for(&world, &observed),
            (RESTORE, "no snapshotter is responding".to_owned())
        );
        world.saved[1].failure.as_mut().unwrap().is_final = true;
        let options = Options::default();
        let Progress::Failed(error) = progress(&View::of(&world, &observed, &options), &world.clusters[SHOP]) else {
            panic!("it waits for a failure that is final");
        };
        assert_eq!(error.detail, "shard 0002: moments begin at noon; delete the cluster");
        world.shards[1].beginning = Beginning::Restored;
        let starts = (START, "data-2 has not started shard 0001 yet".to_owned());
        assert_eq!(waiting_for(&world, &observed), starts);
    }

    #[test]
    fn a_cluster_is_active_once_all_its_replicas_are_ready() {
        let (world, observed, options) = (creating(), observed(), Options::default());
        let plans = drive(&View::of(&world, &observed, &options));
        let [
            Write::PutOperation(operation, _),
            Write::PutCluster(cluster, _),
            Write::AddEvent(_),
        ] = &plans[0].writes[..]
        else {
            panic!("{plans:?}");
        };
        assert_eq!(operation.state, OperationState::Succeeded);
        assert_eq!(cluster.state, ClusterState::Active);
    }
}
