//! Random commands of the whole table, with long names, large values and far offsets: the memory of a shard stays below its ceiling, a
//! refused command changes nothing, and a replica has the same data. Commands run alone, in transactions, and in scripts that ignore the limit.
//! The log is in memory and the test moves the clocks. Not covered: plugins.
//!
//! `TENURE_SEED=7 cargo test -p tenure-tenant --lib ceiling::` repeats a sequence. See [`seeds`] for longer runs.

use std::pin::pin;

use futures::FutureExt;
use tenure_compat::{Script, seeds};
use tenure_engine::Random;
use tenure_types::{ClusterSpec, EvictionPolicy};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::replay::{Sent, assert_same_data, connect, generator, pass};
use super::world::{World, run};
use crate::testing::encode;

/// Default number of sequences.
const SEQUENCES: u64 = 40;

/// Memory by which tables and expiries may pass the ceiling of a shard with so few keys, in bytes. See "Memory" in `design/isolation.md`.
const TABLES_BYTES: usize = 64 << 10;

/// Words that run the rest as a command, even if the memory is full.
const ALLOW_OOM: [&str; 3] = ["EVAL", "#!lua flags=allow-oom\nreturn redis.call(unpack(ARGV))", "0"];

#[test]
fn no_command_takes_a_shard_above_its_ceiling() {
    let (generator, mut sequences, mut refused) = (generator(), 0, 0);
    for seed in seeds(SEQUENCES).unwrap() {
        let script = String::new();
        let mut sent = Sent { seed, script };
        run(async { refused += fill(generator.sequence(seed), &mut sent).await });
        sequences += 1;
    }
    println!("{refused} commands were refused in {sequences} sequences");
    assert!(
        sequences < SEQUENCES || refused >= 5 * sequences,
        "too little was tried"
    );
}

#[test]
fn a_lower_limit_fails_no_write_while_keys_are_evicted_and_makes_a_snapshot_due() {
    run(async {
        let spec = ClusterSpec {
            eviction_policy: EvictionPolicy::AllKeysLru,
            ..ClusterSpec::default()
        };
        let world = World::serving_with_spec(spec).await;
        let replica = &world.replica;
        // Long names, so that one command can evict only a small part.
        let set = |number: usize| format!("SET {number:01000} value");
        for batch in 0..100 {
            let (_, hold) = world.commands(&Vec::from_iter((0..100).map(|number| set(batch * 100 + number))));
            world.until_released(hold).await;
        }
        let mut layout = crate::layout::ClusterLayout::clone(&replica.cluster());
        layout.spec.memory_bytes = 1 << 20;
        replica.topology().set_layout(layout.into());
        replica.apply_limits();
        assert_eq!(replica.report().snapshot_due_at, None);
        for number in 0..10 {
            world.write(&set(20_000 + number)).await;
        }
        world.until(|| replica.report().memory_bytes <= 1 << 20).await;
        assert!(replica.report().keys > 500 && replica.report().snapshot_due_at.is_some());
    });
}

impl World {
    fn request_limit(&self, bytes: Option<u64>) {
        let mut layout = crate::layout::ClusterLayout::clone(&self.replica.cluster());
        layout.lower_memory_bytes = bytes;
        self.replica.topology().set_layout(layout.into());
        self.replica.apply_limits();
    }
}

#[test]
fn an_owner_confirms_a_lower_limit_only_when_it_holds() {
    run(async {
        const LOWER: Option<u64> = Some(1 << 20);
        let primary = World::serving().await;
        let (follower, large) = (primary.follower().await, "SETRANGE large 3000000 x");
        let enforced = |world: &World| world.replica.report().limit_bytes;
        let old = enforced(&primary);
        primary.write(large).await;
        [&primary, &follower]
            .into_iter()
            .for_each(|world| world.request_limit(LOWER));
        assert_eq!(enforced(&primary), old, "the keys don't fit");
        primary.write("DEL large").await;
        primary.until(|| enforced(&primary) == LOWER).await;
        assert!(primary.command(large).0.starts_with("(error) OOM"));

        primary.stop().await;
        follower.elect().await;
        follower.until_serving().await;
        assert!(follower.command(large).0.starts_with("(error) OOM"));
        follower.request_limit(None);
        follower.write(large).await;
    });
}

#[test]
fn a_cache_confirms_a_lower_limit_only_when_its_keys_are_evicted() {
    run(async {
        let spec = ClusterSpec {
            eviction_policy: EvictionPolicy::AllKeysLru,
            ..ClusterSpec::default()
        };
        let world = World::serving_with_spec(spec).await;
        for number in 0..50 {
            world.write(&format!("SETRANGE {number} 100000 x")).await;
        }
        world.request_limit(Some(1 << 20));
        let is_confirmed = || world.replica.report().limit_bytes == Some(1 << 20);
        assert!(!is_confirmed());
        world.until(is_confirmed).await;
        assert!(world.replica.report().memory_bytes < 2 << 20);
    });
}

#[test]
fn a_shard_that_needs_more_than_its_reservation_stays_awake() {
    run(async {
        let spec = ClusterSpec {
            memory_bytes: 64 << 20,
            eviction_policy: EvictionPolicy::VolatileLru,
            sleep_after_seconds: Some(3600),
            ..ClusterSpec::default()
        };
        let world = World::serving_with_spec(spec).await;
        // The margin of a policy that evicts, filled with a key that it can't evict.
        world.write("SETRANGE large 110000000 x").await;
        assert!(world.replica.has_work_in_progress());
        world.write("DEL large").await;
        assert!(!world.replica.has_work_in_progress());
        world.write("SETRANGE large 110000000 x").await;
        world.stop().await;
        assert!(!world.is_released().await, "it would sleep after a restart");
    });
}

/// Runs a sequence. Returns the number of commands that were refused for memory.
async fn fill(actions: Vec<String>, sent: &mut Sent) -> u64 {
    let mut random = Random::new(sent.seed);
    let policies = [
        EvictionPolicy::NoEviction,
        EvictionPolicy::ALL[random.below(EvictionPolicy::ALL.len())],
    ];
    let limit_bytes = [64 << 10, 256 << 10][random.below(2)];
    let spec = ClusterSpec {
        memory_bytes: limit_bytes as u64,
        eviction_policy: policies[random.below(2)],
        ..ClusterSpec::default()
    };
    let primary = World::serving_with_spec(spec).await;
    let (replica, mut client, mut refused) = (primary.follower().await, connect(&primary, 1), 0);
    // The digest, and the number of keys and fields that were deleted without a command.
    let data = || {
        let image = &primary.replica.state.borrow().image;
        let stats = image.stats();
        (image.digest(), stats.evicted + stats.expired + stats.expired_fields)
    };
    for action in &actions {
        for words in Script::parse("random", action).unwrap().words() {
            let words = enlarge(words.to_vec(), &mut random);
            sent.script += &show(&words);
            let before = data();
            client.write_all(&encode(&words)).await.unwrap();
            let mut reply = Vec::new();
            while reply.is_empty() {
                pass(&primary, 100 * primary.replica.frontend.blocked_clients().min(1) as u64).await;
                while let Some(Ok(1..)) = pin!(client.read_buf(&mut reply)).now_or_never() {}
            }
            let bytes = primary.replica.state.borrow().image.memory_bytes();
            assert!(
                bytes <= 2 * limit_bytes + TABLES_BYTES,
                "{bytes} bytes, with a limit of {limit_bytes}"
            );
            if reply.starts_with(b"-OOM") {
                let after = data();
                assert!(
                    after.0 == before.0 || after.1 > before.1,
                    "a refused command has changed data"
                );
                refused += 1;
            }
        }
    }
    assert_same_data(&primary, &replica).await;
    refused
}

/// Makes a word of a command long, or a number large, and may wrap the command in a script.
fn enlarge(mut words: Vec<Vec<u8>>, random: &mut Random) -> Vec<Vec<u8>> {
    let name = String::from_utf8_lossy(&words[0]).into_owned();
    if words.len() > 1 && random.below(2) == 0 {
        // From 1 KiB to 512 KiB. Often the last word, which tends to be a value or a new name.
        let size = 1024 << random.below(10);
        let at = [words.len() - 1, 1 + random.below(words.len() - 1)][random.below(2)];
        if at == 2 && ["SETRANGE", "SETBIT"].contains(&name.as_str()) {
            words[at] = (8 * size).to_string().into_bytes();
        } else {
            words[at].resize(size, b'_');
        }
    }
    if !["MULTI", "EXEC", "DISCARD"].contains(&name.as_str()) && random.below(3) == 0 {
        words.splice(..0, ALLOW_OOM.map(Vec::from));
    }
    words
}

/// Returns a command as a line, with the beginning and the length of long words.
fn show(words: &[Vec<u8>]) -> String {
    let shown = words.iter().map(|word| match word.get(..80) {
        Some(start) => format!("{}…({})", start[..8].escape_ascii(), word.len()),
        None => word.escape_ascii().to_string(),
    });
    shown.collect::<Vec<_>>().join(" ") + "\n"
}
