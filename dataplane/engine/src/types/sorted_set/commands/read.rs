//! Commands that read sorted sets: number of members, scores, ranks.

use super::interval::{Members, Scores};
use crate::command::{Call, Command, specs};
use crate::{CommandError, Score, SortedSet};

pub(super) const ZCARD: Command = Command::new(specs::ZCARD.doc("Returns the number of members.", "O(1)"), |call| {
    let set = call.image.get::<&SortedSet>(&call.args[1])?;
    let len = set.map_or(0, |set| set.len());
    call.reply.integer(len as i64);
    Ok(())
});

pub(super) const ZSCORE: Command = Command::new(specs::ZSCORE.doc("Returns the score of a member.", "O(1)"), |call| {
    let set = call.image.get::<&SortedSet>(&call.args[1])?;
    let score = set.and_then(|set| set.score(&call.args[2]));
    put_score(call, score);
    Ok(())
});

pub(super) const ZMSCORE: Command = Command::new(
    specs::ZMSCORE.doc("Returns the scores of several members.", "O(N) for N members"),
    |call| {
        let set = call.image.get::<&SortedSet>(&call.args[1])?;
        let members = call.args.from(2);
        let scores: Vec<_> = members
            .iter()
            .map(|member| set.and_then(|set| set.score(member)))
            .collect();
        call.reply.array(scores.len());
        scores.into_iter().for_each(|score| put_score(call, score));
        Ok(())
    },
);

fn put_score(call: &mut Call<'_>, score: Option<Score>) {
    match score {
        Some(score) => call.reply.double(score.get()),
        None => call.reply.null(),
    }
}

pub(super) const ZRANK: Command = Command::new(
    specs::ZRANK.doc(
        "Returns the rank of a member, counted from the lowest score.",
        "O(log(N)) for N members",
    ),
    |call| rank(call, "zrank", |rank, _| rank),
);

pub(super) const ZREVRANK: Command = Command::new(
    specs::ZREVRANK.doc(
        "Returns the rank of a member, counted from the highest score.",
        "O(log(N)) for N members",
    ),
    |call| rank(call, "zrevrank", |rank, len| len - 1 - rank),
);

fn rank(call: &mut Call<'_>, name: &str, seen_from: fn(usize, usize) -> usize) -> Result<(), CommandError> {
    let args = call.args;
    if args.len() > 4 {
        return Err(CommandError::WrongArity {
            command: name.to_owned(),
        });
    }
    let with_score = args.get(3).map(|word| word.eq_ignore_ascii_case(b"withscore"));
    if with_score == Some(false) {
        return Err(CommandError::Syntax);
    }
    let set = call.image.get::<&SortedSet>(&args[1])?;
    let found = set.and_then(|set| {
        let (rank, score) = set.rank(&args[2])?;
        Some((seen_from(rank, set.len()), score))
    });
    match (found, with_score.is_some()) {
        (None, true) => call.reply.null_array(),
        (None, false) => call.reply.null(),
        (Some((rank, _)), false) => call.reply.integer(rank as i64),
        (Some((rank, score)), true) => {
            call.reply.array(2);
            call.reply.integer(rank as i64);
            call.reply.double(score.get());
        }
    }
    Ok(())
}

pub(super) const ZCOUNT: Command = Command::new(
    specs::ZCOUNT.doc("Counts the members in a range of scores.", "O(log(N)) for N members"),
    |call| {
        let scores = Scores::parse(&call.args[2], &call.args[3])?;
        let set = call.image.get::<&SortedSet>(&call.args[1])?;
        let count = set.map_or(0, |set| scores.ranks(set).len());
        call.reply.integer(count as i64);
        Ok(())
    },
);

pub(super) const ZLEXCOUNT: Command = Command::new(
    specs::ZLEXCOUNT.doc(
        "Counts the members in a range of names, if all scores are equal.",
        "O(log(N)) for N members",
    ),
    |call| {
        let args = call.args;
        let members = Members::parse(&args[2], &args[3])?;
        let set = call.image.get::<&SortedSet>(&args[1])?;
        let count = set.map_or(0, |set| members.ranks(set).len());
        call.reply.integer(count as i64);
        Ok(())
    },
);
