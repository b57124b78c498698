//! Checks all models, or the one given as argument: `streams`, `slices`, `snapshots`, `voters` or `resharding`.
//! Each scope is searched completely, and then each rule is disabled to show that a property breaks without it.
//! Exits with 1 and prints the run if a property broke, an expected state was not reached, or a rule turned out to be unnecessary.

use std::process::ExitCode;
use std::time::Instant;

use tenure_log_model::search::Searched;
use tenure_log_model::{Protocol, Rule, resharding, scope, search, slices, snapshots, voters};

/// Protocol in one scope, with every rule.
struct Whole<M> {
    scope: &'static str,
    about: &'static str,
    protocol: M,
}

/// Protocol in one scope, without one rule.
struct Without<M> {
    rule: String,
    scope: &'static str,
    property: &'static str,
    protocol: M,
}

/// Checks and prints one model. Returns whether everything holds.
type Print = fn() -> bool;

const MODELS: [(&str, Print); 5] = [
    ("streams", print_streams),
    ("slices", print_slices),
    ("snapshots", print_snapshots),
    ("voters", print_voters),
    ("resharding", print_resharding),
];

fn main() -> ExitCode {
    let wanted = std::env::args().nth(1);
    let chosen = |name: &str| wanted.as_deref().is_none_or(|wanted| wanted == name);
    let mut proven: Vec<bool> = Vec::new();
    for (name, print) in MODELS.into_iter().filter(|(name, _)| chosen(name)) {
        println!("\n{}\n", name.to_uppercase());
        proven.push(print());
    }
    if !proven.is_empty() && proven.into_iter().all(|proven| proven) {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

fn print_streams() -> bool {
    let scopes_hold = print_scopes(scope::ALL.map(|scope| Whole {
        scope: scope.name,
        about: scope.about,
        protocol: Protocol::whole(scope),
    }));
    let rules_needed = print_rules(Rule::all().map(|rule| {
        let (scope, property) = rule.needed_in();
        Without {
            rule: format!("{rule:?}"),
            scope: scope.name,
            property,
            protocol: Protocol::without(scope, rule),
        }
    }));
    scopes_hold && rules_needed
}

fn print_slices() -> bool {
    let scopes_hold = print_scopes(slices::scope::ALL.map(|scope| Whole {
        scope: scope.name,
        about: scope.about,
        protocol: slices::Protocol::whole(scope),
    }));
    let rules_needed = print_rules(slices::Rule::ALL.into_iter().map(|rule| {
        let (scope, property) = rule.needed_in();
        Without {
            rule: format!("{rule:?}"),
            scope: scope.name,
            property,
            protocol: slices::Protocol::without(scope, rule),
        }
    }));
    scopes_hold && rules_needed
}

fn print_snapshots() -> bool {
    let scopes_hold = print_scopes(snapshots::scope::ALL.map(|scope| Whole {
        scope: scope.name,
        about: scope.about,
        protocol: snapshots::Protocol::whole(scope),
    }));
    let rules_needed = print_rules(snapshots::Rule::all().map(|rule| {
        let (scope, property) = rule.needed_in();
        Without {
            rule: format!("{rule:?}"),
            scope: scope.name,
            property,
            protocol: snapshots::Protocol::without(scope, rule),
        }
    }));
    scopes_hold && rules_needed
}

fn print_voters() -> bool {
    let scopes_hold = print_scopes(voters::scope::ALL.map(|scope| Whole {
        scope: scope.name,
        about: scope.about,
        protocol: voters::Protocol::whole(scope),
    }));
    let rules_needed = print_rules(voters::Rule::ALL.into_iter().map(|rule| {
        let (scope, property) = rule.needed_in();
        Without {
            rule: format!("{rule:?}"),
            scope: scope.name,
            property,
            protocol: voters::Protocol::without(scope, rule),
        }
    }));
    scopes_hold && rules_needed
}

fn print_resharding() -> bool {
    let scopes_hold = print_scopes(resharding::scope::ALL.map(|scope| Whole {
        scope: scope.name,
        about: scope.about,
        protocol: resharding::Protocol::whole(scope),
    }));
    let rules_needed = print_rules(resharding::Rule::ALL.into_iter().map(|rule| {
        let (scope, property) = rule.needed_in();
        Without {
            rule: format!("{rule:?}"),
            scope: scope.name,
            property,
            protocol: resharding::Protocol::without(scope, rule),
        }
    }));
    scopes_hold && rules_needed
}

fn print_scopes<M: Searched>(all: impl IntoIterator<Item = Whole<M>>) -> bool {
    println!("Every rule enabled, each scope searched completely:\n");
    println!(
        "{:<19} {:>11} {:>6} {:>8}  description",
        "scope", "states", "depth", "seconds"
    );
    let mut all_hold = true;
    for Whole { scope, about, protocol } in all {
        let start = Instant::now();
        let report = search::whole(protocol);
        let seconds = start.elapsed().as_secs_f32();
        println!(
            "{scope:<19} {:>11} {:>6} {seconds:>8.1}  {about}",
            report.states, report.depth
        );
        for (property, run) in &report.broken {
            println!("  BROKEN: {property}, after {run:#?}");
        }
        for property in &report.unreached {
            println!("  NOT REACHED: {property}");
        }
        all_hold &= report.broken.is_empty() && report.unreached.is_empty();
    }
    all_hold
}

fn print_rules<M: Searched>(all: impl IntoIterator<Item = Without<M>>) -> bool {
    println!("\nOne rule disabled, and the property that breaks without it:\n");
    println!("{:<33} {:<19} {:>5}  breaks", "rule", "scope", "steps");
    let mut all_needed = true;
    for disabled in all {
        let Without {
            rule, scope, property, ..
        } = disabled;
        if let Some(run) = search::broken(disabled.protocol, property) {
            println!("{rule:<33} {scope:<19} {:>5}  {property}", run.len());
        } else {
            println!("{rule}: NOT NEEDED in scope {scope}");
            all_needed = false;
        }
    }
    all_needed
}
