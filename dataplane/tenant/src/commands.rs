//! Session commands, one file each: they change the connection or describe the server. Commands on data are in the engine.

mod acl;
mod argument;
mod asking;
mod auth;
mod client;
mod cluster;
mod clusterscan;
mod command;
mod commandlog;
mod config;
mod container;
mod discard;
mod echo;
mod eval;
mod exec;
mod fcall;
mod function;
#[cfg(test)]
pub(crate) mod harness;
mod hello;
mod hotkeys;
mod info;
mod lastsave;
mod latency;
mod memory;
mod module;
mod monitor;
mod multi;
mod ping;
mod publish;
mod pubsub;
mod quit;
mod readonly;
mod refused;
mod reset;
mod role;
mod script;
mod select;
#[cfg(test)]
mod specs;
mod subscribe;
mod sync;
#[cfg(test)]
pub(crate) mod testing;
mod time;
mod unwatch;
mod wait;
mod watch;

pub use self::acl::VOCABULARY;
use crate::session::{SessionCommand, Table};

/// Returns the table of all commands.
pub(crate) fn table() -> Table {
    Table::new(ALL.iter(), unlisted())
}

/// Whether the built-in command with this name can wait for other clients, or has replies without end.
pub fn waits(name: &[u8]) -> bool {
    const ENDLESS: [&str; 6] = ["subscribe", "psubscribe", "ssubscribe", "monitor", "sync", "psync"];
    let specs = tenure_engine::commands::all().map(|command| &command.spec);
    specs
        .chain(ALL.iter().map(|command| &command.spec))
        .filter(|spec| spec.flags.has(tenure_engine::command::Flags::BLOCKING))
        .map(|spec| spec.name)
        .chain(ENDLESS)
        .any(|waiting| name.eq_ignore_ascii_case(waiting.as_bytes()))
}

/// Returns the commands that COMMAND doesn't list.
fn unlisted() -> impl Iterator<Item = &'static SessionCommand> {
    refused::all().chain([&pubsub::RELAY, &memory::SAMPLE])
}

/// All session commands. Subcommands are part of their first word's command.
pub(crate) const ALL: &[SessionCommand] = &[
    discard::COMMAND,
    exec::COMMAND,
    multi::COMMAND,
    unwatch::COMMAND,
    watch::COMMAND,
    acl::ACL,
    asking::ASKING,
    auth::AUTH,
    client::CLIENT,
    cluster::CLUSTER,
    clusterscan::CLUSTERSCAN,
    command::COMMAND,
    commandlog::COMMANDLOG,
    commandlog::SLOWLOG,
    config::CONFIG,
    echo::ECHO,
    eval::EVAL,
    eval::EVAL_RO,
    eval::EVALSHA,
    eval::EVALSHA_RO,
    fcall::FCALL,
    fcall::FCALL_RO,
    function::FUNCTION,
    hello::HELLO,
    hotkeys::HOTKEYS,
    info::INFO,
    lastsave::LASTSAVE,
    latency::LATENCY,
    memory::MEMORY,
    module::MODULE,
    monitor::MONITOR,
    ping::PING,
    publish::PUBLISH,
    publish::SPUBLISH,
    pubsub::PUBSUB,
    quit::QUIT,
    readonly::READONLY,
    readonly::READWRITE,
    reset::RESET,
    role::ROLE,
    script::SCRIPT,
    select::SELECT,
    subscribe::PSUBSCRIBE,
    subscribe::PUNSUBSCRIBE,
    subscribe::SSUBSCRIBE,
    subscribe::SUBSCRIBE,
    subscribe::SUNSUBSCRIBE,
    subscribe::UNSUBSCRIBE,
    sync::REPLCONF,
    sync::SYNC,
    time::TIME,
    wait::WAIT,
    wait::WAITAOF,
];

#[test]
fn commands_that_block_or_subscribe_wait() {
    let waiting = ["BLPOP", "blmove", "XREAD", "WAIT", "SUBSCRIBE", "MONITOR", "SYNC"];
    assert!(waiting.iter().all(|name| waits(name.as_bytes())));
    assert!(
        !["GET", "LPOP", "PUBLISH", "EVAL", "", "unknown"]
            .iter()
            .any(|name| waits(name.as_bytes()))
    );
}
