//! Runs commands on a primary, and replays their effects on a replica. After each command both must contain the same data.

use tenure_engine::command::{Call, Command};
use tenure_engine::rdb::{self, RdbError};
pub(crate) use tenure_engine::testing::{TextReply, words};
use tenure_engine::{
    Applied, Change, CommandError, Cursor, DatabaseNumber, Effect, Entry, Image, ImageOptions, Mode, OwnedArgs,
    Protocol, Random, Reply, ValueRef,
};
use tenure_types::WallTime;

/// Time at which every test begins.
pub(crate) const START_MILLIS: u64 = 1_700_000_000_000;

pub(crate) const WRONG_TYPE: &str = "(error) WRONGTYPE Operation against a key holding the wrong kind of value";
pub(crate) const NOT_AN_INTEGER: &str = "(error) ERR value is not an integer or out of range";

/// A primary with its replica.
pub(crate) struct Shard {
    pub(crate) primary: Image,
    pub(crate) replica: Image,
    pub(crate) now_millis: u64,
    pub(crate) random: Random,
    pub(crate) protocol: Protocol,
    /// Database that the last `SELECT` has chosen.
    pub(crate) database: DatabaseNumber,
    /// Bytes of the effects of the last command.
    pub(crate) effects_bytes: usize,
}

pub(crate) fn options() -> ImageOptions {
    ImageOptions::unlimited(7, 8 << 20)
}

/// Returns the time this many milliseconds after the start.
pub(crate) fn at(millis: u64) -> WallTime {
    WallTime::from_unix_millis(START_MILLIS + millis)
}

/// Returns an empty image whose turn as a primary has begun.
pub(crate) fn primary() -> Image {
    let mut image = Image::new(options());
    image.begin_turn(at(0), Mode::Primary);
    image
}

/// Applies a change to a key.
pub(crate) fn change<'a>(image: &mut Image, key: &'a [u8], change: impl Into<Change<'a>>) -> Applied {
    image.write(Effect::change(key, change)).unwrap()
}

/// Reads all keys of an RDB file into a new image.
pub(crate) fn read_rdb(file: &[u8]) -> Result<(Image, rdb::Read), RdbError> {
    let mut image = Image::new(options());
    let read = rdb::read(file, &mut image, |_, _| true)?;
    Ok((image, read))
}

/// Returns a shard that has run these lines without an error.
pub(crate) fn after(lines: &[&str]) -> Shard {
    let mut shard = Shard::new();
    for line in lines {
        let reply = shard.run(line);
        assert!(!reply.starts_with("(error)"), "{line}: {reply}");
    }
    shard
}

/// Returns a shard with a hash at `h`.
pub(crate) fn with_hash() -> Shard {
    after(&["HSET h field value"])
}

/// Returns the strings in a reply.
pub(crate) fn quoted(reply: &str) -> Vec<String> {
    reply.split('"').skip(1).step_by(2).map(str::to_owned).collect()
}

impl Shard {
    pub(crate) fn new() -> Self {
        Self::with(options())
    }

    pub(crate) fn with(options: ImageOptions) -> Self {
        Self {
            primary: Image::new(options),
            replica: Image::new(options),
            now_millis: START_MILLIS,
            random: Random::new(1),
            protocol: Protocol::Resp2,
            database: DatabaseNumber::FIRST,
            effects_bytes: 0,
        }
    }

    /// Runs a line of words; a word in double quotes may contain blanks and the escapes `\n`, `\0`, `\\`, `\"`, `\xNN`.
    /// SELECT, which is a command of the server, works too.
    pub(crate) fn run(&mut self, line: &str) -> String {
        self.run_args(&words(line))
    }

    pub(crate) fn run_args(&mut self, words: &[Vec<u8>]) -> String {
        if words[0] == b"SELECT" {
            self.database = DatabaseNumber::parse(&words[1]).unwrap();
            return "OK".to_owned();
        }
        let Some(command) = find(words) else {
            return format!("(error) unknown command {:?}", String::from_utf8_lossy(&words[0]));
        };
        if !command.spec.arity.allows(words.len()) {
            return format!(
                "(error) ERR wrong number of arguments for '{}' command",
                command.spec.name
            );
        }
        let mut reply = TextReply::new(self.protocol);
        let outcome = self.call(command, words, &mut reply);
        let effects = self.primary.take_effects();
        self.effects_bytes = effects.len();
        if let Err(error) = outcome {
            reply = TextReply::new(self.protocol);
            reply.error(error.to_string().as_bytes());
        }
        self.replica
            .replay(WallTime::from_unix_millis(self.now_millis), &effects)
            .unwrap();
        assert_eq!(dump(&self.primary), dump(&self.replica), "after {:?}", words);
        assert_eq!(self.primary.digest(), self.replica.digest(), "after {words:?}");
        reply.finish()
    }

    /// Runs a line on the primary only. Its effects are not taken.
    pub(crate) fn run_alone(&mut self, line: &str) -> Result<(), CommandError> {
        self.run_args_alone(&words(line))
    }

    pub(crate) fn run_args_alone(&mut self, words: &[Vec<u8>]) -> Result<(), CommandError> {
        self.call(find(words).unwrap(), words, &mut TextReply::new(self.protocol))
    }

    /// Runs a line on the primary only. Returns the bytes of its effects.
    pub(crate) fn logged_bytes(&mut self, line: &str) -> usize {
        self.run_alone(line).unwrap();
        self.primary.take_effects().len()
    }

    fn call(&mut self, command: &Command, words: &[Vec<u8>], reply: &mut TextReply) -> Result<(), CommandError> {
        let args: OwnedArgs = words.iter().collect();
        let now = WallTime::from_unix_millis(self.now_millis);
        self.primary.begin_turn(now, Mode::Primary);
        self.primary.forget_lookups();
        self.primary.select(self.database);
        let mut call = Call::new(args.as_args(), &mut self.primary, &mut self.random, reply);
        (command.run)(&mut call)?;
        self.primary.sample_command(&command.spec, args.as_args());
        Ok(())
    }

    /// Runs each line, and compares the reply.
    pub(crate) fn check(&mut self, script: &[(&str, &str)]) {
        for (line, expected) in script {
            assert_eq!(self.run(line), *expected, "{line}");
        }
    }

    pub(crate) fn pass(&mut self, millis: u64) {
        self.now_millis += millis;
    }
}

/// Runs many random commands. After each of them, both images must also take the same memory.
pub(crate) fn run_any(some_command: fn(&mut Random) -> String) {
    for seed in 0..4 {
        println!("seed {seed}");
        let mut random = Random::new(seed);
        let mut shard = Shard::new();
        for _ in 0..400 {
            let line = some_command(&mut random);
            let reply = shard.run(&line);
            assert!(!reply.contains("unknown command"), "{line}: {reply}");
            let memory = [&shard.primary, &shard.replica].map(|image| image.memory_bytes());
            assert_eq!(memory[0], memory[1], "{line}");
        }
    }
}

/// Runs random commands, and between them others that are rolled back. Those must leave no trace.
pub(crate) fn roll_back_any(some_command: fn(&mut Random) -> String) {
    let (mut random, mut shard) = (Random::new(1), Shard::new());
    for _ in 0..200 {
        // Compares the primary with the replica, which never sees what is rolled back.
        shard.run(&some_command(&mut random));
        shard.primary.begin_undoable(usize::MAX);
        (0..6).for_each(|_| drop(shard.run_alone(&some_command(&mut random))));
        shard.primary.roll_back();
        assert_eq!(shard.primary.digest(), shard.replica.digest());
    }
}

/// Returns the command that these words name, which may be a subcommand.
pub(crate) fn find(words: &[Vec<u8>]) -> Option<&'static Command> {
    let name = String::from_utf8_lossy(&words[0]).to_lowercase();
    let command = tenure_engine::commands::all().find(|command| command.spec.name == name)?;
    let second = words.get(1).map(|word| String::from_utf8_lossy(word).to_lowercase());
    let subcommand = second.and_then(|second| {
        let full = format!("{name}|{second}");
        command.subcommands.iter().find(|command| command.spec.name == full)
    });
    Some(subcommand.unwrap_or(command))
}

/// Returns all data of an image as text. Keys of other databases than 0 begin with the number.
pub(crate) fn dump(image: &Image) -> Vec<String> {
    let mut all = Vec::new();
    for database in image.keyspace().databases() {
        let prefix = match database.number().get() {
            0 => String::new(),
            number => format!("{number} "),
        };
        let mut from = Some(Cursor::START);
        while let Some(cursor) = from {
            from = database.scan(cursor, 100, |entry| all.push(format!("{prefix}{}", shown(entry))));
        }
    }
    let libraries = image.metadata().libraries.iter();
    all.extend(libraries.map(|(name, code)| format!("library {} = {}", name.escape_ascii(), code.escape_ascii())));
    all.sort();
    all
}

pub(crate) fn shown(entry: &Entry) -> String {
    let value = match entry.value() {
        ValueRef::String(bytes) => format!("{:?}", String::from_utf8_lossy(bytes)),
        ValueRef::Hash(hash) => {
            let text = String::from_utf8_lossy;
            let mut fields: Vec<_> = hash
                .fields()
                .map(|field| (text(field.name), text(field.value)))
                .collect();
            fields.sort();
            format!("{fields:?}")
        }
        ValueRef::SortedSet(set) => {
            let elements = set.iter();
            let elements: Vec<_> = elements
                .map(|(score, member)| (score.get(), String::from_utf8_lossy(member)))
                .collect();
            format!("{} {elements:?}", entry.value().encoding())
        }
        ValueRef::Stream(stream) => {
            let entries: Vec<_> = stream.iter().map(|(id, fields)| (id, fields.count())).collect();
            format!("{entries:?}")
        }
        ValueRef::List(list) => {
            let elements: Vec<_> = list.iter().map(String::from_utf8_lossy).collect();
            format!("{} {elements:?}", entry.value().encoding())
        }
        ValueRef::Set(set) => {
            let members: Vec<_> = set
                .iter()
                .map(|member| String::from_utf8_lossy(&member).into_owned())
                .collect();
            format!("{} {members:?}", entry.value().encoding())
        }
    };
    format!(
        "{:?} = {value} until {:?}",
        String::from_utf8_lossy(entry.key()),
        entry.expires_at()
    )
}
