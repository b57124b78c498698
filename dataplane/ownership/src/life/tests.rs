//! Every phase that events can reach, with every kind of request.

use std::fmt::Write;

use tenure_engine::command::Flags;

use super::*;
use crate::Blocked;

const LEASE: LeaseLength = LeaseLength::from_millis(3000).unwrap();
const START: BootTime = BootTime::from_nanos(0);

fn at(seconds: u64) -> BootTime {
    START.saturating_add(Duration::from_secs(seconds))
}

const EVENTS: [Event; 32] = [
    Event::ChangeExpected,
    Event::Resumed,
    Event::Idle(Clients::Direct),
    Event::Idle(Clients::Forwarded),
    Event::Unwanted(Clients::Direct),
    Event::Unwanted(Clients::Forwarded),
    Event::Forwarded,
    Event::Wanted,
    Event::GotRoom,
    Event::Obstructed(None),
    Event::Obstructed(Some(Obstacle::NoRoom)),
    Event::Obstructed(Some(Obstacle::NoSnapshot)),
    Event::Obstructed(Some(Obstacle::Stranded)),
    Event::Obstructed(Some(Obstacle::NewerSnapshot)),
    Event::Obstructed(Some(Obstacle::TooLarge)),
    Event::Progressed,
    Event::FarFromParents,
    Event::CloseToParents,
    Event::Loaded,
    Event::CaughtUp,
    Event::Fencing,
    Event::NotGranted,
    Event::Granted,
    Event::Serving,
    Event::ServedElsewhere,
    Event::Doubted,
    Event::Discarded,
    Event::Sealed,
    Event::Stopped(Why::Outdated),
    Event::Stopped(Why::Deleted),
    Event::Stopped(Why::Misconfigured),
    Event::Stopped(Why::Damaged),
];

/// Returns all lives that events at the start can reach.
fn reachable() -> Vec<Life> {
    let mut lives = vec![Life::new(true, LEASE, START), Life::new(false, LEASE, START)];
    let mut next = 0;
    while let Some(life) = lives.get(next).copied() {
        for (after, _) in EVENTS.map(|event| life.next(event, START)) {
            if lives.iter().all(|known| known.phase != after.phase) {
                lives.push(after);
            }
        }
        next += 1;
    }
    lives
}

/// Returns each transition between them.
fn transitions() -> impl Iterator<Item = (Phase, Event, Phase, Actions)> {
    reachable().into_iter().flat_map(|life| {
        EVENTS.map(|event| {
            let (after, actions) = life.next(event, START);
            (life.phase, event, after.phase, actions)
        })
    })
}

fn after(life: Life, events: &[Event], now: BootTime) -> Life {
    events.iter().fold(life, |life, event| life.next(*event, now).0)
}

#[test]
fn only_an_image_that_has_caught_up_is_shown_or_takes_an_epoch() {
    for (before, event, phase, _) in transitions() {
        let case = format!("{before:?} + {event:?} = {phase:?}");
        if phase.has_data() && !before.has_data() {
            assert!(event == Event::Loaded && phase.is_catching_up(), "{case}");
        }
        if phase.follower().is_some() && before.follower().is_none() {
            assert!(event == Event::CaughtUp && before.is_catching_up(), "{case}");
        }
        if phase.owns() && !before.owns() {
            assert!(event == Event::Granted && before.is_taking_over(), "{case}");
        }
        if event == Event::Doubted {
            assert!(phase.is_catching_up() || !phase.has_data(), "{case}");
        }
        assert!(event != Event::Discarded || !phase.has_data(), "{case}");
        assert!(!(before.owns() && phase.is_asleep()), "{case}");
    }
}

#[test]
fn damage_is_final_and_every_passing_condition_can_end() {
    let recovery = [
        Event::Wanted,
        Event::GotRoom,
        Event::Loaded,
        Event::CaughtUp,
        Event::Fencing,
        Event::Granted,
        Event::Serving,
    ];
    for life in reachable() {
        let recovers = after(life, &recovery, START).phase == Phase::Awake(Step::Owning);
        assert_eq!(
            recovers,
            !matches!(life.phase, Phase::Sealed | Phase::Stopped(_)),
            "{life:?}"
        );
    }
    for (before, event, phase, _) in transitions().filter(|(before, ..)| *before == Phase::Stopped(Why::Damaged)) {
        assert!(phase == before || event == Event::Sealed, "{event:?}");
    }
}

#[test]
fn a_role_ends_whenever_other_commands_may_run_and_sleep_sends_no_client_away() {
    for (before, event, phase, actions) in transitions() {
        let case = format!("{before:?} + {event:?} = {phase:?}");
        let standing = |phase: Phase| phase.standing(Some(Validity::Valid));
        assert_eq!(actions.end_role, standing(before) != standing(phase), "{case}");
        assert_eq!(
            actions.demote,
            before == Phase::Awake(Step::Owning) && !phase.owns(),
            "{case}"
        );
        assert!(actions.poll || phase.polls() == before.polls(), "{case}");
        assert!(phase != before || actions == Actions::default(), "{case}");
    }
}

#[test]
fn requests_wait_for_a_replica_that_wakes_only_while_it_makes_progress() {
    let asleep = after(Life::new(true, LEASE, START), &[Event::Resumed], START);
    let waking = after(asleep, &[Event::Wanted], at(100));
    let until = |life: Life, events: &[Event]| after(life, events, at(101)).waits_until(at(101));
    assert_eq!(
        until(waking, &[Event::Obstructed(Some(Obstacle::NoSnapshot))]),
        Some(at(110))
    );
    assert_eq!(until(waking, &[Event::Progressed]), Some(at(111)));
    assert_eq!(
        until(waking, &[Event::Obstructed(Some(Obstacle::NoRoom))]),
        Some(at(105))
    );
    let following = after(waking, &[Event::Loaded, Event::CaughtUp], at(100));
    assert_eq!(until(following, &[Event::Fencing, Event::NotGranted]), Some(at(110)));
    assert_eq!(following.waits_until(at(110)), None);
}

#[test]
fn fences_without_an_answer_hold_no_request_for_ever() {
    let following = after(Life::new(false, LEASE, START), &[Event::Loaded, Event::CaughtUp], START);
    let attempt = |life, second| after(life, &[Event::Fencing, Event::NotGranted], at(second));
    let life = (100..106).fold(following, attempt);
    assert_eq!(
        (life.waits_until(at(105)), life.waits_until(at(106))),
        (Some(at(106)), None)
    );
}

/// Returns the kinds of requests, which are the columns of [`TABLE`].
fn requests() -> [(&'static str, Request); 15] {
    let of = |kind, flags: &[Flags], keys| Request {
        keys,
        choice: Choice::Primary,
        can_wait: true,
        ..Request::routed(kind, flags.iter().copied().fold(Flags::NONE, Flags::and))
    };
    let (get, set) = (
        of(Kind::Data, &[Flags::READONLY], Keys::Here),
        of(Kind::Data, &[Flags::WRITE], Keys::Here),
    );
    let always = [Flags::LOADING, Flags::STALE];
    let spublish = [Flags::PUBSUB, Flags::LOADING, Flags::STALE];
    let reader = |request| Request {
        choice: Choice::Replica,
        is_forwarded: true,
        is_reader: true,
        ..request
    };
    [
        ("GET", get),
        ("SET", set),
        (
            "other",
            Request {
                keys: Keys::Elsewhere,
                ..get
            },
        ),
        (
            "ro-GET",
            Request {
                is_readonly: true,
                ..get
            },
        ),
        (
            "url-SET",
            Request {
                is_forwarded: true,
                ..set
            },
        ),
        ("rd-GET", reader(get)),
        ("rd-SET", reader(set)),
        ("in-EXEC", Request::routed(Kind::Data, Flags::WRITE)),
        (
            "DBSIZE",
            Request {
                keys: Keys::None,
                ..get
            },
        ),
        (
            "FLUSH",
            Request {
                keys: Keys::None,
                ..set
            },
        ),
        ("EVAL", of(Kind::Keyed, &[Flags::RUNS_SCRIPT, Flags::STALE], Keys::Here)),
        ("SPUB", of(Kind::Keyed, &spublish, Keys::Here)),
        ("PING", of(Kind::Session, &[Flags::ALLOW_SUBSCRIBED], Keys::None)),
        ("INFO", of(Kind::Session, &always, Keys::None)),
        ("SLOTS", of(Kind::Map, &always, Keys::None)),
    ]
}

/// Decisions for each state and each kind of request, and what is reported.
///
/// Rows: the phase, and after it the facts that differ from those of a standalone replica which its map names as the primary. `other`: another
/// node is the primary. `late`: the time for which requests wait has passed. Columns: `other` has the keys of another shard. The prefixes `ro`,
/// `url` and `rd` are clients with READONLY, of the URL, and of the reader URL. Cells: `.` runs, and a capital letter begins an error.
const TABLE: &str = include_str!("table.txt");

/// Returns the life that a row of [`TABLE`] names, and the lease of an owner.
fn phase_named(name: &str) -> (Life, Option<Validity>) {
    const FOLLOW: [Event; 2] = [Event::Loaded, Event::CaughtUp];
    const OWN: [Event; 4] = [Event::Loaded, Event::CaughtUp, Event::Fencing, Event::Granted];
    let (can_sleep, events, step) = match name.split_once(':') {
        Some(("asleep", "possible")) => (true, vec![], "loading"),
        Some(("asleep", "presumed")) => (true, vec![Event::Resumed], "loading"),
        Some(("asleep", "confirmed")) => (true, vec![Event::Unwanted(Clients::Direct)], "loading"),
        Some(("waking", step)) => (true, vec![Event::Resumed, Event::Wanted], step),
        Some(("behind", step)) => (true, vec![Event::Resumed, Event::Wanted, Event::ServedElsewhere], step),
        Some(_) | None => (false, vec![], name),
    };
    let blocked_by = |obstacle| vec![Event::Obstructed(Some(obstacle))];
    let (more, lease) = match step {
        "loading" => (vec![], None),
        "no-room" => (blocked_by(Obstacle::NoRoom), None),
        "no-snapshot" => (blocked_by(Obstacle::NoSnapshot), None),
        "stranded" => (blocked_by(Obstacle::Stranded), None),
        "too-large" => (blocked_by(Obstacle::TooLarge), None),
        "newer-snapshot" => (blocked_by(Obstacle::NewerSnapshot), None),
        "catching-up" => (vec![Event::Loaded], None),
        "following" => (FOLLOW.to_vec(), None),
        "taking-over" => (OWN[..3].to_vec(), None),
        "pending" => (OWN.to_vec(), Some(Validity::Pending)),
        "unconfirmed" => (OWN.to_vec(), Some(Validity::Unconfirmed)),
        "primary" => (OWN.to_vec(), Some(Validity::Valid)),
        "expired" => (OWN.to_vec(), Some(Validity::Expired)),
        "child:far" => (vec![Event::FarFromParents], None),
        "child:close" => (vec![Event::CloseToParents], None),
        "child:heir" => (vec![Event::CloseToParents, Event::Loaded], None),
        "sealed" => (vec![Event::Sealed], None),
        "outdated" => (vec![Event::Stopped(Why::Outdated)], None),
        "deleted" => (vec![Event::Stopped(Why::Deleted)], None),
        "misconfigured" => (vec![Event::Stopped(Why::Misconfigured)], None),
        "damaged" => (vec![Event::Stopped(Why::Damaged)], None),
        _ => panic!("unknown phase: {name}"),
    };
    (
        after(Life::new(can_sleep, LEASE, START), &[events, more].concat(), START),
        lease,
    )
}

/// Returns the life and the status that a row of [`TABLE`] names.
fn status_named(row: &str) -> (Life, Status) {
    let words = Vec::from_iter(row.split(','));
    let ((life, lease), has) = (phase_named(words[0]), |word| words.contains(&word));
    let facts = Facts {
        is_standalone: !has("cluster"),
        is_planned: has("planned"),
        is_named_primary: !has("other"),
        knows_other_owner: has("other"),
        is_owner_silent: has("silent"),
        awaits_log: has("no-log"),
        is_stale: has("stale"),
        is_arriving: has("arriving"),
        is_requested: has("late"),
        has_probed: has("probed"),
        is_spare: has("spare"),
        has_left_shard: has("left"),
    };
    let mut status = life.status(lease, if has("late") { at(60) } else { START }, || facts);
    let reasons = [
        ("no-credit", Blocked::NoCredit),
        ("full", Blocked::DisksFull),
        ("no-verdict", Blocked::NoVerdict),
    ];
    status.blocked = reasons
        .into_iter()
        .find(|(word, _)| has(word))
        .map(|(_, reason)| reason);
    (life, status)
}

fn row_names() -> impl Iterator<Item = &'static str> {
    TABLE.lines().skip(1).filter_map(|row| row.split(' ').next())
}

#[test]
fn every_state_answers_every_kind_of_request_as_the_table_says() {
    let line = |name: &str, cells: Vec<String>| {
        let mut line = format!("{name:34}");
        cells.iter().for_each(|cell| write!(line, "{cell:9.8}").unwrap());
        line.trim_end().to_owned() + "\n"
    };
    let names = requests()
        .map(|(name, _)| name)
        .into_iter()
        .chain(["reported", "shown"]);
    let mut table = line("state", names.map(str::to_owned).collect());
    for name in row_names() {
        let (_, status) = status_named(name);
        let cells = requests().map(|(_, request)| match status.admit(&request) {
            Admit::Run => ".".to_owned(),
            Admit::Skip => "skip".to_owned(),
            Admit::AwaitOwner => "wait".to_owned(),
            Admit::AwaitProbe => "probe".to_owned(),
            Admit::Redirect => "moved".to_owned(),
            Admit::Close => "close".to_owned(),
            Admit::Refuse(reason) => format!("{reason:?}"),
        });
        let reported = if status.is_waking() {
            "Waking".to_owned()
        } else {
            format!("{:?}", status.reported())
        };
        table += &line(
            name,
            [&cells[..], &[reported, format!("{:?}", status.shown())]].concat(),
        );
    }
    assert!(table == TABLE, "the decisions differ from table.txt:\n{table}");
}

#[test]
fn the_table_has_every_phase() {
    // The table omits the kind of clients and `is_heir`: they only affect which replica takes the shard.
    let plain = |phase: Phase| {
        format!("{phase:?}")
            .replace("Forwarded", "Direct")
            .replace("true", "false")
    };
    let rows = Vec::from_iter(row_names().map(|name| plain(status_named(name).0.phase)));
    for life in reachable() {
        assert!(rows.contains(&plain(life.phase)), "{:?}", life.phase);
    }
}
