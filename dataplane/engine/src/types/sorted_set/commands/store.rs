//! ZUNIONSTORE, ZINTERSTORE, ZDIFFSTORE: combine sorted sets and store the result.
//! The effect contains the keys and weights, not the result: a replica has the same sorted sets.

use super::combine::{Asked, Input, Options};
use crate::command::{Call, Command, specs};
use crate::{CommandError, Effect, Operation, Score};

pub(super) const ZUNIONSTORE: Command = Command::new(
    specs::ZUNIONSTORE.doc(
        "Stores the union of sorted sets.",
        "O(N)+O(M*log(M)) for N members in all sorted sets and M in the result",
    ),
    |call| store(call, "zunionstore", Operation::Union),
);

pub(super) const ZINTERSTORE: Command = Command::new(
    specs::ZINTERSTORE.doc(
        "Stores the intersection of sorted sets.",
        "O(N*K)+O(M*log(M)) for N members in the smallest of K sorted sets and M in the result",
    ),
    |call| store(call, "zinterstore", Operation::Intersection),
);

pub(super) const ZDIFFSTORE: Command = Command::new(
    specs::ZDIFFSTORE.doc(
        "Stores the difference of sorted sets.",
        "O(N*K)+O(M*log(M)) for N members in the first of K sorted sets and M in the result",
    ),
    |call| store(call, "zdiffstore", Operation::Difference),
);

fn store(call: &mut Call<'_>, name: &'static str, operation: Operation) -> Result<(), CommandError> {
    let to = &call.args[1];
    let input = Input::find(call.image, call.args.from(2), name)?;
    let options = Options::parse(input.words, Asked::Stored(operation), input.keys.len())?;
    let combination = options.combination(operation);
    let there = call.image.peek(to)?.is_some();
    let sources = input.sources(call.image, &options.weights, operation)?;
    // Only changes are logged.
    let comes = combination.count(&sources, 1) > 0;
    let stored = if comes {
        let weights = options.weights.iter().copied().chain(std::iter::repeat(Score::ONE));
        let sources = weights.zip(input.keys.iter()).collect();
        let effect = Effect::StoreSortedSets {
            to,
            combination,
            sources,
        };
        call.image.write(effect)?.added
    } else {
        0
    };
    if !comes && there {
        call.image.write(Effect::Remove { key: to })?;
    }
    call.reply.integer(stored as i64);
    Ok(())
}
