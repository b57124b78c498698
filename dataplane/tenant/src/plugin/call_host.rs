//! Host of a plugin's call: the data and the arguments that it works on, and its reply.
//!
//! The guest can access only the keys that its request declares, and only through native commands. There are limits for
//! what it writes, overwrites and receives, and it has the permissions of its client. A call that exceeds either fails, whatever the
//! guest returns.

use std::any::Any;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use tenure_engine::command::{Call, Command, Flags, Spec, specs};
use tenure_engine::{Args, CommandError, Effect, Image, ImageOptions, OwnedArgs, Protocol, Random, Reply};
use tenure_plugin_abi::{Called, Fetched, Host, Piece};
use tenure_types::{User, WallTime};

use super::recorded_reply::RecordedReply;
use super::{Natives, PluginError, Running};
use crate::access::{Denial, check};
use crate::output::{Chunks, Writer};

/// Maximum size of the effects of one call, in bytes. Equals what it can pass to native commands. Undoing them takes as
/// much again.
pub(crate) const EFFECTS_BYTES_MAX: usize = 8 << 20;

/// Maximum size of small values that one call can overwrite, in bytes. They are copied to the undo log.
const OVERWRITTEN_BYTES_MAX: usize = 32 << 20;

/// Maximum size of a native command's reply to a guest, in bytes. No guest has more memory.
#[allow(clippy::cast_possible_truncation, reason = "it is 16 MiB")]
const ANSWER_BYTES_MAX: usize = tenure_plugin_abi::MEMORY_BYTES_MAX as usize;

/// Maximum size of an effect without its arguments, in bytes.
const EFFECT_BYTES: usize = 64;

/// Maximum size of a buffer that is reused for the next call, in bytes.
const REUSED_BYTES_MAX: usize = 64 << 10;

/// Size of the arguments and the answers of a call above which its input counts as large, in bytes.
const LARGE_INPUT_BYTES: usize = 256 << 10;

/// Maximum length of a key in an error, in bytes.
const SHOWN_BYTES_MAX: usize = 64;

/// Host of a plugin's call. Between calls it has buffers, but no data.
pub(crate) struct CallHost {
    /// Data of the shard.
    image: Image,
    reply: RecordedReply,
    plugin: Weak<Running>,
    natives: Rc<Natives>,
    args: OwnedArgs,
    /// Positions of the declared keys among the arguments, ordered by key.
    keys: Vec<usize>,
    options: CallOptions,
    /// User of the client. `None` if it may do everything.
    user: Option<Arc<User>>,
    random: Random,
    has_taken_token: bool,
    /// Size of the arguments, and of the answers so far, in bytes.
    input_bytes: usize,
    /// Arguments of a native command.
    native_args: OwnedArgs,
    answer: Chunks,
    /// Error with which the call fails, whatever the guest returns.
    failure: Option<PluginError>,
}

/// Options of a call.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CallOptions {
    pub(crate) seed: u64,
    /// Flags in the spec of the command.
    pub(crate) flags: Flags,
    /// Protocol of the reply.
    pub(crate) protocol: Protocol,
    /// Fencing token that the call can take. `None` if it can't write.
    pub(crate) token: Option<u64>,
    /// Maximum size of all effects of the turn, in bytes.
    pub(crate) effects_bytes_max: usize,
}

impl CallHost {
    pub(super) fn new(plugin: &Rc<Running>, natives: &Rc<Natives>) -> Self {
        let nothing = ImageOptions::unlimited(0, 0);
        Self {
            image: Image::new(nothing),
            reply: RecordedReply::default(),
            plugin: Rc::downgrade(plugin),
            natives: Rc::clone(natives),
            args: OwnedArgs::default(),
            keys: Vec::new(),
            options: CallOptions {
                seed: 0,
                flags: Flags::NONE,
                protocol: Protocol::Resp2,
                token: None,
                effects_bytes_max: 0,
            },
            user: None,
            random: Random::new(0),
            has_taken_token: false,
            input_bytes: 0,
            native_args: OwnedArgs::default(),
            answer: Chunks::default(),
            failure: None,
        }
    }

    /// Prepares a call. `keys` are the positions of keys among the arguments.
    pub(crate) fn begin(&mut self, args: Args<'_>, keys: &[usize], user: Option<Arc<User>>, options: CallOptions) {
        self.args.clear();
        args.iter().for_each(|arg| self.args.push(arg));
        self.keys.clear();
        self.keys.extend_from_slice(keys);
        if keys.len() > 1 {
            self.keys.sort_by_key(|at| args.get(*at));
        }
        self.random = Random::new(options.seed);
        (self.options, self.user) = (options, user);
        (self.failure, self.has_taken_token) = (None, false);
        self.input_bytes = args.bytes();
    }

    /// Exchanges the data with that of the turn, before the call and after it.
    pub(crate) fn swap(&mut self, image: &mut Image) {
        std::mem::swap(&mut self.image, image);
    }

    /// Ends a call, and writes its reply if the guest has succeeded. Returns the error with which it fails, whatever the guest returned. Frees
    /// large buffers.
    pub(crate) fn end(&mut self, to: Option<&mut dyn Reply>) -> Option<PluginError> {
        if let Some(to) = to.filter(|_| self.failure.is_none()) {
            self.reply.write(to);
            self.failure = to.check_length().err().map(PluginError::from);
        }
        self.reply.clear(REUSED_BYTES_MAX);
        let args_bytes = self.args.as_args().bytes().max(self.native_args.as_args().bytes());
        if args_bytes.max(self.answer.memory_bytes()) > REUSED_BYTES_MAX {
            self.args = OwnedArgs::default();
            self.native_args = OwnedArgs::default();
            self.answer = Chunks::default();
        }
        self.failure.take()
    }

    /// Whether the last call has asked for its fencing token.
    pub(crate) fn has_taken_token(&self) -> bool {
        self.has_taken_token
    }

    /// Whether the last call had large arguments, or has read large values.
    pub(crate) fn has_large_input(&self) -> bool {
        self.input_bytes > LARGE_INPUT_BYTES
    }

    fn name(&self) -> String {
        self.plugin.upgrade().map(|plugin| plugin.name()).unwrap_or_default()
    }

    fn is_declared(&self, key: &[u8]) -> bool {
        let args = self.args.as_args();
        match self.keys.as_slice() {
            [] => false,
            [only] => args.get(*only) == Some(key),
            keys => keys.binary_search_by(|at| args.get(*at).cmp(&Some(key))).is_ok(),
        }
    }

    /// Checks whether a native command may run.
    fn admit(&self, command: &Command, args: Args<'_>) -> Result<(), Denied> {
        let spec = &command.spec;
        if !spec.arity.allows(args.len()) {
            let command = spec.name.to_owned();
            return Err(CommandError::WrongArity { command }.into());
        }
        let writes = spec.flags.has(Flags::WRITE);
        if writes && !self.options.flags.has(Flags::WRITE) {
            return Err(Denied::ReadOnly { name: self.name() });
        }
        for at in spec.key_positions(args).ok_or(CommandError::Syntax)? {
            self.admit_key(&args[at])?;
        }
        if spec.flags.has(Flags::DENYOOM) {
            self.admit_memory()?;
        }
        Ok(())
    }

    /// Makes the call fail unless its user may run a native command.
    fn authorize(&mut self, spec: &Spec, args: Args<'_>) -> Result<(), Denied> {
        let Some(user) = &self.user else { return Ok(()) };
        let checked = check(user, spec, args, self.image.selected());
        let checked = checked.map_err(|denied| PluginError::Denied(Denial::new(denied, user, spec, args)));
        checked.map_err(|error| self.fail_with(error))
    }

    /// Makes the call fail unless its user may run GET or SET on a key.
    fn authorize_string(&mut self, spec: &Spec, key: &[u8]) -> Result<(), Denied> {
        if self.user.is_none() {
            return Ok(());
        }
        self.authorize(spec, OwnedArgs::from_iter([spec.name.as_bytes(), key, b""]).as_args())
    }

    fn admit_key(&self, key: &[u8]) -> Result<(), Denied> {
        if self.is_declared(key) {
            return Ok(());
        }
        let shown = key.get(..SHOWN_BYTES_MAX).unwrap_or(key);
        Err(Denied::Undeclared {
            name: self.name(),
            key: String::from_utf8_lossy(shown).into_owned(),
        })
    }

    /// Checks the memory limit. A command with the flag `denyoom` was checked before the call, and may exceed the limit
    /// a little.
    fn admit_memory(&self) -> Result<(), Denied> {
        if !self.options.flags.has(Flags::DENYOOM) && self.image.is_over_limit() {
            return Err(CommandError::OutOfMemory.into());
        }
        Ok(())
    }

    /// Checks whether this many more bytes may be written.
    fn admit_bytes(&mut self, bytes: usize) -> Result<(), Denied> {
        let sum = self
            .image
            .effects_bytes()
            .saturating_add(bytes)
            .saturating_add(EFFECT_BYTES);
        if sum > self.options.effects_bytes_max {
            return Err(self.fail_with(PluginError::WritesTooMuch {
                name: self.name(),
                bytes_max: EFFECTS_BYTES_MAX,
            }));
        }
        Ok(())
    }

    /// Checks the limits after a write.
    fn check_written(&mut self) -> Result<(), Denied> {
        if self.image.undo_bytes() > OVERWRITTEN_BYTES_MAX {
            return Err(self.fail_with(PluginError::OverwritesTooMuch {
                name: self.name(),
                bytes_max: OVERWRITTEN_BYTES_MAX,
            }));
        }
        self.admit_bytes(0)
    }

    /// Makes the call fail with this error, unless it has failed already.
    fn fail_with(&mut self, error: PluginError) -> Denied {
        self.failure.get_or_insert(error);
        Denied::Failed
    }

    fn run_native(&mut self, words: &[&[u8]]) -> Result<(), Denied> {
        self.answer.truncate(0);
        if self.failure.is_some() {
            return Err(Denied::Failed);
        }
        let command = self
            .natives
            .find(words)
            .ok_or_else(|| Denied::NoSuchCommand { name: self.name() })?;
        let mut args = std::mem::take(&mut self.native_args);
        args.clear();
        words.iter().for_each(|word| args.push(word));
        let outcome = self.run_admitted(command, args.as_args());
        self.native_args = args;
        outcome
    }

    fn run_admitted(&mut self, command: &Command, args: Args<'_>) -> Result<(), Denied> {
        self.admit(command, args)?;
        self.authorize(&command.spec, args)?;
        let writes = command.spec.flags.has(Flags::WRITE);
        if writes {
            // The arguments, and the names of the keys once more.
            self.admit_bytes(args.bytes().saturating_mul(2))?;
        }
        let mut reply = Writer::new(&mut self.answer, Protocol::Resp3, ANSWER_BYTES_MAX);
        let outcome = (command.run)(&mut Call {
            log_space_bytes: self
                .options
                .effects_bytes_max
                .saturating_sub(self.image.effects_bytes()),
            args,
            image: &mut self.image,
            random: &mut self.random,
            reply: &mut reply,
            // A plugin never waits. The command has written the reply for that.
            wait: None,
            is_retry: false,
        });
        if outcome == Err(CommandError::NoLogSpace) {
            // The space was the plugin's own limit, so the call fails with that error.
            return self.admit_bytes(usize::MAX);
        }
        outcome?;
        let is_too_long = reply.check_length().is_err();
        self.input_bytes += if is_too_long {
            ANSWER_BYTES_MAX
        } else {
            self.answer.len()
        };
        if is_too_long {
            return Err(self.fail_with(PluginError::AnswersTooMuch {
                name: self.name(),
                bytes_max: ANSWER_BYTES_MAX,
            }));
        }
        if writes { self.check_written() } else { Ok(()) }
    }

    fn read_string(&mut self, key: &[u8], value: &mut Vec<u8>) -> Result<bool, Denied> {
        if self.failure.is_some() {
            return Err(Denied::Failed);
        }
        self.admit_key(key)?;
        self.authorize_string(&specs::GET, key)?;
        let string = self.image.string(key)?;
        self.input_bytes += string.map_or(0, <[u8]>::len);
        match string {
            None => Ok(false),
            Some(bytes) if bytes.len() <= ANSWER_BYTES_MAX => {
                value.extend_from_slice(bytes);
                Ok(true)
            }
            Some(_) => Err(self.fail_with(PluginError::AnswersTooMuch {
                name: self.name(),
                bytes_max: ANSWER_BYTES_MAX,
            })),
        }
    }

    fn write_string(&mut self, key: &[u8], value: &[u8], expires_at: Option<u64>) -> Result<(), Denied> {
        if self.failure.is_some() {
            return Err(Denied::Failed);
        }
        if !self.options.flags.has(Flags::WRITE) {
            return Err(Denied::ReadOnly { name: self.name() });
        }
        self.admit_key(key)?;
        self.authorize_string(&specs::SET, key)?;
        self.admit_memory()?;
        self.admit_bytes(key.len().saturating_add(value.len()))?;
        let expires_at = expires_at.map(WallTime::from_unix_millis);
        if expires_at.is_none_or(|at| at > self.image.now()) {
            self.image.write(Effect::Set { key, value, expires_at })?;
        } else if self.image.peek(key)?.is_some() {
            // The new value has already expired.
            self.image.write(Effect::Remove { key })?;
        }
        self.check_written()
    }
}

/// Reason why a native command didn't run. The guest receives its text.
#[derive(Debug, thiserror::Error)]
enum Denied {
    #[error(transparent)]
    Command(#[from] CommandError),
    #[error("ERR plugin {name}: there is no such command, or plugins cannot call it")]
    NoSuchCommand { name: String },
    #[error("ERR plugin {name}: key {key:?} is not among the keys of the command")]
    Undeclared { name: String, key: String },
    #[error("ERR plugin {name}: a read-only command cannot write")]
    ReadOnly { name: String },
    /// The call has exceeded a limit.
    #[error("ERR the call has exceeded a limit and fails")]
    Failed,
}

impl Host for CallHost {
    fn arguments(&self) -> usize {
        self.args.as_args().len()
    }

    fn argument(&self, index: usize) -> Option<&[u8]> {
        self.args.as_args().get(index)
    }

    fn call(&mut self, args: &[&[u8]], reply: &mut Vec<u8>) -> Called {
        match self.run_native(args) {
            Ok(()) => {
                self.answer.iter().for_each(|chunk| reply.extend_from_slice(chunk));
                Called::Done
            }
            Err(denied) => {
                let mut line = Chunks::default();
                line.put_error(denied.to_string().as_bytes());
                reply.extend_from_slice(line.first());
                Called::Error
            }
        }
    }

    fn get(&mut self, key: &[u8], value: &mut Vec<u8>) -> Fetched {
        match self.read_string(key, value) {
            Ok(true) => Fetched::Found,
            Ok(false) => Fetched::Missing,
            Err(denied) => {
                value.extend_from_slice(denied.to_string().as_bytes());
                Fetched::Error
            }
        }
    }

    fn set(&mut self, key: &[u8], value: &[u8], expires_at: Option<u64>, error: &mut Vec<u8>) -> Called {
        match self.write_string(key, value, expires_at) {
            Ok(()) => Called::Done,
            Err(denied) => {
                error.extend_from_slice(denied.to_string().as_bytes());
                Called::Error
            }
        }
    }

    fn reply(&mut self, piece: Piece<'_>) {
        self.reply.push(piece);
    }

    fn now_millis(&self) -> u64 {
        self.image.now().as_unix_millis()
    }

    fn random(&mut self) -> u64 {
        self.random.next()
    }

    fn fencing_token(&mut self) -> Option<u64> {
        self.has_taken_token = true;
        self.options.token
    }

    fn is_resp3(&self) -> bool {
        self.options.protocol == Protocol::Resp3
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}
