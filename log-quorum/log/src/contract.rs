//! Contract suite for all implementations of [`Log`]: one function per rule, one file per area.
//! An implementation that passes behaves as the trait documents, in all cases that are tested here. The suite works
//! with any clock and any executor.
//! Leaves to simulation and real processes: crashes, network partitions and damaged disks.
//!
//! An implementation provides a [`World`] and expands [`log_contract!`](crate::log_contract) in a test file:
//!
//! ```ignore
//! tenure_log::log_contract!(futures::executor::block_on, MemoryWorld::new());
//! ```
//!
//! The rules repeat calls with an unknown outcome, as every caller has to. So a world may also have faults of its own.
#![allow(
    clippy::panic,
    clippy::unwrap_used,
    reason = "a rule is a test: it fails by panicking"
)]

use std::sync::Arc;
use std::time::Duration;

use tenure_types::{BootTime, LeaseLength, StreamId};

use crate::Log;

pub mod append;
pub mod credit;
pub mod fence;
pub mod lease;
pub mod lifecycle;
pub mod release;
pub mod tail;
pub mod trim;
mod writer;

/// Log under test, with methods that control its environment. Each rule gets a world of its own.
///
/// The last methods inject faults. They return whether the world supports the fault. A rule that needs an unsupported
/// fault prints a message to standard error and is skipped.
pub trait World: Sync {
    /// Returns the log under test.
    fn log(&self) -> Arc<dyn Log>;

    /// Returns a stream id that was never used in this log.
    fn fresh_stream_id(&self) -> StreamId;

    /// Maximum lease of the quorum.
    fn lease_max(&self) -> LeaseLength;

    /// Current time of the clock that [`advance`](World::advance) moves.
    fn now(&self) -> BootTime;

    /// Lets at least this much time pass: advances a clock, or sleeps.
    fn advance(&self, by: Duration) -> impl Future<Output = ()>;

    /// Loses the answer to the next call: it takes effect, but its caller gets an unknown outcome.
    fn lose_next_answer(&self) -> impl Future<Output = bool>;

    /// Discards the next call: it has no effect, and its caller gets an unknown outcome.
    fn discard_next_call(&self) -> impl Future<Output = bool>;

    /// Moves the leadership of every group to another node.
    fn change_leader(&self) -> impl Future<Output = bool>;

    /// Interrupts all current readers.
    fn interrupt_tails(&self) -> impl Future<Output = bool>;

    /// Grants no credit beyond the appended bytes from now on.
    fn stop_granting_credit(&self) -> impl Future<Output = bool>;
}

/// Reports that a rule was skipped. This is no failure, because a world need not support every fault.
fn skipped(rule: &str, needs: &str) {
    eprintln!("contract rule {rule} was skipped: this world cannot {needs}");
}

/// Expands to one `#[test]` for each rule of the contract. Takes a function that runs a future to completion, and an
/// expression that creates a new [`World`], which is evaluated inside the future.
#[macro_export]
macro_rules! log_contract {
    ($block_on:expr, $world:expr $(,)?) => {
        $crate::log_contract! { @rules $block_on, $world,
            append::dropping_a_future_does_not_cancel_the_call,
            append::another_incarnation_cannot_append,
            append::append_of_a_future_epoch_is_ahead,
            append::malformed_append_is_refused,
            append::resend_from_before_the_window_is_old,
            append::a_record_of_another_history_diverges,
            append::appends_are_processed_in_submission_order,
            append::discarded_append_can_be_resent,
            append::gap_is_refused,
            append::records_are_read_back_in_order,
            append::resend_after_a_lost_answer_is_applied_once,
            append::resend_is_recognised,
            append::streams_are_independent,
            credit::append_is_never_refused_for_credit,
            credit::credit_is_never_revoked,
            fence::a_repeated_fence_by_another_incarnation_is_lost,
            fence::one_of_many_concurrent_contenders_wins,
            fence::fence_with_an_unknown_outcome_can_be_repeated,
            fence::fenced_owner_is_refused_with_its_own_bound,
            fence::records_of_a_fenced_append_are_never_read,
            fence::of_two_contenders_one_wins,
            fence::self_nomination_with_a_stale_tail_is_refused,
            fence::a_lease_above_the_maximum_is_refused,
            lease::age_counts_from_the_fence_and_for_the_owner_only,
            lease::age_counts_from_the_release,
            lease::an_early_renewal_counts_with_the_maximum_lease,
            lease::renew_answers_each_incarnation_separately,
            lease::age_of_the_owners_last_request_is_reported,
            lease::clear_in_covers_the_old_lease,
            lease::new_owner_waits_in_full_after_a_leader_change,
            lease::renew_answers_every_stream,
            lease::silence_before_the_fence_shortens_the_wait,
            lifecycle::create_is_idempotent,
            lifecycle::deleted_stream_does_not_exist,
            lifecycle::describe_returns_the_state,
            lifecycle::status_contains_leader_and_voters,
            lifecycle::verify_reports_every_node,
            release::longest_earlier_lease_is_reported,
            release::fence_after_a_release_needs_no_wait,
            release::released_epoch_is_refused,
            tail::batches_are_bounded_in_bytes,
            tail::interrupted_tail_can_be_resumed,
            tail::sleeping_reader_is_woken,
            tail::tail_follows_new_records_and_waits_when_caught_up,
            tail::tail_of_a_missing_stream_ends,
            tail::tail_resumes_from_any_position,
            trim::tail_of_dropped_records_is_refused,
            trim::trim_drops_only_what_snapshots_cover,
            trim::with_a_restore_window_only_archived_records_are_dropped,
        }
    };
    (@rules $block_on:expr, $world:expr, $($area:ident::$rule:ident),* $(,)?) => {
        $(
            #[test]
            fn $rule() {
                ($block_on)(async {
                    let world = $world;
                    $crate::contract::$area::$rule(&world).await;
                });
            }
        )*
    };
}

#[cfg(test)]
mod tests {
    /// Checks that every rule is listed above, because an unlisted one would never run.
    #[test]
    fn every_rule_is_listed() {
        let areas = [
            ("append", include_str!("contract/append.rs")),
            ("credit", include_str!("contract/credit.rs")),
            ("fence", include_str!("contract/fence.rs")),
            ("lease", include_str!("contract/lease.rs")),
            ("lifecycle", include_str!("contract/lifecycle.rs")),
            ("release", include_str!("contract/release.rs")),
            ("tail", include_str!("contract/tail.rs")),
            ("trim", include_str!("contract/trim.rs")),
        ];
        let listed = include_str!("contract.rs");
        for (area, source) in areas {
            for rule in source.lines().filter_map(|line| line.strip_prefix("pub async fn ")) {
                let name = rule.split('(').next().unwrap_or(rule);
                assert!(
                    listed.contains(&format!("            {area}::{name},\n")),
                    "{area}::{name} is not listed"
                );
            }
        }
    }
}
