//! Checks that the top modules of the servers import each other in one direction. The block `modules` in each `lib.rs` has their order:
//! a module may name only those after it. `a + b` are at most three that may name each other, and `#` starts a comment.
//! Code under `#[cfg(test)]` is left out. A name that `lib.rs` exports counts for its module.

use std::collections::BTreeMap;

use anyhow::{Context, Result, anyhow};
use proc_macro2::{Delimiter, TokenStream, TokenTree};

use super::Outcome;
use crate::finding::Finding;
use crate::repo::Repo;
use crate::tokens::{Named, is_attribute, is_punct, path, trees, word};

const SERVERS: [&str; 3] = ["controlplane/server", "dataplane/server", "dataplane/tenant"];

/// Maximum number of modules that may import each other.
const CIRCLE_MAX: usize = 3;

pub(super) fn run(repo: &Repo) -> Result<Outcome> {
    let mut findings = Vec::new();
    for server in SERVERS {
        findings.extend(check(&format!("{server}/src"), &|file| repo.read(file))?);
    }
    Ok(findings.into())
}

/// Checks the package whose source is in this folder.
fn check(folder: &str, read: &dyn Fn(&str) -> Result<String>) -> Result<Vec<Finding>> {
    let (root, mut findings) = (format!("{folder}/lib.rs"), Vec::new());
    let mut report = |at: String, problem: String| {
        let hint = format!("move the item to a lower module, or change the order in {root}");
        findings.push(Finding { at, problem, hint });
    };
    let (text, mut ranks) = (read(&root)?, BTreeMap::new());
    let groups = order(&text).with_context(|| format!("{root} has no block ```modules"))?;
    let library = Source::parse(&root, &text, &[])?;
    for (rank, group) in groups.iter().enumerate() {
        if group.len() > CIRCLE_MAX {
            report(
                root.clone(),
                format!("more than {CIRCLE_MAX} modules form a circle: {}", group.join(" + ")),
            );
        }
        for name in group {
            if ranks.insert(*name, rank).is_some() || !library.modules.contains(&vec![(*name).to_owned()]) {
                report(
                    root.clone(),
                    format!("the order has {name} twice, or there is no such module"),
                );
            }
        }
    }
    let mut modules = library.modules.clone();
    while let Some(module) = modules.pop() {
        let (file, own) = (format!("{folder}/{}.rs", module.join("/")), module[0].as_str());
        let Some(rank) = ranks.get(own) else {
            report(root.clone(), format!("the order lacks {own}"));
            continue;
        };
        let source = Source::parse(&file, &read(&file)?, &module)?;
        for Named { parts, line } in &source.paths {
            let exported = library.paths.iter().find(|export| export.parts.last() == parts.first());
            let mut names = parts
                .first()
                .into_iter()
                .chain(exported.and_then(|export| export.parts.first()));
            let other = names.find_map(|name| ranks.get_key_value(name.as_str()));
            if let Some((other, _)) = other.filter(|(_, other)| *other < rank) {
                report(
                    format!("{file}:{line}"),
                    format!("{own} imports {other}, which comes before it"),
                );
            }
        }
        modules.extend(source.modules);
    }
    Ok(findings)
}

/// Returns the modules in the block of a `lib.rs`. Those that may import each other are together.
fn order(text: &str) -> Option<Vec<Vec<&str>>> {
    let (block, _) = text.split_once("//! ```modules")?.1.split_once("//! ```")?;
    let lines = block
        .lines()
        .filter_map(|line| line.strip_prefix("//!")?.split('#').next());
    let groups = lines
        .flat_map(|line| line.split(','))
        .filter(|group| !group.trim().is_empty());
    Some(groups.map(|group| group.split('+').map(str::trim).collect()).collect())
}

/// Product code of a file.
#[derive(Default)]
struct Source {
    /// Modules that it declares, and that have files of their own.
    modules: Vec<Vec<String>>,
    /// Paths into its package, from the root of that.
    paths: Vec<Named>,
}

impl Source {
    fn parse(file: &str, text: &str, module: &[String]) -> Result<Self> {
        let tokens: TokenStream = text
            .parse()
            .map_err(|error| anyhow!("{file} is not valid Rust: {error}"))?;
        let mut source = Self::default();
        source.collect(&trees(tokens), module);
        Ok(source)
    }

    fn collect(&mut self, tokens: &[TokenTree], module: &[String]) {
        let mut is_for_tests = false;
        for (at, token) in tokens.iter().enumerate() {
            let before = |back: usize| match at.checked_sub(back).map(|at| &tokens[at]) {
                Some(TokenTree::Ident(ident)) => word(ident),
                _ => String::new(),
            };
            let child = || [module, &[before(1)]].concat();
            match token {
                // The item ends with its body or with a semicolon.
                TokenTree::Group(group) if is_for_tests => is_for_tests = group.delimiter() != Delimiter::Brace,
                _ if is_for_tests => is_for_tests = !is_punct(Some(token), ';'),
                TokenTree::Group(group) if is_attribute(&tokens[..at], group) && is_cfg_test(&group.stream()) => {
                    is_for_tests = true;
                }
                TokenTree::Group(group) if before(2) == "mod" => self.collect(&trees(group.stream()), &child()),
                TokenTree::Group(group) => self.collect(&trees(group.stream()), module),
                TokenTree::Punct(_) if before(2) == "mod" => self.modules.push(child()),
                // The rest of a path.
                TokenTree::Ident(_) if at > 1 && tokens[at - 2..at].iter().all(|token| is_punct(Some(token), ':')) => {}
                TokenTree::Ident(ident)
                    if ident == "crate" || ident == "super" || module.is_empty() && before(1) == "use" =>
                {
                    let mut found = Vec::new();
                    path(Named::default(), &tokens[at..], &mut found);
                    self.paths
                        .extend(found.into_iter().map(|named| from_root(named, module)));
                }
                TokenTree::Ident(_) | TokenTree::Punct(_) | TokenTree::Literal(_) => {}
            }
        }
    }
}

/// Whether this attribute keeps an item out of the product.
fn is_cfg_test(attribute: &TokenStream) -> bool {
    let text = attribute.to_string().replace(' ', "");
    text == "cfg(test)" || text == r#"cfg(any(test,feature="testing"))"#
}

/// Resolves `crate` and `super` in a path of this module.
fn from_root(Named { parts: relative, line }: Named, module: &[String]) -> Named {
    let mut parts = module.to_vec();
    for part in relative {
        match part.as_str() {
            "crate" => parts.clear(),
            "super" => drop(parts.pop()),
            "self" => {}
            _ => parts.push(part),
        }
    }
    Named { parts, line }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the problems of a package with this order, and this text in its lowest module.
    fn problems(order: &str, low: &str) -> Vec<String> {
        let root = format!(
            "//! ```modules\n//! {order} # a, b\n//! ```\nmod high; mod low; mod x; mod y; pub use high::{{Up}};"
        );
        let read = |file: &str| {
            Ok(match file {
                "src/lib.rs" => root.clone(),
                "src/low.rs" => low.to_owned(),
                "src/low/part.rs" => "use super::super::high;".to_owned(),
                _ => "use crate::low;".to_owned(),
            })
        };
        Vec::from_iter(check("src", &read).unwrap().into_iter().map(|finding| finding.problem))
    }

    #[test]
    fn an_import_of_a_higher_module_is_refused_in_every_spelling_except_in_tests() {
        let cases = [
            ("use crate::high::A;", 1),
            ("use crate::{low::A, high::{B, C}};", 2),
            ("fn f(a: crate::high::A) { m!(super::high::g()) }", 2),
            ("use crate::Up;", 1),
            ("mod part;", 1),
            ("mod inner { use super::high; use super::super::high; }", 1),
            ("#[cfg(test)] use crate::high::A; use crate::high::B;", 1),
            ("#[cfg(test)] mod tests { use crate::high; } #[cfg(test)] mod part;", 0),
            ("pub(crate) fn high() {} // crate::high", 0),
        ];
        for (low, count) in cases {
            let expected = vec!["low imports high, which comes before it"; count];
            assert_eq!(problems("x, y, high, low", low), expected, "{low}");
        }
    }

    #[test]
    fn the_order_has_each_module_once_and_no_large_circle() {
        let cases = [
            ("x, y + high + low", None),
            (
                "x + y + high + low",
                Some("more than 3 modules form a circle: x + y + high + low"),
            ),
            ("x, high + low", Some("the order lacks y")),
            (
                "x, y, z, high + low",
                Some("the order has z twice, or there is no such module"),
            ),
        ];
        for (order, problem) in cases {
            assert_eq!(problems(order, "use crate::high;"), Vec::from_iter(problem), "{order}");
        }
    }
}
