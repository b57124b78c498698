//! Proofs: every scope holds with all rules, and every rule is needed.
//! If a rule is no longer needed, the model has lost a scope, or the rule has no purpose.

use std::fmt::Debug;

use tenure_log_model::search::{self, Searched};
use tenure_log_model::{Protocol, Rule, protocol, resharding, scope, slices, snapshots, voters};

fn holds<M: Searched + Debug>(protocol: M) {
    let name = format!("{protocol:?}");
    let report = search::whole(protocol);
    assert!(report.broken.is_empty(), "{name}: {:#?}", report.broken);
    assert!(
        report.unreached.is_empty(),
        "{name}: not reached: {:?}",
        report.unreached
    );
}

fn each_is_needed<S, R: Copy + PartialEq>(rules: impl IntoIterator<Item = R>, needed_in: fn(R) -> (S, &'static str))
where
    protocol::Protocol<S, R>: Searched + Debug,
{
    for rule in rules {
        let (scope, property) = needed_in(rule);
        let protocol = protocol::Protocol::without(scope, rule);
        let name = format!("{protocol:?}");
        let run = search::broken(protocol, property);
        assert!(run.is_some(), "\"{property}\" still holds in {name}");
    }
}

#[test]
fn leases_hold() {
    holds(Protocol::whole(scope::LEASES));
}

#[test]
fn leases_hold_at_every_rate_of_every_clock() {
    holds(Protocol::whole(scope::RATES));
}

#[test]
fn writes_hold() {
    holds(Protocol::whole(scope::WRITES));
}

#[test]
fn succession_holds() {
    holds(Protocol::whole(scope::SUCCESSION));
}

#[test]
fn reelection_holds() {
    holds(Protocol::whole(scope::REELECTION));
}

#[test]
fn self_nomination_holds() {
    holds(Protocol::whole(scope::SELF_NOMINATION));
}

#[test]
fn incarnations_hold() {
    holds(Protocol::whole(scope::INCARNATIONS));
}

#[test]
fn handover_holds() {
    holds(Protocol::whole(scope::HANDOVER));
}

#[test]
fn shortening_holds() {
    holds(Protocol::whole(scope::SHORTENING));
}

#[test]
fn shortening_holds_while_leadership_goes_to_a_follower_and_back() {
    holds(Protocol::whole(scope::LEADERS));
}

#[test]
fn shortening_holds_with_writes() {
    holds(Protocol::whole(scope::SHORTENED_WRITES));
}

#[test]
fn handover_holds_with_shortening() {
    holds(Protocol::whole(scope::SHORTENED_HANDOVER));
}

#[test]
fn renewals_by_a_thread_of_their_own_hold() {
    holds(Protocol::whole(scope::LEASE_THREAD));
}

#[test]
fn processes_that_their_nodes_end_hold() {
    holds(Protocol::whole(scope::TENANT_PROCESSES));
}

#[test]
fn every_rule_of_verdicts_is_needed() {
    each_is_needed(Rule::OF_VERDICTS, Rule::needed_in);
}

#[test]
#[ignore = "checks the model rather than the product, for up to a minute; `cargo xtask soak` runs it"]
fn every_rule_of_leases_is_needed() {
    each_is_needed(Rule::OF_LEASES, Rule::needed_in);
}

#[test]
fn every_rule_of_the_wait_out_is_needed() {
    each_is_needed(Rule::OF_WAIT_OUT, Rule::needed_in);
}

#[test]
#[ignore = "checks the model rather than the product, for up to a minute; `cargo xtask soak` runs it"]
fn every_rule_of_the_shortening_is_needed() {
    each_is_needed(Rule::OF_SHORTENING, Rule::needed_in);
}

#[test]
fn sliced_turns_hold() {
    for scope in slices::scope::ALL {
        holds(slices::Protocol::whole(scope));
    }
}

#[test]
fn every_rule_of_sliced_turns_is_needed() {
    each_is_needed(slices::Rule::ALL, slices::Rule::needed_in);
}

#[test]
fn snapshots_hold() {
    for scope in snapshots::scope::ALL {
        holds(snapshots::Protocol::whole(scope));
    }
}

#[test]
fn every_rule_of_snapshots_is_needed() {
    each_is_needed(snapshots::Rule::all(), snapshots::Rule::needed_in);
}

#[test]
fn voters_hold() {
    for scope in voters::scope::ALL {
        holds(voters::Protocol::whole(scope));
    }
}

#[test]
fn every_rule_of_voters_is_needed() {
    each_is_needed(voters::Rule::ALL, voters::Rule::needed_in);
}

#[test]
fn resharding_holds() {
    for scope in resharding::scope::QUICK {
        holds(resharding::Protocol::whole(scope));
    }
}

#[test]
fn every_rule_of_resharding_is_needed() {
    each_is_needed(resharding::Rule::ALL, resharding::Rule::needed_in);
}
