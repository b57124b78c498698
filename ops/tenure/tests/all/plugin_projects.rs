//! Projects of plugins, as their authors use them: with real compilers, without a network, and without files of this checkout.

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::{env, fs};

use serde_json::Value as Json;
use tempfile::TempDir;
use tenure_admin::{List, Plugin, PluginLogLine};
use tenure_devcluster::Process;
use tenure_plugin_builtin::BuiltIn;
use tenure_sdk::testing::Shard;

use crate::support::control_plane::{Plane, Shape};
use crate::support::redis_server::program;
use crate::support::wait::{until, until_true};

const TENURE: &str = env!("CARGO_BIN_EXE_tenure");
const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../plugins/examples");

/// Empty folder, and the variables of an author's terminal.
struct Desk {
    folder: TempDir,
    variables: Vec<(OsString, OsString)>,
}

impl Desk {
    /// Creates a desk with `tenure` and this compiler first on the `PATH`.
    fn with(compiler: Option<&Path>) -> Self {
        let first = compiler.into_iter().chain([Path::new(TENURE)]);
        let first = first.map(|program| program.parent().unwrap().to_owned());
        let path = env::var_os("PATH").unwrap();
        let go_cache = Path::new(env!("CARGO_TARGET_TMPDIR")).join("go");
        let variables = [
            ("PATH", env::join_paths(first.chain(env::split_paths(&path))).unwrap()),
            ("CARGO_NET_OFFLINE", "true".into()),
            ("GOCACHE", go_cache.into()),
        ];
        Self {
            folder: tempfile::tempdir().unwrap(),
            variables: variables.map(|(name, value)| (name.into(), value)).into(),
        }
    }

    fn with_rust() -> Option<Self> {
        let rustc = program("TENURE_RUST_WASM", "a rustc with the target wasm32-unknown-unknown")?;
        Some(Self::with(Some(&rustc)))
    }

    /// Starts a platform with the cluster `demo`, and logs in to it.
    async fn platform(&mut self, name: &'static str) -> Plane {
        let shape = Shape::default().with_data_nodes(2);
        let plane = Plane::start(name, shape).await;
        let password = plane.create_standalone("demo", 1).password;
        let login = plane.shell.command(&[]);
        let login = login
            .get_envs()
            .filter_map(|(name, value)| Some((name.into(), value?.into())));
        self.variables
            .extend(login.chain([("TENURE_PASSWORD".into(), password.into())]));
        plane
    }

    fn path(&self, file: &str) -> PathBuf {
        self.folder.path().join(file)
    }

    fn edit(&self, file: &str, from: &str, to: &str) {
        let text = fs::read_to_string(self.path(file)).unwrap();
        assert!(text.contains(from), "{file} lacks {from}");
        fs::write(self.path(file), text.replace(from, to)).unwrap();
    }

    fn command(&self, script: &str) -> Command {
        let mut command = Command::new("/bin/bash");
        command.args(["-ec", script]).current_dir(self.folder.path());
        for of_this_build in [
            "CARGO",
            "CARGO_TARGET_DIR",
            "RUSTC",
            "RUSTDOC",
            "RUSTFLAGS",
            "LD_LIBRARY_PATH",
            "TENURE",
        ] {
            command.env_remove(of_this_build);
        }
        command.envs(self.variables.iter().cloned());
        command
    }

    /// Runs a script that must succeed without a warning, and returns its stdout.
    fn succeeds(&self, script: &str) -> String {
        let (out, err, is_success) = texts(self.command(script).output().unwrap());
        assert!(is_success && !err.contains("warning"), "{script}\n{out}\n{err}");
        out
    }

    /// Runs a script that must fail, and returns its stdout and its stderr.
    fn fails(&self, script: &str) -> String {
        let (out, err, is_success) = texts(self.command(script).output().unwrap());
        assert!(!is_success, "{script}\n{out}\n{err}");
        out + &err.replace("\n    ", " ").replace("\n  ", " ")
    }

    /// Makes a sample the source of the project `sample`. Its SDK stays compiled.
    fn take_sample(&self, file: &str) {
        let name = Path::new(file).file_stem().unwrap().display();
        self.succeeds(&format!(
            "[ -d sample ] || tenure plugin new sample
             cp {EXAMPLES}/{file} sample/src/lib.rs
             sed -i 's/^name = .*/name = \"{name}\"/' sample/Cargo.toml"
        ));
    }
}

fn texts(output: Output) -> (String, String, bool) {
    let [out, err] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    (out, err, output.status.success())
}

/// Returns the blocks of a page in this language.
fn blocks<'p>(page: &'p str, language: &str) -> Vec<&'p str> {
    let blocks = page.split("```").skip(1).step_by(2);
    blocks
        .filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n'))
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn five_commands_of_the_book_lead_to_a_tested_command_that_runs() {
    let Some(mut desk) = Desk::with_rust() else { return };
    let plane = desk.platform("first-plugin").await;
    let page = include_str!("../../../docs/start/first-plugin.md");
    let script = blocks(page, "sh")[0];
    assert_eq!(script.lines().count(), 5);
    let shown = desk.succeeds(script);
    assert!(shown.contains("1 passed") && shown.ends_with("\n0\n"), "{shown}");
    let source = fs::read_to_string(desk.path("board/src/lib.rs")).unwrap();
    for block in blocks(page, "rust") {
        assert!(block.lines().all(|line| source.contains(line)), "{block}");
    }

    // Each save replaces the plugin, a broken one leaves it, and a panic is in the log.
    let output = desk.path("dev.log");
    let _dev = Process::start("dev", desk.command("cd board; exec tenure plugin dev demo"), &output).unwrap();
    let shows = async |text: &str| until_true(text, async || fs::read_to_string(&output).unwrap().contains(text)).await;
    let add = "tenure cluster connect demo -- BOARD.ADD scores ann 5";
    shows("demo runs board@0.0.1").await;
    desk.edit(
        "board/src/lib.rs",
        "    println!(",
        "    assert!(total < 12.0, \"{player} cheats\")\n    println!(",
    );
    shows("cargo has failed").await;
    assert_eq!(desk.succeeds(add), "0\n");
    shows("board@0.0.1 info  ann has 10 points").await;
    desk.edit("board/src/lib.rs", "cheats\")", "cheats\");");
    shows("demo runs board@0.0.2").await;
    let panic = "panicked: src/lib.rs:13: ann cheats";
    assert!(desk.succeeds(add).contains(panic));
    shows(&format!("board@0.0.2 fault board.add: {panic}")).await;
    assert_eq!(
        desk.succeeds("tenure cluster connect demo -- ZSCORE scores ann"),
        "10\n"
    );
    let versions = plane.shell.json::<List<Plugin>>(&["plugin", "list"]).items;
    assert_eq!(
        Vec::from_iter(versions.iter().map(|plugin| &plugin.version)),
        ["0.1.0", "0.0.2"]
    );
    assert_eq!(
        desk.succeeds("tenure plugin logs demo board --faults").lines().count(),
        1
    );
    // The data of a tenant is not in the logs of the operator.
    assert!(!plane.control_output().contains("cheats"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn five_commands_of_the_book_lead_to_a_tested_eviction_policy_that_runs() {
    let Some(mut desk) = Desk::with_rust() else { return };
    let plane = desk.platform("first-policy").await;
    let script = blocks(include_str!("../../../docs/use/plugins-evict.md"), "sh")[0];
    assert_eq!(script.lines().count(), 5);
    let shown = desk.succeeds(script);
    assert!(shown.contains("1 passed") && shown.contains("plugin:frugal"), "{shown}");

    // A node would evict by LRU and say nothing to the client. A test must not pass like that.
    desk.edit(
        "frugal/src/lib.rs",
        "f64::from(key.bytes)",
        "f64::from(key.bytes / key.uses)",
    );
    let failed = desk.fails("cd frugal; cargo test");
    assert!(failed.contains("fault eviction: panicked: src/lib.rs:"), "{failed}");
    desk.succeeds(
        "cd frugal; sed -i 's/^version = .*/version = \"0.2.0\"/' Cargo.toml; tenure plugin push
         tenure cluster create small --replicas 0 --memory 1MiB --eviction plugin:frugal --wait --output json >../small.json",
    );
    let small: Json = serde_json::from_slice(&fs::read(desk.path("small.json")).unwrap()).unwrap();
    let password = small["cluster"]["password"]
        .as_str()
        .or(small["password"].as_str())
        .unwrap();
    let fill = "for key in 1 2 3 4; do tenure cluster connect small -- SETRANGE $key 400000 x; done";
    let line = until("the fault of the policy is in the log", async || {
        desk.succeeds(&format!("export TENURE_PASSWORD={password}; {fill}"));
        plane
            .shell
            .json::<List<PluginLogLine>>(&["plugin", "logs", "small"])
            .items
            .into_iter()
            .next()
    })
    .await;
    assert!(line.text.ends_with("attempt to divide by zero"), "{line:?}");
}

#[test]
fn the_samples_of_commands_pass_their_tests() {
    let Some(desk) = Desk::with_rust() else { return };
    for sample in ["tour/tour.rs", "ratelimit/ratelimit.rs"] {
        desk.take_sample(sample);
        assert!(!desk.succeeds("cd sample; cargo test").contains(" 0 passed"));
    }
}

/// Writes the modules instead if `TENURE_WRITE_MODULES` is set.
#[test]
fn the_built_in_modules_are_those_of_their_sources() {
    let Some(desk) = Desk::with_rust() else { return };
    let (compiler, writes) = (
        desk.succeeds("rustc --version"),
        env::var_os("TENURE_WRITE_MODULES").is_some(),
    );
    for BuiltIn { name, version, text } in tenure_plugin_builtin::ALL {
        desk.take_sample(&format!("../builtin/{name}.rs"));
        let source = fs::read_to_string(desk.path("sample/src/lib.rs")).unwrap();
        let description = source.lines().next().unwrap().trim_start_matches("//! ");
        desk.succeeds(&format!(
            "sed -i 's/^version = .*/version = \"{version}\"/; s/^description = .*/description = \"{description}\"/' sample/Cargo.toml
             tenure plugin build sample"
        ));
        let header = format!(";; Generated from ../{name}.rs. Do not edit: see ../README.md.\n;; {compiler}");
        let generated = header.clone() + &as_text(&fs::read(desk.path("sample/plugin.wasm")).unwrap());
        if writes {
            fs::write(format!("{EXAMPLES}/../builtin/generated/{name}.wat"), generated).unwrap();
        } else if text.starts_with(&header) {
            assert!(
                text == generated,
                "{name}.wat is out of date: see plugins/builtin/README.md"
            );
        } else {
            let problem = format!("{name}.wat was generated by another compiler than {}", compiler.trim());
            assert!(env::var_os("TENURE_RUST_WASM_IS_PINNED").is_none(), "{problem}");
            // `eprintln!` would not be shown for a test that passes.
            writeln!(io::stderr(), "not compared: {problem}").unwrap();
        }
    }
}

/// Returns a module in the text format, byte for byte. Its instructions would take ten times as many lines.
fn as_text(module: &[u8]) -> String {
    let escaped = |byte: &u8| match byte {
        b'"' | b'\\' | ..b' ' | 0x7f.. => format!("\\{byte:02x}"),
        _ => char::from(*byte).to_string(),
    };
    let line = |bytes: &[u8]| format!("\"{}\"\n", String::from_iter(bytes.iter().map(escaped)));
    format!("(module binary\n{})\n", String::from_iter(module.chunks(64).map(line)))
}

#[test]
fn the_samples_of_policies_miss_the_same_in_rust_in_c_and_as_text() {
    let Some(desk) = Desk::with_rust() else { return };
    let request = |number: u64| {
        format!(
            "{number},{},{}\n",
            (number * number % 1009) % (number % 97 + 1),
            100 + number % 7
        )
    };
    fs::write(desk.path("trace.csv"), String::from_iter((0..2000).map(request))).unwrap();
    desk.succeeds("tenure plugin new in_c --kind evict --lang c; tenure plugin build in_c");
    for (name, _) in tenure_plugin_examples::eviction_policies() {
        desk.take_sample(&format!("evict/{name}.rs"));
        let sample = format!("{EXAMPLES}/evict/{name}");
        desk.succeeds(&format!(
            "cp {sample}.c in_c/plugin.c; cp {sample}.json in_c/plugin.json"
        ));
        let [rust, c, text] = ["sample", "in_c", &format!("{sample}.wat")].map(|plugin| {
            desk.succeeds(&format!(
                "tenure plugin simulate {plugin} --trace trace.csv --memory 4KiB"
            ))
        });
        assert_eq!([&rust, &c], [&text; 2], "{name}");
    }
}

#[test]
fn mistakes_in_a_command_are_errors_of_the_compiler_that_say_what_to_do() {
    let Some(desk) = Desk::with_rust() else { return };
    desk.succeeds("tenure plugin new board");
    let cases = [
        ("#[command(name = \"GET\")] fn a() {}", "must be named PREFIX.WORD"),
        ("#[command(writes)] fn b() {}", "expected name = "),
        ("#[command] fn c(_key: Option<Key>) {}", "a key can't be optional"),
        ("#[command] fn d(_all: Vec<u64>, _more: u64) {}", "follows a Vec"),
        (
            "#[command] fn e(_first: Option<u64>, _nx: bool) {}",
            "follows an Option",
        ),
        ("#[command] fn f(_nx: bool, _key: Key) {}", "move it before them"),
        ("#[command] async fn g() {}", "can't be async"),
        ("#[command] struct H;", "belongs before a function"),
        (
            "use Key as Alias; #[command] fn i(_key: Alias) {}",
            "can't be a parameter of a command",
        ),
        ("#[command] fn j() -> char { 'j' }", "can't be the reply of a command"),
        ("#[tenure_sdk::policy] impl H {}", "belongs before `impl Scorer"),
    ];
    let source = cases.map(|(item, _)| item).join("\n");
    fs::write(
        desk.path("board/src/lib.rs"),
        format!("use tenure_sdk::{{Key, command}};\n{source}"),
    )
    .unwrap();
    let errors = desk.fails("cd board; cargo check --message-format short");
    for (at, (item, message)) in cases.iter().enumerate() {
        let is_it = |line: &str| line.starts_with(&format!("src/lib.rs:{}:", at + 2)) && line.contains(message);
        assert!(errors.lines().any(is_it), "{item}\n{errors}");
    }
}

#[test]
fn a_new_plugin_in_c_builds_and_runs() {
    let desk = Desk::with(None);
    desk.succeeds("tenure plugin new game --lang c; cd game; tenure plugin build");
    let shard = Shard::start(TENURE, desk.path("game/plugin.wasm"), 1 << 26);
    assert_eq!(shard.run("GAME.ADD b ann 5"), 0);
    assert_eq!(shard.call(("GAME.ADD", "b", "x".repeat(70_000), 1)), 1);
    assert_eq!(shard.run("GAME.ADD b ann many"), "ERR value is not a valid float");
}

/// Only builds the module: a debug build of Tenure compiles the runtime of Go too slowly to run it.
#[test]
fn a_new_plugin_in_go_builds() {
    let Some(go) = program("TENURE_GO", "go 1.24 or newer") else {
        return;
    };
    let built = Desk::with(Some(&go)).succeeds("tenure plugin new game --lang go; cd game; tenure plugin build");
    assert!(
        built.contains("built game@0.1.0") && built.contains("GAME.ADD"),
        "{built}"
    );
}

#[test]
fn a_missing_compiler_is_named_with_the_command_that_installs_it() {
    let desk = Desk::with(None);
    for (language, hint) in [
        ("rust", "sh.rustup.rs"),
        ("c", "apt install clang lld"),
        ("go", "golang-go"),
    ] {
        let script = format!(
            "tenure plugin new in_{language} --lang {language}; PATH=/none {TENURE} plugin build in_{language}"
        );
        let error = desk.fails(&script);
        assert!(error.contains("is not installed") && error.contains(hint), "{error}");
    }
    let error = desk.fails(&format!(
        "mkdir bin; printf '#!/bin/sh\\necho /none' >bin/rustc; chmod +x bin/rustc; PATH=$PWD/bin {TENURE} plugin build in_rust"
    ));
    assert!(error.contains("rustup target add wasm32-unknown-unknown"), "{error}");
}

/// The frames of Lua and of the guest share the stack of one thread.
#[test]
fn a_plugin_that_uses_up_its_stack_below_a_deep_script_fails_alone() {
    let shard = Shard::start(TENURE, format!("{EXAMPLES}/faulty/faulty.wat"), 1 << 26);
    let script = "local function deeper(levels)
            local reply
            local can_nest = pcall(string.gsub, 'x', 'x', function() reply = deeper(levels + 1) end)
            return can_nest and reply or {levels, redis.pcall('FAULTY.STACK')}
        end
        return deeper(0)";
    let reply = format!("{:?}", shard.call(("EVAL", script, 0)));
    assert!(reply.contains("used up its stack"), "{reply}");
}
