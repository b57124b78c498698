//! `cargo xtask book`: the pages of `ops/docs` as a folder that stands alone, and as HTML. Writes only to the target folder.
//! The book has the pages that `SUMMARY.md` lists, and their pictures. A link to any other file, such as source code, becomes text with its path.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::markdown::{Link, Page};
use crate::repo::Repo;

/// Folder of the pages.
pub(crate) const FOLDER: &str = "ops/docs/";

/// Table of contents.
pub(crate) const SUMMARY: &str = "ops/docs/SUMMARY.md";

pub(crate) const INSTALL_HINT: &str = "micromamba install -c conda-forge mdbook, or cargo install mdbook --locked";

/// Builds the HTML, and returns its first page. A warning of mdBook is an error: it means that text is missing, such as an unquoted `<name>`.
pub(crate) fn build(repo: &Repo) -> Result<PathBuf> {
    let folder = repo.target_folder()?.join("book");
    if folder.exists() {
        fs::remove_dir_all(&folder)?;
    }
    copy(repo, &folder.join("src"))?;
    for file in ["book.toml", "book.css"] {
        fs::copy(repo.root().join(FOLDER).join(file), folder.join(file))?;
    }
    let mut mdbook = Command::new("mdbook");
    let output = mdbook.arg("build").arg(&folder).env("MDBOOK_LOG", "warn").output();
    let output = output.with_context(|| format!("could not start mdbook\nhint: {INSTALL_HINT}"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success() && said.is_empty(), "mdbook says:\n{said}");
    Ok(folder.join("html/index.html"))
}

/// Copies the pages and their pictures to a folder.
pub(crate) fn copy(repo: &Repo, folder: &Path) -> Result<()> {
    let mut files = pages(repo)?;
    let is_picture = |file: &String| file.starts_with(FOLDER) && (file.ends_with(".svg") || file.ends_with(".png"));
    files.extend(repo.files()?.into_iter().filter(is_picture));
    let places = BTreeMap::from_iter(files.iter().map(|file| (file.as_str(), place(file))));
    for (file, place) in &places {
        let path = folder.join(place);
        fs::create_dir_all(path.with_file_name(""))?;
        match file.ends_with(".md") {
            true => fs::write(path, relinked(file, &repo.read(file)?, &places)?)?,
            false => fs::write(path, fs::read(repo.root().join(file))?)?,
        }
    }
    Ok(())
}

/// Returns the paths of the table of contents and of all pages in it.
pub(crate) fn pages(repo: &Repo) -> Result<Vec<String>> {
    let links = Page::parse(&repo.read(SUMMARY)?).links;
    let listed = links.iter().filter_map(|link| link.file(SUMMARY));
    Ok(listed.chain([SUMMARY.to_owned()]).collect())
}

/// Returns the path of a file in the book. mdBook renames a README to `index`, but not the links to it.
fn place(file: &str) -> String {
    file.trim_start_matches(FOLDER).replace("README.md", "index.md")
}

/// Rewrites the links of a page. `places` has the path in the book for each of its files.
fn relinked(page: &str, markdown: &str, places: &BTreeMap<&str, String>) -> Result<String> {
    let mut text = markdown.to_owned();
    let to_root = "../".repeat(place(page).matches('/').count());
    // From the end, so that the ranges of the other links stay valid.
    for link in Page::parse(markdown).links.iter().rev() {
        let (Some(file), Link { range, .. }) = (link.file(page), link) else {
            continue;
        };
        let parts = markdown[range.clone()]
            .split_once("](")
            .filter(|(_, rest)| !rest.contains("]("));
        let (start, _) = parts.with_context(|| {
            format!(
                "{page}:{}: write the link as [text](path), without another one in it",
                link.line
            )
        })?;
        let (label, fragment) = (start.trim_start_matches(['!', '[']), link.fragment());
        let new = match places.get(file.as_str()) {
            Some(place) => format!(
                "{start}]({to_root}{place}{})",
                fragment.map_or(String::new(), |name| format!("#{name}"))
            ),
            None if label.trim_matches('`') == file => label.to_owned(),
            None => format!("{label} (`{file}`)"),
        };
        text.replace_range(range.clone(), &new);
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_link_leaves_the_book() {
        let files = [
            "ops/docs/README.md",
            "ops/docs/use/a.md",
            "ops/docs/use/a.svg",
            "SECURITY.md",
        ];
        let places = BTreeMap::from_iter(files.map(|file| (file, place(file))));
        for (link, expected) in [
            ("[a](#x), [b](../README.md)", "[a](../use/a.md#x), [b](../index.md)"),
            ("![a](a.svg)", "![a](../use/a.svg)"),
            ("[a](../../../SECURITY.md#x)", "[a](../SECURITY.md#x)"),
            ("[`[a]`](../../tenure/src/main.rs)", "`[a]` (`ops/tenure/src/main.rs`)"),
            ("[`ops/observe`](../../observe)", "`ops/observe`"),
            ("[a](https://example.org)", "[a](https://example.org)"),
        ] {
            assert_eq!(relinked("ops/docs/use/a.md", link, &places).unwrap(), expected);
        }
    }
}
