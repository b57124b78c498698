//! Checks links between Markdown pages: the linked file must belong to the repository, and the linked heading must
//! exist. The same holds for pages of the book that other files name, such as in hints and alerts.
//! Ignores files that git does not track, and links inside code. Does not check URLs, because no check uses the
//! network, nor fragments of files that are not Markdown (`lib.rs#L10`).

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use super::Outcome;
use crate::book::FOLDER;
use crate::finding::Finding;
use crate::markdown::{Link, Page};
use crate::repo::Repo;

/// Folders of the book. A path that begins with one names a page.
const PARTS: [&str; 5] = ["start/", "use/", "operate/", "reference/", "design/"];

pub(super) fn run(repo: &Repo) -> Result<Outcome> {
    let files = repo.files()?;
    let mut pages = BTreeMap::new();
    for path in &files {
        if path.ends_with(".md") {
            pages.insert(path.clone(), Page::parse(&repo.read(path)?));
        } else if let (Ok(text), false) = (repo.read(path), path.starts_with("ops/xtask/")) {
            // Binary files are left out, and so is this package, whose tests make up pages.
            let links = mentions(&text);
            pages.extend((!links.is_empty()).then(|| {
                (
                    path.clone(),
                    Page {
                        links,
                        anchors: BTreeSet::new(),
                    },
                )
            }));
        }
    }
    Ok(invalid(&pages, &files).into())
}

/// Returns the paths of the book's pages in a text as links.
fn mentions(text: &str) -> Vec<Link> {
    let mut links = Vec::new();
    for (line, text) in (1..).zip(text.lines()).filter(|(_, text)| text.contains(".md")) {
        for word in text.split(|letter: char| !letter.is_ascii_alphanumeric() && !"/.-_#".contains(letter)) {
            let in_folder = [FOLDER, "/usr/share/doc/tenure/"]
                .iter()
                .find_map(|folder| word.strip_prefix(folder));
            let page = in_folder.or(PARTS.iter().any(|part| word.starts_with(part)).then_some(word));
            links.extend(page.filter(|page| page.contains(".md")).map(|page| Link {
                line,
                target: format!("/{FOLDER}{}", page.trim_end_matches(['.', '#'])),
                range: 0..0,
            }));
        }
    }
    links
}

/// Finds invalid links.
fn invalid(pages: &BTreeMap<String, Page>, files: &BTreeSet<String>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (path, page) in pages {
        for link in &page.links {
            if let Some((problem, hint)) = check(path, link, pages, files) {
                findings.push(Finding {
                    at: format!("{path}:{}", link.line),
                    problem,
                    hint,
                });
            }
        }
    }
    findings
}

/// Returns the problem of a link and a hint, if it is invalid.
fn check(
    path: &str,
    link: &Link,
    pages: &BTreeMap<String, Page>,
    files: &BTreeSet<String>,
) -> Option<(String, String)> {
    if link.is_url() {
        return None;
    }
    let target = &link.target;
    let Some(file) = link.file(path) else {
        let problem = format!("the link to `{target}` leaves the repository");
        return Some((
            problem,
            "include the information here, because a clone does not contain the target".to_owned(),
        ));
    };
    let is_folder = || file.is_empty() || files.iter().any(|other| other.starts_with(&format!("{file}/")));
    if !files.contains(&file) && !is_folder() {
        let problem = format!("the link to `{target}` is invalid: {file} does not exist");
        return Some((problem, "correct the path, which is relative to the page".to_owned()));
    }
    let (fragment, page) = (link.fragment()?, pages.get(&file).filter(|_| file.ends_with(".md"))?);
    if page.anchors.contains(fragment) {
        return None;
    }
    let headings: Vec<_> = page.anchors.iter().map(|anchor| format!("#{anchor}")).collect();
    let problem = format!("the link to `{target}` is invalid: {file} has no such heading");
    Some((problem, format!("its headings are {}", headings.join(", "))))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the problems of `docs/page.md` in a repository with a README that has two headings with the same text.
    fn problems(page: &str) -> Vec<String> {
        let readme = "# Tenure\n\n## `verify`, and *fix*\n\n## Words\n\n## Words\n";
        let texts = [("docs/page.md", page), ("README.md", readme)];
        let pages = texts
            .iter()
            .map(|(path, text)| ((*path).to_owned(), Page::parse(text)))
            .collect();
        let files = ["docs/page.md", "README.md", "api/types/src/lib.rs"]
            .map(str::to_owned)
            .into();
        invalid(&pages, &files)
            .into_iter()
            .map(|finding| format!("{}: {}", finding.at, finding.problem))
            .collect()
    }

    #[test]
    fn valid_links_pass() {
        let page = "\
# Here
[a](../README.md) [b](../README.md#words-1) [c](../README.md#verify-and-fix) [d](#here) [e](/README.md#tenure)
[f](../api/types) [g](../api/types/src/lib.rs#L3) [h](https://example.org/x#y) [i](mailto:a@example.org) [j][ref]

[ref]: ../README.md
";

        assert_eq!(problems(page), [""; 0]);
    }

    #[test]
    fn a_link_to_a_missing_file_is_reported_with_its_line() {
        let expected = ["docs/page.md:3: the link to `README.md` is invalid: docs/README.md does not exist"];

        assert_eq!(problems("# Here\n\nSee [a](README.md).\n"), expected);
    }

    #[test]
    fn links_in_tables_and_images_are_checked() {
        let page = "| a |\n|---|\n| [x](gone.md) |\n\n![y](gone.png)\n";

        assert_eq!(problems(page).len(), 2);
    }

    #[test]
    fn a_link_to_a_missing_heading_is_reported() {
        let expected = ["docs/page.md:1: the link to `../README.md#words-2` is invalid: README.md has no such heading"];

        assert_eq!(problems("[a](../README.md#words-2)\n"), expected);
        assert_eq!(problems("# Here\n[a](#there)\n").len(), 1);
    }

    #[test]
    fn a_link_out_of_the_repository_is_reported() {
        let expected = ["docs/page.md:1: the link to `../../shared/plan.md` leaves the repository"];

        assert_eq!(problems("[a](../../shared/plan.md)\n"), expected);
    }

    #[test]
    fn pages_that_code_names_are_links() {
        let code =
            "// See `ops/docs/a.md`, in ops/docs/b.\n\"see use/b.md#c.\" misuse/c.md file:/usr/share/doc/tenure/d.md";

        let found = Vec::from_iter(
            mentions(code)
                .into_iter()
                .map(|link| format!("{} {}", link.line, link.target)),
        );

        assert_eq!(
            found,
            ["1 /ops/docs/a.md", "2 /ops/docs/use/b.md#c", "2 /ops/docs/d.md"]
        );
    }

    #[test]
    fn links_inside_code_are_ignored() {
        assert_eq!(problems("`[a](gone.md)`\n\n```text\n[b](gone.md)\n```\n"), [""; 0]);
    }
}
