//! A fake of the data plane, and shortcuts to create modules and instances.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use tenure_plugin_abi::{Called, Compiler, Failure, Fault, Fetched, Host, Instance, LogLevel, Module, Piece, Unfit};
use tenure_plugin_host::{Options, PluginHost};

/// Fake host: provides data to a guest, and records the calls of the guest.
#[derive(Debug, Default, Clone, PartialEq)]
pub(crate) struct FakeHost {
    pub(crate) args: Vec<Vec<u8>>,
    pub(crate) data: BTreeMap<Vec<u8>, Vec<u8>>,
    pub(crate) now_millis: u64,
    pub(crate) random: u64,
    pub(crate) token: Option<u64>,
    pub(crate) is_resp3: bool,
    /// Native commands that the guest ran.
    pub(crate) called: Vec<Vec<Vec<u8>>>,
    /// Reply to native commands.
    pub(crate) answer: Vec<u8>,
    pub(crate) set: Vec<(Vec<u8>, Vec<u8>, Option<u64>)>,
    pub(crate) reply: Vec<String>,
    pub(crate) logged: Vec<(LogLevel, String)>,
}

impl FakeHost {
    pub(crate) fn with<const N: usize>(args: [&str; N]) -> Self {
        Self {
            args: args.iter().map(|arg| arg.as_bytes().to_vec()).collect(),
            now_millis: 1_700_000_000_000,
            random: 7,
            ..Self::default()
        }
    }

    pub(crate) fn holding(mut self, key: &str, value: &str) -> Self {
        self.data.insert(key.into(), value.into());
        self
    }

    pub(crate) fn answering(mut self, answer: &str) -> Self {
        self.answer = answer.into();
        self
    }
}

impl Host for FakeHost {
    fn arguments(&self) -> usize {
        self.args.len()
    }

    fn argument(&self, index: usize) -> Option<&[u8]> {
        self.args.get(index).map(Vec::as_slice)
    }

    fn call(&mut self, args: &[&[u8]], reply: &mut Vec<u8>) -> Called {
        self.called.push(args.iter().map(|arg| arg.to_vec()).collect());
        reply.extend_from_slice(&self.answer);
        match self.answer.first() {
            Some(b'-') => Called::Error,
            _ => Called::Done,
        }
    }

    /// Refuses keys that start with `!`, as if the manifest did not declare them.
    fn get(&mut self, key: &[u8], value: &mut Vec<u8>) -> Fetched {
        if key.starts_with(b"!") {
            value.extend_from_slice(b"ERR not yours");
            return Fetched::Error;
        }
        match self.data.get(key) {
            Some(found) => {
                value.extend_from_slice(found);
                Fetched::Found
            }
            None => Fetched::Missing,
        }
    }

    fn set(&mut self, key: &[u8], value: &[u8], expires_at: Option<u64>, error: &mut Vec<u8>) -> Called {
        if key.starts_with(b"!") {
            error.extend_from_slice(b"ERR not yours");
            return Called::Error;
        }
        self.data.insert(key.to_vec(), value.to_vec());
        self.set.push((key.to_vec(), value.to_vec(), expires_at));
        Called::Done
    }

    fn reply(&mut self, piece: Piece<'_>) {
        self.reply.push(match piece {
            Piece::Simple(text) => format!("+{text}"),
            Piece::Error(text) => format!("-{text}"),
            Piece::Integer(number) => format!(":{number}"),
            // Large replies are not copied, because tests build them under the time limit.
            Piece::Bulk(bytes) if bytes.len() > 1024 => "$ long".to_owned(),
            Piece::Bulk(bytes) => format!("${}", String::from_utf8_lossy(bytes)),
            Piece::Null => "_".to_owned(),
            Piece::Array(replies) => format!("*{replies}"),
            Piece::Map(pairs) => format!("%{pairs}"),
            Piece::Set(replies) => format!("~{replies}"),
            Piece::Double(number) => format!(",{number}"),
            Piece::Boolean(is_true) => format!("#{is_true}"),
            Piece::Verbatim { format, text } => format!("={format}:{text}"),
        });
    }

    fn now_millis(&self) -> u64 {
        self.now_millis
    }

    fn random(&mut self) -> u64 {
        self.random = self.random.wrapping_mul(31);
        self.random
    }

    fn fencing_token(&mut self) -> Option<u64> {
        self.token
    }

    fn is_resp3(&self) -> bool {
        self.is_resp3
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

/// Tenant of the instances.
/// Returns the plugin host that all tests of the process share, as all clusters of a node do.
pub(crate) fn plugin_host() -> &'static PluginHost {
    static HOST: LazyLock<PluginHost> = LazyLock::new(|| PluginHost::new(Options::default()).unwrap());
    &HOST
}

pub(crate) const MANIFEST: &str = r#"{"name":"plug","version":"1.0.0","kind":"command",
    "commands":[{"name":"PLUG.DO","arity":-1,"flags":["write"],"keys":[]}],
    "limits":{"memory_bytes":131072,"call_millis":5}}"#;

/// Assembles a module with the default manifest. `fields`: its content in the WebAssembly text format.
pub(crate) fn wasm(fields: &str) -> Vec<u8> {
    wasm_with(MANIFEST, fields)
}

pub(crate) fn wasm_with(manifest: &str, fields: &str) -> Vec<u8> {
    let manifest = manifest.replace('"', "\\22").replace('\n', " ");
    wat::parse_str(format!(
        "(module (@custom \"tenure_manifest\" \"{manifest}\") {fields})"
    ))
    .unwrap()
}

/// Assembles a module with one page of memory, and a command with this body.
pub(crate) fn command(imports: &str, body: &str) -> Vec<u8> {
    wasm(&format!(
        r#"{imports} (memory (export "memory") 1)
        (func (export "tenure_command_1_0") (param $command i32) (result i32) {body})"#
    ))
}

pub(crate) fn compile(wasm: &[u8]) -> Result<Arc<dyn Module>, Unfit> {
    plugin_host().compile(wasm)
}

pub(crate) fn instance(wasm: &[u8]) -> Box<dyn Instance> {
    compile(wasm).unwrap().instantiate().unwrap()
}

/// Calls a command and returns the fake host with the outcome.
pub(crate) fn call(instance: &mut dyn Instance, number: usize, host: FakeHost) -> (FakeHost, Result<(), Failure>) {
    let (host, outcome) = instance.call(number, Box::new(host));
    let mut host: FakeHost = *host.into_any().downcast().unwrap();
    host.logged.extend(instance.take_log());
    (host, outcome)
}

/// Calls the first command of a fresh instance.
pub(crate) fn run(wasm: &[u8], host: FakeHost) -> (FakeHost, Result<(), Failure>) {
    call(&mut *instance(wasm), 0, host)
}

/// Returns the fault of a fresh instance's first call.
pub(crate) fn fault(wasm: &[u8]) -> Fault {
    match run(wasm, FakeHost::with(["PLUG.DO"])).1 {
        Err(Failure::Fault(fault)) => fault,
        other => panic!("no fault: {other:?}"),
    }
}

pub(crate) fn refusal(outcome: Result<(), Failure>) -> String {
    match outcome {
        Err(Failure::Refused { message }) => message,
        other => panic!("no refusal: {other:?}"),
    }
}

/// Imports a function of the interface.
pub(crate) fn import(name: &str, ty: &str) -> String {
    format!(r#"(import "tenure_command_1_0" "{name}" (func ${name} {ty}))"#)
}
