//! Differential fuzzing of access control: gives a user random rules, and compares with valkey-server 9.1 the errors of the rules, their
//! description, and the verdicts on random requests, by ACL DRYRUN and by running them.
//! Tolerates holes of Valkey, and other verdicts on the keys of a request that both servers refuse for its syntax.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::client::{Client, Outcome, Target};
use crate::frame::Frame;
use crate::generator::{Generator, Purpose};
use crate::reference::{Mode, Reference};
use crate::report::Protocol;
use crate::words::words;

/// Number of changes of the user in a sequence.
const CHANGES: usize = 6;

/// Rules for keys, channels and databases, and some that are invalid.
const RULES: &str = "~* allkeys resetkeys ~s* ~[hl]? ~?1 ~*2 %R~* %W~* %R~?1 %W~?1 %R~[mzx]* %W~[mzx]* %RW~p* %wr~z* %R ~ ~\\* &* allchannels \
                     resetchannels &s* &?1 &s1 &* alldbs resetdbs db=0 db=0,1 db=0,1,2,3 db=1 DB=0,99 +@all +@all allcommands -@all nocommands \
                     +select|0 +select|1 +get|s1 clearselectors >one <one resetpass >two sanitize-payload";
const INVALID_RULES: &str = "% %X~a %RR~a db= db=a db=-1 db=0, db=99999999999 +nope +@nope -select|0 +config|nope +config|get|a +get| #00 !00 ( ) nope";

/// Arguments of requests that follow no grammar.
const ARGUMENTS: &str =
    "s1 s2 h1 l2 m1 z1 z2 x1 p2 s* * 0 0 1 1 2 2 3 -1 99 DB REPLACE STORE STOREDIST STREAMS KEYS GET SET BY # IFEQ u8";

/// Comparison of a server with a reference of its own.
#[derive(Debug)]
pub struct AccessFuzzer {
    ours: Target,
    reference: Reference,
    generator: Generator,
    /// Names and arities of the commands and subcommands that both servers have.
    commands: Vec<(String, i64)>,
    categories: Vec<String>,
    /// Whether the reference is older than 9.1.2. It has other descriptions of users, and holes in COPY, MOVE and GEORADIUS.
    is_early: bool,
}

/// Connections to our server and to the reference.
struct Both([Client; 2]);

impl AccessFuzzer {
    /// Starts the program of the reference, and reads the command tables.
    pub fn start(ours: Target, program: &Path) -> Result<Self> {
        let reference = Reference::start_program(program, Mode::Alone)?;
        let Both([mut one, mut other]) = Both::connect([&ours, reference.target()])?;
        let (table, info) = (one.must(&["COMMAND"])?, other.must(&["INFO", "server"])?.text());
        let common = &arities(&table) & &arities(&other.must(&["COMMAND"])?);
        Ok(Self {
            generator: Generator::new(Purpose::Valkey, &table)?,
            commands: common.into_iter().collect(),
            categories: one.must(&["ACL", "CAT"])?.children().iter().map(Frame::text).collect(),
            is_early: ["9.1.0", "9.1.1"]
                .iter()
                .any(|early| info.contains(&format!("valkey_version:{early}\r"))),
            ours,
            reference,
        })
    }

    /// Runs the sequence of this seed. Returns the numbers of permitted and of denied requests, and the differences.
    pub fn run(&self, seed: u64) -> Result<([usize; 2], Vec<String>)> {
        let (mut random, mut counts, mut differences) = (StdRng::seed_from_u64(seed), [0; 2], Vec::new());
        let targets = [&self.ours, self.reference.target()];
        let mut admin = Both::connect(targets)?;
        let script = self.generator.sequence(seed).concat();
        let lines = script.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        let requests = lines.map(words).collect::<Result<Vec<_>>>()?;
        admin.ask(&split("ACL SETUSER fuzzed reset on >password +@all"))?;
        for requests in requests.chunks(requests.len().div_ceil(CHANGES)) {
            let change = [split("ACL SETUSER fuzzed"), self.rules(&mut random), split(">password")].concat();
            let mut found = Vec::new();
            let mut compare = |request: &[Vec<u8>], [ours, theirs]: [String; 2]| {
                let request = String::from_utf8_lossy(&request.join(&b' ')).into_owned();
                found.extend((ours != theirs).then(|| format!("{request}\n  ours: {ours}\n  Valkey: {theirs}")));
            };
            for request in [change]
                .into_iter()
                .chain((!self.is_early).then(|| split("ACL GETUSER fuzzed")))
            {
                compare(&request, admin.ask(&request)?.map(|reply| reply.to_string()));
            }
            let described = admin.ask(&split("ACL LIST"))?.map(|list| {
                let mut lines = list.children().iter().map(Frame::text);
                let line = lines.find(|line| line.starts_with("user fuzzed ")).unwrap_or_default();
                match self.is_early {
                    true => line.replace(" sanitize-payload", "").replace(" alldbs", ""),
                    false => line,
                }
            });
            compare(&split("ACL LIST"), described.clone());

            let unusual = Vec::from_iter(self.commands.iter().map(|command| any_request(command, &mut random)));
            for request in requests.iter().chain(&unusual) {
                let verdicts = admin
                    .ask(&[&split("ACL DRYRUN fuzzed"), &request[..]].concat())?
                    .map(|reply| reply.text());
                counts[usize::from(verdicts[1] != "OK")] += 1;
                if !self.is_tolerated(request, &verdicts)? {
                    compare(request, verdicts);
                }
            }
            let mut user = Both::connect(targets)?;
            user.ask(&split("AUTH fuzzed password"))?;
            for request in requests {
                let denials = user.ask(request)?.map(|reply| denials(&reply));
                if !self.is_tolerated(request, &denials)? {
                    compare(request, denials);
                }
            }
            differences.extend(
                found
                    .iter()
                    .map(|found| format!("TENURE_SEED={seed}: {}\n{found}", described[1])),
            );
        }
        Ok((counts, differences))
    }

    /// Whether two verdicts on a request are the same, or may differ.
    fn is_tolerated(&self, request: &[Vec<u8>], verdicts: &[String; 2]) -> Result<bool> {
        let name = String::from_utf8_lossy(&request[0]).to_lowercase();
        let is_about_two_databases = ["copy", "move"].contains(&name.as_str());
        let is_about_database = verdicts.iter().all(|verdict| verdict.contains("access database"));
        let is_fixed_later = is_about_two_databases || is_about_database || name.starts_with("georadius");
        // Without a source, Valkey lets every user create any key.
        if verdicts[0] == verdicts[1] || name == "pfmerge" && request.len() == 2 || self.is_early && is_fixed_later {
            return Ok(true);
        }
        if !is_about_two_databases
            && !verdicts
                .iter()
                .any(|verdict| verdict.ends_with(" key") || verdict.contains("of SORT"))
        {
            return Ok(false);
        }
        let mut both = Both::connect([&self.ours, self.reference.target()])?;
        both.ask(&split("SELECT 15"))?;
        let replies = both.ask(request)?;
        Ok(replies
            .iter()
            .all(|reply| reply.is_error() && reply.text().starts_with("ERR")))
    }

    fn rules(&self, random: &mut StdRng) -> Vec<Vec<u8>> {
        let mut rules = Vec::new();
        for _ in 0..random.random_range(1..8) {
            if random.random_ratio(1, 6) {
                let inner = Vec::from_iter((0..random.random_range(0..6)).map(|_| self.rule(random)));
                let selector = format!("({})", inner.join(" "));
                rules.extend(if random.random() {
                    split(&selector)
                } else {
                    vec![selector.into()]
                });
            } else {
                rules.push(self.rule(random).into());
            }
        }
        rules
    }

    fn rule(&self, random: &mut StdRng) -> String {
        let sign = if random.random() { '+' } else { '-' };
        match random.random_range(0..60) {
            0 => one_of(INVALID_RULES, random),
            1..10 => format!(
                "{sign}@{}",
                self.categories[random.random_range(..self.categories.len())]
            ),
            10..18 => format!("{sign}{}", self.commands[random.random_range(..self.commands.len())].0),
            _ => one_of(RULES, random),
        }
    }
}

impl Both {
    fn connect(targets: [&Target; 2]) -> Result<Self> {
        let [ours, theirs] = targets.map(|target| Client::connect(target, Protocol::Resp2));
        Ok(Self([ours?, theirs?]))
    }

    fn ask(&mut self, request: &[Vec<u8>]) -> Result<[Frame; 2]> {
        let mut replies = Vec::new();
        for client in &mut self.0 {
            let outcome = client.call(request);
            ensure!(
                matches!(outcome, Outcome::Reply(_)),
                "{outcome:?} after {}",
                request.join(&b' ').escape_ascii()
            );
            replies.extend(if let Outcome::Reply(reply) = outcome {
                Some(reply)
            } else {
                None
            });
        }
        replies.try_into().ok().context("a reply is missing")
    }
}

/// Returns the names and arities in a reply of COMMAND, with those of subcommands.
fn arities(table: &Frame) -> BTreeSet<(String, i64)> {
    let mut all = BTreeSet::new();
    for command in table.children().iter().map(Frame::children) {
        all.extend(command[1].text().parse().ok().map(|arity| (command[0].text(), arity)));
        all.extend(command.last().map(arities).unwrap_or_default());
    }
    all
}

/// Returns a request with the name and the arity of a command, whose arguments are keys, numbers and options in any order.
fn any_request((name, arity): &(String, i64), random: &mut StdRng) -> Vec<Vec<u8>> {
    let mut request = split(&name.replace('|', " "));
    let further = if *arity < 0 { random.random_range(0..5) } else { 0 };
    let len = usize::try_from(arity.abs() + further).unwrap_or_default();
    request.resize_with(len, || one_of(ARGUMENTS, random).into());
    request
}

/// Returns the errors in a reply that are about permissions.
fn denials(reply: &Frame) -> String {
    let is_denial = reply.is_error() && reply.text().contains("ermission");
    let nested = reply.children().iter().map(denials);
    is_denial.then(|| reply.text()).into_iter().chain(nested).collect()
}

fn one_of(pool: &str, random: &mut StdRng) -> String {
    let pool = Vec::from_iter(pool.split_whitespace());
    pool.choose(random).copied().unwrap_or_default().to_owned()
}

fn split(line: &str) -> Vec<Vec<u8>> {
    line.split(' ').map(Vec::from).collect()
}
