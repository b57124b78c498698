//! Checks that only one file contains `unsafe`. The lint of the workspace sees neither code for another target nor the bodies of macros.

use anyhow::{Result, anyhow};
use proc_macro2::{TokenStream, TokenTree};

use super::Outcome;
use crate::finding::Finding;
use crate::repo::Repo;

/// The only exception: a plugin calls its node through foreign functions.
const HOST_CALLS: &str = "plugins/sdk/src/host.rs";

pub(super) fn run(repo: &Repo) -> Result<Outcome> {
    let mut findings = Vec::new();
    for path in repo
        .files()?
        .into_iter()
        .filter(|path| path.ends_with(".rs") && path != HOST_CALLS)
    {
        let source = repo.read(&path)?;
        // Reading the tokens of all files would take seconds.
        if source.contains("unsafe") {
            let tokens = source
                .parse()
                .map_err(|error| anyhow!("{path} can't be read: {error}"))?;
            findings.extend(unsafe_lines(tokens).into_iter().map(|line| Finding {
                at: format!("{path}:{line}"),
                problem: format!("only {HOST_CALLS} may contain `unsafe`"),
                hint: "use a library that has a safe interface for this".to_owned(),
            }));
        }
    }
    Ok(findings.into())
}

fn unsafe_lines(tokens: TokenStream) -> Vec<usize> {
    let lines = |token| match token {
        TokenTree::Group(group) => unsafe_lines(group.stream()),
        TokenTree::Ident(word) if word == "unsafe" => vec![word.span().start().line],
        TokenTree::Ident(_) | TokenTree::Punct(_) | TokenTree::Literal(_) => Vec::new(),
    };
    tokens.into_iter().flat_map(lines).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keyword_is_found_in_macros_but_not_in_comments_texts_or_names() {
        let source =
            "// unsafe\nlet r#unsafe = \"unsafe\";\nmacro_rules! m { () => { #[unsafe(no_mangle)] fn f() {} } }";
        assert_eq!(unsafe_lines(source.parse().unwrap()), [3]);
    }
}
