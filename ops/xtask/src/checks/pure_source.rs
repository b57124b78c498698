//! Checks the source of pure packages: they must not use the clock, the network, the file system or threads directly,
//! but get them as arguments, so that a test can replay a run. `ARCHITECTURE.md` lists the forbidden names.
//! Finds names in paths, in nested `use` declarations and in macros. Importing a whole module that contains a forbidden
//! name is refused too, because its later use could not be detected. For the same reason, `std` must not be renamed,
//! all source files must be in `src`, and there must be no build script. Comments and strings are ignored.
//! Clippy's `disallowed-types` can't do this: it needs a configuration file per package, and doesn't support modules.

use anyhow::{Result, anyhow};
use proc_macro2::{TokenStream, TokenTree};

use super::Outcome;
use crate::architecture::{Architecture, FILE, PURE};
use crate::finding::Finding;
use crate::repo::Repo;
use crate::tokens::{Named, is_attribute, is_punct, path, trees, word};
use crate::workspace::{self, Member, Role};

pub(super) fn run(repo: &Repo) -> Result<Outcome> {
    let architecture = Architecture::load(repo)?;
    let files = repo.files()?;
    let mut findings = Vec::new();
    let is_pure = |member: &Member| architecture.purity.covers(&member.folder);
    for member in workspace::members(repo)?.into_iter().filter(is_pure) {
        findings.extend(unchecked_targets(&member));
        let source = source_folder(&member);
        let is_its_source = |path: &&String| path.starts_with(&source) && path.ends_with(".rs");
        for path in files.iter().filter(is_its_source) {
            findings.extend(forbidden(path, &repo.read(path)?, &architecture.purity.never_name)?);
        }
    }
    Ok(findings.into())
}

fn source_folder(member: &Member) -> String {
    format!("{}/src/", member.folder)
}

/// Finds build scripts, and code outside of the source folder that is compiled into the package. Tests may be in any
/// folder.
fn unchecked_targets(member: &Member) -> Vec<Finding> {
    let source = source_folder(member);
    let finding = |problem: String, hint: String| Finding {
        at: member.manifest(),
        problem,
        hint,
    };
    let found = member.targets.iter().filter_map(|target| match target.role {
        Role::BuildScript => Some(finding(
            format!("{} is pure, but has a build script: {}", member.package, target.path),
            "commit the generated code instead: a build script can read the machine, and its output is not checked"
                .to_owned(),
        )),
        Role::Product if !target.path.starts_with(&source) => Some(finding(
            format!(
                "{} is pure, but has source outside of {source}, which is not checked: {}",
                member.package, target.path
            ),
            format!("move the file to {source}"),
        )),
        Role::Product | Role::Trial => None,
    });
    found.collect()
}

/// Finds forbidden names in a file.
fn forbidden(path: &str, source: &str, never_name: &[String]) -> Result<Vec<Finding>> {
    let tokens: TokenStream = source
        .parse()
        .map_err(|error| anyhow!("{path} is not valid Rust: {error}"))?;
    let mut named = Vec::new();
    collect(&trees(tokens), &mut named);

    let finding = |named: &Named| {
        if named.hides_code() {
            let at = format!("{path}:{}", named.line);
            let (problem, hint) = match named.parts.join("::") {
                std if std == STD => (
                    "`std` without `::` hides the names that are used through it".to_owned(),
                    "don't rename it or pass it to a macro; write `std::`".to_owned(),
                ),
                other => (
                    format!("`{other}` includes code that this check cannot find"),
                    "keep each module in the file under src with its name".to_owned(),
                ),
            };
            return Some(Finding { at, problem, hint });
        }
        let name = never_name
            .iter()
            .find(|never| named.is(never) || named.contains(never))?;
        let at = format!("{path}:{}", named.line);
        Some(if named.is(name) {
            let problem = format!("a pure package must not use {name}");
            let hint = format!("pass it as an argument ({FILE}, \"{PURE}\")");
            Finding { at, problem, hint }
        } else {
            let whole = named.parts.join("::");
            let problem = format!("`{whole}` includes {name}, which a pure package must not use");
            let hint = "import only the names that you need".to_owned();
            Finding { at, problem, hint }
        })
    };
    Ok(named.iter().filter_map(finding).collect())
}

impl Named {
    fn one(word: &str, line: usize) -> Named {
        let parts = vec![word.to_owned()];
        Named { parts, line }
    }

    /// Whether code is hidden from this check: `std` is renamed or passed to a macro, a module is in a file with
    /// another name, or a file is included as tokens. Refused regardless of the forbidden names in `ARCHITECTURE.md`.
    fn hides_code(&self) -> bool {
        matches!(self.parts.as_slice(), [one] if [STD, PATH_ATTRIBUTE, "include!"].contains(&one.as_str()))
    }

    /// Whether this is the forbidden name, or an item inside of it.
    fn is(&self, never: &str) -> bool {
        let never: Vec<_> = never.split("::").collect();
        self.parts.len() >= never.len() && self.parts.iter().zip(never).all(|(part, never)| part == never)
    }

    /// Whether this imports a whole module that contains the forbidden name. `std` alone is available anyway.
    fn contains(&self, never: &str) -> bool {
        let module: Vec<_> = self
            .parts
            .iter()
            .filter(|part| *part != "*" && *part != "self")
            .collect();
        let never: Vec<_> = never.split("::").collect();
        self.parts.len() > 1
            && module.len() < never.len()
            && module.iter().zip(never).all(|(part, never)| *part == never)
    }
}

const STD: &str = "std";
const PATH_ATTRIBUTE: &str = "#[path]";

/// Collects all paths that start with `std`, all macro calls and all `#[path]` attributes, including those in nested
/// groups. Tokens before `std` can be ignored, because no module of the workspace has this name.
fn collect(tokens: &[TokenTree], named: &mut Vec<Named>) {
    for (at, token) in tokens.iter().enumerate() {
        if let TokenTree::Group(group) = token {
            let inside = trees(group.stream());
            if is_attribute(&tokens[..at], group) {
                paths_of_modules(&inside, named);
            }
            collect(&inside, named);
        }
        if let TokenTree::Ident(ident) = token {
            if word(ident) == STD {
                path(Named::default(), &tokens[at..], named);
            } else if is_punct(tokens.get(at + 1), '!') && !is_punct(tokens.get(at + 2), '=') {
                named.push(Named::one(&format!("{}!", word(ident)), ident.span().start().line));
            }
        }
    }
}

/// Collects all `path = …` in an attribute, including those inside `cfg_attr(…)`.
fn paths_of_modules(tokens: &[TokenTree], named: &mut Vec<Named>) {
    for (at, token) in tokens.iter().enumerate() {
        if let TokenTree::Group(group) = token {
            paths_of_modules(&trees(group.stream()), named);
        }
        if let TokenTree::Ident(ident) = token
            && word(ident) == "path"
            && is_punct(tokens.get(at + 1), '=')
        {
            named.push(Named::one(PATH_ATTRIBUTE, ident.span().start().line));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::architecture::Folder;
    use crate::workspace::Target;

    fn problems(source: &str) -> Vec<String> {
        let never_name = [
            "std::time::Instant",
            "std::time::SystemTime",
            "std::net",
            "std::fs",
            "std::thread",
            "std::io::stdin",
            "std::collections::HashMap",
            "std::thread_local",
            "thread_local!",
            "env!",
        ];
        let never_name = never_name.map(str::to_owned);
        let findings = forbidden("api/types/src/lib.rs", source, &never_name).unwrap();
        findings
            .into_iter()
            .map(|finding| format!("{}: {}", finding.at, finding.problem))
            .collect()
    }

    #[test]
    fn forbidden_names_are_found_in_all_positions() {
        for source in [
            "use std::fs;",
            "use std::fs::File;",
            "use ::std::fs::File as Disk;",
            "use std::{fmt, io::{self, Read}, fs::{File, OpenOptions}};",
            "fn now() { let _ = std::time::Instant::now(); }",
            "fn f(at: ::std::time::SystemTime) {}",
            "fn f() -> bool { return ::std::fs::exists(\"a\").is_ok() }",
            "use {std::fs, std::fmt};",
            "fn f() { println!(\"{:?}\", std::thread::current().id()); }",
            "mod inner { pub(super) use std::net::TcpStream; }",
            "use std::r#fs::File;",
            "fn f() { let _ = r#std::fs::exists(\"a\"); }",
            "use std::{r#fs as disk};",
            "use std::{io::stdin, fmt};",
            "type Map = std::collections::HashMap<u64, u64>;",
            "const HOME: &str = env!(\"HOME\");",
            "const HOME: &str = core::env!(\"HOME\");",
            "thread_local! { static SEEN: u64 = 0; }",
            "std::thread_local! { static SEEN: u64 = 0; }",
        ] {
            assert!(!problems(source).is_empty(), "{source}");
        }
    }

    #[test]
    fn a_finding_contains_the_line_and_the_name() {
        let source = "//! Description.\n\nuse std::time::{\n    Duration,\n    Instant,\n};\n";

        let expected = ["api/types/src/lib.rs:5: a pure package must not use std::time::Instant"];
        assert_eq!(problems(source), expected);
    }

    #[test]
    fn importing_a_module_with_a_forbidden_name_is_refused() {
        for source in [
            "use std::time;",
            "use std::time::*;",
            "use std::time::{self, Duration};",
            "use std::*;",
        ] {
            assert_eq!(problems(source).len(), 1, "{source}");
        }
    }

    #[test]
    fn code_hidden_from_the_check_is_refused() {
        for source in [
            "use std as s;",
            "use ::std as s;",
            "use {std as s, core::fmt};",
            "use std::{self as s};",
            "extern crate std as s;",
            "macro_rules! m { ($($part:ident)*) => { std::$($part)::* }; }",
            "fn f() { m!(std fs) }",
            "#[path = \"../elsewhere.rs\"]\nmod elsewhere;",
            "#[cfg_attr(all(), path = \"../elsewhere.rs\")]\nmod elsewhere;",
            "include!(\"elsewhere.txt\");",
        ] {
            assert_eq!(problems(source).len(), 1, "{source}: {:?}", problems(source));
        }
    }

    fn pure_package_with(role: Role, path: &str) -> Member {
        let path = path.to_owned();
        Member {
            package: "tenure-types".to_owned(),
            folder: Folder::new("api/types"),
            dependencies: vec![],
            targets: vec![Target { role, path }],
        }
    }

    #[test]
    fn a_build_script_and_a_library_outside_src_are_refused() {
        for (role, path) in [
            (Role::BuildScript, "api/types/build.rs"),
            (Role::BuildScript, "api/types/src/generate.rs"),
            (Role::Product, "api/types/lib/lib.rs"),
            (Role::Product, "/elsewhere/src/lib.rs"),
        ] {
            let findings = unchecked_targets(&pure_package_with(role, path));

            assert_eq!(findings.len(), 1, "{path}");
            assert_eq!(findings[0].at, "api/types/Cargo.toml");
            assert!(findings[0].problem.ends_with(path), "{}", findings[0].problem);
        }
    }

    #[test]
    fn a_library_in_src_and_tests_in_any_folder_pass() {
        for (role, path) in [
            (Role::Product, "api/types/src/lib.rs"),
            (Role::Trial, "api/types/tests/rules/main.rs"),
        ] {
            assert_eq!(unchecked_targets(&pure_package_with(role, path)), []);
        }
    }

    #[test]
    fn allowed_names_pass() {
        for source in [
            "use std::time::Duration;",
            "use std::{fmt, num::NonZeroU64, sync::Arc};",
            "//! Never touches std::fs or std::time::Instant.\n/// std::net\nfn f() { let _ = \"std::thread\"; }",
            "fn f() -> usize { std::mem::size_of::<u64>() }",
            "use std::network::Name;",
            "fn f(env: bool) -> bool { env != true && matches!(env, true) }",
            "#![cfg_attr(feature = \"std\", allow(dead_code))]\nfn f() { let path = r#\"std::fs\"#; let r#type = path; }",
            "const TEXT: &str = include_str!(\"page.md\");",
        ] {
            assert_eq!(problems(source), [""; 0], "{source}");
        }
    }
}
