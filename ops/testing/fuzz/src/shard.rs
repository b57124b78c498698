//! A primary with its replica, for targets that load data. Checks that both have the same data after each command.

use tenure_engine::command::Call;
use tenure_engine::testing::{TextReply, words};
use tenure_engine::{Image, ImageOptions, Mode, OwnedArgs, Protocol, Random, commands};
use tenure_types::WallTime;

/// Time of all commands.
const NOW: WallTime = WallTime::from_unix_millis(1_700_000_000_000);

/// A primary with its replica.
pub(crate) struct Shard {
    pub(crate) primary: Image,
    replica: Image,
    pub(crate) now: WallTime,
}

impl Shard {
    pub(crate) fn new() -> Self {
        Self {
            primary: image(),
            replica: image(),
            now: NOW,
        }
    }

    /// Runs a line of words, as [`Shard::call`] does.
    pub(crate) fn run(&mut self, line: &str) -> Option<String> {
        self.call(&words(line))
    }

    /// Runs a command whose name is in lower case. Returns its reply, or `None` if it has failed.
    pub(crate) fn call(&mut self, words: &[impl AsRef<[u8]>]) -> Option<String> {
        let is_named =
            |name: &str, word: usize| name.rsplit('|').next().map(str::as_bytes) == Some(words[word].as_ref());
        let command = commands::all().find(|command| is_named(command.spec.name, 0)).unwrap();
        let subcommand = command
            .subcommands
            .iter()
            .find(|command| is_named(command.spec.name, 1));
        let command = subcommand.unwrap_or(command);
        assert!(command.spec.arity.allows(words.len()), "{}", command.spec.name);

        let (args, mut reply): (OwnedArgs, _) = (words.iter().collect(), TextReply::new(Protocol::Resp3));
        self.primary.begin_turn(self.now, Mode::Primary);
        self.primary.forget_lookups();
        let mut random = Random::new(1);
        let mut call = Call::new(args.as_args(), &mut self.primary, &mut random, &mut reply);
        let outcome = (command.run)(&mut call);
        self.replica.replay(self.now, &self.primary.take_effects()).unwrap();
        assert_eq!(self.primary.digest(), self.replica.digest(), "{}", command.spec.name);
        outcome.ok().map(|()| reply.finish())
    }
}

/// Returns an empty image.
pub(crate) fn image() -> Image {
    let mut image = Image::new(ImageOptions::unlimited(7, 1 << 20));
    image.begin_turn(NOW, Mode::Primary);
    image
}
