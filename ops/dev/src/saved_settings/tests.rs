//! Saved settings of a folder, and flags that contradict them.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use rand::SeedableRng;
use rand::rngs::StdRng;
use tempfile::TempDir;

use super::*;

fn folder() -> (TempDir, Folder) {
    let temporary = tempfile::tempdir().unwrap();
    let folder = Folder::open(Some(temporary.path())).unwrap();
    (temporary, folder)
}

/// Does what the command does, without checking the ports.
fn load_or_create(folder: &Folder, flags: &Flags) -> Result<SavedSettings, Failure> {
    if let Some(saved) = SavedSettings::load(folder, flags)? {
        return Ok(saved);
    }
    let saved = SavedSettings::new(flags)?;
    saved.write(folder).map(|()| saved)
}

type SetFlags = fn(&mut Flags);

/// Returns the error of the command with these flags.
fn refusal(folder: &Folder, set: SetFlags) -> String {
    let mut flags = Flags::default();
    set(&mut flags);
    load_or_create(folder, &flags).unwrap_err().to_string()
}

#[test]
fn a_folder_saves_its_settings_in_a_private_file() {
    let (temporary, folder) = folder();
    let flags = Flags {
        shards: Some(2),
        no_tls: true,
        ..Flags::default()
    };
    let first = load_or_create(&folder, &flags).unwrap();
    assert_eq!(
        (first.shape.shards, first.shape.tls, first.shape.base_port),
        (2, false, 7400)
    );
    assert_eq!(load_or_create(&folder, &Flags::default()).unwrap(), first);
    assert_eq!(load_or_create(&folder, &flags).unwrap(), first);
    let mode = fs::metadata(temporary.path().join(FILE)).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
}

#[test]
fn a_flag_that_contradicts_the_folder_is_refused() {
    let (_temporary, folder) = folder();
    load_or_create(&folder, &Flags::default()).unwrap();
    let cases: &[(SetFlags, &str)] = &[
        (|flags| flags.base_port = Some(1), "--base-port 7400, not 1"),
        (|flags| flags.log_nodes = Some(1), "--log-nodes 3, not 1"),
        (|flags| flags.log_groups = Some(2), "--log-groups 1, not 2"),
        (|flags| flags.data_nodes = Some(2), "--data-nodes 3, not 2"),
        (|flags| flags.shards = Some(2), "--shards 1, not 2"),
        (|flags| flags.replicas = Some(2), "--replicas 1, not 2"),
        (|flags| flags.memory = Some(1 << 30), "--memory 256MiB, not 1GiB"),
        (|flags| flags.no_tls = true, "with TLS, not --no-tls"),
    ];
    for (set, reason) in cases {
        let message = refusal(&folder, *set);
        assert!(
            message.contains("has other settings: it was created with ") && message.contains(reason),
            "{message}"
        );
    }
}

#[test]
fn invalid_settings_are_refused_and_not_saved() {
    let (temporary, folder) = folder();
    let cases: &[(SetFlags, &str)] = &[
        (
            |flags| flags.log_nodes = Some(0),
            "a dev platform has 1 to 9 log nodes, not 0",
        ),
        (
            |flags| flags.log_groups = Some(65),
            "a dev platform has 1 to 64 log groups, not 65",
        ),
        (
            |flags| flags.data_nodes = Some(41),
            "a dev platform has 1 to 40 data nodes, not 41",
        ),
        (
            |flags| flags.data_nodes = Some(0),
            "a dev platform has 1 to 40 data nodes, not 0",
        ),
        (
            |flags| flags.replicas = Some(6),
            "a shard has at most 5 replicas, not 6",
        ),
        (
            |flags| flags.shards = Some(16_385),
            "cannot be divided among 16385 shards",
        ),
        (
            |flags| flags.replicas = Some(3),
            "a primary and 3 replicas need 4 data nodes",
        ),
        (|flags| flags.shards = Some(0), "cannot be divided among 0 shards"),
        (|flags| flags.base_port = Some(65_434), "the last would be 65536"),
        (|flags| flags.base_port = Some(0), "not enough ports from 0 on"),
        (
            |flags| (flags.shards, flags.memory) = (Some(2), Some(1)),
            "each shard needs memory",
        ),
    ];
    for (set, reason) in cases {
        let message = refusal(&folder, *set);
        assert!(message.contains(reason), "{message}");
    }
    assert!(!temporary.path().join(FILE).exists());
}

#[test]
fn two_folders_have_different_passwords() {
    let mut rng = StdRng::seed_from_u64(1);
    let [one, other] = [(); 2].map(|()| SavedSettings::generate(DEFAULTS, &mut rng));
    assert_ne!(one.password, other.password);
    assert_eq!(one.password.len(), 32);
}

#[test]
fn an_invalid_file_is_refused() {
    let (temporary, folder) = folder();
    load_or_create(&folder, &Flags::default()).unwrap();
    let path = temporary.path().join(FILE);
    let whole = fs::read_to_string(&path).unwrap();
    let cases = [
        ("format = 5", "format = 4", "it has format 4"),
        ("shards = 1", "shards = 0", "cannot be divided among 0 shards"),
        ("tls = true", "ssl = true", "unknown field `ssl`"),
    ];
    for (from, to, reason) in cases {
        fs::write(&path, whole.replace(from, to)).unwrap();
        let message = load_or_create(&folder, &Flags::default()).unwrap_err().to_string();
        assert!(message.contains(reason), "{message}");
    }
}

#[test]
fn the_shards_share_the_memory_evenly() {
    let shape = Shape { shards: 3, ..DEFAULTS };
    assert_eq!(shape.shard_memory_bytes(), (256 << 20) / 3);
}
