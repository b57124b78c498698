//! Check of a request against the permissions of a user.
//! Guarantees the verdicts of Valkey 9.1, and its choice among several reasons. Knows commands only by their specs, so it covers new ones
//! and those of plugins. A pattern that takes too long matches nothing.

use tenure_engine::command::{BorrowedSpec, Flags};
use tenure_engine::glob::matches_within;
use tenure_engine::{Args, DatabaseNumber};
use tenure_types::{Allowed, KeyPattern, Selector, User};

/// Maximum length of a key or a channel in a [`Denial`], in bytes.
pub(super) const OBJECT_BYTES_MAX: usize = 256;

/// Steps of matching that all patterns together get for a request: a minimum, more for each of its bytes, and a maximum of about 0.5 s.
const STEPS_MIN: usize = 8 << 20;
const STEPS_PER_BYTE: usize = 1 << 10;
const STEPS_MAX: usize = 256 << 20;

/// Permission that a request lacks, in the order in which they are checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lack {
    Database,
    Command,
    Key,
    Channel,
    /// This option of SORT names keys by a pattern, so it needs the permission to read all keys.
    AllKeys(&'static str),
}

/// Reason why a request is not permitted. Of two, the greater one is closer to a permission.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Denied {
    pub(crate) lack: Lack,
    /// Position of the argument that is not permitted. 0 for the command.
    pub(crate) at: usize,
}

/// Denied request, with what its error and ACL LOG say about it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Denial {
    pub(crate) lack: Lack,
    pub(crate) user: String,
    /// Name of the command, key, channel or database.
    pub(crate) object: Vec<u8>,
}

impl Denial {
    pub(crate) fn new(Denied { lack, at }: Denied, user: &User, spec: &BorrowedSpec<'_>, args: Args<'_>) -> Box<Self> {
        let object = args.get(at).filter(|_| at > 0).unwrap_or(spec.name.as_bytes());
        Box::new(Self {
            lack,
            user: user.name.clone(),
            object: object.get(..OBJECT_BYTES_MAX).unwrap_or(object).to_vec(),
        })
    }

    /// Returns the code of its error.
    pub(crate) const fn code(&self) -> &'static str {
        if matches!(self.lack, Lack::AllKeys(_)) {
            "ERR"
        } else {
            "NOPERM"
        }
    }

    /// Returns the text of its error, without the code.
    pub(crate) fn text(&self) -> String {
        let (user, object) = (&self.user, String::from_utf8_lossy(&self.object));
        match self.lack {
            Lack::Database => "No permissions to access database".to_owned(),
            Lack::Command => format!("User {user} has no permissions to run the '{object}' command"),
            Lack::Key => "No permissions to access a key".to_owned(),
            Lack::Channel => "No permissions to access a channel".to_owned(),
            Lack::AllKeys(option) => format!("{option} option of SORT denied due to insufficient ACL permissions."),
        }
    }
}

/// Checks whether one of a user's selectors permits a request on a connection that has selected `database`.
pub(crate) fn check(
    user: &User,
    spec: &BorrowedSpec<'_>,
    args: Args<'_>,
    database: DatabaseNumber,
) -> Result<(), Denied> {
    let mut steps = steps_for(args.bytes());
    let mut closest = Denied {
        lack: Lack::Database,
        at: 0,
    };
    for selector in user.all_selectors() {
        match check_selector(selector, spec, args, database, &mut steps) {
            Ok(()) => return Ok(()),
            Err(denied) => closest = closest.max(denied),
        }
    }
    Err(closest)
}

/// Whether a user may keep a subscription to a channel or a pattern.
pub(crate) fn may_subscribe(user: &User, name: &[u8], is_pattern: bool) -> bool {
    let mut steps = steps_for(name.len());
    let mut selectors = user.all_selectors();
    selectors.any(|selector| has_channel(selector, name, is_pattern, &mut steps))
}

fn check_selector(
    selector: &Selector,
    spec: &BorrowedSpec<'_>,
    args: Args<'_>,
    database: DatabaseNumber,
    steps: &mut usize,
) -> Result<(), Denied> {
    let deny = |lack, at: Option<usize>| at.map_or(Ok(()), |at| Err(Denied { lack, at }));
    if let Allowed::Only(numbers) = &selector.databases {
        let (needed, lacks) = (spec.databases(args), |number: u8| !numbers.contains(&number.into()));
        let named = needed.named.iter().find(|(_, number)| lacks(number.get()));
        let lacks_other =
            needed.selected && lacks(database.get()) || needed.all && (0..DatabaseNumber::COUNT).any(lacks);
        deny(Lack::Database, named.map(|(at, _)| *at).or(lacks_other.then_some(0)))?;
    }
    deny(Lack::Command, (!has_command(selector, spec, args)).then_some(0))?;
    if let Allowed::Only(patterns) = &selector.keys {
        let mut denied = None;
        // If the arguments are malformed, the keys so far count all the same: the command may accept what its spec doesn't.
        spec.visit_keys(args, |at, key_spec| {
            if denied.is_none()
                && key_spec.is_key()
                && let Some(key) = args.get(at)
            {
                let used = spec.as_requested(key_spec, args);
                let suffices = |pattern: &&KeyPattern| pattern.read >= used.reads() && pattern.write >= used.writes();
                let mut globs = patterns.iter().filter(suffices).map(|pattern| &pattern.glob);
                denied = (!globs.any(|glob| matches(glob, key, steps))).then_some(at);
            }
        });
        deny(Lack::Key, denied)?;
        if let Some(option) = spec.option_keys.and_then(|find| find(args).pattern_option) {
            let reads_all = patterns.iter().any(|pattern| pattern.read && pattern.glob == "*");
            deny(Lack::AllKeys(option), (!reads_all).then_some(0))?;
        }
    }
    let (channels, are_patterns) = spec.channels(args);
    let mut positions = 1..=channels;
    deny(
        Lack::Channel,
        positions.find(|at| !has_channel(selector, &args[*at], are_patterns, steps)),
    )
}

/// Whether a selector permits a command. Everybody may log in and out.
fn has_command(selector: &Selector, spec: &BorrowedSpec<'_>, args: Args<'_>) -> bool {
    let container = spec.name.split_once('|').map(|(container, _)| container);
    let applies = |name: &str| match (name.strip_prefix('@'), name.split_once('|')) {
        (Some(category), _) => spec.all_categories().any(|own| own.name() == category),
        (None, Some((command, first))) if command == spec.name => args
            .get(1)
            .is_some_and(|given| given.eq_ignore_ascii_case(first.as_bytes())),
        (None, _) => name == spec.name || Some(name) == container,
    };
    let mut rules = selector
        .commands
        .iter()
        .rev()
        .filter_map(|rule| rule.split_at_checked(1));
    let last = rules.find(|(_, name)| applies(name));
    last.map_or(selector.all_commands, |(sign, _)| sign == "+") || spec.flags.has(Flags::NO_AUTH)
}

/// Whether a selector permits a channel. A pattern must be one of its own, letter for letter.
fn has_channel(selector: &Selector, name: &[u8], is_pattern: bool, steps: &mut usize) -> bool {
    match &selector.channels {
        Allowed::All => true,
        Allowed::Only(globs) if is_pattern => globs.iter().any(|glob| glob.as_bytes() == name),
        Allowed::Only(globs) => globs.iter().any(|glob| matches(glob, name, steps)),
    }
}

fn matches(glob: &str, text: &[u8], steps: &mut usize) -> bool {
    matches_within(glob.as_bytes(), text, steps) == Some(true)
}

fn steps_for(bytes: usize) -> usize {
    STEPS_MAX.min(bytes.saturating_mul(STEPS_PER_BYTE).saturating_add(STEPS_MIN))
}
