//! Checks that the generated code in the tree is what `cargo xtask gen` would write. Detects manual edits, and changes
//! of a `.proto` file or a generator without regenerating. Compares in memory and writes nothing.

use anyhow::Result;

use super::Outcome;
use crate::finding::Finding;
use crate::generate::{self, Generated};
use crate::repo::Repo;

pub(super) fn run(repo: &Repo) -> Result<Outcome> {
    let mut findings = Vec::new();
    for file in generate::all(repo)? {
        // A file that cannot be read counts as missing.
        findings.extend(stale(&file, repo.read(file.path).ok().as_deref()));
    }
    Ok(findings.into())
}

fn stale(file: &Generated, in_tree: Option<&str>) -> Option<Finding> {
    let hint = "run cargo xtask gen and commit the result; make changes in the sources that the file names".to_owned();
    let path = file.path;
    match in_tree {
        Some(text) if text == file.text => None,
        Some(text) => Some(Finding {
            at: format!("{path}:{}", first_difference(text, &file.text)),
            problem: "the file differs from the output of cargo xtask gen".to_owned(),
            hint,
        }),
        None => Some(Finding {
            at: path.to_owned(),
            problem: "the file is missing, but cargo xtask gen creates it".to_owned(),
            hint,
        }),
    }
}

/// Returns the number of the first line, from 1, in which two texts differ.
fn first_difference(one: &str, other: &str) -> usize {
    // Include the line ends, so that a missing line end at the end of the text is a difference.
    let pairs = one.split_inclusive('\n').zip(other.split_inclusive('\n'));
    1 + pairs.take_while(|(one, other)| one == other).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finding(in_tree: Option<&str>) -> Option<String> {
        let file = Generated {
            path: "api/wire/src/log_v1.rs",
            text: "a\nb\n".to_owned(),
        };
        stale(&file, in_tree).map(|finding| format!("{}: {}", finding.at, finding.problem))
    }

    #[test]
    fn a_different_file_is_reported_with_its_first_different_line() {
        for (in_tree, line) in [
            ("", 1),
            ("x\nb\n", 1),
            ("a\nx\n", 2),
            ("a\nb", 2),
            ("a\nb\nc\n", 3),
            ("a\n", 2),
        ] {
            let expected =
                format!("api/wire/src/log_v1.rs:{line}: the file differs from the output of cargo xtask gen");
            assert_eq!(finding(Some(in_tree)), Some(expected), "{in_tree:?}");
        }
    }

    #[test]
    fn a_missing_file_is_reported() {
        let expected = "api/wire/src/log_v1.rs: the file is missing, but cargo xtask gen creates it";
        assert_eq!(finding(None).as_deref(), Some(expected));
    }

    #[test]
    fn an_equal_file_passes() {
        assert_eq!(finding(Some("a\nb\n")), None);
    }
}
