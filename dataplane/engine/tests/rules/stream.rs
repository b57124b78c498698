//! Streams: what the comparison with other servers can't show, because it depends on the clock or on nodes.

use tenure_engine::{Image, ImageOptions, Random, rdb};

use crate::harness::{START_MILLIS, Shard, options, read_rdb, run_any};

/// Returns a shard whose stream `s` has the IDs 1 to `entries`, and an unread group `g`.
fn filled(entries: usize, options: ImageOptions) -> Shard {
    let mut shard = Shard::with(options);
    shard.run("XGROUP CREATE s g 0 MKSTREAM");
    (1..=entries).for_each(|id| drop(shard.run(&format!("XADD s {id} f v"))));
    shard
}

fn file_of(image: &Image) -> Vec<u8> {
    let mut file = Vec::new();
    rdb::write(image, &[], &mut file).unwrap();
    file
}

fn loaded(file: &[u8]) -> Result<Image, rdb::RdbError> {
    read_rdb(file).map(|(image, _)| image)
}

/// Returns a random command that changes the stream `s`. Values of 1,500 bytes make many nodes.
fn any_change(random: &mut Random) -> String {
    let mut below = |limit| random.below(limit);
    let id = |below: &mut dyn FnMut(usize) -> usize| format!("{START_MILLIS}-{}", below(150));
    let ids: Vec<_> = (0..12).map(|_| id(&mut below)).collect();
    let (ids, id) = (ids.join(" "), id(&mut below));
    let (group, consumer) = (["g", "h"][below(2)], ["c", "d", "7"][below(3)]);
    let references = ["KEEPREF", "DELREF", "ACKED"][below(3)];
    match below(27) {
        24 => format!("XDELEX s {references} IDS 12 {ids}"),
        25 => format!("XACKDEL s {group} {references} IDS 12 {ids}"),
        26 => format!("XTRIM s MAXLEN {} {references}", below(30)),
        0..5 => format!("XADD s * f {} g -{}", "v".repeat(below(2) * 1500), below(99_999)),
        5..8 => format!("XADD s MAXLEN {} * {consumer} v", 10 + below(40)),
        8 => format!("XDEL s {ids}"),
        9 => format!("XTRIM s MAXLEN ~ {}", below(40)),
        10 => format!("XSETID s {id} ENTRIESADDED 500"),
        11 | 12 => format!("XGROUP CREATE s {group} 0 MKSTREAM"),
        13 => format!("XGROUP SETID s {group} {id}"),
        14 if below(3) == 0 => format!("XGROUP DESTROY s {group}"),
        14 => format!("XGROUP CREATECONSUMER s {group} {consumer}"),
        15 => format!("XGROUP DELCONSUMER s {group} {consumer}"),
        16..19 => format!("XREADGROUP GROUP {group} {consumer} COUNT 5 STREAMS s >"),
        19 => format!("XREADGROUP GROUP {group} {consumer} STREAMS s 0"),
        20 => format!("XACK s {group} {ids}"),
        21 => format!("XCLAIM s {group} {consumer} 0 {ids} FORCE IDLE 5"),
        _ => format!("XAUTOCLAIM s {group} {consumer} 0 {id} COUNT 3"),
    }
}

#[test]
fn a_replica_has_the_same_stream_in_the_same_memory() {
    run_any(any_change);
}

#[test]
fn any_changes_of_a_stream_can_be_rolled_back() {
    let (mut random, mut shard) = (Random::new(1), Shard::new());
    for _ in 0..400 {
        shard.run(&any_change(&mut random));
        let before = (file_of(&shard.primary), shard.primary.digest());
        shard.primary.begin_undoable(usize::MAX);
        let lines: Vec<_> = (0..8).map(|_| any_change(&mut random)).collect();
        lines.iter().for_each(|line| drop(shard.run_alone(line)));
        shard.primary.roll_back();
        assert!(before == (file_of(&shard.primary), shard.primary.digest()), "{lines:?}");
    }
    let memory = shard.primary.memory_bytes();
    shard.run("DEL s");
    assert!(memory > 0 && shard.primary.memory_bytes() == shard.replica.memory_bytes());
}

#[test]
fn a_file_keeps_all_of_a_stream() {
    let (mut random, mut shard) = (Random::new(2), Shard::new());
    for _ in 0..400 {
        let line = any_change(&mut random);
        shard.run(&line);
        let file = file_of(&shard.primary);
        assert_eq!(loaded(&file).unwrap().digest(), shard.primary.digest(), "{line}");
        rdb::read(file.as_slice(), &mut Image::new(options()), |_, _| false).unwrap();
    }
}

#[test]
fn a_file_has_the_oldest_version_that_holds_its_streams() {
    let mut shard = filled(1, options());
    shard.run("XREADGROUP GROUP g c STREAMS s >");
    assert!(file_of(&shard.primary).starts_with(b"REDIS0010"));
    shard.run("XGROUP CREATECONSUMER s g never-active");
    assert!(file_of(&shard.primary).starts_with(b"REDIS0011"));
}

#[test]
fn a_stream_that_valkey_saved_is_the_one_that_its_commands_create() {
    let (mut written, mut read) = (Shard::new(), Shard::new());
    for line in include_str!("golden/rdb/stream.txt").lines() {
        written.run(line);
    }
    let file = include_bytes!("golden/rdb/valkey-9.1.0-stream.rdb");
    (read.primary, read.replica) = (loaded(file).unwrap(), loaded(file).unwrap());
    // Before the file was saved, so that all idle times are 0.
    for line in [
        "XINFO STREAM s",
        "XINFO GROUPS s",
        "XRANGE s - +",
        "XPENDING s g - + 9",
        "XINFO CONSUMERS s idle",
    ] {
        let line = line.replace(" s", " k");
        assert_eq!(read.run(&line), written.run(&line), "{line}");
    }
}

#[test]
fn a_wrong_length_in_a_file_is_repaired_and_other_damage_names_the_key() {
    let image = filled(3, options()).primary;
    let mut file = file_of(&image);
    file.last_chunk_mut::<8>().unwrap().fill(0);
    // The end of the node, the length, and the last ID.
    let length = file.windows(4).position(|bytes| bytes == [0xff, 3, 3, 0]).unwrap() + 1;
    for wrong in [0, 2, 60] {
        file[length] = wrong;
        assert_eq!(loaded(&file).unwrap().digest(), image.digest());
    }
    file[length + 1] = 2;
    let error = loaded(&file).unwrap_err().to_string();
    assert!(error.starts_with("the key \"s\" of the RDB file is damaged"), "{error}");
}

#[test]
fn a_damaged_stream_is_refused_or_consistent() {
    let file = include_bytes!("golden/rdb/valkey-9.1.0-stream.rdb");
    let mut refused = 0;
    for (at, change) in (0..file.len() - 8).flat_map(|at| [1, 2, 0x40, 0x80, 0xff].map(|change| (at, change))) {
        let mut damaged = file.to_vec();
        damaged[at] ^= change;
        // A checksum of 0 is not checked.
        damaged[file.len() - 8..].fill(0);
        let Ok(image) = loaded(&damaged) else {
            refused += 1;
            continue;
        };
        assert_eq!(
            loaded(&file_of(&image)).unwrap().digest(),
            image.digest(),
            "{at} {change}"
        );
        let mut shard = Shard::new();
        shard.primary = image;
        for line in [
            "XINFO STREAM k FULL",
            "XADD k * a b",
            "XAUTOCLAIM k g c 0 0",
            "XREADGROUP GROUP g c STREAMS k >",
        ] {
            drop(shard.run_alone(line));
        }
    }
    assert!(refused > file.len());
}

#[test]
fn ids_increase_even_if_the_clock_goes_back() {
    let mut shard = Shard::new();
    shard.check(&[
        ("XADD s * f v", "\"1700000000000-0\""),
        ("XADD s * f v", "\"1700000000000-1\""),
    ]);
    shard.pass(5);
    shard.check(&[
        ("XADD s * f v", "\"1700000000005-0\""),
        ("XTRIM s MAXLEN 0", "(integer) 3"),
    ]);
    shard.now_millis -= 60_000;
    shard.check(&[
        ("XADD s * f v", "\"1700000000005-1\""),
        ("XSETID s 1800000000000-18446744073709551615", "OK"),
        ("XADD s * f v", "\"1800000000001-0\""),
    ]);
}

#[test]
fn an_approximate_trim_removes_whole_nodes_up_to_its_limit() {
    filled(450, options()).check(&[
        ("XTRIM s MAXLEN ~ 351", "(integer) 0"),
        ("XTRIM s MAXLEN ~ 0 LIMIT 199", "(integer) 100"),
        ("XTRIM s MINID ~ 300", "(integer) 100"),
        ("XTRIM s MINID 300", "(integer) 99"),
        ("XTRIM s MAXLEN ~ 0 LIMIT 0", "(integer) 151"),
        ("TYPE s", "stream"),
    ]);
}

#[test]
fn an_entry_is_claimed_only_after_it_has_been_idle() {
    let mut shard = filled(2, options());
    shard.run("XREADGROUP GROUP g c STREAMS s >");
    shard.pass(999);
    shard.check(&[("XCLAIM s g d 1000 1 JUSTID", "[]")]);
    shard.pass(1);
    shard.check(&[
        ("XCLAIM s g d 1000 1 JUSTID", r#"["1-0"]"#),
        ("XAUTOCLAIM s g e 1000 0 JUSTID", r#"["0-0" ["2-0"] []]"#),
        (
            "XPENDING s g - + 9",
            r#"[["1-0" "d" (integer) 0 (integer) 1] ["2-0" "e" (integer) 0 (integer) 1]]"#,
        ),
    ]);
}

#[test]
fn polling_an_idle_stream_writes_at_most_ten_times_a_second() {
    let (mut shard, mut writes) = (filled(0, options()), 0);
    for _ in 0..1000 {
        shard.run("XREADGROUP GROUP g c STREAMS s >");
        writes += usize::from(shard.effects_bytes > 0);
        shard.pass(1);
    }
    assert_eq!(writes, 10);
}

#[test]
fn a_repeated_key_delivers_each_entry_once() {
    filled(2, options()).check(&[
        (
            "XREADGROUP GROUP g c COUNT 1 STREAMS s s > >",
            r#"[["s" [["1-0" ["f" "v"]]]]]"#,
        ),
        ("XREAD STREAMS s +", r#"[["s" [["2-0" ["f" "v"]]]]]"#),
    ]);
}

#[test]
fn one_command_delivers_a_limited_number_of_entries_from_a_limited_number_of_streams() {
    let mut shard = filled(0, options());
    (0..10_001).for_each(|_| shard.run_alone("XADD s * f v").unwrap());
    shard.check(&[
        ("XLEN s", "(integer) 10001"),
        ("XGROUP CREATECONSUMER s g d", "(integer) 1"),
    ]);
    shard.run("XREADGROUP GROUP g c STREAMS s >");
    shard.run("XREADGROUP GROUP g d STREAMS s >");
    shard.check(&[
        ("XGROUP DELCONSUMER s g c", "(integer) 10000"),
        ("XGROUP DELCONSUMER s g d", "(integer) 1"),
    ]);
    for (command, streams_max) in [
        ("XREAD BLOCK 0".to_owned(), 4096),
        (format!("XREADGROUP GROUP g {}", "c".repeat(1022)), 256),
    ] {
        let mut read = |streams| {
            shard.run(&format!(
                "{command} STREAMS{}{}",
                " s".repeat(streams),
                " 9999999999999".repeat(streams)
            ))
        };
        assert!(!read(streams_max).starts_with("(error)"));
        assert!(read(streams_max + 1).contains(&format!("at most {streams_max} streams")));
    }
}

/// The server had `stream-node-max-entries 0`.
#[test]
fn a_long_node_of_a_file_is_divided() {
    let file = include_bytes!("golden/rdb/valkey-9.1.0-long-node.rdb");
    let mut shard = Shard::new();
    (shard.primary, shard.replica) = (loaded(file).unwrap(), loaded(file).unwrap());
    shard.check(&[
        ("XTRIM k MAXLEN ~ 1", "(integer) 200"),
        ("XRANGE k - + COUNT 1", r#"[["201-0" ["f" "v"]]]"#),
    ]);
}

#[test]
fn pending_entries_and_consumers_cannot_take_any_amount_of_memory() {
    let limited = ImageOptions {
        memory_bytes_max: Some(16 << 10),
        ..options()
    };
    let mut shard = filled(300, limited);
    assert!(shard.run("XREADGROUP GROUP g c STREAMS s >").starts_with("(error) OOM"));
    assert_eq!(shard.effects_bytes, 0);
    assert!(shard.run("XREADGROUP GROUP g c COUNT 100 STREAMS s >").starts_with('['));
    let mut replies = (0..100).map(|name| shard.run(&format!("XREADGROUP GROUP g {name} STREAMS s 0")));
    assert!(replies.any(|reply| reply.starts_with("(error) OOM")));
    shard.check(&[
        ("XACK s g 1 2", "(integer) 2"),
        ("XGROUP DELCONSUMER s g c", "(integer) 98"),
    ]);
    let long = shard.run(&format!("XGROUP CREATECONSUMER s g {}", "n".repeat(1025)));
    assert!(long.ends_with("has 1025 bytes, the limit is 1024"), "{long}");
}

#[test]
fn trimming_with_acked_keeps_what_any_group_has_not_read_or_acknowledged() {
    let mut shard = filled(6, options());
    shard.run("XGROUP CREATE s h 0");
    shard.run("XREADGROUP GROUP g c STREAMS s >");
    shard.run("XREADGROUP GROUP h c COUNT 4 STREAMS s >");
    shard.run("XACK s g 1 2 4 5 6");
    shard.run("XACK s h 1 3 4");
    shard.check(&[
        ("XTRIM s MAXLEN 0 ACKED", "(integer) 2"),
        (
            "XDELEX s ACKED IDS 4 1 2 3 5",
            "[(integer) -1 (integer) 2 (integer) 2 (integer) 2]",
        ),
        ("XACKDEL s h ACKED IDS 2 2 2", "[(integer) 1 (integer) -1]"),
        ("XTRIM s MAXLEN 2 DELREF", "(integer) 1"),
        ("XACK s g 3", "(integer) 0"),
    ]);
}

#[test]
fn approximate_trimming_with_acked_reads_no_more_entries_than_its_limit() {
    let mut shard = filled(450, options());
    shard.run("XREADGROUP GROUP g c STREAMS s >");
    shard.run("XACK s g 201");
    shard.check(&[
        ("XTRIM s MAXLEN ~ 0 LIMIT 200 ACKED", "(integer) 0"),
        ("XTRIM s MAXLEN ~ 0 LIMIT 201 ACKED", "(integer) 1"),
    ]);
}
