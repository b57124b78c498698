//! Pipeline on its own: the effect of each answer at a given time.

use tenure_log::WaitOut;
use tenure_types::Epoch;

use super::*;
use crate::lease::tests::{LEASE, granted};

const START: BootTime = BootTime::from_nanos(0);

/// Creates an owner that is still loading.
fn loading_owner(wait_out: bool) -> Pipeline {
    loading_owner_that_slices(wait_out, SLICE_BYTES_MAX)
}

fn loading_owner_that_slices(wait_out: bool, slice_bytes_max: usize) -> Pipeline {
    let wait_out = if wait_out {
        WaitOut::For(LEASE)
    } else {
        WaitOut::Nothing
    };
    let (granted, owned) = granted(wait_out);
    Pipeline::begin(
        ENGINE_VERSION,
        slice_bytes_max,
        &granted,
        owned,
        START,
        Ticket::default(),
    )
}

/// Creates an owner with a loaded image.
fn owner(wait_out: bool) -> Pipeline {
    let mut pipeline = loading_owner(wait_out);
    pipeline.loaded();
    pipeline
}

fn close_write(pipeline: &mut Pipeline) -> Ticket {
    let ticket = pipeline.open_ticket();
    pipeline.close_turn(b"x".to_vec(), WallTime::from_unix_millis(1));
    pipeline.close_record().unwrap();
    ticket
}

/// Creates an owner with this credit that writes five bytes in slices of two, and has closed as many records as possible.
fn owner_of_a_sliced_turn(credit_bytes: u64) -> (Pipeline, Ticket) {
    let mut pipeline = loading_owner_that_slices(false, 2);
    pipeline.loaded();
    pipeline.on_renewed(START, START, renewed(credit_bytes, u64::MAX));
    let ticket = pipeline.open_ticket();
    pipeline.close_turn(b"write".to_vec(), WallTime::from_unix_millis(1));
    (0..5).for_each(|_| pipeline.close_record().unwrap());
    (pipeline, ticket)
}

/// Returns a positive answer to a renewal.
fn renewed(credit_bytes: u64, write_limit_bytes: u64) -> Result<Renewed, CallError<NotHeld>> {
    Ok(Renewed {
        clear_in: None,
        credit: Credit::up_to(credit_bytes),
        write_limit_bytes,
        are_disks_full: false,
    })
}

/// Returns a positive answer to an append up to this position.
fn appended(lsn: u64, credit_bytes: u64) -> Result<Appended, CallError<Unsettled>> {
    Ok(Appended {
        verdict: AppendVerdict::Ok {
            lsn: Lsn::new(lsn).unwrap(),
        },
        credit: Credit::up_to(credit_bytes),
    })
}

fn fenced(fence_lsn: u64) -> Fenced {
    Fenced {
        epoch: Epoch::new(3),
        fence_lsn: Lsn::new(fence_lsn),
    }
}

#[test]
fn a_lease_counts_from_the_request_of_its_renewal() {
    let (_, owned) = granted(WaitOut::Nothing);
    owned.on_answer(START, renewed(0, 0), START.saturating_add(Duration::from_millis(1)));
    assert_eq!(owned.lease_start(), Some(START));
}

#[test]
fn an_old_answer_is_ignored_unless_it_is_a_verdict() {
    let mut pipeline = owner(false);
    let ticket = close_write(&mut pipeline);
    let first = pipeline.next_append(START).unwrap();
    let gap = || Err(CallError::Refused(Unsettled::Gap { tail: None }));
    assert_eq!(pipeline.on_answer(first.attempt, gap()), Step::Resend);
    let second = pipeline.next_append(START).unwrap();
    assert_eq!(second.append.records, first.append.records, "the same bytes");
    assert_eq!(pipeline.on_answer(first.attempt, gap()), Step::Continue);
    assert!(pipeline.next_append(START).is_none(), "it causes no resend");
    assert_eq!(pipeline.on_answer(first.attempt, appended(1, 0)), Step::Continue);
    assert_eq!(pipeline.released(), ticket);
}

#[test]
fn a_resend_contains_the_same_records_even_if_new_ones_were_added() {
    let mut pipeline = owner(false);
    for _ in 0..3 {
        close_write(&mut pipeline);
    }
    let first = pipeline.next_append(START).unwrap();
    pipeline.begin_attempt();
    close_write(&mut pipeline);
    let second = pipeline.next_append(START).unwrap();
    assert_eq!(second.append.prev_lsn, first.append.prev_lsn);
    assert_eq!(second.append.records[..3], first.append.records[..]);
    assert_eq!(second.append.records.len(), 4);
}

#[test]
fn a_sliced_turn_is_released_with_its_last_slice() {
    let (mut pipeline, ticket) = owner_of_a_sliced_turn(1 << 20);
    let sending = pipeline.next_append(START).unwrap();
    let payloads: Vec<_> = sending
        .append
        .records
        .iter()
        .map(|record| record.payload.len())
        .collect();
    assert_eq!(payloads, [11, 3, 2]);
    for (lsn, is_released) in [(1, false), (2, false), (3, true)] {
        pipeline.on_answer(sending.attempt, appended(lsn, 1 << 20));
        assert_eq!(ticket.is_released(pipeline.released()), is_released, "{lsn}");
        assert_eq!(pipeline.is_drained(), is_released);
        assert_eq!(pipeline.ends_with_large_turn(0), is_released);
        assert_eq!(pipeline.progressed_at(), Some(START));
    }
    assert!(!pipeline.ends_with_large_turn(1), "the open turn has effects");
    assert!(!owner(false).ends_with_large_turn(0), "nothing was written");
}

#[test]
fn the_first_slice_uses_the_credit_of_its_turn_and_the_others_wait_for_more() {
    // A record is charged 64 bytes in addition to its payload. The next one can be closed while any credit is left.
    let (mut pipeline, ticket) = owner_of_a_sliced_turn(100);
    let sending = pipeline.next_append(START).unwrap();
    assert_eq!(sending.append.records.len(), 1);
    assert!(!pipeline.is_starved(), "its verdict may bring credit");
    pipeline.on_answer(sending.attempt, appended(1, 100));
    assert!(pipeline.is_starved() && !pipeline.is_drained());
    assert_eq!(modes(&pipeline, 0), [Mode::Starved; 2], "the log has no space");
    pipeline.close_record().unwrap();
    assert!(pipeline.next_append(START).is_none());
    pipeline.on_renewed(START, START, renewed(1 << 20, u64::MAX));
    assert!(!pipeline.is_starved());
    (0..2).for_each(|_| pipeline.close_record().unwrap());
    let sending = pipeline.next_append(START).unwrap();
    assert_eq!(
        (sending.append.prev_lsn, sending.append.records.len()),
        (Lsn::new(1), 2)
    );
    pipeline.on_answer(sending.attempt, appended(3, 1 << 20));
    assert!(ticket.is_released(pipeline.released()));
}

#[test]
fn after_a_large_write_others_can_fill_one_more_turn_and_reads_continue() {
    let (pipeline, _) = owner_of_a_sliced_turn(4 << 20);
    assert_eq!(pipeline.backlog(TURN_BYTES_MAX - 1, true), None);
    assert_eq!(pipeline.backlog(TURN_BYTES_MAX, true), Some(pipeline.open_ticket()));
    // The largest write that is possible before an append is sent.
    assert_eq!(pipeline.backlog(200 << 20, false), None);
    assert_eq!(modes(&pipeline, 200 << 20), [Mode::Primary; 2]);
    assert!(pipeline.backlog(FULL_TURN_BYTES, false).is_some());
}

#[test]
fn writes_wait_for_a_large_write_that_has_used_up_the_credit_and_reads_continue() {
    // Just enough to close the last record.
    let (mut pipeline, ticket) = owner_of_a_sliced_turn(250);
    let sending = pipeline.next_append(START).unwrap();
    assert_eq!(sending.append.records.len(), 3);
    for (lsn, credit_bytes) in [(1, 250), (2, 250), (3, 1 << 20)] {
        assert!(!pipeline.may_write(0));
        assert_eq!(pipeline.backlog(0, true), Some(ticket), "{lsn}");
        assert_eq!(pipeline.backlog(0, false), None, "{lsn}");
        assert_eq!(modes(&pipeline, 0), [Mode::Overdrawn; 2], "{lsn}");
        pipeline.on_answer(sending.attempt, appended(lsn, credit_bytes));
    }
    assert!(pipeline.may_write(0));
    assert_eq!(pipeline.backlog(0, true), None);
}

/// Returns how expired keys are handled by writes and by reads.
fn modes(pipeline: &Pipeline, open_bytes: usize) -> [Mode; 2] {
    [true, false].map(|writes| pipeline.mode(open_bytes, writes))
}

#[test]
fn with_less_credit_than_a_record_needs_reads_delete_few_expired_keys_and_writes_all_of_them() {
    let overhead = RECORD_OVERHEAD_BYTES;
    let record = SLICE_BYTES_MAX as u64;
    for (credit_bytes, open_bytes, modes_then) in [
        (record + overhead, 0, [Mode::Primary; 2]),
        (record + overhead, 1, [Mode::Primary, Mode::Overdrawn]),
        (overhead + 1, 0, [Mode::Primary, Mode::Overdrawn]),
        (overhead, 0, [Mode::Starved; 2]),
        // The open turn has used up the credit, and its verdict brings more.
        (20 << 10, 20 << 10, [Mode::Overdrawn; 2]),
        // The turn is larger than a record, so it waits for credit anyway.
        (20 << 10, TURN_BYTES_MAX, [Mode::Primary; 2]),
    ] {
        let mut pipeline = owner(false);
        pipeline.on_renewed(START, START, renewed(credit_bytes, u64::MAX));
        assert_eq!(
            modes(&pipeline, open_bytes),
            modes_then,
            "{credit_bytes} bytes, {open_bytes} open"
        );
    }
}

#[test]
fn a_write_larger_than_a_record_must_fit_the_free_space_of_the_log_or_the_credit() {
    for (credit_bytes, write_limit_bytes, open_bytes, bytes_max) in [
        (0, 100, 0, 100),
        (0, 100, 30, 70),
        (120, 100, 0, 120),
        // A record holds ten bytes.
        (0, 0, 0, 10),
        (0, 0, 4, 6),
    ] {
        let mut pipeline = loading_owner_that_slices(false, 10);
        pipeline.on_renewed(START, START, renewed(credit_bytes, write_limit_bytes));
        assert_eq!(
            [open_bytes, open_bytes + bytes_max + 1].map(|open_bytes| pipeline.space_bytes(open_bytes)),
            [Some(bytes_max), None],
            "{credit_bytes} bytes of credit, write limit {write_limit_bytes}, {open_bytes} bytes open"
        );
    }
}

#[test]
fn records_in_flight_reduce_the_space_for_the_next_large_write() {
    let mut pipeline = loading_owner_that_slices(false, 10);
    pipeline.on_renewed(START, START, renewed(0, 200));
    pipeline.close_turn(vec![0; 60], WallTime::from_unix_millis(1));
    assert_eq!(pipeline.space_bytes(0), Some(140));
    // 50 of 60 bytes are unsliced. The others are in a record, with a header of 9 bytes and a charge of 64.
    pipeline.close_record().unwrap();
    assert_eq!(pipeline.space_bytes(0), Some(67));
}

#[test]
fn the_starvation_timeout_counts_only_while_the_log_answers() {
    let (mut pipeline, _) = owner_of_a_sliced_turn(100);
    let sending = pipeline.next_append(START).unwrap();
    pipeline.on_answer(sending.attempt, appended(1, 100));
    let mut now = START;
    while now.elapsed_since(START) < STARVATION_TIMEOUT / 2 {
        assert_eq!(pipeline.on_renewed(now, now, renewed(0, u64::MAX)), Step::Continue);
        now = now.saturating_add(LEASE.as_duration() / 2);
    }
    // The log is unreachable for a while, and still full afterwards.
    let back = now.saturating_add(STARVATION_TIMEOUT);
    now = back;
    while pipeline.on_renewed(now, now, renewed(0, u64::MAX)) == Step::Continue {
        now = now.saturating_add(LEASE.as_duration() / 2);
    }
    assert!(now.elapsed_since(back) >= STARVATION_TIMEOUT);
}

#[test]
fn an_image_with_a_partially_committed_turn_is_not_kept() {
    // Either some slices are in no record yet, or the fence lies between their records.
    for (credit_bytes, fence_lsn, is_retained) in [(100, 1, false), (1 << 20, 2, false), (1 << 20, 3, true)] {
        let (mut pipeline, ticket) = owner_of_a_sliced_turn(credit_bytes);
        let position = pipeline.on_fenced(&fenced(fence_lsn), 0, START);
        assert_eq!(
            (position.is_some(), ticket.is_released(pipeline.released())),
            (is_retained, is_retained)
        );
    }
}

#[test]
fn a_fenced_owner_releases_no_replies_within_its_wait_out() {
    for (wait_out, released) in [(true, false), (false, true)] {
        let mut pipeline = owner(wait_out);
        let ticket = close_write(&mut pipeline);
        pipeline.on_fenced(&fenced(1), 0, START.saturating_add(Duration::from_millis(1)));
        assert_eq!(ticket.is_released(pipeline.released()), released);
    }
}

#[test]
fn an_image_is_kept_only_if_it_is_complete_and_holds_only_committed_changes() {
    let is_retained = |fence_lsn, open_bytes, loaded: bool| {
        let mut pipeline = loading_owner(false);
        if loaded {
            pipeline.loaded();
        }
        // An owner that was about to release its epoch has the same image.
        pipeline.end();
        close_write(&mut pipeline);
        pipeline.on_fenced(&fenced(fence_lsn), open_bytes, START).is_some()
    };
    assert!(is_retained(1, 0, true));
    assert!(!is_retained(0, 0, true), "a record after the fence");
    assert!(!is_retained(1, 1, true), "unsliced effects");
    assert!(!is_retained(1, 0, false), "partially loaded");
}

#[test]
fn an_epoch_can_be_released_only_by_a_serving_owner_without_uncommitted_records() {
    let serving = |wait_out| {
        let mut pipeline = owner(wait_out);
        pipeline.on_renewed(START, START, renewed(0, u64::MAX));
        pipeline
    };
    let after = |millis| START.saturating_add(Duration::from_millis(millis));
    let mut pipeline = serving(false);
    assert!(pipeline.may_release(0, after(1199)));
    assert!(
        !pipeline.may_release(0, after(1200)),
        "the lease has expired, so it may have been fenced"
    );
    assert!(!pipeline.may_release(1, START), "unsliced effects");
    assert!(
        !serving(true).may_release(0, START),
        "an earlier owner may still answer"
    );
    pipeline.end();
    assert!(pipeline.may_release(0, START) && pipeline.standing(START) == Standing::Loading);
    pipeline.resume();
    assert_eq!(pipeline.standing(START), Standing::Primary);
    close_write(&mut pipeline);
    assert!(!pipeline.may_release(0, START), "a record without a verdict");
    let loading = loading_owner(false);
    assert!(!loading.may_release(0, START));
}

#[test]
fn records_without_a_verdict_do_not_count_as_committed() {
    let mut pipeline = owner(false);
    assert_eq!(pipeline.committed(), None);
    close_write(&mut pipeline);
    close_write(&mut pipeline);
    assert_eq!(pipeline.committed(), None);
    let sending = pipeline.next_append(START).unwrap();
    pipeline.on_answer(sending.attempt, appended(1, 0));
    assert_eq!(pipeline.committed(), Lsn::new(1));
    pipeline.on_answer(sending.attempt, appended(2, 0));
    assert_eq!(pipeline.committed(), Lsn::new(2));
}

#[test]
fn a_ticket_of_an_earlier_role_is_never_released() {
    let later = Ticket::default().next_role().next().next();
    assert!(!Ticket::default().next().is_released(later));
    assert!(Ticket::default().next_role().next().is_released(later));
}
