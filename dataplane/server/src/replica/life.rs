//! Lifecycle of a replica: it follows until it owns the shard, owns it until it is fenced, and follows again. It sleeps instead of
//! following while its cluster is idle.
//! Ends only when the node stops, when a successor has its address, or when the stream doesn't match the image.

use std::convert::Infallible;
use std::rc::Rc;

use tenure_ownership::Standing;
use tokio::sync::watch;
use tracing::{error, info};

use super::Replica;
use super::follow::follow;
use super::freshness::watch_freshness;
use super::idle::track_use;
use super::own::{Ended, own, stopped};
use super::owner_change::wake_waiting;
use super::readers::shed_readers;
use super::renew::receive_renewals;
use super::report::error_chain;
use super::role::{Broken, Role};
use super::sleep::{end_rests, sleep_due, wake};
use super::succession::watch_switch;
use super::take_over::{create, take_over};
use crate::frontend::Change;
use crate::relay::collect_acks;

/// Runs the replica until `stop` is set.
pub(crate) async fn run_replica(replica: Rc<Replica>, stop: watch::Receiver<bool>) {
    tokio::select! {
        biased;
        () = replica.passed_on() => {}
        () = Box::pin(live(Rc::clone(&replica), stop)) => {}
    }
}

/// Runs the timers and links of the frontend, once the replica serves it. Never returns.
async fn tend_frontend(replica: &Replica) -> Infallible {
    replica.got_address().await;
    tokio::select! {
        never = Box::pin(collect_acks(replica)) => never,
        never = replica.frontend.blocked.time_out_at_deadlines() => never,
        never = replica.frontend.end_pauses() => never,
    }
}

async fn live(replica: Rc<Replica>, mut stop: watch::Receiver<bool>) {
    // Clients that reconnect right after a restart of the node can wait: the shard soon has an owner, here or elsewhere.
    replica.expect_owner_change();
    let lived = tokio::select! {
        lived = run_until_retired(&replica, stop.clone()) => lived,
        never = wake_waiting(&replica) => match never {},
        never = receive_renewals(&replica) => match never {},
        never = track_use(&replica) => match never {},
        never = Box::pin(watch_switch(&replica)) => match never {},
        never = Box::pin(watch_freshness(&replica)) => match never {},
        never = Box::pin(shed_readers(&replica)) => match never {},
        never = end_rests(&replica) => match never {},
        never = tend_frontend(&replica) => match never {},
    };
    if replica.holds_address() {
        replica.frontend.unpause();
    }
    if let Err(broken) = lived {
        let why = error_chain(&broken);
        error!(?replica, error = why, "the shard can't continue");
        replica.reporting.note_trouble(Some(why));
        replica.change_role(Role::Broken);
        // A node that has missed a whole resharding finds the stream of a retired shard deleted before it gets the new layout.
        tokio::select! {
            () = replica.retired() => replica.redirect_clients(),
            () = stopped(&mut stop) => {}
        }
    }
}

async fn run_until_retired(replica: &Rc<Replica>, mut stop: watch::Receiver<bool>) -> Result<(), Broken> {
    tokio::select! {
        // The stream of a retired shard must not be created again.
        biased;
        () = replica.retired() => replica.redirect_clients(),
        lived = run_until_broken(replica, stop.clone()) => match lived {
            // The node was away during the switch, and doesn't have the new layout yet.
            Err(broken) if broken.is_deleted() && replica.is_parent() => replica.redirect_clients(),
            lived => return lived,
        },
    }
    stopped(&mut stop).await;
    Ok(())
}

async fn run_until_broken(replica: &Rc<Replica>, mut stop: watch::Receiver<bool>) -> Result<(), Broken> {
    if !replica.sleep.began_resting.get() {
        tokio::select! {
            created = create(replica) => created?,
            () = stopped(&mut stop) => return Ok(()),
        }
    }
    loop {
        info!(?replica, incarnation = %replica.incarnation(), "following");
        let taken = tokio::select! {
            taken = follow_until_taken(replica) => taken?,
            () = stopped(&mut stop) => return Box::pin(follow_until_vacated(replica)).await,
        };
        match own(replica, taken, stop.clone()).await? {
            Ended::Stopped => return Ok(()),
            Ended::Fenced | Ended::HandedOver | Ended::Abandoned => {}
        }
    }
}

/// Keeps the data of a stopping replica current for as long as its clients read it.
async fn follow_until_vacated(replica: &Replica) -> Result<(), Broken> {
    if replica.standing() == Standing::Replica {
        tokio::select! {
            biased;
            _ = replica.vacate(Change::Stop) => {}
            followed = follow(replica) => match followed? {},
        }
    }
    Ok(())
}

/// Follows until this replica owns the shard.
async fn follow_until_taken(replica: &Replica) -> Result<super::take_over::TakenEpoch, Broken> {
    loop {
        let following = async {
            wake(replica).await;
            follow(replica).await
        };
        let takeover = tokio::select! {
            // A status that calls for sleep must neither wake the replica nor cause a takeover.
            biased;
            () = sleep_due(replica) => {
                replica.fall_asleep();
                continue;
            }
            followed = following => match followed? {},
            takeover = replica.next_takeover() => takeover,
        };
        // Nothing is read meanwhile. If the fence succeeds there is nothing to read, otherwise reading resumes here.
        replica.set_taking_over(true);
        let taken = take_over(replica, takeover).await;
        replica.set_taking_over(false);
        if let Some(taken) = taken? {
            return Ok(taken);
        }
    }
}
