//! SUNION, SINTER, SDIFF, SUNIONCARD, SINTERCARD, SDIFFCARD: combine sets and return or count the result.

use crate::command::{Call, Command, newer, specs};
use crate::commands::{check_keys, check_steps};
use crate::number::natural;
use crate::types::Value;
use crate::{Args, CommandError, Image, Operation, Set};

pub(super) const SUNION: Command = Command::new(
    specs::SUNION.doc("Returns the union of sets.", "O(N*log(N)) for N members in all sets"),
    |call| read(call, Operation::Union),
);

pub(super) const SINTER: Command = Command::new(
    specs::SINTER.doc(
        "Returns the intersection of sets.",
        "O(N*K) for N members in the smallest of K sets",
    ),
    |call| read(call, Operation::Intersection),
);

pub(super) const SDIFF: Command = Command::new(
    specs::SDIFF.doc(
        "Returns the difference of sets.",
        "O(N*K) for N members in the first of K sets",
    ),
    |call| read(call, Operation::Difference),
);

fn read(call: &mut Call<'_>, operation: Operation) -> Result<(), CommandError> {
    let sets = sources(call.image, call.args.from(1), operation)?;
    let members: Vec<_> = Set::combined(operation, &sets).collect();
    call.reply.set(members.len());
    members.iter().for_each(|member| call.reply.bulk(member));
    Ok(())
}

/// Returns the sets at these keys. Fails if they are too large for one command.
pub(super) fn sources<'i>(
    image: &'i mut Image,
    keys: Args<'_>,
    operation: Operation,
) -> Result<Vec<Option<&'i Set>>, CommandError> {
    check_keys(keys.len())?;
    let sets = image.get_all(keys.iter())?;
    let size = |set: &Option<&Set>| set.map_or((0, 0), |set| (set.len(), set.memory_bytes()));
    check_steps(&sets.iter().map(size).collect::<Vec<_>>(), operation)?;
    Ok(sets)
}

pub(super) const SINTERCARD: Command = Command::new(
    specs::SINTERCARD.doc(
        "Counts the members of the intersection of sets, up to a limit.",
        "O(N*K) for N members in the smallest of K sets",
    ),
    |call| count(call, Operation::Intersection),
);

pub(super) const SUNIONCARD: Command = Command::new(
    newer::SUNIONCARD.doc(
        "Counts the members of the union of sets, up to a limit.",
        "O(N*log(N)) for N members in all sets",
    ),
    |call| count(call, Operation::Union),
);

pub(super) const SDIFFCARD: Command = Command::new(
    newer::SDIFFCARD.doc(
        "Counts the members of the difference of sets, up to a limit.",
        "O(N*K) for N members in the first of K sets",
    ),
    |call| count(call, Operation::Difference),
);

fn count(call: &mut Call<'_>, operation: Operation) -> Result<(), CommandError> {
    let keys = natural(&call.args[1]).filter(|keys| *keys > 0);
    let keys = keys.ok_or(CommandError::KeyCountNotPositive)?;
    let behind = call.args.from(2);
    if keys > behind.len() {
        return Err(CommandError::MoreKeysThanArguments);
    }
    let limit = parse_limit(behind.from(keys), operation)?;
    let sets = sources(call.image, behind.up_to(keys), operation)?;
    call.reply
        .integer(Set::combined(operation, &sets).take(limit).count() as i64);
    Ok(())
}

/// Parses LIMIT. If it is given more than once, the last one counts. 0: no limit. A union accepts APPROX, but is counted exactly.
fn parse_limit(words: Args<'_>, operation: Operation) -> Result<usize, CommandError> {
    let (mut limit, mut words) = (0, words.iter());
    while let Some(word) = words.next() {
        if operation == Operation::Union && word.eq_ignore_ascii_case(b"approx") {
            continue;
        }
        let number = words.next().filter(|_| word.eq_ignore_ascii_case(b"limit"));
        limit = natural(number.ok_or(CommandError::Syntax)?).ok_or(CommandError::LimitNegative)?;
    }
    Ok(if limit == 0 { usize::MAX } else { limit })
}
