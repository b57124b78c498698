//! Group commit: the open record waits a short time for more turns to share it.
//! Guarantees that a record waits only for clients that have just received a reply, for at most as many turns as were answered, and
//! for at most [`WAIT_MAX`]. A single client never waits. If the clients don't write again in time, waiting is skipped for more and
//! more records. Clients that wait for each reply before their next write thus share one append, and don't split into groups that
//! each need their own. Databases have similar settings (`commit_delay` and `commit_siblings` in PostgreSQL); this one adapts itself.

use std::time::Duration;

use tenure_types::BootTime;

/// Maximum wait. Long enough for a nearby client to read a reply and write again, even with many clients on a busy machine.
const WAIT_MAX: Duration = Duration::from_millis(2);

/// Maximum number of checks without a new turn while the clock stands still, as it does in tests.
const POLLS_MAX: u32 = 64;

/// Maximum exponent for the number of records that are sent without waiting.
const WASTED_MAX: u32 = 6;

/// State of the group commit of one shard.
#[derive(Debug, Default)]
pub(super) struct GroupCommit {
    /// Number of client turns in the open record.
    turns: usize,
    wait: Option<Wait>,
    /// Number of consecutive waits without enough new turns.
    wasted: u32,
    /// Number of records that will still be sent without waiting.
    skipped: u32,
}

/// Wait of the open record.
#[derive(Debug)]
struct Wait {
    /// Number of turns that were answered.
    answered: usize,
    /// Number of turns in the record when the wait started.
    before: usize,
    until: BootTime,
    /// Time of the last check.
    polled_at: BootTime,
    /// Number of checks at that time since the last new turn.
    polls: u32,
}

impl GroupCommit {
    /// Adds a turn of a client to the open record.
    pub(super) fn note_turn(&mut self) {
        self.turns += 1;
        if let Some(wait) = &mut self.wait {
            wait.polls = 0;
        }
    }

    /// Notes that this many turns were answered.
    pub(super) fn note_answered(&mut self, turns: usize, now: BootTime) {
        if turns == 0 {
            return;
        }
        if let Some(wait) = &mut self.wait {
            wait.answered += turns;
        } else if self.skipped > 0 {
            self.skipped -= 1;
        } else {
            self.wait = Some(Wait {
                answered: turns,
                before: self.turns,
                until: now.saturating_add(WAIT_MAX),
                polled_at: now,
                polls: 0,
            });
        }
    }

    /// Whether the record should wait for more turns. Called repeatedly during the wait.
    pub(super) fn waits(&mut self, now: BootTime) -> bool {
        let Some(wait) = &mut self.wait else {
            return false;
        };
        wait.polls = if now == wait.polled_at { wait.polls + 1 } else { 1 };
        wait.polled_at = now;
        self.turns < wait.before + wait.answered && now < wait.until && wait.polls <= POLLS_MAX
    }

    /// Closes the record. Returns the number of turns in it.
    pub(super) fn close(&mut self) -> usize {
        let turns = std::mem::take(&mut self.turns);
        if let Some(wait) = self.wait.take() {
            let new_turns = turns.saturating_sub(wait.before);
            if 2 * new_turns >= wait.answered {
                self.wasted = 0;
            } else {
                self.wasted = WASTED_MAX.min(self.wasted + 1);
                self.skipped = 1 << self.wasted;
            }
        }
        turns
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: BootTime = BootTime::from_nanos(1_000_000_000);

    #[test]
    fn a_record_waits_for_as_many_new_turns_as_were_answered() {
        let mut group_commit = GroupCommit::default();
        group_commit.note_turn();
        assert!(!group_commit.waits(NOW), "no turn was answered");
        group_commit.note_answered(1, NOW);
        group_commit.note_answered(1, NOW);
        for _ in 0..2 {
            assert!(group_commit.waits(NOW));
            group_commit.note_turn();
        }
        assert!(!group_commit.waits(NOW));
        assert_eq!(group_commit.close(), 3);
        group_commit.note_turn();
        assert!(
            !group_commit.waits(NOW),
            "the answered clients have already written again"
        );
    }

    #[test]
    fn answers_during_a_wait_do_not_extend_it() {
        let mut group_commit = GroupCommit::default();
        group_commit.note_answered(2, NOW);
        group_commit.note_turn();
        let later = NOW.saturating_add(WAIT_MAX / 2);
        group_commit.note_answered(2, later);
        assert!(group_commit.waits(later));
        assert!(!group_commit.waits(NOW.saturating_add(WAIT_MAX)));
    }

    #[test]
    fn a_record_stops_waiting_even_if_the_clock_stands_still() {
        let mut group_commit = GroupCommit::default();
        group_commit.note_answered(3, NOW);
        group_commit.note_turn();
        let polls = (0..).take_while(|_| group_commit.waits(NOW)).count();
        assert_eq!(polls, POLLS_MAX as usize);
        group_commit.note_turn();
        assert!(group_commit.waits(NOW), "a new turn restarts the count");
        let mut running = (1..1000).map(|micros| NOW.saturating_add(Duration::from_micros(micros)));
        assert!(running.all(|now| group_commit.waits(now)), "so does a running clock");
    }

    #[test]
    fn a_single_client_never_waits() {
        let mut group_commit = GroupCommit::default();
        for _ in 0..3 {
            group_commit.note_turn();
            assert!(!group_commit.waits(NOW));
            let turns = group_commit.close();
            group_commit.note_answered(turns, NOW);
        }
    }

    /// Closes records of one turn, each after three turns were answered. Returns how many records waited.
    fn waited(group_commit: &mut GroupCommit, records: usize, come: usize) -> usize {
        let round = |_: &usize| {
            group_commit.note_turn();
            group_commit.note_answered(3, NOW);
            let waits = group_commit.waits(NOW);
            (0..come).for_each(|_| group_commit.note_turn());
            group_commit.close();
            waits
        };
        (0..records).filter(round).count()
    }

    #[test]
    fn wasted_waits_are_skipped_for_more_and_more_records_until_waiting_pays_off() {
        let mut group_commit = GroupCommit::default();
        // One wait, then seven more, each after 2, 4, 8, 16, 32, 64 and 64 records without one.
        assert_eq!(waited(&mut group_commit, 1 + 3 + 5 + 9 + 17 + 33 + 65 + 65, 1), 8);
        assert_eq!(waited(&mut group_commit, 65, 2), 1);
        assert_eq!(waited(&mut group_commit, 10, 2), 10);
    }
}
