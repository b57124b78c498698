//! `tenure snapshot move`: moves the object store while clusters serve.
//!
//! 1. Copy everything, while snapshotters work.
//! 2. Pause all snapshotters, and wait until each has said so. From then on, the store does not change and the log drops nothing.
//! 3. Copy the rest.
//! 4. Name the new store in the configuration of the control plane, which ends the pause and tells all nodes.
//! 5. Take the name from the old store, and wait until all nodes read the new one.
//!
//! Guarantees that the log never drops a record that only the old store has. After a crash before 4, the old store is complete, and the
//! command begins again. After 4, it only waits for the nodes again.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use clap::Args;
use tenure_admin::{Process, ProcessState, calls};
use tenure_program::failure::Failure;
use tenure_snapshots::{Copied, Copier, CopyError};
use tenure_types::{NodeName, NodeRole};
use tenure_wiring::ControlConfig;
use tenure_wiring::snapshot_store::Location;

use super::config::ConfigFile;
use super::store::{self, BucketArguments};
use super::system::{POLL_INTERVAL, Role, Service, lock};
use crate::api_client::{ApiArguments, ApiClient};
use crate::output::{say, size};

/// Timeout until all processes report new settings.
const REPORT_TIMEOUT: Duration = Duration::from_secs(60);

/// Duration of a pass after which the snapshotters can be paused.
const LAST_PASS_MAX: Duration = Duration::from_secs(120);

/// Interval between progress messages.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

const PAUSED_FOR: &str = "snapshots.paused_for";

#[derive(Args)]
pub struct Arguments {
    /// New place, which must be empty: s3://BUCKET/PREFIX, or a folder while there is only one machine.
    #[arg(value_name = "PLACE", required_unless_present = "cancel")]
    place: Option<String>,
    /// Let the snapshotters go on in the old place, after a move was interrupted.
    #[arg(long, conflicts_with = "place")]
    cancel: bool,
    #[command(flatten)]
    bucket: BucketArguments,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let service = Service::open()?;
    if !Role::CONTROL.is_here() {
        return Err(Failure::new(
            anyhow!("this machine has no control plane"),
            "run this where tenure init has run",
        ));
    }
    let _lock = lock()?;
    let Some(place) = &arguments.place else {
        return set_pause(service, None).map(|()| say("the snapshotters go on in the old place"));
    };
    let settings = ControlConfig::read(&Role::CONTROL.config())?.settings()?;
    let (from, to) = (settings.location()?, &arguments.bucket.location(place, None)?);
    // An earlier attempt may have left its pause, and the first copy takes long.
    set_pause(service, None)?;
    let client = arguments.api.connect()?;
    if from.place() == to.place() {
        return wait_for_readers(&client, to).map(|()| say(&format!("the snapshots are in {to} already")));
    }
    if let Some(reason) = refusal(from, to, snapshotters(&client)?.len() > 1) {
        return Err(Failure::new(anyhow!(reason), "choose another place"));
    }
    store::prepare(service, to)?;
    store::is_unused(service, to)?;
    let mut copier = service.run(async || copy_while_working(from, to).await.map_err(not_copied))?;
    if let Err(failure) = pause(service, &client, to).and_then(|()| finish(service, &mut copier)) {
        return set_pause(service, None).and(Err(failure.with_note("the snapshots stay in the old place")));
    }
    let mut file = ConfigFile::open(Role::CONTROL)?;
    store::configure(service, &mut file, to)?;
    file.set_or_remove(PAUSED_FOR, None::<&str>);
    file.save(service)?;
    Role::CONTROL.unit().start(true)?;
    service.run(async || copier.retire().await.map_err(not_copied))?;
    wait_for_readers(&client, to)?;
    say(&format!(
        "The snapshots are in {}. Nothing uses {} any more, and you can delete it.",
        to.place(),
        from.place()
    ));
    Ok(())
}

/// Waits until all processes that run read this store.
fn wait_for_readers(client: &ApiClient, to: &Location) -> Result<(), Failure> {
    let lacks_store = |process: &Process| {
        let uses_store = process
            .name
            .parse::<NodeName>()
            .is_ok_and(|name| name.role != NodeRole::Log);
        uses_store
            && process.machine.is_some()
            && process.state != ProcessState::Silent
            && process.store != Some(to.place())
    };
    if let Some(name) = wait_for(client, |processes| {
        Ok(processes
            .iter()
            .find(|one| lacks_store(one))
            .map(|one| one.name.clone()))
    })? {
        let error = anyhow!("the snapshots are in {to} now, but {name} cannot read them there");
        return Err(Failure::new(
            error,
            "run tenure doctor on its machine, before it has to load a shard",
        ));
    }
    Ok(())
}

/// Returns why a move makes no sense.
fn refusal(from: &Location, to: &Location, has_several_machines: bool) -> Option<&'static str> {
    let (old, new) = (format!("{from}/"), format!("{to}/"));
    let is_local = match to {
        Location::Folder(_) => true,
        Location::Bucket(bucket) => bucket.endpoint.iter().any(|url| {
            ["//127.", "//localhost", "//[::1]"]
                .iter()
                .any(|host| url.contains(host))
        }),
    };
    if old != new && (old.starts_with(&new) || new.starts_with(&old)) {
        Some("one of the two places is inside the other, so the old one could not be deleted")
    } else {
        (is_local && has_several_machines)
            .then_some("with several machines, snapshots can only be moved to a bucket that all of them reach")
    }
}

async fn copy_while_working(from: &Location, to: &Location) -> anyhow::Result<Copier> {
    let open = |location: &Location| location.open().map_err(|failure| anyhow!(failure.message()));
    let (mut copier, mut said_at) = (
        Copier::begin(open(from)?, open(to)?, rand::random()).await?,
        Instant::now(),
    );
    // Repeats the pass to keep the pause short: the log is not trimmed while the snapshotters pause.
    let mut before = Duration::MAX;
    loop {
        let began = Instant::now();
        let copied = copier.pass(|copied| {
            if said_at.elapsed() > PROGRESS_INTERVAL {
                said_at = Instant::now();
                say_copied(copied);
            }
        });
        say_copied(copied.await?);
        let took = began.elapsed();
        if took < LAST_PASS_MAX {
            return Ok(copier);
        }
        if took > before / 4 * 3 {
            say(&format!(
                "warning: the pause may take {} minutes. If a tenant writes too much for that, interrupt this, run it with --cancel, and \
                 limit the tenant: tenure tenant update --log-per-second-max",
                took.as_secs() / 60
            ));
            return Ok(copier);
        }
        before = took;
    }
}

fn pause(service: Service, client: &ApiClient, to: &Location) -> Result<(), Failure> {
    say("pausing the snapshotters");
    let id = format!("{:016x}", rand::random::<u64>());
    store::permit(to)?;
    set_pause(service, Some(&id))?;
    Role::SNAPSHOT.unit().start(matches!(to, Location::Folder(_)))?;
    // Each one that has a certificate, also if it is silent: it may work on its own.
    let not_paused = |processes: &[Process]| {
        let has_paused = |name: &String| {
            processes
                .iter()
                .any(|one| one.name == *name && one.paused_for.as_ref() == Some(&id))
        };
        Ok(snapshotters(client)?.into_iter().find(|name| !has_paused(name)))
    };
    let hint = "tenure machine list shows its machine: start that, or remove it with tenure leave";
    wait_for(client, not_paused)?.map_or(Ok(()), |name| {
        Err(Failure::new(anyhow!("{name} does not answer"), hint))
    })
}

fn finish(service: Service, copier: &mut Copier) -> Result<(), Failure> {
    service.run(async || copier.finish().await.map(say_copied).map_err(not_copied))
}

/// Sets the id of the move for which snapshotters pause, or ends the pause.
fn set_pause(service: Service, id: Option<&str>) -> Result<(), Failure> {
    let mut file = ConfigFile::open(Role::CONTROL)?;
    file.set_or_remove(PAUSED_FOR, id);
    Role::CONTROL.start_current(file.save(service)?)
}

/// Waits until `missing` finds no process that has yet to report something. Returns the one that it finds after the timeout.
fn wait_for(
    client: &ApiClient,
    missing: impl Fn(&[Process]) -> Result<Option<String>, Failure>,
) -> Result<Option<String>, Failure> {
    let began = Instant::now();
    loop {
        match missing(&client.all(usize::MAX, calls::list_processes)?.items)? {
            Some(_) if began.elapsed() < REPORT_TIMEOUT => thread::sleep(POLL_INTERVAL),
            found => return Ok(found),
        }
    }
}

fn snapshotters(client: &ApiClient) -> Result<Vec<String>, Failure> {
    let certificates = client.all(usize::MAX, calls::list_certificates)?.items.into_iter();
    let names = certificates
        .filter(|certificate| certificate.revoked_at.is_none())
        .map(|certificate| certificate.node);
    Ok(names
        .filter(|name| {
            name.parse::<NodeName>()
                .is_ok_and(|name| name.role == NodeRole::Snapshot)
        })
        .collect())
}

fn say_copied(copied: Copied) {
    say(&format!(
        "copied and verified {} objects with {}",
        copied.objects,
        size::text(copied.bytes)
    ));
}

fn not_copied(error: impl Into<anyhow::Error>) -> Failure {
    let error = error.into();
    let hint = match error.downcast_ref() {
        Some(CopyError::InUse | CopyError::Same) => "choose an empty folder or prefix",
        Some(CopyError::Store(_) | CopyError::Unnamed | CopyError::Differs(_)) | None => {
            "check both places, and run this again"
        }
    };
    Failure::new(error, hint)
}

#[cfg(test)]
mod tests {
    use tenure_wiring::snapshot_store::CredentialsText;

    use super::*;

    #[test]
    fn a_move_into_the_old_place_or_out_of_reach_of_other_machines_is_refused() {
        let bucket = |prefix: &str, server: &str| {
            let keys = CredentialsText {
                access_key_id: String::new(),
                secret_access_key: String::new(),
            };
            Location::Bucket(keys.for_bucket("a", prefix, None, Some(format!("http://{server}"))))
        };
        let folder = |path: &str| Location::Folder(path.into());
        for (from, to, is_refused_on_one, is_refused_on_several) in [
            (folder("/a"), bucket("", "s3"), false, false),
            (folder("/a"), bucket("", "localhost:9000"), false, true),
            (folder("/a"), folder("/ab"), false, true),
            (folder("/a"), folder("/a/b"), true, true),
            (bucket("", "s3"), bucket("b", "s3"), true, true),
            (bucket("b", "s3"), bucket("b", "other"), false, false),
        ] {
            let refused = [false, true].map(|several| refusal(&from, &to, several).is_some());
            assert_eq!(refused, [is_refused_on_one, is_refused_on_several], "{from} to {to}");
        }
    }
}
