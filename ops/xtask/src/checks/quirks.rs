//! Checks that special cases for client libraries stay in one file of the data node, and that the tests which it names exist.

use anyhow::Result;

use super::Outcome;
use crate::finding::Finding;
use crate::repo::Repo;

const FILE: &str = "dataplane/tenant/src/client/quirks.rs";

/// Packages of the data node.
const NODE: [&str; 2] = ["dataplane/server/", "dataplane/tenant/"];

const LIBRARIES: [&str; 7] = [
    "redis-py",
    "node-redis",
    "ioredis",
    "go-redis",
    "jedis",
    "lettuce",
    "celery",
];

pub(super) fn run(repo: &Repo) -> Result<Outcome> {
    let paths = repo.files()?.into_iter().filter(|path| path.ends_with(".rs"));
    let files: Result<Vec<_>> = paths.map(|path| repo.read(&path).map(|text| (path, text))).collect();
    Ok(findings(&files?).into())
}

/// `files`: paths with their texts.
fn findings(files: &[(String, String)]) -> Vec<Finding> {
    let exists = |test: &str| files.iter().any(|(_, text)| text.contains(&format!("fn {test}(")));
    let mut findings = Vec::new();
    for (path, text) in files {
        if !NODE.iter().any(|folder| path.starts_with(folder)) || path.contains("/tests") {
            continue;
        }
        for (line, number) in text.lines().take_while(|line| *line != "mod tests {").zip(1..) {
            let problem = if path == FILE {
                let test = line.split_once("Test: `").map(|(_, test)| test.trim_end_matches("`."));
                test.filter(|test| !exists(test))
                    .map(|test| format!("the test {test} does not exist"))
            } else {
                let line = line.to_lowercase();
                let library = LIBRARIES.iter().find(|library| line.contains(*library));
                library.map(|library| format!("the line names the client library {library}"))
            };
            findings.extend(problem.map(|problem| Finding {
                at: format!("{path}:{number}"),
                problem,
                hint: format!("each special case belongs in {FILE}, with the library's version and a test"),
            }));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_special_case_in_another_file_or_without_its_test_is_refused() {
        let files = [
            (FILE, "// Jedis 7. Test: `kept`.\n// Test: `renamed`."),
            ("dataplane/server/src/a.rs", "// For Jedis.\nmod tests {\n// Jedis"),
            ("dataplane/server/src/tests/a.rs", "// Jedis\nfn kept() {}"),
        ];
        let found = findings(&files.map(|(path, text)| (path.to_owned(), text.to_owned())));
        let places = Vec::from_iter(found.iter().map(|finding| finding.at.as_str()));
        assert_eq!(places, [&format!("{FILE}:2"), "dataplane/server/src/a.rs:1"]);
    }
}
