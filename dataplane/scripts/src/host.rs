//! Requests of a script to its host: commands, checks of permissions, log messages, and the protocol version.
//! Guarantees that their arguments are no longer than a request of a client. A script can pass the same long string a thousand times.
#![expect(clippy::wildcard_enum_match_arm, reason = "the values of Lua are not ours to list")]

use mlua::{Lua, MultiValue, Value};
use tenure_engine::{Args, OwnedArgs, Protocol, Reply};

use crate::error::Stopped;
use crate::limits::Limits;
use crate::reply::LuaReply;

/// Kinds of requests, as `redis.luau` numbers them.
const CALL: u8 = 0;
const CHECK: u8 = 1;
const LOG: u8 = 2;
const SET_PROTOCOL: u8 = 3;

/// Server for which a script runs.
pub trait Host {
    /// Maximum length of all arguments of a command, in bytes.
    fn request_bytes_max(&self) -> usize;

    /// Runs a command. An error is the whole text of the error reply.
    fn call(&mut self, args: Args<'_>, reply: &mut dyn Reply) -> Result<(), String>;

    /// Whether the user of the script may run a command. `None` if there is no such command.
    fn may_call(&mut self, args: Args<'_>) -> Option<bool>;

    /// Logs a message. The level is 0 for debugging and 3 for warnings.
    fn log(&mut self, level: i64, text: &[u8]);
}

/// Answers the requests of a script during one slice.
pub(crate) struct Requests<'r> {
    pub(crate) host: &'r mut dyn Host,
    pub(crate) limits: &'r Limits,
    /// Protocol version of the replies of commands.
    pub(crate) protocol: &'r mut Protocol,
    pub(crate) buffer: OwnedArgs,
}

impl Requests<'_> {
    /// Answers a request. Returns whether it has failed, and the reply. An error stops the script.
    pub(crate) fn answer(&mut self, lua: &Lua, kind: u8, values: &MultiValue) -> mlua::Result<(bool, Value)> {
        // Nothing else fails. The command may have removed what it returns, so the script must not go on without it.
        let answered = self.try_answer(lua, kind, values);
        answered.map_err(|_| self.limits.stop(self.limits.out_of_memory()))
    }

    fn try_answer(&mut self, lua: &Lua, kind: u8, values: &MultiValue) -> mlua::Result<(bool, Value)> {
        let failed = |text: &str| Ok((true, Value::Table(lua.create_table_from([("err", text)])?)));
        if let Err(text) = self.read_arguments(values)? {
            return failed(text);
        }
        let args = self.buffer.as_args();
        let number = || values.front().and_then(Value::as_integer).unwrap_or_default();
        match kind {
            CALL => {
                let mut reply = LuaReply::new(lua, self.limits, *self.protocol);
                match (self.host.call(args, &mut reply), reply.finish()?) {
                    (Ok(()), value) => return Ok((false, value)),
                    (Err(text), _) => return failed(&text),
                }
            }
            CHECK => {
                let allowed = self.host.may_call(args);
                return Ok((allowed.is_none(), Value::Boolean(allowed == Some(true))));
            }
            LOG => {
                let words: Vec<_> = args.iter().skip(1).collect();
                self.host.log(number(), &words.join(&b' '));
            }
            SET_PROTOCOL => {
                *self.protocol = if number() == 3 {
                    Protocol::Resp3
                } else {
                    Protocol::Resp2
                }
            }
            _ => {}
        }
        Ok((false, Value::Nil))
    }

    /// Copies the arguments to the buffer. The inner error is the text of an error reply.
    fn read_arguments(&mut self, values: &MultiValue) -> mlua::Result<Result<(), &'static str>> {
        if values.is_empty() {
            return Ok(Err("ERR Please specify at least one argument for this redis lib call"));
        }
        let (mut bytes, bytes_max) = (0, self.host.request_bytes_max());
        self.buffer.clear();
        for value in values {
            let mut push = |text: &[u8]| {
                bytes += text.len();
                if bytes > bytes_max {
                    return Err(self.limits.stop(Stopped::Arguments { bytes_max }));
                }
                self.buffer.push(text);
                Ok(())
            };
            match value {
                Value::String(text) => push(&text.as_bytes())?,
                Value::Integer(number) => push(number.to_string().as_bytes())?,
                // The sum turns -0 into 0, which commands accept as an integer.
                Value::Number(number) => push(tenure_engine::shortest(*number + 0.0).as_bytes())?,
                _ => return Ok(Err("ERR Lua redis lib command arguments must be strings or integers")),
            }
        }
        Ok(Ok(()))
    }
}
