//! Parsers of jobs: each job has its own, and none is trusted.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tenure_engine::{Effect, Image};
use tenure_log::{Delete, Log};
use tenure_types::{Clock, GroupId, StreamId};
use tenure_wire::control_v1 as wire;

use super::STREAM;
use super::origins::{beginning, moment};
use super::world::{OPTIONS, World, Writer, on_thread, order_of};
use crate::failure::{Failure, Retry};
use crate::job::{Ended, Job, grown_bytes, vouched_bytes};
use crate::objects::PIECE_BYTES;
use crate::orders::{Order, Origin};
use crate::parser::{Answer, Parser, ParserError};
use crate::scheduler::{Scheduler, Task};
use crate::{ParserMemory, StartParser};

const OTHER: StreamId = StreamId::new(GroupId::new(0), 2);

/// Limit of a parser for a shard of 1 MiB.
const SMALL_BYTES: u64 = (1 << 30) + (6 << 20);

/// Timeout of a parser that no test reaches.
const FOREVER: Duration = Duration::from_secs(3600);

/// Memory limits of the parsers that were started, and a value that each of them holds until it is killed.
type Started = Arc<Mutex<Vec<(u64, Arc<()>)>>>;

/// Returns parsers of which the first is this function.
fn parsers(first: impl FnOnce(UnixStream) + Send + 'static) -> (StartParser, Started) {
    let (first, started) = (Mutex::new(Some(first)), Started::default());
    let list = Arc::clone(&started);
    let start = move |socket, memory: ParserMemory| -> std::io::Result<Box<dyn Send>> {
        let alive = Arc::new(());
        list.lock().unwrap().push((memory.mapped_bytes_max, Arc::clone(&alive)));
        match first.lock().unwrap().take() {
            Some(first) => drop(std::thread::spawn(|| first(socket))),
            None => drop(on_thread(socket, memory)),
        }
        Ok(Box::new(alive))
    };
    (Arc::new(start), started)
}

fn frame(answer: &str, body: &[u8]) -> Vec<u8> {
    let length = |bytes: usize| u32::try_from(bytes).unwrap().to_le_bytes();
    [&length(answer.len())[..], &length(body.len()), answer.as_bytes(), body].concat()
}

/// Returns a parser that sends these bytes whatever it is asked, and then hangs.
fn saying(bytes: Vec<u8>) -> impl FnOnce(UnixStream) {
    move |mut socket| {
        let _ = socket.write_all(&bytes);
        let _ = socket.read_to_end(&mut Vec::new());
    }
}

/// Runs a job with a bad parser, then that of another tenant, and then the next attempt. Returns the failure, and the limits of the parsers.
async fn failure_of(bad: impl FnOnce(UnixStream) + Send + 'static, timeout: Duration) -> (String, Vec<u64>) {
    let (start, started) = parsers(bad);
    let world = World::new(1).with_parsers(start, Some(timeout));
    let (mut orders, mut writers) = (Vec::new(), Vec::new());
    for (tenant, stream) in [(1, STREAM), (2, OTHER)] {
        let mut writer = Writer::of(&world, stream, false).await;
        writer.write_some(30).await;
        writers.push((stream, writer));
        orders.push(wire::StreamOrder {
            tenant,
            memory_bytes: 1 << 20,
            ..order_of(stream)
        });
    }
    world.carry_out(&orders[..1]).await;
    let failed = world.reported(STREAM);
    world.carry_out(&orders).await;
    let other = world.reported(OTHER);
    assert!(failed.snapshots.is_empty() && !failed.failure_is_final, "{failed:?}");
    assert!(world.clean.contents(STREAM).await.unwrap().orphans.is_empty());
    assert_eq!((other.snapshots.len(), other.failure), (2, None));

    world.clock.advance(Duration::from_secs(2));
    world.settle().await;
    assert_eq!(world.reported(STREAM).snapshots.len(), 2);
    for (stream, writer) in writers {
        assert_eq!(world.restored(stream).await, writer.digest());
    }
    let started = started.lock().unwrap();
    assert_eq!(
        started.len(),
        1 + 4,
        "each snapshot takes one parser, and other jobs none"
    );
    let is_killed = |(_, alive): &(u64, Arc<()>)| Arc::strong_count(alive) == 1;
    assert!(started.iter().all(is_killed));
    (failed.failure.unwrap(), started.iter().map(|one| one.0).collect())
}

#[tokio::test]
async fn a_parser_that_dies_fails_only_its_job_and_the_next_one_gets_more_memory() {
    let (failure, limits) = failure_of(drop, Duration::from_secs(60)).await;
    assert!(
        failure.contains("the process that parses the data has ended"),
        "{failure}"
    );
    let more_bytes = (1 << 30) + 3 * (128 << 20);
    assert_eq!(limits, [SMALL_BYTES, SMALL_BYTES, SMALL_BYTES, more_bytes, SMALL_BYTES]);
}

#[tokio::test]
async fn a_parser_that_hangs_fails_only_its_job() {
    let (failure, limits) = failure_of(saying(Vec::new()), Duration::from_secs(3)).await;
    assert!(failure.contains("did not answer within 3s"), "{failure}");
    assert_eq!(limits, [SMALL_BYTES; 5]);
}

#[tokio::test]
async fn a_parser_that_lies_fails_only_its_job() {
    let summary = r#"{"Summary":{"memory_bytes":0,"is_sealed":false,"is_within_turn":false}}"#;
    // The first snapshot omits the last of the 30 turns.
    let replayed = [frame("\"Done\"", &[1; 29]), frame(summary, &[])].concat();
    let written = |keys: u64, bytes: u64| {
        let written = format!(r#"{{"Written":{{"keys":{keys},"digest":0,"memory_bytes":{bytes}}}}}"#);
        [replayed.clone(), frame("\"Piece\"", b"REDIS"), frame(&written, &[])].concat()
    };
    let lies = [
        ("a long answer", vec![0xff; 8]),
        ("no JSON", frame("{", &[])),
        ("another answer", frame("\"More\"", &[])),
        ("no progress", frame("\"Done\"", &[])),
        ("more records than it got", frame("\"Done\"", &[1; 30])),
        ("an empty piece", [replayed.clone(), frame("\"Piece\"", &[])].concat()),
        (
            "short pieces",
            [replayed.clone(), frame("\"Piece\"", b"R").repeat(2)].concat(),
        ),
        ("too many keys", written(u64::MAX, 0)),
        ("too much memory", written(0, u64::MAX)),
    ];
    for (lie, bytes) in lies {
        let (failure, _) = failure_of(saying(bytes), Duration::from_secs(60)).await;
        assert!(failure.contains("has sent an invalid answer"), "{lie}: {failure}");
    }
    let verdict = frame(r#"{"Unreadable":"no"}"#, &[]);
    let (failure, _) = failure_of(saying([written(0, 0), verdict].concat()), Duration::from_secs(60)).await;
    assert!(failure.contains("was written but cannot be loaded"), "{failure}");
}

#[tokio::test]
async fn a_parser_cannot_write_a_file_without_end() {
    let (start, _) = parsers(|mut socket| {
        let piece = frame("\"Piece\"", &vec![0; PIECE_BYTES]);
        while socket.write_all(&piece).is_ok() {}
    });
    let (mut parser, (to, mut pieces)) = (Parser::new(start, 0, None), tokio::sync::mpsc::channel(1));
    let counting = async {
        for _ in 0..(1 << 30) / PIECE_BYTES {
            pieces.recv().await.unwrap();
        }
        assert!(pieces.recv().await.is_none());
    };
    let (written, ()) = tokio::join!(parser.write(Vec::new(), to), counting);
    assert!(matches!(written, Err(ParserError::Invalid)));
}

/// Returns a world with the order to import a file into a shard as large as the snapshotter, and a parser that hangs.
async fn importing() -> (World, wire::StreamOrder, Started) {
    let (start, started) = parsers(saying(Vec::new()));
    let world = World::new(1).with_parsers(start, Some(FOREVER));
    world.put("imports/f", "REDIS").await;
    let (_, order) = beginning(STREAM.number(), wire::origin::Origin::RdbFile("imports/f".to_owned()));
    world.order(std::slice::from_ref(&order));
    world.accept_store().await;
    (world, order, started)
}

/// Waits until the first parser runs, or until it is killed.
async fn until_first_is_alive(started: &Started, is_alive: bool) {
    while started
        .lock()
        .unwrap()
        .first()
        .is_none_or(|(_, alive)| (Arc::strong_count(alive) > 1) != is_alive)
    {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_job_that_holds_all_memory_delays_no_small_shard_and_ends_with_its_order() {
    let (world, import, started) = importing().await;
    world.snapshotter.with(STREAM, |state| state.needed_bytes = u64::MAX);
    Writer::of(&world, OTHER, false).await.write_some(3).await;
    // Its limit is as high, but it has few keys.
    let other = wire::StreamOrder {
        tenant: 2,
        ..order_of(OTHER)
    };
    let meanwhile = async {
        until_first_is_alive(&started, true).await;
        world.carry_out(&[import.clone(), other.clone()]).await;
        assert!(!world.reported(OTHER).snapshots.is_empty());
        let remove = true;
        world.order(&[wire::StreamOrder { remove, ..import }, other]);
    };
    tokio::join!(world.snapshotter.pass(), meanwhile);
    until_first_is_alive(&started, false).await;
    world.settle().await;
    assert!(world.reported(STREAM).removed, "a failure would have paused it");
}

#[tokio::test]
async fn a_job_without_much_data_leaves_half_of_the_memory_to_others_whatever_the_limit_of_its_shard() {
    let (world, import, started) = importing().await;
    let meanwhile = async {
        until_first_is_alive(&started, true).await;
        Writer::of(&world, OTHER, false).await.write_some(3).await;
        let other = wire::StreamOrder {
            tenant: 2,
            ..order_of(OTHER)
        };
        let half_bytes = world.snapshotter.options.memory_bytes_max / 2;
        world.snapshotter.with(OTHER, |state| state.needed_bytes = half_bytes);
        world.carry_out(&[import, other.clone()]).await;
        assert!(!world.reported(OTHER).snapshots.is_empty());
        world.order(&[other]);
    };
    tokio::join!(world.snapshotter.pass(), meanwhile);
}

#[test]
fn a_job_gets_more_than_half_of_the_memory_only_after_it_has_outgrown_that() {
    let grown = [1, 2, 5, 6].map(|gib| grown_bytes(gib << 30, u64::MAX, 12 << 30) >> 30);
    assert_eq!(grown, [4, 6, 6, 24]);
}

#[test]
fn a_job_gets_more_than_its_limits_vouch_for_only_after_it_has_outgrown_that() {
    let grown = [6, 8].map(|gib| grown_bytes(gib << 30, 8 << 30, 12 << 30) >> 30);
    assert_eq!(grown, [8, 32]);
}

#[test]
fn the_limit_of_a_source_vouches_for_the_memory_of_its_fork() {
    let (stream, mut fork) = beginning(2, moment(tenure_types::WallTime::from_unix_millis(1)));
    let mut source = order_of(STREAM);
    (fork.memory_bytes, source.memory_bytes) = (1, 100);
    let orders = crate::orders::Orders::from(wire::SnapshotterOrders {
        streams: vec![source, fork],
        ..wire::SnapshotterOrders::default()
    });
    assert_eq!(vouched_bytes(&orders.streams[&stream], &orders), 202);
}

#[tokio::test]
async fn memory_that_only_parsers_have_claimed_is_given_up_for_a_waiting_tenant() {
    for (memory_bytes, gives_way) in [(1 << 20, true), (3 << 30, false)] {
        let (start, started) = parsers(saying(Vec::new()));
        let world = World::new(1).with_parsers(start, Some(FOREVER));
        let mut orders = [order_of(STREAM), order_of(OTHER)];
        (orders[0].memory_bytes, orders[1].tenant) = (memory_bytes, 2);
        for stream in [STREAM, OTHER] {
            Writer::of(&world, stream, false).await.write_some(3).await;
        }
        world.order(&orders[..1]);
        world.accept_store().await;
        // As after a few parsers that have answered `TooLarge`.
        world.snapshotter.with(STREAM, |state| state.needed_bytes = u64::MAX);
        let meanwhile = async {
            until_first_is_alive(&started, true).await;
            world.snapshotter.with(OTHER, |state| state.needed_bytes = u64::MAX);
            world.order(&orders);
            tokio::time::pause();
            for (minutes, has_ended) in [(2, false), (2, gives_way)] {
                tokio::time::sleep(Duration::from_mins(minutes)).await;
                assert!(!world.snapshotter.pass().await);
                tokio::time::sleep(Duration::from_secs(1)).await;
                assert_eq!(world.snapshotter.with(STREAM, |state| state.is_failing()), has_ended);
            }
            tokio::time::resume();
            world.order(&orders[1..]);
        };
        tokio::join!(world.snapshotter.pass(), meanwhile);
        world.settle().await;
        assert!(!world.reported(OTHER).snapshots.is_empty());
    }
}

/// Serves a job like an honest parser, but calls the snapshots unreadable that it could begin with.
fn denying_old_snapshots(mut socket: UnixStream) -> std::io::Result<u64> {
    let (mut honest, theirs) = UnixStream::pair()?;
    std::thread::spawn(|| crate::serve_job(theirs, 7));
    loop {
        let mut lengths = [[0; 4]; 2];
        socket.read_exact(lengths.as_flattened_mut())?;
        let [mut request, mut body] = lengths.map(|length| vec![0; u32::from_le_bytes(length) as usize]);
        socket.read_exact(&mut request)?;
        socket.read_exact(&mut body)?;
        if request != b"\"Load\"" {
            honest.write_all(&[lengths.as_flattened(), &request, &body].concat())?;
            break;
        }
        socket.write_all(&frame(r#"{"Unreadable":"no"}"#, &[]))?;
    }
    let (mut from, mut to) = (honest.try_clone()?, socket.try_clone()?);
    std::thread::spawn(move || std::io::copy(&mut from, &mut to));
    std::io::copy(&mut socket, &mut honest)
}

#[tokio::test(start_paused = true)]
async fn a_parser_that_calls_old_snapshots_unreadable_cannot_fill_the_store() {
    let is_honest = Arc::new(AtomicBool::new(false));
    let asked = Arc::clone(&is_honest);
    let start = move |socket, memory| match asked.load(SeqCst) {
        true => on_thread(socket, memory),
        false => Ok(Box::new(std::thread::spawn(|| denying_old_snapshots(socket))) as Box<dyn Send>),
    };
    let world = World::new(1).with_parsers(Arc::new(start), None);
    let mut writer = Writer::of(&world, STREAM, false).await;
    let mut request = async || {
        writer.write_some(2).await;
        world.clock.advance(Duration::from_secs(60));
        let order = wire::StreamOrder {
            begun_from_millis: world.clock.wall().as_unix_millis(),
            stored_bytes_max: 1,
            ..order_of(STREAM)
        };
        world.carry_out(&[order]).await;
        let failure = world.snapshotter.report().streams.pop().and_then(|one| one.failure);
        (world.clean.contents(STREAM).await.unwrap().snapshots.len(), failure)
    };
    let mut first_failure = None;
    for _ in 0..6 {
        let (snapshots, failure) = request().await;
        assert!(snapshots <= 4);
        first_failure = first_failure.or(failure);
    }
    assert!(first_failure.unwrap().contains("new ones can't replace them"));
    is_honest.store(true, SeqCst);
    assert_eq!(request().await, (2, None));
}

#[tokio::test]
async fn a_large_import_gives_way_to_a_shard_that_fills_the_log() {
    let (world, import, started) = importing().await;
    let meanwhile = async {
        until_first_is_alive(&started, true).await;
        Writer::of(&world, OTHER, false).await.write_some(3).await;
        let other = wire::StreamOrder {
            tenant: 2,
            ..order_of(OTHER)
        };
        world.snapshotter.with(OTHER, |state| state.needed_bytes = u64::MAX);
        world.carry_out(&[import, other]).await;
        assert!(world.reported(OTHER).snapshots.is_empty());
        until_first_is_alive(&started, true).await;
        world.snapshotter.with(OTHER, |state| state.short_of_room = true);
        assert!(!world.snapshotter.pass().await);
    };
    tokio::join!(world.snapshotter.pass(), meanwhile);
    let failure = world.reported(STREAM).failure.unwrap();
    assert!(failure.contains("a running cluster needed the memory"), "{failure}");
    assert!(world.snapshotter.pass().await);
    assert!(!world.reported(OTHER).snapshots.is_empty());
}

#[tokio::test]
async fn a_copy_keeps_its_memory_from_others_for_a_turn_and_an_import_from_a_full_log_for_the_time_of_a_snapshot() {
    let (world, ..) = importing().await;
    tokio::time::pause();
    let (orders, scheduler) = (&world.snapshotter.orders, Mutex::new(Scheduler::new(1)));
    let (current, starving) = (orders.borrow().clone(), tokio::sync::Notify::new());
    let waiting = tokio::sync::Notify::new();
    let import = &*current.streams[&STREAM];
    let [fork, child] = [Origin::Moments, Origin::Parents].map(|origin| Order {
        origin: Some(origin(Vec::new())),
        ..import.clone()
    });
    for (order, task, other, seconds, runs_on) in [
        (import, Task::Begin, &starving, 0, false),
        (import, Task::RetryBegin, &starving, 10, true),
        (import, Task::RetryBegin, &starving, 11, false),
        (import, Task::Begin, &waiting, 59, true),
        (import, Task::Begin, &waiting, 61, false),
        (import, Task::CleanUp, &waiting, 61, true),
        (&fork, Task::Begin, &starving, 0, true),
        (&fork, Task::Begin, &waiting, 61, false),
        (&child, Task::Begin, &waiting, 61, true),
    ] {
        let job = Job {
            order,
            task,
            began: world.clock.boot(),
            reserved_bytes: 1 << 30,
            vouched_bytes: u64::MAX,
            is_retry: false,
            waiting: &waiting,
            scheduler: &scheduler,
            clock: &*world.clock,
        };
        let mut parser = Parser::new(Arc::new(on_thread), 0, Some(Duration::from_secs(60)));
        let work = async |_: &mut Parser| {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            for _ in 0..2 {
                other.notify_waiters();
                tokio::task::yield_now().await;
            }
            let (reason, retry) = ("its own end".to_owned(), Retry::Later);
            Err(Failure { reason, retry })
        };
        let ended = job.run(&mut parser, orders.subscribe(), &starving, work).await;
        let has_run_on = matches!(ended, Ended::Failed(failure) if failure.reason == "its own end");
        assert_eq!(has_run_on, runs_on);
    }
}

#[tokio::test]
async fn a_job_that_joins_many_shards_lets_a_waiting_tenant_go_first_and_continues_where_it_was() {
    let (go, gate) = std::sync::mpsc::channel();
    let (start, started) = parsers(move |socket| drop((gate.recv(), crate::serve_job(socket, 1))));
    let world = World::new(1).with_options(|options| options.replay_time_min = Duration::ZERO);
    let (world, mut expected, mut moments) = (world.with_parsers(start, None), Image::new(OPTIONS), Vec::new());
    for (number, key) in [(11, b"a"), (12, b"b"), (13, b"c")] {
        let stream = StreamId::new(GroupId::new(0), number);
        Writer::of(&world, stream, true)
            .await
            .write(&[Effect::set(key, b"1")])
            .await;
        expected.write_all([Effect::set(key, b"1")].into_iter()).unwrap();
        moments.push(wire::Moment {
            stream: stream.to_bits(),
            at_millis: world.clock.wall().as_unix_millis(),
            ..wire::Moment::default()
        });
    }
    let are_parents = false;
    let (_, fork) = beginning(
        STREAM.number(),
        wire::origin::Origin::Moments(wire::Moments { moments, are_parents }),
    );
    world.order(std::slice::from_ref(&fork));
    world.accept_store().await;
    let meanwhile = async {
        until_first_is_alive(&started, true).await;
        Writer::of(&world, OTHER, false).await.write_some(3).await;
        world.snapshotter.with(OTHER, |state| state.needed_bytes = u64::MAX);
        world
            .carry_out(&[
                fork,
                wire::StreamOrder {
                    tenant: 2,
                    ..order_of(OTHER)
                },
            ])
            .await;
        world.clock.advance(Duration::from_secs(1));
        go.send(()).unwrap();
    };
    tokio::join!(world.snapshotter.pass(), meanwhile);
    assert!(world.snapshotter.pass().await);
    assert!(world.reported(STREAM).snapshots.is_empty() && !world.reported(OTHER).snapshots.is_empty());

    // Only the checkpoint has the first key now.
    world
        .log
        .delete(Delete {
            stream: StreamId::new(GroupId::new(0), 11),
        })
        .await
        .unwrap();
    world.settle().await;
    let begun = world.clean.newest(STREAM, OPTIONS).await.unwrap().unwrap();
    assert_eq!(begun.image.digest(), expected.digest());
    assert!(world.clean.contents(STREAM).await.unwrap().orphans.is_empty());
}

#[tokio::test]
async fn a_job_ends_at_its_deadline_also_while_it_waits_for_the_store() {
    let world = World::new(1).with_parsers(Arc::new(on_thread), Some(FOREVER));
    let (mut parser, scheduler) = (
        Parser::new(Arc::new(on_thread), 0, Some(FOREVER)),
        Mutex::new(Scheduler::new(1)),
    );
    world.order(&[order_of(STREAM)]);
    let orders = world.snapshotter.orders.borrow().clone();
    let job = Job {
        order: &orders.streams[&STREAM],
        task: Task::CleanUp,
        began: world.clock.boot(),
        reserved_bytes: 0,
        vouched_bytes: 0,
        is_retry: false,
        waiting: &tokio::sync::Notify::new(),
        scheduler: &scheduler,
        clock: &*world.clock,
    };
    tokio::time::pause();
    let (began, starving) = (tokio::time::Instant::now(), tokio::sync::Notify::new());
    let ended = job.run(
        &mut parser,
        world.snapshotter.orders.subscribe(),
        &starving,
        async |_| std::future::pending().await,
    );
    assert!(matches!(ended.await, Ended::Failed(failure) if failure.reason.contains("was stopped after")));
    assert_eq!(began.elapsed().as_secs() / FOREVER.as_secs(), 20);
}

#[tokio::test]
async fn a_job_that_outgrows_its_reservation_begins_again_with_more_and_is_no_failure() {
    let (start, started) = parsers(|socket| drop(crate::serve_job(socket, 1)));
    let world = World::new(1).with_parsers(start, Some(FOREVER));
    let mut writer = Writer::of(&world, STREAM, false).await;
    writer.write_some(3).await;
    let order = wire::StreamOrder {
        memory_bytes: 1,
        ..order_of(STREAM)
    };
    world.carry_out(&[order]).await;
    let reported = world.reported(STREAM);
    assert_eq!((reported.snapshots.is_empty(), reported.failure), (false, None));
    let limits = Vec::from_iter(started.lock().unwrap().iter().map(|one| one.0 - (1 << 30)));
    assert_eq!(limits[..2], [3 * 2, 3 * (128 << 20)]);
}

#[test]
fn a_text_of_a_parser_is_one_short_line() {
    let answer = format!(r#"{{"Unreadable":"a\n\u001b{}"}}"#, "b".repeat(3000));
    let Ok(Answer::Unreadable(reason)) = serde_json::from_str(&answer) else {
        panic!("{answer} is valid");
    };
    assert_eq!(reason.to_string(), format!("a{}", "b".repeat(999)));
}

#[test]
fn only_the_inside_of_a_parser_names_what_parses() {
    let mut paths = vec![std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("src")];
    while let Some(path) = paths.pop() {
        if path.ends_with("tests") || path.ends_with("parser/inside.rs") {
            continue;
        }
        if let Ok(entries) = path.read_dir() {
            paths.extend(entries.map(|entry| entry.unwrap().path()));
            continue;
        }
        let text = std::fs::read_to_string(&path).unwrap().replace("rdb::Subset", "");
        let code = text.lines().filter(|line| !line.trim_start().starts_with("//"));
        let mut words = code.flat_map(|line| line.split(|char: char| !char.is_alphanumeric() && char != '_'));
        let parses = words.any(|word| ["Image", "Effects"].contains(&word)) || text.contains("rdb::");
        assert!(!parses, "{}", path.display());
    }
}
