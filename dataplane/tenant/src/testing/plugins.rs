//! Test plugins: modules whose commands are functions in Rust, and a compiler that creates them from a manifest.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, Weak};

use sha2::{Digest, Sha256};
use tenure_plugin_abi::{
    Called, Compiler, Failure, Fault, Fetched, Host, Instance, LogLevel, Manifest, Module, Piece, Unfit,
};
use tenure_types::EvictionRound;

use crate::layout::PluginLayout;
use crate::process::PluginHostFactory;

thread_local! {
    static KNOWN: Arc<Known> = Arc::default();
}

/// Modules and plugins whose layouts a test has taken, by SHA-256. Compiles a module to the very plugin, as long as the test has that.
#[derive(Debug, Default)]
pub struct Known(Mutex<BTreeMap<[u8; 32], KnownPlugin>>);

type KnownPlugin = (Vec<u8>, Weak<FakePlugin>);

impl Known {
    /// Returns those of the test on this thread.
    pub fn get() -> Arc<Self> {
        KNOWN.with(Arc::clone)
    }

    pub fn read(&self, sha256: [u8; 32]) -> Option<Vec<u8>> {
        Some(self.0.lock().unwrap().get(&sha256)?.0.clone())
    }
}

impl Compiler for Known {
    fn compile(&self, wasm: &[u8]) -> Result<Arc<dyn Module>, Unfit> {
        let sha256: [u8; 32] = Sha256::digest(wasm).into();
        let known = self
            .0
            .lock()
            .unwrap()
            .get(&sha256)
            .and_then(|(_, plugin)| plugin.upgrade());
        Ok(known.map_or_else(|| FakePlugin::of(wasm), Ok)?)
    }
}

/// Returns a factory that gives this compiler to each tenant.
pub fn host(compiler: Arc<dyn Compiler>) -> PluginHostFactory {
    Arc::new(move || Ok(Arc::clone(&compiler)))
}

/// Test plugin whose commands do what their names say.
#[derive(Debug)]
pub struct FakePlugin {
    manifest: Manifest,
    wasm: Vec<u8>,
    /// Number of existing instances.
    instances: Arc<AtomicUsize>,
    /// Whether no further instance can be created.
    is_full: AtomicBool,
    is_broken: Arc<AtomicBool>,
    held: Held,
}

/// Ends of two channels: one reports that the policy was asked, the other lets it continue.
type Held = Arc<Mutex<Option<(Sender<()>, Receiver<()>)>>>;

/// Returns the bytes of a test module: its manifest.
pub fn wasm(name: &str, version: &str) -> Vec<u8> {
    let command = |word: &str, arity: i32, flags: &str, keys: &str| {
        let upper = name.to_uppercase();
        format!(r#"{{"name":"{upper}.{word}","arity":{arity},"flags":[{flags}],"keys":[{keys}],"summary":"A test."}}"#)
    };
    let (one, all) = (r#"{"begin":1,"access":"RW"}"#, r#"{"begin":1,"last":-1,"access":"RW"}"#);
    let commands = [
        command("NOOP", 1, r#""readonly","fast""#, ""),
        command("READ", 2, r#""readonly","fast""#, r#"{"begin":1,"access":"RO"}"#),
        command("PEEP", -2, r#""readonly""#, r#"{"begin":1,"access":"RO"}"#),
        command("PUT", 3, r#""write","denyoom""#, one),
        command("PUTALL", -3, r#""write""#, r#"{"begin":1,"last":-2,"access":"OW"}"#),
        command("TRAP", 3, r#""write""#, one),
        command("REFUSE", 3, r#""write""#, one),
        command("RUN", -3, r#""write""#, one),
        command("FLOOD", 2, r#""write""#, one),
        command("PANIC", 2, r#""write""#, one),
        command("DELALL", -2, r#""write""#, all),
        command("ROLL", 1, r#""readonly""#, ""),
        command("TOKEN", 1, r#""write""#, ""),
        command("NEED", 1, r#""readonly","denyoom""#, ""),
    ];
    let commands = commands.join(",");
    format!(r#"{{"name":"{name}","version":"{version}","kind":"command","commands":[{commands}]}}"#).into_bytes()
}

impl FakePlugin {
    pub fn new(name: &str, version: &str) -> Arc<Self> {
        Self::of(&wasm(name, version)).unwrap()
    }

    fn of(wasm: &[u8]) -> Result<Arc<Self>, Unfit> {
        Ok(Arc::new(Self {
            manifest: Manifest::parse(wasm)?,
            wasm: wasm.to_vec(),
            instances: Arc::default(),
            is_full: AtomicBool::new(false),
            is_broken: Arc::default(),
            held: Arc::default(),
        }))
    }

    /// Creates an eviction policy that evicts the largest key first. It traps while it is broken.
    pub fn evictor(name: &str) -> Arc<Self> {
        let manifest = format!(r#"{{"name":"{name}","version":"1.0.0","kind":"evict","policy":"scorer"}}"#);
        Self::of(manifest.as_bytes()).unwrap()
    }

    pub fn set_broken(&self, is_broken: bool) {
        self.is_broken.store(is_broken, Ordering::SeqCst);
    }

    /// Stops the policy the next time that it is asked. The receiver reports that, and the policy continues when the
    /// sender is dropped.
    pub fn hold(&self) -> (Receiver<()>, Sender<()>) {
        let ((judges, asked), (release, waits)) = (channel(), channel());
        *self.held.lock().unwrap() = Some((judges, waits));
        (asked, release)
    }

    /// Returns the layout of the attached plugin.
    pub fn layout(self: &Arc<Self>) -> PluginLayout {
        let (sha256, known) = (
            Sha256::digest(&self.wasm).into(),
            (self.wasm.clone(), Arc::downgrade(self)),
        );
        Known::get().0.lock().unwrap().insert(sha256, known);
        PluginLayout {
            name: self.manifest.name.clone(),
            version: self.manifest.version.clone(),
            sha256,
            is_stored: true,
        }
    }

    pub fn instances(&self) -> usize {
        self.instances.load(Ordering::SeqCst)
    }

    pub fn set_full(&self, is_full: bool) {
        self.is_full.store(is_full, Ordering::SeqCst);
    }
}

/// Memory that each compiled module claims to take.
pub const COMPILED_BYTES: usize = 1 << 20;

impl Module for FakePlugin {
    fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    fn memory_bytes(&self) -> usize {
        COMPILED_BYTES
    }

    fn instantiate(&self) -> Result<Box<dyn Instance>, Fault> {
        if self.is_full.load(Ordering::SeqCst) {
            return Err(Fault::NoRoom);
        }
        self.instances.fetch_add(1, Ordering::SeqCst);
        Ok(Box::new(FakeInstance {
            words: self
                .manifest
                .commands
                .iter()
                .map(|command| word(&command.name))
                .collect(),
            version: self.manifest.version.clone(),
            instances: Arc::clone(&self.instances),
            is_broken: Arc::clone(&self.is_broken),
            held: Arc::clone(&self.held),
            calls: 0,
        }))
    }
}

fn word(name: &str) -> String {
    name.split('.').nth(1).unwrap().to_owned()
}

struct FakeInstance {
    words: Vec<String>,
    version: String,
    instances: Arc<AtomicUsize>,
    is_broken: Arc<AtomicBool>,
    held: Held,
    calls: usize,
}

impl Drop for FakeInstance {
    fn drop(&mut self) {
        self.instances.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Instance for FakeInstance {
    fn call(&mut self, command: usize, mut host: Box<dyn Host>) -> (Box<dyn Host>, Result<(), Failure>) {
        self.calls += 1;
        let outcome = self.act(&self.words[command].clone(), &mut *host);
        (host, outcome)
    }

    fn evict(&mut self, round: &mut EvictionRound) -> Result<(), Fault> {
        self.calls += 1;
        let held = self.held.lock().unwrap().take();
        if let Some((judges, release)) = held {
            judges.send(()).unwrap();
            let _ = release.recv();
        }
        if self.is_broken.load(Ordering::SeqCst) {
            let trap = "unreachable".to_owned();
            return Err(Fault::Trap { trap });
        }
        round.keys.iter_mut().for_each(|key| key.score = -f64::from(key.bytes));
        Ok(())
    }

    fn take_log(&mut self) -> Vec<(LogLevel, String)> {
        Vec::new()
    }

    fn memory_bytes(&self) -> usize {
        65_536 + self.calls
    }
}

impl FakeInstance {
    fn act(&self, word: &str, host: &mut dyn Host) -> Result<(), Failure> {
        let args: Vec<Vec<u8>> = (0..host.arguments())
            .map(|at| host.argument(at).unwrap().to_vec())
            .collect();
        let trap = || Fault::Trap {
            trap: "unreachable".to_owned(),
        };
        match word {
            "NOOP" | "NEED" => host.reply(Piece::Simple(&self.version)),
            "READ" => read(host, &args[1]),
            "PEEP" => run(host, &args[2..]),
            "PUT" => {
                put(host, &args[1], &args[2])?;
                host.reply(Piece::Simple("OK"));
            }
            "PUTALL" => {
                let (value, keys) = args[1..].split_last().unwrap();
                keys.iter().try_for_each(|key| put(host, key, value))?;
                host.reply(Piece::Integer(i64::try_from(keys.len()).unwrap()));
            }
            "TRAP" => {
                host.reply(Piece::Array(2));
                put(host, &args[1], &args[2])?;
                call(host, &[b"APPEND", &args[1], b"!"])?;
                call(host, &[b"PEXPIRE", &args[1], b"100000"])?;
                return Err(trap().into());
            }
            "REFUSE" => {
                put(host, &args[1], &args[2])?;
                let message = "LIMIT you had enough".to_owned();
                return Err(Failure::Refused { message });
            }
            "RUN" => run(host, &args[2..]),
            "FLOOD" => {
                let large = vec![b'x'; 1 << 20];
                for _ in 0..20 {
                    let _ = host.set(&args[1], &large, None, &mut Vec::new());
                }
                host.reply(Piece::Simple("never mind"));
            }
            "PANIC" => panic!("a defect of the runtime"),
            "DELALL" => {
                let words: Vec<&[u8]> = [&b"DEL"[..]]
                    .into_iter()
                    .chain(args[1..].iter().map(Vec::as_slice))
                    .collect();
                call(host, &words)?;
                host.reply(Piece::Simple("OK"));
            }
            "ROLL" => {
                let (one, two) = (host.random(), host.random());
                assert_ne!(one, two);
                assert_eq!(host.fencing_token(), None, "it only reads");
                host.reply(Piece::Integer(i64::from_ne_bytes(one.to_ne_bytes())));
            }
            "TOKEN" => {
                let token = host.fencing_token();
                assert_eq!(host.fencing_token(), token);
                host.reply(Piece::Integer(token.unwrap().cast_signed()));
            }
            other => panic!("no command {other}"),
        }
        Ok(())
    }
}

fn refused(message: &[u8]) -> Failure {
    let message = String::from_utf8_lossy(message)
        .trim_start_matches('-')
        .trim_end()
        .to_owned();
    Failure::Refused { message }
}

fn put(host: &mut dyn Host, key: &[u8], value: &[u8]) -> Result<(), Failure> {
    let mut error = Vec::new();
    match host.set(key, value, None, &mut error) {
        Called::Done => Ok(()),
        Called::Error => Err(refused(&error)),
    }
}

fn call(host: &mut dyn Host, words: &[&[u8]]) -> Result<Vec<u8>, Failure> {
    let mut reply = Vec::new();
    match host.call(words, &mut reply) {
        Called::Done => Ok(reply),
        Called::Error => Err(refused(&reply)),
    }
}

fn read(host: &mut dyn Host, key: &[u8]) {
    let mut value = Vec::new();
    match host.get(key, &mut value) {
        Fetched::Found => host.reply(Piece::Bulk(&value)),
        Fetched::Missing => host.reply(Piece::Null),
        Fetched::Error => host.reply(Piece::Error(&String::from_utf8_lossy(&value))),
    }
}

/// Replies with the encoded reply of a native command.
fn run(host: &mut dyn Host, words: &[Vec<u8>]) {
    let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    let mut reply = Vec::new();
    let _ = host.call(&words, &mut reply);
    host.reply(Piece::Bulk(&reply));
}

/// Compiler of modules that [`wasm`] returned.
#[derive(Debug, Default)]
pub struct FakeCompiler {
    pub compiled: AtomicUsize,
    /// While it is locked, no compilation finishes.
    pub busy: tokio::sync::Mutex<()>,
}

impl Compiler for FakeCompiler {
    fn compile(&self, wasm: &[u8]) -> Result<Arc<dyn Module>, Unfit> {
        drop(self.busy.blocking_lock());
        self.compiled.fetch_add(1, Ordering::SeqCst);
        Ok(FakePlugin::of(wasm)?)
    }
}
