//! Runs 50 seeds of the simulation, each in a process of its own. `cargo xtask soak` runs thousands.

use std::io::{BufRead, BufReader, Read};
use std::process::{Command, Output, Stdio};

use tenure_log_sim::chaos::Fault;
use tenure_log_sim::figures::Figures;

const PROGRAM: &str = env!("CARGO_BIN_EXE_tenure-log-sim");

/// Time limit per seed in real seconds, so that a hanging seed doesn't delay the others for long.
const LIMIT: &str = "120";

/// Runs the simulation with one seed at a time, because the tests already run in parallel.
fn sim(arguments: &[&str]) -> Output {
    sim_within(LIMIT, arguments)
}

fn sim_within(limit: &str, arguments: &[&str]) -> Output {
    Command::new(PROGRAM)
        .args(["--jobs", "1", "--limit", limit])
        .args(arguments)
        .env("RUST_BACKTRACE", "0")
        .output()
        .expect("the simulation runs")
}

/// Asserts that no rule was broken, and that `fault`, the main fault of this world, was injected in at least every second seed.
fn assert_all_rules_hold(fault: Fault, arguments: &[&str]) -> Figures {
    let output = sim(arguments);
    let (said, stderr) = (
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr),
    );
    assert!(output.status.success(), "{said}\n{stderr}");
    let figures: Figures = serde_json::from_str(said.trim()).expect("a summary as JSON");
    let done = figures.faults.get(&fault).copied().unwrap_or_default();
    assert!(
        2 * done >= figures.seeds,
        "{fault:?} was injected {done} times: {figures}"
    );
    // More than the two records per seed that are written after all faults.
    assert!(figures.acknowledged >= 10 * figures.seeds, "{figures}");
    assert!(figures.looked_for >= figures.seeds, "{figures}");
    figures
}

#[test]
fn nothing_acknowledged_is_lost_whatever_is_done_to_the_quorum() {
    assert_all_rules_hold(Fault::CutOff, &["--world", "mixed", "--seeds", "12", "--seconds", "8"]);
}

/// The power fails about ten times per seed, at random moments during writes.
#[test]
fn a_power_cut_of_the_whole_quorum_loses_nothing_acknowledged() {
    let power_cuts = ["--world", "power-cuts", "--seeds", "10", "--seconds", "10"];
    assert_all_rules_hold(Fault::QuorumPowerCut, &power_cuts);
}

#[test]
fn full_disks_lose_nothing_acknowledged_and_writes_continue_when_there_is_space() {
    let full_disks = ["--world", "full-disks", "--seeds", "4", "--seconds", "10"];
    assert_all_rules_hold(Fault::FillDisk, &full_disks);
}

/// The disk is lost at the worst moment for a second vote. The next test shows the damage if the voter does vote again.
#[test]
fn a_voter_that_lost_its_disk_stays_out_and_is_replaced() {
    let lost_disk = ["--world", "lost-disk", "--seeds", "4", "--seconds", "8"];
    assert_all_rules_hold(Fault::LoseDisk, &lost_disk);
}

/// Runs seeds until one loses an acknowledged record. Some seeds may fail in another way before that.
fn assert_loses_a_record(world: &str, sabotage: &str) {
    let loses_a_record = |seed: u32| {
        let seed = format!("--seed={seed}");
        let output = sim(&[&seed, "--world", world, "--sabotage", sabotage]);
        let stderr = String::from_utf8_lossy(&output.stderr);
        !output.status.success() && stderr.contains(": 1: the acknowledged record at ")
    };
    assert!((1..=10).any(loses_a_record), "no seed lost a record");
}

#[test]
fn a_voter_that_is_rebuilt_in_place_loses_what_was_acknowledged() {
    assert_loses_a_record("lost-disk", "rebuild-in-place");
}

#[test]
fn a_voter_whose_journal_has_a_flipped_bit_refuses_to_vote_and_is_replaced() {
    let flipped_bit = ["--world", "flipped-bit", "--seeds", "3", "--seconds", "8"];
    assert_all_rules_hold(Fault::FlipBit, &flipped_bit);
}

/// The damage happens at the same worst moment. The voter restarts, but doesn't vote before the leader has confirmed
/// that it has the removed entries again.
#[test]
fn a_voter_that_cut_off_its_last_acknowledged_entry_elects_no_leader_without_it() {
    let damaged_end = ["--world", "damaged-end", "--seeds", "4", "--seconds", "8"];
    assert_all_rules_hold(Fault::DamageEnd, &damaged_end);
}

#[test]
fn a_voter_that_forgets_a_cut_of_its_journal_loses_what_was_acknowledged() {
    assert_loses_a_record("damaged-end", "forgotten-cut");
}

#[test]
fn disks_that_fail_to_read_and_write_lose_nothing_acknowledged() {
    let failing_disks = ["--world", "failing-disks", "--seeds", "4", "--seconds", "8"];
    let figures = assert_all_rules_hold(Fault::FailRead, &failing_disks);
    // The error happens at the next disk operations, if there are any.
    assert!(figures.io_errors >= figures.seeds, "{}", figures.io_errors);
}

#[test]
fn three_voters_become_five_and_three_again_and_nothing_acknowledged_is_lost() {
    let changing_voters = ["--world", "changing-voters", "--seeds", "3", "--seconds", "8"];
    assert_all_rules_hold(Fault::ChangeVoters, &changing_voters);
}

/// With fixed timeouts no vote would arrive in time, and the run would never end.
#[test]
fn owners_that_are_killed_and_frozen_lose_nothing_acknowledged_and_no_lease_overlaps() {
    assert_all_rules_hold(
        Fault::Kill,
        &["--world", "failing-tenants", "--seeds", "3", "--seconds", "10"],
    );
}

#[test]
fn a_quorum_whose_votes_arrive_late_elects_a_leader_and_commits() {
    assert_slow_world_works("overloaded");
}

#[test]
fn voters_that_are_300_ms_apart_elect_confirm_and_commit() {
    assert_slow_world_works("distant-voters");
}

#[test]
fn clients_that_are_300_ms_from_all_voters_renew_and_commit() {
    assert_slow_world_works("distant-clients");
}

/// Asserts that the quorum did not merely survive: writers have fenced, renewed and committed between the faults.
fn assert_slow_world_works(world: &str) {
    let figures = assert_all_rules_hold(Fault::Kill, &["--world", world, "--seeds", "2", "--seconds", "6"]);
    let Figures {
        acknowledged,
        renewals,
        epochs,
        ..
    } = figures;
    assert!(acknowledged >= 400 && renewals >= 60 && epochs >= 20, "{figures:?}");
}

/// Found by a soak. A leader that doesn't learn from late heartbeats never confirms that it leads.
#[test]
fn a_leader_whose_heartbeats_are_answered_late_commits() {
    let output = sim(&["--seed", "1798403669", "--world", "overloaded", "--seconds", "2"]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Found by a soak. A removed voter names another removed one as the leader, and that one names nobody.
#[test]
fn a_change_of_voters_finds_the_leader_although_removed_nodes_name_each_other() {
    let output = sim(&["--seed", "1798780417", "--world", "changing-voters", "--seconds", "10"]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let run = || {
        let output = sim(&["--world", "mixed", "--seed", "5", "--seconds", "6"]);
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.success(), "{stderr}");
        (output.stdout, stderr)
    };
    assert_eq!(run(), run());
}

#[test]
fn a_failed_seed_is_printed_with_the_command_that_repeats_it() {
    let output = sim(&["--world", "power-cuts", "--sabotage", "no-sync", "--seeds", "1"]);
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stdout).contains(r#""failed":[1]"#));
    let stderr = String::from_utf8_lossy(&output.stderr);
    let (found, again) = stderr
        .split_once("seed 1 failed; again with: ")
        .expect("the command is printed");
    let again = again.lines().next().expect("a command");
    let output = Command::new("sh")
        .args(["-c", again])
        .env("RUST_BACKTRACE", "0")
        .output();
    let output = output.expect("a shell runs it");
    assert!(!output.status.success());
    assert_eq!(String::from_utf8_lossy(&output.stderr), found);
}

#[test]
fn a_seed_that_exceeds_its_time_limit_fails_the_run_without_a_violation() {
    let output = sim_within("0", &["--seeds", "1"]);
    assert!(!output.status.success());
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(said.contains(r#""failed":[],"unfinished":[1]"#), "{said}");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(stderr.contains("seed 1 has not finished within 0 s"), "{stderr}");
}

#[test]
fn no_further_seed_starts_after_the_parent_process_has_ended() {
    let arguments = "--jobs 1 --limit 120 --world power-cuts --seeds 30 --seconds 1";
    let mut shell = Command::new("sh")
        .args(["-c", &format!("\"$0\" {arguments} & wait"), PROGRAM])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("a shell runs it");
    // Kept open until the end, because the program would fail if it couldn't write to it.
    let mut stderr = BufReader::new(shell.stderr.take().expect("it is piped"));
    let mut first = String::new();
    stderr.read_line(&mut first).expect("the result of the first seed");
    assert!(first.starts_with("seed 1, "), "{first}");
    shell.kill().expect("it is there");
    shell.wait().expect("it has ended");
    let mut said = String::new();
    let mut stdout = shell.stdout.take().expect("it is piped");
    stdout.read_to_string(&mut said).expect("it ends");
    assert_eq!(said, "", "a summary means that all seeds were run");
}

#[test]
fn missing_syncs_are_detected() {
    for seed in ["1", "2", "3"] {
        let output = sim(&["--seed", seed, "--world", "power-cuts", "--sabotage", "no-sync"]);
        assert!(!output.status.success(), "seed {seed} found nothing");
        // Marks in the journal show that more data was durable than exists.
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(stderr.contains("the journal cannot be recovered"), "{stderr}");
    }
}

/// Only some seeds detect this, so they run until one does: the power must fail before the segment with the missing
/// data is removed. A seed that doesn't detect it may never end.
#[test]
fn hidden_sync_errors_are_detected() {
    let is_found_by = |seed: u32| {
        let from = format!("--from={seed}");
        let one_seed = [
            "--world",
            "failing-disks",
            "--sabotage",
            "unheard-failures",
            "--seeds",
            "1",
            &from,
        ];
        let output = sim_within("60", &one_seed);
        let said = String::from_utf8_lossy(&output.stdout);
        let figures: Figures = serde_json::from_str(said.trim()).expect("a summary as JSON");
        !figures.failed.is_empty()
    };
    assert!((1..=20).any(is_found_by), "no seed detected it");
}

#[test]
fn overlapping_owners_are_detected_if_clocks_run_too_far_apart() {
    let output = sim(&["--seed", "1", "--world", "mixed", "--sabotage", "wild-clocks"]);
    assert!(!output.status.success());
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(stderr.contains("seed 1: 10: the owner of epoch"), "{stderr}");
}

#[test]
fn entries_dropped_before_their_group_snapshot_is_durable_are_detected() {
    // The power fails at the right moment in three of four seeds.
    let is_found_by = |seed: u32| {
        let seed = format!("--seed={seed}");
        let output = sim(&[&seed, "--world", "power-cuts", "--sabotage", "no-snapshot-sync"]);
        !output.status.success() && String::from_utf8_lossy(&output.stderr).contains("cannot be restored")
    };
    assert_eq!((1..=10).filter(|seed| is_found_by(*seed)).take(3).count(), 3);
}
