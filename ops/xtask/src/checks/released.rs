//! Checks that every part of the interfaces of a release is still there, with the same shape. New parts are allowed.
//! Can't see a change of meaning, nor a new part that callers are required to send.

use anyhow::{Context, Result};

use super::Outcome;
use crate::finding::Finding;
use crate::release::{self, INTERFACES, Interfaces, RELEASES, RESERVED};
use crate::repo::Repo;

pub(super) fn run(repo: &Repo) -> Result<Outcome> {
    let (current, mut findings) = (release::interfaces(repo)?, Vec::new());
    let is_kept = |path: &String| path.starts_with(RELEASES) && path.ends_with(INTERFACES);
    for path in repo.files()?.into_iter().filter(is_kept) {
        for (index, line) in repo.read(&path)?.lines().enumerate() {
            let at = format!("{path}:{}", index + 1);
            let (part, shape) = line.split_once(" = ").with_context(|| format!("{at} has no ="))?;
            findings.extend(broken(part, shape, &current).map(|problem| Finding {
                at,
                problem,
                hint: "keep it, and add a new part instead: see reference/versions.md in the book".to_owned(),
            }));
        }
    }
    Ok(findings.into())
}

fn broken(part: &str, released: &str, current: &Interfaces) -> Option<String> {
    match current.get(part) {
        None => Some(format!("the released {part} is gone")),
        Some(shape) if shape == released || shape == RESERVED => None,
        Some(shape) => Some(format!("the released {part} was {released}, and is now {shape}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_released_part_stays_or_is_reserved() {
        for (released, now, is_broken) in [
            ("uint64 epoch", Some("uint64 epoch"), false),
            ("uint64 epoch", Some(RESERVED), false),
            ("uint64 epoch", Some("uint32 epoch"), true),
            ("uint64 epoch", None, true),
            (RESERVED, Some("uint64 epoch"), true),
        ] {
            let current = Interfaces::from_iter(now.map(|shape| ("part".to_owned(), shape.to_owned())));
            assert_eq!(
                broken("part", released, &current).is_some(),
                is_broken,
                "{released}, {now:?}"
            );
        }
    }
}
