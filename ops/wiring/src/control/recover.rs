//! `tenure server recover`: makes a backup, or an older database, the state of the control plane.
//! Guarantees that it replaces no database that a platform has used, and that a database appears only once it has its own timeline. After
//! any failure it can be run again. The control plane that starts next adopts from the data nodes what is newer.

use std::fs::{self, File};
use std::io;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::anyhow;
use clap::Args;
use tenure_control_model::World;
use tenure_control_server::{Options, TimelineError};
use tenure_control_store::{SqliteStore, Store};
use tenure_program::atomic_file::make_folder;
use tenure_program::failure::{DEFECT, Failure, OrHint};
use tenure_program::machine_clock::MachineClock;
use tenure_program::runtime;
use tenure_program::timestamp;
use tenure_snapshots::{BackupError, BackupName, Backups, RecoveryKey};
use tenure_types::Clock;

use super::backup::{read_key, write_key};
use super::config::Config;
use super::first_start::{self, TOKEN_FILE, exists};
use super::{CHECK_DATABASE, CHECK_DISK, bind, identity, log_client, not_opened, open_database, open_postgres};
use crate::private_folder::close_to_others;

const CHECK_STORE: &str = "check [snapshots] in the configuration: it must be the object store of the snapshotters";

/// Prints a line. A closed output must not interrupt a recovery.
macro_rules! say {
    ($($line:tt)*) => {
        _ = io::Write::write_all(&mut io::stdout(), (format!($($line)*) + "\n").as_bytes())
    };
}

#[derive(Args)]
pub struct Arguments {
    /// Configuration file of the control plane on this machine.
    #[arg(long, value_name = "FILE", default_value = "/etc/tenure/control.toml")]
    config: PathBuf,
    /// File with the recovery key. Default: that of the configuration.
    #[arg(long, value_name = "FILE")]
    recovery_key: Option<PathBuf>,
    /// Backup to use, such as 0000-1798549200000. Default: the newest.
    #[arg(long, value_name = "NAME")]
    backup: Option<BackupName>,
    /// Only list the backups, and check that the chosen one can be read. Safe while the control plane runs.
    #[arg(long)]
    dry_run: bool,
    /// Do nothing unless the database is empty and there is a backup. For running it before each start of the control plane.
    #[arg(long, conflicts_with_all = ["dry_run", "existing_database", "abandon_missing"])]
    if_lost: bool,
    /// Use no backup, but the database that is there: an older copy, or a restored PostgreSQL. Stop all control planes first.
    #[arg(long, conflicts_with_all = ["recovery_key", "backup", "dry_run"])]
    existing_database: bool,
    /// End a recovery that waits, without what its events call missing. Nodes then close such clusters and plugins.
    #[arg(long, conflicts_with_all = ["recovery_key", "backup", "dry_run", "existing_database"])]
    abandon_missing: bool,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let config = Config::read(&arguments.config)?;
    let runtime = runtime::start()?;
    let outcome = runtime.block_on(async {
        if arguments.abandon_missing {
            return abandon_missing(&config).await;
        }
        make_folder(&config.data_dir).or_hint(CHECK_DISK)?;
        close_to_others(&config.data_dir)?;
        if arguments.dry_run {
            return from_backup(&config, arguments, None).await;
        }
        if arguments.if_lost && !is_lost(&config).await? {
            return Ok(());
        }
        let running = |_| {
            Failure::new(
                anyhow!("{} is in use, or no address of this machine", config.listen_nodes),
                "stop the control plane, or correct listen_nodes",
            )
        };
        let port = bind(config.listen_nodes).map_err(running)?;
        if arguments.existing_database {
            in_place(&config, &port).await?;
        } else {
            from_backup(&config, arguments, Some(&port)).await?;
        }
        say!("Earlier control planes can change nothing any more. Next:");
        say!("  tenure server control --config {}", arguments.config.display());
        say!("  tenure event list      # names what is newer, until the event \"recovered\"");
        Ok(())
    });
    runtime.shutdown_timeout(Duration::ZERO);
    outcome
}

/// `port` is that for nodes. Without it, this is a dry run.
async fn from_backup(config: &Config, arguments: &Arguments, port: Option<&TcpListener>) -> Result<(), Failure> {
    let snapshots = config
        .snapshots
        .as_ref()
        .ok_or_else(|| Failure::usage(anyhow!("no object store is configured"), CHECK_STORE))?;
    let key = read_key(
        &arguments
            .recovery_key
            .clone()
            .unwrap_or_else(|| config.recovery_key_path()),
    )?;
    let backups = Backups::new(snapshots.location()?.open()?, &key);
    let name = choose(&backups, arguments).await?;
    let folder = tempfile::Builder::new()
        .prefix("recover-")
        .tempdir_in(&config.data_dir)
        .or_hint(CHECK_DISK)?;
    let database = download(&backups, name, folder.path()).await?;
    let store = SqliteStore::open(&database).await.map_err(not_opened)?;
    let world = store.world().await.or_hint(CHECK_DATABASE)?;
    say!(
        "Backup {name} of {} has {}.",
        timestamp::text(name.at),
        contents(&world)
    );
    let Some(port) = port else { return Ok(()) };
    check_unused(config).await?;
    // 1. Write the recovery key. 2. Begin the timeline. 3. Put the database in place. Until then, no control plane starts here.
    if config.database.is_none() {
        restore_key(config, &key)?;
    }
    begin(config, &store, &world, port).await?;
    first_start::new_operator_key(&store, &config.data_dir, MachineClock.wall()).await?;
    if let Some(url) = &config.database {
        open_postgres(url).await?.import(&store).await.or_hint(CHECK_DATABASE)?;
    } else {
        let complete = folder.path().join("complete.sqlite");
        store.copy_to(&complete).await.or_hint(CHECK_DISK)?;
        install(&complete, &config.sqlite_path()).or_hint(CHECK_DISK)?;
    }
    say!(
        "Its API keys work again. {} has the token of a new one.",
        config.data_dir.join(TOKEN_FILE).display()
    );
    Ok(())
}

async fn in_place(config: &Config, port: &TcpListener) -> Result<(), Failure> {
    let (store, _) = open_database(config).await?;
    let world = store.world().await.or_hint(CHECK_DATABASE)?;
    if world.is_unused() {
        return Err(Failure::new(
            anyhow!("the database is empty"),
            "put your copy in place first, or leave out --existing-database",
        ));
    }
    let world = first_start::authorities(config, &*store, world).await?;
    begin(config, &*store, &world, port).await?;
    say!("The database has {}.", contents(&world));
    Ok(())
}

async fn abandon_missing(config: &Config) -> Result<(), Failure> {
    let (store, _) = open_database(config).await?;
    if !tenure_control_server::abandon_missing(&*store)
        .await
        .or_hint(CHECK_DATABASE)?
    {
        return Err(Failure::new(
            anyhow!("no recovery is in progress"),
            "tenure event list shows how the last one ended",
        ));
    }
    say!("The recovery ends without what is missing. Events of the kind recovery-abandoned name it.");
    Ok(())
}

async fn choose(backups: &Backups, arguments: &Arguments) -> Result<BackupName, Failure> {
    let names = backups.list().await.or_hint(CHECK_STORE)?;
    for name in names.iter().filter(|_| arguments.dry_run) {
        say!("{name}  {}", timestamp::text(name.at));
    }
    match arguments.backup {
        Some(name) if names.contains(&name) => Ok(name),
        Some(name) => Err(Failure::new(
            anyhow!("the object store has no backup {name}"),
            "--dry-run lists them",
        )),
        None => names
            .first()
            .copied()
            .ok_or_else(|| Failure::new(anyhow!("the object store has no backups"), CHECK_STORE)),
    }
}

/// Decrypts a backup into a folder. Returns the file of its database.
async fn download(backups: &Backups, name: BackupName, folder: &Path) -> Result<PathBuf, Failure> {
    let database = folder.join("tenure.sqlite");
    let read = backups.read(name, File::create(&database).or_hint(CHECK_DISK)?).await;
    read.map_err(|error| {
        let hint = match error {
            BackupError::NotAuthentic(_) => {
                "check --recovery-key, or choose an earlier backup with --backup; --dry-run lists them"
            }
            BackupError::Content(_) => CHECK_DISK,
            BackupError::Store(_) | BackupError::OtherStore => CHECK_STORE,
        };
        Failure::new(error, hint)
    })?;
    Ok(database)
}

/// Whether the database is empty although a platform has existed. Needs the object store only if it is empty.
async fn is_lost(config: &Config) -> Result<bool, Failure> {
    let (Some(snapshots), true) = (&config.snapshots, stored_world(config).await?.is_unused()) else {
        return Ok(false);
    };
    let backups = Backups::new(snapshots.location()?.open()?, &RecoveryKey::new([0; 32]));
    let hint = "check the place, the endpoint and the credentials of the object store; a bucket must exist";
    Ok(!backups.list().await.or_hint(hint)?.is_empty())
}

/// Reads the database, and closes it.
async fn stored_world(config: &Config) -> Result<World, Failure> {
    let (store, sqlite) = open_database(config).await?;
    let world = store.world().await.or_hint(CHECK_DATABASE)?;
    if let Some(sqlite) = sqlite {
        sqlite.close().await;
    }
    Ok(world)
}

async fn check_unused(config: &Config) -> Result<(), Failure> {
    let world = stored_world(config).await?;
    if world.is_unused() {
        return Ok(());
    }
    let error = anyhow!(
        "the database of this control plane is not empty: it has {}",
        contents(&world)
    );
    Err(Failure::new(
        error,
        "configure an empty data_dir or database. To keep this one instead, use --existing-database",
    ))
}

/// Writes the recovery key. One that the operator has configured is not replaced.
fn restore_key(config: &Config, key: &RecoveryKey) -> Result<(), Failure> {
    let path = config.recovery_key_path();
    if config.recovery_key_file.is_none() || !exists(&path)? {
        return write_key(&path, key);
    }
    if fs::read_to_string(&path).or_hint(CHECK_DISK)?.trim() == key.reveal() {
        return Ok(());
    }
    Err(Failure::new(
        anyhow!("{} is not that of the backup", path.display()),
        "move it away, and run this again",
    ))
}

async fn begin(config: &Config, store: &dyn Store, world: &World, port: &TcpListener) -> Result<(), Failure> {
    let (own, now) = (identity(config, world)?.credentials().clone(), MachineClock.wall());
    let log = log_client(config, own.clone())?;
    let port = port
        .set_nonblocking(true)
        .and_then(|()| tokio::net::TcpListener::from_std(port.try_clone()?));
    let options = Options {
        settings: config.settings()?.text(),
        ..config.options()
    };
    let begun = tenure_control_server::recover(store, &log, port.or_hint(DEFECT)?, options, own, now).await;
    begun.map_err(|error| match error {
        TimelineError::Log(_) => Failure::new(
            error,
            "check [log] in the configuration, and that most log nodes run; then run this again",
        ),
        TimelineError::Store(_) => Failure::new(error, CHECK_DATABASE),
    })
}

/// Moves a database into place, durably.
fn install(from: &Path, to: &Path) -> io::Result<()> {
    for ending in ["sqlite-wal", "sqlite-shm"] {
        match fs::remove_file(to.with_extension(ending)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
    }
    File::open(from)?.sync_all()?;
    fs::rename(from, to)?;
    File::open(to.parent().unwrap_or(to))?.sync_all()
}

fn contents(world: &World) -> String {
    let count = |number: usize, what: &str| format!("{number} {what}{}", if number == 1 { "" } else { "s" });
    let (tenants, clusters) = (
        count(world.tenants.len(), "tenant"),
        count(world.clusters.len(), "cluster"),
    );
    format!("{tenants}, {clusters} and {}", count(world.nodes.len(), "data node"))
}
