//! Checks all models, or the one given as argument: `streams`, `slices`, `snapshots`, `voters` or `resharding`.
//! Each scope is searched completely, and then each rule is disabled to show that a property breaks without it.
//! Exits with 1 and prints the run if a property broke, an expected state was not reached, or a rule turned out to be unnecessary.

use std::fmt::Debug;
use std::process::ExitCode;
use std::time::Instant;

use tenure_log_model::protocol::Protocol;
use tenure_log_model::search::Searched;
use tenure_log_model::{Rule, resharding, scope, search, slices, snapshots, voters};

/// Checks and prints one model. Returns whether everything holds.
type Print = fn() -> bool;

const MODELS: [(&str, Print); 5] = [
    ("streams", || {
        print_model(&scope::ALL, |of| (of.name, of.about), Rule::all(), Rule::needed_in)
    }),
    ("slices", || {
        use slices::{Rule, scope};
        print_model(&scope::ALL, |of| (of.name, of.about), Rule::ALL, Rule::needed_in)
    }),
    ("snapshots", || {
        use snapshots::{Rule, scope};
        print_model(&scope::ALL, |of| (of.name, of.about), Rule::all(), Rule::needed_in)
    }),
    ("voters", || {
        use voters::{Rule, scope};
        print_model(&scope::ALL, |of| (of.name, of.about), Rule::ALL, Rule::needed_in)
    }),
    ("resharding", || {
        use resharding::{Rule, scope};
        print_model(&scope::ALL, |of| (of.name, of.about), Rule::ALL, Rule::needed_in)
    }),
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

/// Searches all `scopes` of a model, and then disables each of its `rules`. `describe` returns the name and the description of a scope.
fn print_model<S: Copy, R: Copy + PartialEq + Debug>(
    scopes: &[S],
    describe: fn(S) -> (&'static str, &'static str),
    rules: impl IntoIterator<Item = R>,
    needed_in: fn(R) -> (S, &'static str),
) -> bool
where
    Protocol<S, R>: Searched,
{
    println!("Every rule enabled, each scope searched completely:\n");
    println!(
        "{:<19} {:>11} {:>6} {:>8}  description",
        "scope", "states", "depth", "seconds"
    );
    let mut is_proven = true;
    for &scope in scopes {
        let (name, about) = describe(scope);
        let start = Instant::now();
        let report = search::whole(Protocol::<S, R>::whole(scope));
        let seconds = start.elapsed().as_secs_f32();
        println!(
            "{name:<19} {:>11} {:>6} {seconds:>8.1}  {about}",
            report.states, report.depth
        );
        for (property, run) in &report.broken {
            println!("  BROKEN: {property}, after {run:#?}");
        }
        for property in &report.unreached {
            println!("  NOT REACHED: {property}");
        }
        is_proven &= report.broken.is_empty() && report.unreached.is_empty();
    }

    println!("\nOne rule disabled, and the property that breaks without it:\n");
    println!("{:<33} {:<19} {:>5}  breaks", "rule", "scope", "steps");
    for rule in rules {
        let (scope, property) = needed_in(rule);
        let protocol = Protocol::without(scope, rule);
        let (rule, (scope, _)) = (format!("{rule:?}"), describe(scope));
        if let Some(run) = search::broken(protocol, property) {
            println!("{rule:<33} {scope:<19} {:>5}  {property}", run.len());
        } else {
            println!("{rule}: NOT NEEDED in scope {scope}");
            is_proven = false;
        }
    }
    is_proven
}
