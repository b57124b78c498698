//! Reasons that clients and the control plane get when the log or the object store fails, and sleep in that time.

use std::sync::Arc;
use std::time::Duration;

use tenure_engine::command::Flags;
use tenure_ownership::STALENESS_MAX;
use tenure_ownership::Standing;
use tenure_ownership::life::{Admit, Kind, Request, Unavailable};
use tokio::time::sleep;

use super::initial_data::{trimmed, with};
use super::store::Store;
use super::world::{World, cluster, run};

/// Returns the error that a write gets, and the name of the reported check.
fn seen(world: &World) -> (Option<Unavailable>, Option<&'static str>) {
    let refusal = match world.replica.status().admit(&Request::routed(Kind::Data, Flags::WRITE)) {
        Admit::Refuse(reason) => Some(reason),
        Admit::Run | Admit::Skip | Admit::AwaitOwner | Admit::AwaitProbe | Admit::Redirect | Admit::Close => None,
    };
    (
        refusal,
        world
            .replica
            .report()
            .failed_check
            .map(|failed| failed.check.to_parts().0),
    )
}

async fn renew_for(world: &World, seconds: u32) {
    for _ in 0..seconds {
        world.clock.advance(Duration::from_secs(1));
        world.renew().await;
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn full_disks_end_writes_at_once_whatever_credit_is_left() {
    let world = World::serving().await;
    world.write("SET expires v PX 5").await;
    world.hold_verdicts(true);
    let (_, hold) = world.command("SET k v");
    world.until_sent().await;
    world.log.fill_disks(true);
    renew_for(&world, 1).await;
    assert_eq!(world.replica.begin_turn().backlog(true), None, "no write waits");
    // This verdict grants credit.
    world.hold_verdicts(false);
    world.until_released(hold).await;
    assert_eq!(seen(&world), (Some(Unavailable::DisksFull), Some("writes")));
    assert_eq!(world.command("EXISTS k expires").0, "(integer) 1");
    world.log.fill_disks(false);
    world.renew().await;
    assert_eq!(seen(&world), (None, None));
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn no_write_is_executed_behind_one_that_hangs_in_a_log_that_answers() {
    let world = World::serving().await;
    world.hold_verdicts(true);
    let (_, hold) = world.command("SET k v");
    world.until_sent().await;
    renew_for(&world, 8).await;
    // A time without any answer doesn't count: the verdict may come right after it.
    world.clock.advance(Duration::from_secs(60));
    renew_for(&world, 8).await;
    assert_eq!(seen(&world), (None, None));
    renew_for(&world, 2).await;
    assert_eq!(seen(&world), (Some(Unavailable::NoVerdict), Some("writes")));
    world.hold_verdicts(false);
    world.until_released(hold).await;
    assert_eq!(seen(&world), (None, None));
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_lasting_lack_of_credit_and_a_stale_replica_are_reported() {
    let owner = World::with_credit(1 << 10).await;
    let follower = owner.follower().await;
    assert_eq!(
        (seen(&owner), seen(&follower).1),
        ((Some(Unavailable::NoCredit), None), None)
    );
    renew_for(&owner, 5).await;
    assert_eq!(seen(&owner).1, Some("writes"));
    follower.clock.advance(STALENESS_MAX);
    assert_eq!(seen(&follower).1, Some("reads"));
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn the_clients_of_a_replica_that_cannot_load_are_told_what_it_waits_for() {
    let (store, empty) = (Store::default(), Store::default());
    let owner = trimmed(&store).await;
    let follower = owner.follower_with(with(&empty));
    let says = async |refusal| follower.until(|| seen(&follower).0.as_ref() == Some(&refusal)).await;
    follower.cut();
    says(Unavailable::AwaitsLog).await;
    follower.heal();
    says(Unavailable::Stranded).await;
    empty.fail(true);
    says(Unavailable::AwaitsSnapshot).await;
}

#[test]
fn an_idle_shard_stays_awake_unless_it_could_wake() {
    type Fault = fn(&World, &Store);
    let faults: [(Fault, &str); 3] = [
        (|_, store| store.fail(true), "wake"),
        (|_, store| store.take_newest_from_elsewhere(), "wake"),
        (|owner, _| owner.log.fill_disks(true), "writes"),
    ];
    for (fault, check) in faults {
        run(async {
            let (store, mut layout) = (Store::default(), cluster());
            let owner = trimmed(&store).await;
            fault(&owner, &store);
            owner.renew().await;
            layout.spec.sleep_after_seconds = Some(1);
            owner.replica.topology().set_layout(Arc::new(layout));
            // The clock is paused.
            sleep(Duration::from_secs(600)).await;
            assert_eq!(
                (owner.replica.standing(), seen(&owner).1),
                (Standing::Primary, Some(check))
            );

            store.fail(false);
            store.snapshot(&owner.log);
            owner.log.fill_disks(false);
            owner.renew().await;
            sleep(Duration::from_secs(60)).await;
            assert_eq!((owner.is_released().await, seen(&owner).1), (true, None));
        });
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_replica_that_cannot_load_does_not_hide_that_by_falling_asleep() {
    let (store, empty, mut layout) = (Store::default(), Store::default(), cluster());
    let owner = trimmed(&store).await;
    let follower = owner.follower_with(with(&empty));
    follower.until_standing(Standing::Broken).await;
    owner.stop().await;
    layout.spec.sleep_after_seconds = Some(1);
    follower.replica.topology().set_layout(Arc::new(layout));
    follower.poll_and_wait().await;
    assert_eq!(seen(&follower).0, Some(Unavailable::Stranded));
    store.copy_to(&empty, 2);
    follower.until(|| follower.replica.phase().is_asleep()).await;
}
