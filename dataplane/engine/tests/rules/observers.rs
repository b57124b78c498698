//! Observers, which see each change of a key before and after it.

use std::collections::BTreeSet;

use tenure_engine::{Cause, Cursor, Database, Entry, Image, Mode, Observed, Observer, Parent, Random, Slots, rdb};
use tenure_types::{Epoch, EvictionPolicy, WallTime};

use crate::changes::{CASES, DATA};
use crate::harness::{Shard, options, shown};

/// Index of keys by their content. As a real one, it can only remove a key by the content that it has added.
#[derive(Debug, Default)]
struct Index {
    postings: BTreeSet<(u8, String)>,
    /// Causes of the changes, and whether they were of whole databases.
    seen: Vec<(Cause, bool)>,
}

impl Observer for Index {
    fn before(&mut self, observed: Observed<'_>) {
        for posting in postings(observed.database, observed.key.map(|(_, key)| key)) {
            assert!(
                self.postings.remove(&posting),
                "a change before {posting:?} was not seen"
            );
        }
    }

    fn after(
        &mut self,
        Observed {
            database, key, cause, ..
        }: Observed<'_>,
    ) {
        for posting in postings(database, key.map(|(_, key)| key)) {
            assert!(self.postings.insert(posting), "a change was seen only after it");
        }
        self.seen.push((cause, key.is_none()));
    }
}

/// Returns the content of a key, or that of all keys.
fn postings(database: Database<'_>, key: Option<&[u8]>) -> Vec<(u8, String)> {
    let mut entries = Vec::from_iter(key.and_then(|key| database.get(key)));
    if key.is_none() {
        database.scan(Cursor::START, usize::MAX, |entry| entries.push(entry));
    }
    let content = |entry: &Entry| match <&[u8]>::try_from(entry.value()).ok() {
        // The commands change only the start and the length of a long string.
        Some(bytes) => format!(
            "{:?}",
            (
                entry.key(),
                bytes.first_chunk::<200>().map_or(bytes, |start| start),
                bytes.len(),
                entry.expires_at()
            )
        ),
        None => shown(entry),
    };
    Vec::from_iter(
        entries
            .into_iter()
            .map(|entry| (database.number().get(), content(entry))),
    )
}

fn indexed() -> Image {
    let mut image = Image::new(options());
    image.observers().insert(Box::<Index>::default());
    image
}

/// Compares the index with a full scan. Returns the changes that it has seen since the last call.
#[track_caller]
fn check(image: &mut Image) -> Vec<(Cause, bool)> {
    let checked = image.with_observer(|index: &mut Index, image| {
        let scanned = image
            .keyspace()
            .databases()
            .flat_map(|database| postings(database, None));
        assert!(index.postings == scanned.collect(), "after {:?}", index.seen);
        std::mem::take(&mut index.seen)
    });
    checked.unwrap()
}

/// Runs any command that writes, in one of two databases. Some values are so large that they are undone in parts, and flushed at once.
fn run_any(shard: &mut Shard, random: &mut Random) {
    let many = |word: &str| String::from_iter((0..150).map(|number| format!(" {number} {word}{number}")));
    let line = match random.below(24) {
        0 => return drop(shard.run(["SELECT 0", "SELECT 1"][random.below(2)])),
        1 => [
            "SETRANGE s2 140000 v".to_owned(),
            format!("SET s {}", "v".repeat(2000)),
            format!("HSET h{}", many("v")),
            format!("ZADD z{}", many("m")),
            format!("SADD t{}", many("m")),
            format!("RPUSH l{}", many(&"e".repeat(60))),
        ][random.below(6)]
        .clone(),
        2..8 => DATA[random.below(DATA.len())].to_owned(),
        _ => CASES[random.below(CASES.len())].0.to_owned(),
    };
    let _ = shard.run_alone(&line);
}

/// Returns a child that has most slots of an image, from two parents that are snapshots of it.
fn reshard(image: &Image) -> (Image, [Parent; 2]) {
    let (mut file, mut child) = (Vec::new(), indexed());
    rdb::write(image, &[], &mut file).unwrap();
    let parents = [0..=8191, 8192..=15000].map(|slots| {
        let mut loaded = indexed();
        rdb::read(&file[..], &mut loaded, |_, _| true).unwrap();
        assert_eq!(check(&mut loaded), vec![(Cause::Load, false); image.keyspace().len()]);
        child.inherit(loaded, Slots::of([slots]))
    });
    (child, parents)
}

#[test]
fn an_index_equals_a_full_scan_after_commands_rollbacks_replays_snapshots_and_reshardings() {
    let (mut random, mut shard, mut seen) = (Random::new(1), Shard::new(), BTreeSet::new());
    (shard.primary, shard.replica) = (indexed(), indexed());
    let (mut child, mut parents) = reshard(&shard.primary);
    for _ in 0..2000 {
        let now = WallTime::from_unix_millis(shard.now_millis);
        match random.below(40) {
            0 => {
                shard.primary.begin_turn(now, Mode::Primary);
                shard.primary.expire_some(100);
                shard.pass(60_000);
            }
            1 => {
                let bytes = shard.primary.memory_bytes() - 1;
                shard.primary.set_limits(Some(bytes), EvictionPolicy::AllKeysLru);
                let _ = shard.primary.make_room(&mut random, 1, None);
                shard.primary.set_limits(None, EvictionPolicy::NoEviction);
            }
            2..12 => {
                for _ in 0..2 {
                    shard.primary.begin_undoable(usize::MAX);
                    (0..4).for_each(|_| run_any(&mut shard, &mut random));
                }
                (0..2).for_each(|_| [Image::settle, Image::roll_back][random.below(2)](&mut shard.primary));
            }
            _ => run_any(&mut shard, &mut random),
        }
        let effects = shard.primary.take_effects();
        shard.replica.replay(now, &effects).unwrap();
        let mut follow = |parent| child.replay_inherited(parent, Epoch::new(1), now, &effects);
        if !effects.is_empty() && parents.iter_mut().try_for_each(&mut follow).is_err() {
            (child, parents) = reshard(&shard.primary);
        }
        for image in [&mut shard.primary, &mut shard.replica, &mut child] {
            seen.extend(check(image).into_iter().map(|change| format!("{change:?}")));
        }
    }
    // Six causes of changes of keys; expiry and eviction never replace a database.
    assert_eq!(seen.len(), 10, "{seen:?}");
}

#[test]
fn an_observer_sees_each_key_of_an_effect_once_with_the_cause() {
    use Cause::{Expiry, Flush, Undo, Write};
    let mut shard = Shard::new();
    shard.primary = indexed();
    let script: [(&str, &[Cause]); 8] = [
        ("SET a 1 PX 10", &[Write]),
        ("LPUSH a x", &[Expiry, Write]),
        ("LRANGE a 0 -1", &[]),
        ("RENAME a b", &[Write, Write]),
        ("SET a 1", &[Write]),
        ("COPY a b REPLACE", &[Write]),
        ("SETRANGE b 5000 x", &[Write]),
        ("FLUSHDB", &[Flush, Flush]),
    ];
    for (line, expected) in script {
        shard.pass(1000);
        shard.primary.begin_undoable(usize::MAX);
        shard.primary.record_changed_keys();
        shard.run_alone(line).unwrap();
        let causes = |image: &mut Image| Vec::from_iter(check(image).into_iter().map(|(cause, _)| cause));
        assert_eq!(causes(&mut shard.primary), expected, "{line}, undoable");
        shard.primary.roll_back();
        assert!(causes(&mut shard.primary).iter().all(|cause| *cause == Undo), "{line}");
        let named = shard.primary.take_changed_keys().unwrap().iter().count();
        assert!(
            named <= expected.len(),
            "{line}: tracking names no key again when it is undone"
        );
        shard.run(line);
        assert_eq!(causes(&mut shard.primary), expected, "{line}");
    }
}
