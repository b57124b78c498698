//! Command line as an operator sees it: exit codes, errors with hints, and help.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};
use std::sync::Arc;

use tenure_log_storage::{BlockFileWriter, StdDisk};

use crate::support::control_plane::command_line::CommandOutput;

fn tenure(arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tenure"));
    command.args(arguments).env_remove("TENURE_LOG").output().unwrap()
}

/// Runs a command that must fail with this exit code, and returns its error output.
fn refused(arguments: &[&str], exit_code: i32) -> String {
    let output = tenure(arguments);
    let message = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(exit_code), "{message}");
    assert!(output.stdout.is_empty(), "{:?}", output.stdout);
    let last = message.lines().last().unwrap_or_default();
    assert!(
        message.starts_with("error: ") && last.starts_with("hint: "),
        "{message}"
    );
    message
}

fn text_of(path: &Path) -> &str {
    path.to_str().unwrap()
}

#[test]
fn an_invalid_command_line_is_exit_code_2_and_a_hint() {
    for line in [
        &["serve"][..],
        &["server", "secrets"],
        &["server", "log", "--confg", "a"],
        &["server", "log", "--config", "a", "--die-with-parent=me"],
        &["server", "data", "--config"],
        &["dev", "--memory", "much"],
        &["dev", "--shards", "-1"],
        &["dev", "--shards", "0"],
        &["dev", "--shards", "2", "--mode", "standalone"],
        &["dev", "--replicas", "3"],
        &["dev", "--base-port", "65500"],
        &["log", "bootstrap", "--out", "a"],
        &["log", "bootstrap", "--out", "a", "--node", "127.0.0.1:7411"],
        &["log", "bootstrap", "--out", "a", "--node", "1=127.0.0.1"],
        &["log", "bootstrap", "--out", "a", "--node", "1=a:1", "--node", "1=b:1"],
        &["log", "bootstrap", "--out", "a", "--node", "1=a:1", "--groups", "0"],
        &[
            "log",
            "bootstrap",
            "--out",
            "a",
            "--node",
            "1=a:1",
            "--lease-max-millis",
            "0",
        ],
    ] {
        refused(line, 2);
    }
}

#[test]
fn an_incomplete_command_line_is_exit_code_2_and_lists_the_subcommands() {
    for line in [&[][..], &["server"], &["log"]] {
        let output = tenure(line);
        let message = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{message}");
        assert!(
            message.contains("Commands:") && message.contains("\nhint: "),
            "{message}"
        );
    }
}

#[test]
fn help_is_no_error() {
    for line in [
        &["--help"][..],
        &["--version"],
        &["server", "log", "--help"],
        &["server", "data", "--help"],
        &["dev", "--help"],
        &["log", "--help"],
    ] {
        let output = tenure(line);
        assert!(output.status.success() && output.stderr.is_empty(), "{line:?}");
        assert!(!output.stdout.is_empty(), "{line:?}");
    }
}

#[test]
fn the_help_of_every_command_has_at_most_120_columns() {
    let mut paths = vec![vec!["help".to_owned()]];
    let mut count = 0;
    while let Some(path) = paths.pop() {
        let help = CommandOutput::of(tenure(&Vec::from_iter(path.iter().map(String::as_str))));
        assert_eq!(help.code, Some(0), "{path:?}");
        let commands = help.out.lines().skip_while(|line| *line != "Commands:").skip(1);
        let names = commands
            .take_while(|line| !line.is_empty())
            .filter_map(|line| line[2..].split(' ').next());
        let names = names.filter(|name| !["", "help"].contains(name));
        paths.extend(names.map(|name| [&path[..], &[name.to_owned()]].concat()));
        if let Some((_, example)) = help.out.split_once("start at the folder of the file):") {
            assert_eq!(example.parse::<toml::Table>().err(), None, "{path:?}");
        }
        count += 1;
    }
    assert!(count > 70, "{count}");
    assert!(refused(&["cluster", "create", "shop", "--memry"], 2).ends_with("hint: see tenure help cluster create\n"));
}

#[test]
fn each_completion_script_contains_the_commands() {
    for shell in ["bash", "zsh", "fish"] {
        let script = String::from_utf8(tenure(&["completion", shell]).stdout).unwrap();
        assert!(script.contains("failover") && script.contains("token-file"), "{shell}");
    }
}

#[test]
fn a_missing_configuration_is_exit_code_1_and_a_hint() {
    for role in ["log", "data"] {
        let message = refused(&["server", role, "--config", "/no/such.toml"], 1);
        assert!(message.contains("could not read /no/such.toml"), "{message}");
    }
}

#[test]
fn an_unknown_key_is_refused_with_a_suggestion() {
    let folder = tempfile::tempdir().unwrap();
    let config = folder.path().join("config.toml");
    fs::write(&config, "node = 1\nlisten = \"127.0.0.1:0\"\ndatadir = \"data\"\n").unwrap();
    let message = refused(&["server", "log", "--config", text_of(&config)], 1);
    assert!(
        message.contains("config.toml, line 3: unknown field `datadir`"),
        "{message}"
    );
    assert!(message.ends_with("hint: did you mean data_dir?\n"), "{message}");
}

#[test]
fn both_damaged_blocks_of_a_group_snapshot_are_reported() {
    const NAME: &str = "group-0.snapshot";
    let folder = tempfile::tempdir().unwrap();
    let disk = Arc::new(StdDisk::open(folder.path()).unwrap());
    let mut writer = BlockFileWriter::create(disk, "new").unwrap();
    (0..4).for_each(|block| writer.push(&[block; 100]).unwrap());
    // The folder is locked until the file is closed.
    drop(writer.finish().unwrap().place(NAME).unwrap());
    let verify = || tenure(&["log", "verify", "--data-dir", text_of(folder.path())]);
    let whole = verify();
    assert!(whole.status.success(), "{whole:?}");

    let file = folder.path().join(NAME);
    let written = fs::read(&file).unwrap();
    let blocks_at = [120, 336];
    // In the first block, flips a byte of the body, then a byte of the length.
    for flipped in [120 + 50, 120] {
        let mut bytes = written.clone();
        for at in [flipped, 336 + 50] {
            bytes[at] ^= 1;
        }
        fs::write(&file, bytes).unwrap();
        let output = verify();
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        let shown = String::from_utf8(output.stdout).unwrap();
        let damage: Vec<_> = shown.lines().filter(|line| line.starts_with("damaged: ")).collect();
        assert_eq!(damage.len(), 2, "{shown}");
        for (line, at) in damage.iter().zip(blocks_at) {
            let position = format!("{NAME} is damaged at byte {at}: ");
            assert!(line.contains(&position), "{position} is not in {line}");
        }
    }
}

#[test]
fn a_bootstrap_file_is_written_once_and_never_overwritten() {
    let folder = tempfile::tempdir().unwrap();
    let out = folder.path().join("bootstrap.toml");
    let line = [
        "log",
        "bootstrap",
        "--out",
        text_of(&out),
        "--node",
        "1=127.0.0.1:7411",
        "--node",
        "2=127.0.0.1:7412",
    ];
    let output = tenure(&line);
    assert!(output.status.success(), "{output:?}");
    let written = fs::read_to_string(&out).unwrap();
    assert!(written.contains("groups = 1\nlease_max_millis = 3000\n"), "{written}");

    let message = refused(&line, 1);
    assert!(message.contains("already exists"), "{message}");
    assert_eq!(fs::read_to_string(&out).unwrap(), written);
}
