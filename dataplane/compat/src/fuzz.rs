//! Differential fuzzing: compares the replies to random commands, their messages, their lines in MONITOR, and the data that they leave with
//! redis-server 8.8 or valkey-server 9.1.
//! A difference is reported as a short script. The caller makes sure that no other client writes to its server meanwhile.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use crate::client::{Client, Outcome, Target};
use crate::compare::difference;
use crate::frame::Frame;
use crate::generator::{Generator, Purpose};
use crate::reference::{Mode, Reference};
use crate::report::{Difference, Protocol};
use crate::script::Script;

/// Time after which a sequence is reported without further shrinking. Each attempt takes seconds if a reply is missing.
const SHRINK_TIMEOUT: Duration = Duration::from_secs(20);

/// Version of the protocol in which keyspace events and a monitor are on. In the other one they are off, as for most users.
const WITH_EVENTS: Protocol = Protocol::Resp3;

/// Number of compared characters of a command in MONITOR. Tenure truncates long ones.
const MONITORED_CHARS: usize = 150;

/// Comparison of a server with a reference of its own.
#[derive(Debug)]
pub struct Fuzzer {
    ours: Target,
    reference: Reference,
    generator: Generator,
    /// Keyspace events that are compared, as a value of `notify-keyspace-events`.
    events: &'static str,
}

impl Fuzzer {
    /// Starts the program of the reference, and reads the command table of the server under test.
    pub fn start(ours: Target, purpose: Purpose, program: &Path) -> Result<Self> {
        let reference = Reference::start_program(program, Mode::Alone)?;
        // For an EXPIRE with a time in the past, Valkey has the event `expired`. Redis and Tenure have `del`.
        let events = if purpose == Purpose::Valkey { "KEhz$" } else { "KEA" };
        let mut theirs = Client::connect(reference.target(), Protocol::Resp2)?;
        // By default, redis-server ends a blocked command up to 100 ms after its timeout.
        theirs.must(&["CONFIG", "SET", "hz", "500"])?;
        if purpose == Purpose::Redis {
            // Trimming with ACKED stops at the end of a node in Redis, so its streams get only one.
            theirs.must(&[
                "CONFIG",
                "SET",
                "stream-node-max-bytes",
                "0",
                "stream-node-max-entries",
                "0",
            ])?;
        }
        let table = Client::connect(&ours, Protocol::Resp2)?.must(&["COMMAND"])?;
        Ok(Self {
            generator: Generator::new(purpose, &table)?,
            ours,
            reference,
            events,
        })
    }

    /// Compares the sequence of this seed, in RESP2 and in RESP3. The error has the seed and a script that shows the difference.
    pub fn run(&self, seed: u64) -> Result<()> {
        let mut actions = Vec::new();
        for action in self.generator.sequence(seed) {
            // Read at once: a later write could hide a difference.
            let reads = self.generator.read_keys(&action);
            actions.push(action);
            actions.extend(reads);
        }
        actions.extend(self.generator.read_all());
        for protocol in [Protocol::Resp2, Protocol::Resp3] {
            if protocol == WITH_EVENTS {
                // Redis stores a string with an expiry in the past, with events, and deletes it at a random moment.
                actions.retain(|action| !action.to_uppercase().contains("XAT "));
            }
            if let Some(difference) = self.first_difference(&actions, protocol)? {
                let (actions, difference) = self.shrink(actions, difference)?;
                bail!("TENURE_SEED={seed}: {difference}\n\n#flush\n{}", actions.concat());
            }
        }
        Ok(())
    }

    /// Returns the generated commands that have always failed in the reference. Only their errors were compared.
    pub fn never_succeeded(&self) -> Result<BTreeSet<&str>> {
        let mut theirs = Client::connect(self.reference.target(), Protocol::Resp2)?;
        let statistics = theirs.must(&["INFO", "commandstats"])?.text();
        let has_succeeded = |name: &str| {
            let (_, counts) = statistics.split_once(&format!("cmdstat_{name}:calls="))?;
            let counts = counts.lines().next()?;
            Some(counts.split_once(',')?.0 != counts.rsplit_once("failed_calls=")?.1)
        };
        let names = self.generator.names();
        Ok(names.filter(|name| has_succeeded(name) != Some(true)).collect())
    }

    /// Removes actions for as long as a difference remains: first in large blocks, then one by one.
    fn shrink(&self, mut actions: Vec<String>, mut difference: Difference) -> Result<(Vec<String>, Difference)> {
        let begun = Instant::now();
        for block in [64, 16, 4, 1, 1] {
            let starts = (0..actions.len()).step_by(block).rev();
            for start in starts.take_while(|_| begun.elapsed() < SHRINK_TIMEOUT) {
                let mut fewer = actions.clone();
                fewer.drain(start..actions.len().min(start + block));
                if let Some(remaining) = self.first_difference(&fewer, difference.protocol)? {
                    (actions, difference) = (fewer, remaining);
                }
            }
        }
        Ok((actions, difference))
    }

    /// Runs actions on empty servers. Sends them as one pipeline, so that the writes wait for the log together.
    fn first_difference(&self, actions: &[String], protocol: Protocol) -> Result<Option<Difference>> {
        let script = Script::parse("random", &actions.concat())?;
        let events = if protocol == WITH_EVENTS { self.events } else { "" };
        let (ours, our_messages) = run(&script, &self.ours, protocol, events)?;
        let (reference, their_messages) = run(&script, self.reference.target(), protocol, events)?;
        let mut steps = script.steps.iter().zip(ours.iter().zip(&reference));
        let of_replies =
            steps.find_map(|(step, (ours, reference))| difference(&script, step, protocol, ours, reference));
        // Both lists end with the same words, so a missing message is a difference too.
        let mut messages = our_messages.iter().zip(&their_messages).enumerate();
        let of_messages = messages.find(|(_, (ours, reference))| ours != reference);
        Ok(of_replies.or(of_messages.map(|(index, (ours, reference))| Difference {
            script: script.name.clone(),
            line: 0,
            command: format!(
                "message {} to a subscriber of all channels, or then to a monitor",
                index + 1
            ),
            protocol,
            ours: ours.clone(),
            reference: reference.clone(),
        })))
    }
}

/// Runs a script on an emptied server. Returns its outcomes, and the messages of all channels followed by the lines of MONITOR.
fn run(script: &Script, target: &Target, protocol: Protocol, events: &str) -> Result<(Vec<Outcome>, Vec<String>)> {
    let mut client = Client::connect(target, protocol)?;
    let configure = ["CONFIG", "SET", "notify-keyspace-events", events];
    for command in [
        &["FLUSHALL"][..],
        &["FUNCTION", "FLUSH"],
        &["SCRIPT", "FLUSH"],
        &configure,
    ] {
        client.must(command)?;
    }
    let mut subscriber = Client::connect(target, protocol)?;
    subscriber.must(&["PSUBSCRIBE", "*"])?;
    let mut monitor = Client::connect(target, protocol)?;
    if protocol == WITH_EVENTS {
        monitor.must(&["MONITOR"])?;
    }
    client.write(&script.requests())?;
    let mut outcomes = Vec::new();
    // After a timeout, each further command would wait as long.
    while outcomes.len() < script.commands() && matches!(outcomes.last(), None | Some(Outcome::Reply(_))) {
        outcomes.push(client.receive());
    }
    let mut messages = vec![subscriber.must(&["PUNSUBSCRIBE"])?];
    // The confirmation has three parts.
    while messages.last().is_some_and(|message| message.children().len() == 4) {
        messages.push(next_message(&mut subscriber)?);
    }
    let mut messages: Vec<_> = messages.iter().map(Frame::to_string).collect();
    while protocol == WITH_EVENTS && !messages.last().is_some_and(|line| line.ends_with(r#""PUNSUBSCRIBE""#)) {
        messages.push(monitored(&next_message(&mut monitor)?.text()).context("MONITOR has another format")?);
    }
    Ok((outcomes, messages))
}

fn next_message(client: &mut Client) -> Result<Frame> {
    match client.receive() {
        Outcome::Reply(message) => Ok(message),
        failed @ (Outcome::Sent | Outcome::Closed | Outcome::TimedOut | Outcome::Malformed(_)) => {
            bail!("the subscriber or monitor has failed: {failed}")
        }
    }
}

/// Returns a line of MONITOR without its time and address.
fn monitored(line: &str) -> Option<String> {
    let (database, rest) = line.split_once(" [")?.1.split_once(' ')?;
    let (sender, command) = rest.split_once("] ")?;
    let sender = if sender == "lua" { sender } else { "client" };
    Some(format!("{database} {sender} {command:.MONITORED_CHARS$}"))
}
