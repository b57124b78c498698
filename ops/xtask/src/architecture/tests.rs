//! Tests of the parser. Errors must name the line.

use super::*;

const PAGE: &str = include_str!("tests/page.md");

fn folder(path: &str) -> Folder {
    Folder::new(path)
}

fn edges_of(rows: &str) -> Edges {
    let page = PAGE.replace("api/types → api/types # replaced by tests", rows);
    Architecture::parse(&page).unwrap().edges
}

/// Returns the error for a page in which one text was replaced.
fn refusal(from: &str, to: &str) -> String {
    assert!(PAGE.contains(from), "the page does not contain `{from}`");
    format!("{:#}", Architecture::parse(&PAGE.replace(from, to)).unwrap_err())
}

#[test]
fn the_real_page_parses() {
    let page = Repo::open().unwrap().read(FILE).unwrap();
    let architecture = Architecture::parse(&page).unwrap();

    assert_eq!(architecture.map.get(&folder("ops/xtask")), Some(&State::Built));
    assert!(architecture.edges.allow(&folder("ops/tenure"), &folder("api/types")));
    assert!(!architecture.edges.allow(&folder("api/types"), &folder("ops/xtask")));
    assert!(
        !architecture
            .edges
            .allow(&folder("ops/dev"), &folder("ops/testing/proxies"))
    );
    assert!(architecture.purity.covers(&folder("log-quorum/protocol")));
    assert!(architecture.purity.covers(&folder("api/a-new-package")));
    assert!(!architecture.purity.covers(&folder("api/lobby")));
    assert!(architecture.purity.never_see.iter().any(|library| library == "tokio"));
    assert!(architecture.purity.may_use.iter().any(|library| library == "bytes"));
    assert!(architecture.doors.iter().any(|door| door.library == "openraft"));
}

#[test]
fn the_top_level_has_six_folders() {
    let map = Architecture::load(&Repo::open().unwrap()).unwrap().map;
    let mut top: Vec<_> = map
        .keys()
        .filter_map(|folder| folder.as_str().split('/').next())
        .collect();
    top.dedup();

    assert_eq!(
        top,
        ["api", "controlplane", "dataplane", "log-quorum", "ops", "plugins"]
    );
}

#[test]
fn a_chain_allows_every_name_to_its_right_and_none_to_its_left() {
    let edges = edges_of("log-quorum/log → log-quorum/protocol → api/types");

    assert!(edges.allow(&folder("log-quorum/log"), &folder("log-quorum/protocol")));
    assert!(edges.allow(&folder("log-quorum/log"), &folder("api/types")));
    assert!(edges.allow(&folder("log-quorum/protocol"), &folder("api/types")));
    assert!(!edges.allow(&folder("api/types"), &folder("log-quorum/protocol")));
    assert!(!edges.allow(&folder("log-quorum/protocol"), &folder("log-quorum/log")));
}

#[test]
fn braces_and_stars_match_only_their_folders() {
    let edges = edges_of("log-quorum/{log, protocol} → api/*, log-quorum/node");

    assert!(edges.allow(&folder("log-quorum/protocol"), &folder("api/types")));
    assert!(edges.allow(&folder("log-quorum/log"), &folder("log-quorum/node")));
    assert!(!edges.allow(&folder("log-quorum/node"), &folder("api/types")));
    assert!(!edges.allow(&folder("log-quorum/log"), &folder("log-quorum/protocol")));
}

#[test]
fn a_tests_row_does_not_apply_to_code() {
    let edges = edges_of("tests: log-quorum/protocol → log-quorum/log");

    assert!(edges.allow_in_tests(&folder("log-quorum/protocol"), &folder("log-quorum/log")));
    assert!(!edges.allow(&folder("log-quorum/protocol"), &folder("log-quorum/log")));
}

#[test]
fn a_closed_folder_stays_closed_regardless_of_other_rows() {
    let edges = edges_of("nothing → ops/*\neverything → everything");

    assert!(!edges.allow(&folder("log-quorum/log"), &folder("ops/xtask")));
    assert!(edges.allow(&folder("ops/testing/bench"), &folder("ops/xtask")));
    assert!(edges.allow(&folder("log-quorum/log"), &folder("api/types")));
}

#[test]
fn a_closed_group_is_open_to_itself_and_to_tests_with_a_row() {
    let edges = edges_of("nothing → ops/testing/*\nops/* → everything\ntests: api/* → ops/testing/bench");
    let bench = folder("ops/testing/bench");

    assert!(!edges.allow(&folder("ops/xtask"), &bench));
    assert!(!edges.allow(&folder("ops/testing-not"), &bench));
    assert!(edges.allow(&folder("ops/testing/fuzz"), &bench));
    assert!(edges.allow_in_tests(&folder("api/types"), &bench));
    assert!(!edges.allow_in_tests(&folder("log-quorum/log"), &bench));
}

#[test]
fn rows_with_the_same_key_are_combined() {
    let purity = Architecture::parse(PAGE).unwrap().purity;

    assert_eq!(purity.never_see, ["tokio", "mio", "rand"]);
    assert_eq!(purity.never_name, ["std::fs"]);
    assert_eq!(purity.may_use, ["bytes", "thiserror"]);
}

#[test]
fn errors_name_the_line() {
    let row = "api/types → api/types # replaced by tests";

    assert_eq!(refusal(row, "api/types"), "ARCHITECTURE.md:18: `api/types` has no `→`");
    assert_eq!(
        refusal(row, "api/typos → api/types"),
        "ARCHITECTURE.md:18: `api/typos` matches no folder on the map"
    );
    assert!(
        refusal(row, "api/{types → api/types").starts_with("ARCHITECTURE.md:18: `api/{types` has no closing brace")
    );
    assert!(refusal(row, "types → api/types").starts_with("ARCHITECTURE.md:18: `types` must be `plane/package`"));
    assert!(refusal(row, "api/types → ").starts_with("ARCHITECTURE.md:18: `` must be `plane/package`"));
    assert!(refusal("never see: rand", "never sees: rand").contains("does not start with one of"));
    assert!(refusal("built    ids", "begun    ids").contains("the state of api/types is `begun`"));
    assert!(refusal("built    ids", "built").contains("api/types has no description"));
    assert!(refusal("ops/testing/bench ", "ops/xtask ").contains("ops/xtask occurs twice on the map"));
    assert!(refusal("## One door", "## Two doors").contains("after the heading \"One door\""));
}
