//! Checks of all dashboards and alerts, and that the generated files in the tree are current.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use crate::{ALERTS, Dashboard, dashboards};

fn in_tree(path: &str) -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

#[test]
fn the_dashboards_in_the_tree_are_current() {
    for dashboard in dashboards() {
        let file = in_tree("grafana").join(dashboard.file_name());
        if std::env::var_os("TENURE_WRITE_DASHBOARDS").is_some() {
            fs::write(&file, dashboard.json()).unwrap();
        }
        assert!(
            fs::read_to_string(&file).unwrap_or_default() == dashboard.json(),
            "{} differs from its declaration. To update it:  \
             TENURE_WRITE_DASHBOARDS=1 cargo nextest run -p tenure-observe",
            file.display()
        );
    }
}

#[test]
fn all_metrics_in_queries_and_alerts_are_documented() {
    let page = fs::read_to_string(in_tree("../docs/reference/metrics.md")).unwrap();
    let mut texts = vec![ALERTS.to_owned()];
    for dashboard in dashboards() {
        texts.extend(dashboard.variables.iter().map(|variable| variable.1.to_owned()));
        texts.extend(dashboard.queries(&[]).map(|(_, promql)| promql));
    }
    for text in texts {
        let words = text.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
        let ours = ["redis_", "tenure_", "process_"];
        for name in words.filter(|word| ours.iter().any(|prefix| word.starts_with(prefix))) {
            let parts = ["_bucket", "_sum", "_count"];
            let family = parts.iter().find_map(|part| name.strip_suffix(part)).unwrap_or(name);
            let is_documented = |name: &str| page.contains(&format!("\n| `{name}` |"));
            assert!(is_documented(name) || is_documented(family), "{name}");
        }
    }
}

#[test]
fn alert_rules_pass_their_tests() {
    let test = Command::new("promtool")
        .args(["test", "rules", "alerts.test.yml"])
        .current_dir(in_tree("prometheus"))
        .output()
        .expect("promtool is needed: apt-get install prometheus");
    assert!(test.status.success(), "{}", String::from_utf8_lossy(&test.stderr));
}

#[test]
fn every_alert_has_a_runbook_and_a_test_in_which_it_fires() {
    let tests = fs::read_to_string(in_tree("prometheus/alerts.test.yml")).unwrap();
    let page = fs::read_to_string(in_tree("../docs/operate/alerts.md")).unwrap();
    let (rules, runbooks) = (ALERTS.matches("- alert: "), ALERTS.matches("runbook: "));
    assert_eq!(rules.count(), runbooks.count());
    for rule in ALERTS.split("- alert: ").skip(1) {
        let name = rule.lines().next().unwrap();
        assert!(page.contains(&format!("\n## {name}\n")), "no runbook of {name}");
        let link = format!("runbook: ops/docs/operate/alerts.md#{}\n", name.to_lowercase());
        assert!(rule.contains(&link), "{name} names another runbook");
        // Only expectations of firing alerts have annotations. Some alerts have a rule for each severity.
        let severity = rule.split("severity: ").nth(1).unwrap().lines().next().unwrap();
        let fires = tests
            .split("- exp_labels: ")
            .any(|alert| alert.contains(&link) && alert.contains(severity));
        assert!(fires, "no test in which {name} fires as {severity}");
    }
}

#[test]
fn plain_queries_contain_no_variables_or_shorthands() {
    for dashboard in dashboards() {
        for (panel, promql) in dashboard.queries(&[("tenant", "acme")]) {
            assert!(
                !promql.contains('$') && !promql.contains(".."),
                "{}: {promql}",
                panel.title
            );
        }
    }
}

#[test]
fn panels_fill_the_grid_and_do_not_overlap() {
    for dashboard in dashboards() {
        let mut taken = BTreeSet::new();
        for placed in dashboard.layout() {
            for x in placed.x..placed.x + placed.width {
                for y in placed.y..placed.y + placed.height {
                    assert!(x < 24 && taken.insert((x, y)), "{}: {placed:?}", dashboard.uid);
                }
            }
            assert!(placed.width >= 3, "{}: {placed:?}", dashboard.uid);
        }
        let height = taken.iter().map(|(_, y)| y + 1).max().unwrap_or_default();
        assert_eq!(taken.len(), 24 * height, "{} has holes", dashboard.uid);
    }
}

#[test]
fn titles_have_capitals_only_at_their_start_and_in_abbreviations() {
    for placed in dashboards().iter().flat_map(Dashboard::layout) {
        let is_capitalized = |word: &str| word.starts_with(char::is_uppercase) && word.contains(char::is_lowercase);
        assert!(!placed.title.split(' ').skip(1).any(is_capitalized), "{}", placed.title);
    }
}
