//! Fencing tokens of plugins, across owners whose clocks go back.

use std::time::Duration;

use tenure_engine::OwnedArgs;

use super::world::{Text, World, cluster};
use crate::plugin::FoundPlugin;
use crate::testing::attach;
use crate::testing::plugins::FakePlugin;

/// Takes a token by a command that writes nothing, and waits until its reply may leave.
pub(super) async fn token(world: &World) -> u64 {
    let mut cluster = cluster();
    cluster.plugins.push(FakePlugin::new("t", "1.0.0").layout());
    world.replica.plugins().replace(&attach(&cluster, &[]));
    let Some(FoundPlugin::Command(command)) = world.replica.plugins().find(b"T.TOKEN") else {
        panic!("no such command");
    };
    let (args, mut reply) = (OwnedArgs::from_iter(["T.TOKEN"]), Text::default());
    let hold = {
        let mut turn = world.replica.begin_turn();
        turn.run_plugin(&command, args.as_args(), None, &mut reply).unwrap();
        turn.take_hold()
    };
    assert!(!world.replica_released(hold), "the reply must wait for the log");
    world.until_released(hold).await;
    reply.text().trim_start_matches("(integer) ").parse().unwrap()
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn tokens_grow_across_owners_whose_clocks_go_back() {
    let (mut world, mut tokens) = (World::serving().await, Vec::new());
    world.clock.step_wall(Duration::from_hours(3));
    for _ in 0..3 {
        world.clock.step_wall_back(Duration::from_hours(1));
        world = world.restarted_as_primary().await;
        tokens.push(token(&world).await);
        world.write("SET k v").await;
        world.write("FLUSHALL").await;
        tokens.push(token(&world).await);
    }
    assert!(tokens.is_sorted_by(|earlier, later| earlier < later), "{tokens:?}");
}
