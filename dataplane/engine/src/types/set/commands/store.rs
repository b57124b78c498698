//! SUNIONSTORE, SINTERSTORE, SDIFFSTORE: combine sets and store the result.
//! The effect contains the keys, not the result: a replica has the same sets.

use super::combine::sources;
use crate::command::{Call, Command, specs};
use crate::{CommandError, Effect, Operation, Set};

pub(super) const SUNIONSTORE: Command = Command::new(
    specs::SUNIONSTORE.doc("Stores the union of sets.", "O(N*log(N)) for N members in all sets"),
    |call| store(call, Operation::Union),
);

pub(super) const SINTERSTORE: Command = Command::new(
    specs::SINTERSTORE.doc(
        "Stores the intersection of sets.",
        "O(N*K) for N members in the smallest of K sets",
    ),
    |call| store(call, Operation::Intersection),
);

pub(super) const SDIFFSTORE: Command = Command::new(
    specs::SDIFFSTORE.doc(
        "Stores the difference of sets.",
        "O(N*K) for N members in the first of K sets",
    ),
    |call| store(call, Operation::Difference),
);

fn store(call: &mut Call<'_>, operation: Operation) -> Result<(), CommandError> {
    let (to, keys) = (&call.args[1], call.args.from(2));
    let there = call.image.peek(to)?.is_some();
    let sets = sources(call.image, keys, operation)?;
    // Only changes are logged.
    let comes = Set::combined(operation, &sets).next().is_some();
    let mut stored = 0;
    if comes {
        let effect = Effect::StoreSets {
            to,
            operation,
            sources: keys.iter().collect(),
        };
        stored = call.image.write(effect)?.added;
    } else if there {
        call.image.write(Effect::Remove { key: to })?;
    }
    call.reply.integer(stored as i64);
    Ok(())
}
