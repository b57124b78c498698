//! ZADD and ZINCRBY: set the scores of members.
//! All scores are parsed before anything is changed. The effect contains the resulting scores, each member once, so that a replica does no
//! arithmetic.

use std::collections::BTreeMap;

use crate::command::{Call, Command, specs};
use crate::event::Event;
use crate::{Args, CommandError, Effect, Score, SortedSet, SortedSetChange};

pub(super) const ZADD: Command = Command::new(
    specs::ZADD.doc(
        "Sets the scores of members, and adds those that are new.",
        "O(log(N)) per member for N members in the sorted set",
    ),
    |call| add(call, Options::default()),
);

pub(super) const ZINCRBY: Command = Command::new(
    specs::ZINCRBY.doc(
        "Adds to the score of a member, which starts at 0.",
        "O(log(N)) for N members",
    ),
    |call| {
        let increments = true;
        add(
            call,
            Options {
                increments,
                ..Options::default()
            },
        )
    },
);

fn add(call: &mut Call<'_>, begin: Options) -> Result<(), CommandError> {
    let (options, elements) = Options::parse(call.args.from(2), begin)?;
    add_elements(call, options, parse_elements(elements)?)
}

/// Sets the scores of members of the sorted set at the first argument, and replies as ZADD does.
pub(super) fn add_elements(
    call: &mut Call<'_>,
    options: Options,
    elements: Vec<(Score, &[u8])>,
) -> Result<(), CommandError> {
    let key = &call.args[1];
    let set = call.image.get::<&SortedSet>(key)?;
    let mut changes = Changes {
        set,
        options,
        new: Vec::new(),
        places: BTreeMap::new(),
        added: 0,
        updated: 0,
    };
    let mut last = None;
    for (score, member) in elements {
        last = changes.apply(member, score)?;
    }
    let Changes {
        new, added, updated, ..
    } = changes;
    if !new.is_empty() {
        let event = Event::sorted_set(if options.increments { "zincr" } else { "zadd" });
        call.image
            .write_as(event, Effect::change(key, SortedSetChange::Add { elements: new }))?;
    }
    match last {
        _ if !options.increments => {
            let counted = if options.counts_updated { added + updated } else { added };
            call.reply.integer(counted);
        }
        Some(score) => call.reply.double(score.get()),
        None => call.reply.null(),
    }
    Ok(())
}

/// Changes of the members that a command names, applied one after the other.
struct Changes<'a, 'k> {
    set: Option<&'a SortedSet>,
    options: Options,
    /// Resulting elements, in the order in which the members were first named. The order determines at which member a sorted set becomes
    /// large.
    new: Vec<(Score, &'k [u8])>,
    /// Indexes of members in `new`.
    places: BTreeMap<&'k [u8], usize>,
    added: i64,
    updated: i64,
}

impl<'k> Changes<'_, 'k> {
    /// Applies a score. Returns the resulting score of the member, or `None` if the options prevent the change.
    fn apply(&mut self, member: &'k [u8], score: Score) -> Result<Option<Score>, CommandError> {
        let options = self.options;
        let stored = || self.set.and_then(|set| set.score(member));
        let place = self.places.get(member).copied();
        let new = place.and_then(|place| self.new.get(place)).map(|(score, _)| *score);
        let Some(old) = new.or_else(stored) else {
            if options.only_there {
                return Ok(None);
            }
            self.set(member, score);
            self.added += 1;
            return Ok(Some(score));
        };
        if options.only_new {
            return Ok(None);
        }
        let score = match options.increments {
            true => old.plus(score).ok_or(CommandError::ScoreNotANumber)?,
            false => score,
        };
        if (options.only_less && score >= old) || (options.only_greater && score <= old) {
            return Ok(None);
        }
        if score != old {
            self.set(member, score);
            self.updated += 1;
        }
        Ok(Some(score))
    }

    fn set(&mut self, member: &'k [u8], score: Score) {
        let place = *self.places.entry(member).or_insert(self.new.len());
        match self.new.get_mut(place) {
            Some(element) => element.0 = score,
            None => self.new.push((score, member)),
        }
    }
}

fn parse_elements(args: Args<'_>) -> Result<Vec<(Score, &[u8])>, CommandError> {
    let mut words = args.iter();
    let mut elements = Vec::with_capacity(words.len() / 2);
    while let (Some(score), Some(member)) = (words.next(), words.next()) {
        elements.push((Score::parse(score).ok_or(CommandError::NotAFloat)?, member));
    }
    Ok(elements)
}

/// Options of ZADD, which precede the scores.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Options {
    /// NX
    only_new: bool,
    /// XX
    only_there: bool,
    /// GT
    only_greater: bool,
    /// LT
    only_less: bool,
    /// CH
    counts_updated: bool,
    /// INCR
    increments: bool,
}

impl Options {
    /// Parses the options. Returns them with the remaining arguments: scores and members.
    fn parse(args: Args<'_>, begin: Self) -> Result<(Self, Args<'_>), CommandError> {
        let mut options = begin;
        let words = args.iter().take_while(|word| options.take(word)).count();
        let elements = args.from(words);
        if elements.is_empty() || !elements.len().is_multiple_of(2) {
            return Err(CommandError::Syntax);
        }
        options.check()?;
        if options.increments && elements.len() > 2 {
            return Err(CommandError::AddIncrementOfMany);
        }
        Ok((options, elements))
    }

    /// Fails for conditions that exclude each other.
    pub(super) fn check(self) -> Result<(), CommandError> {
        if self.only_new && self.only_there {
            return Err(CommandError::AddXxWithNx);
        }
        let restricted = [self.only_greater, self.only_less, self.only_new];
        if restricted.into_iter().filter(|set| *set).count() > 1 {
            return Err(CommandError::AddGtLtNx);
        }
        Ok(())
    }

    /// Sets an option. Returns whether the word is one.
    pub(super) fn take(&mut self, word: &[u8]) -> bool {
        let option = match word.to_ascii_uppercase().as_slice() {
            b"NX" => &mut self.only_new,
            b"XX" => &mut self.only_there,
            b"GT" => &mut self.only_greater,
            b"LT" => &mut self.only_less,
            b"CH" => &mut self.counts_updated,
            b"INCR" => &mut self.increments,
            _ => return false,
        };
        *option = true;
        true
    }
}
