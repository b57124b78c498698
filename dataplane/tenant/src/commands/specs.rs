//! Checks of the specs of all commands.

use std::collections::BTreeSet;

use tenure_engine::command::Spec;

fn listed_and_refused() -> Vec<&'static Spec> {
    let refused = super::unlisted().map(|command| &command.spec);
    // Tests of connections have additional commands, such as `t.big`.
    let listed = super::table()
        .specs()
        .into_iter()
        .filter(|spec| !spec.name.starts_with("t."));
    listed.chain(refused).collect()
}

#[test]
fn names_are_unique_and_in_lower_case() {
    let mut seen = BTreeSet::new();
    for spec in listed_and_refused() {
        assert!(seen.insert(spec.name), "duplicate command {}", spec.name);
        let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_|".contains(&byte);
        assert!(spec.name.bytes().all(is_plain), "{}", spec.name);
    }
}

#[test]
fn the_name_of_a_subcommand_begins_with_its_container() {
    for command in super::table().all() {
        for subcommand in command.subcommands() {
            let (first, second) = subcommand.spec().name.split_once('|').unwrap();
            assert_eq!(first, command.spec().name);
            assert!(!second.is_empty() && !second.contains('|'), "{second}");
            assert!(subcommand.subcommands().is_empty(), "{second}");
        }
    }
}

#[test]
fn every_spec_is_described() {
    for spec in listed_and_refused() {
        assert!(spec.summary.ends_with('.'), "{}: {:?}", spec.name, spec.summary);
        let is_valid = ["O(", "Depends on"]
            .iter()
            .any(|start| spec.complexity.starts_with(start));
        assert!(is_valid, "{}: {:?}", spec.name, spec.complexity);
    }
}
