//! Object store of an installation: its flags, its checks, and its place in the configuration of the control plane.
//! No flag takes a secret.

use std::env;
use std::path::{Component, Path, PathBuf};

use anyhow::anyhow;
use clap::Args;
use tenure_identity::Fingerprint;
use tenure_program::atomic_file::{PRIVATE, replace};
use tenure_program::failure::{Failure, OrHint};
use tenure_program::settings;
use tenure_snapshots::Store;
use tenure_types::Address;
use tenure_wiring::identity::Visitor;
use tenure_wiring::snapshot_store::{CredentialsText, Location};

use super::config::ConfigFile;
use super::system::{CHECK_DISK, Role, STATE_DIR, Service, USER};

/// Folder of an installation that names no other store.
pub(super) const DEFAULT_FOLDER: &str = "/var/lib/tenure-snapshots";

/// Folders that the units hide from the servers.
const HIDDEN: [&str; 6] = [STATE_DIR, "/home", "/root", "/run/user", "/tmp", "/var/tmp"];

const CREDENTIALS: &str = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or name --s3-credentials-file";

#[derive(Args)]
#[command(next_help_heading = "Bucket")]
pub(super) struct BucketArguments {
    /// URL of the server, with its scheme, if that is not AWS. Default AWS_ENDPOINT_URL.
    #[arg(long, value_name = "URL")]
    s3_endpoint: Option<String>,
    /// Region of the bucket. Default AWS_REGION, then us-east-1.
    #[arg(long, value_name = "NAME")]
    s3_region: Option<String>,
    /// TOML file with access_key_id and secret_access_key. Default AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
    #[arg(long, value_name = "FILE")]
    s3_credentials_file: Option<PathBuf>,
}

impl BucketArguments {
    /// Whether one of the flags is given.
    pub(super) fn is_given(&self) -> bool {
        self.s3_endpoint.is_some() || self.s3_region.is_some() || self.s3_credentials_file.is_some()
    }

    /// Returns the store at a URL such as `s3://bucket/prefix`, or at a path. What is not given is taken from `current`, if that is the same.
    pub(super) fn location(&self, url: &str, current: Option<&Location>) -> Result<Location, Failure> {
        let Some(path) = url.strip_prefix("s3://") else {
            return folder(url, self.is_given());
        };
        let (name, prefix) = path.split_once('/').unwrap_or((path, ""));
        let prefix = prefix.trim_matches('/');
        if name.is_empty() {
            return Err(Failure::usage(
                anyhow!("{url} names no bucket"),
                "write s3://BUCKET or s3://BUCKET/PREFIX",
            ));
        }
        let known = current.and_then(|current| match current {
            Location::Bucket(known) => Some(known).filter(|known| known.bucket == name && known.prefix == prefix),
            Location::Folder(_) => None,
        });
        let variable = |name| env::var(name).ok().filter(|value: &String| !value.is_empty());
        let keys = CredentialsText::of_environment().or(known.map(|known| CredentialsText {
            access_key_id: known.access_key.clone(),
            secret_access_key: known.secret_key.clone(),
        }));
        let credentials = match (&self.s3_credentials_file, keys) {
            (Some(file), _) => settings::read(file, "it must be TOML with access_key_id and secret_access_key")?,
            (None, Some(keys)) => keys,
            (None, None) => return Err(Failure::usage(anyhow!("a bucket needs credentials"), CREDENTIALS)),
        };
        let (region, endpoint) = match known {
            Some(known) => (Some(known.region.clone()), known.endpoint.clone()),
            None => (variable("AWS_REGION"), variable("AWS_ENDPOINT_URL")),
        };
        let (region, endpoint) = (self.s3_region.clone().or(region), self.s3_endpoint.clone().or(endpoint));
        if let Some(url) = endpoint.as_ref().filter(|url| !is_url(url)) {
            return Err(Failure::usage(
                anyhow!("{url:?} is no URL of a server"),
                "write it as https://s3.example.com",
            ));
        }
        Ok(Location::Bucket(credentials.for_bucket(name, prefix, region, endpoint)))
    }
}

fn is_url(text: &str) -> bool {
    let url = text.parse::<ureq::http::Uri>();
    url.is_ok_and(|url| {
        matches!(url.scheme_str(), Some("http" | "https")) && url.host().is_some_and(|host| !host.is_empty())
    })
}

fn folder(text: &str, has_bucket_flags: bool) -> Result<Location, Failure> {
    let path = PathBuf::from_iter(Path::new(text).components());
    // The path is written to a unit, where other characters have a meaning.
    let is_plain = text
        .chars()
        .all(|letter| letter.is_ascii_alphanumeric() || "/-_.".contains(letter));
    if !path.is_absolute()
        || !is_plain
        || has_bucket_flags
        || path.components().any(|part| part == Component::ParentDir)
    {
        let hint =
            "write s3://BUCKET/PREFIX; or an absolute path of letters, digits and -_. without the flags of a bucket";
        return Err(Failure::usage(anyhow!("{text:?} is no place for snapshots"), hint));
    }
    match HIDDEN
        .iter()
        .find(|hidden| path.starts_with(hidden) || Path::new(hidden).starts_with(&path))
    {
        Some(hidden) => Err(Failure::usage(
            anyhow!("snapshots can't be in {text}: {hidden} is hidden from the servers"),
            "choose a folder such as /mnt/snapshots",
        )),
        None => Ok(Location::Folder(path)),
    }
}

/// Creates the folder of a new store, and gives it to the servers if it is empty.
pub(super) fn prepare(service: Service, location: &Location) -> Result<(), Failure> {
    let Location::Folder(folder) = location else {
        return Ok(());
    };
    let Ok(mut entries) = std::fs::read_dir(folder) else {
        return service.own_folder(folder);
    };
    if entries.all(|entry| entry.is_ok_and(|entry| entry.file_name() == "lost+found")) {
        // A file server may refuse that to root. The probe tells whether it matters.
        let _ = service.own_folder(folder);
    }
    Ok(())
}

/// Checks that the servers can write to a store. Returns whether it is unused.
pub(super) fn is_unused(service: Service, location: &Location) -> Result<bool, Failure> {
    service.run(async || {
        let store = open(location)?;
        let seen = store.with_probe(rand::random(), store.is_unused()).await;
        seen.flatten().map_err(|error| failed(location, error))
    })
}

/// Whether what is written to one store appears in the other.
pub(super) fn is_same(service: Service, written: &Location, read: &Location) -> Result<bool, Failure> {
    service.run(async || {
        let (other, probe) = (open(read)?, rand::random());
        let seen = open(written)?.with_probe(probe, other.has_probe(probe)).await;
        seen.map_err(|error| failed(written, error))?
            .map_err(|error| failed(read, error))
    })
}

fn open(location: &Location) -> Result<Store, Failure> {
    location
        .open()
        .map_err(|failure| Failure::new(anyhow!(failure.message()), hint(location)))
}

/// Checks that this machine can write to the store of the control plane, and that it is the same one there.
pub(super) fn check_shared(
    service: Service,
    location: &Location,
    visitor: &Visitor,
    control: &Address,
) -> Result<(), Failure> {
    let not_shared = || match location {
        Location::Folder(_) => Failure::new(
            anyhow!(
                "the snapshots are in the folder {location}, which this machine does not share with the control plane"
            ),
            "mount that folder here. Or, on the machine of the control plane: tenure snapshot move s3://BUCKET/PREFIX",
        ),
        Location::Bucket(_) => Failure::new(
            anyhow!("this machine and the control plane do not see the same objects in {location}"),
            "the endpoint must lead to the same server from all machines; tenure doctor checks that of the control plane",
        ),
    };
    service.run(async || {
        let (store, probe) = (location.open_optional()?, rand::random_range(1..=u64::MAX));
        if matches!(location, Location::Folder(folder) if !folder.exists()) {
            return Err(not_shared());
        }
        store
            .name()
            .await
            .map_err(|error| failed(location, error))?
            .ok_or_else(not_shared)?;
        let welcome = store.with_probe(probe, Box::pin(visitor.visit(control, probe))).await;
        welcome
            .map_err(|error| failed(location, error))??
            .has_probe
            .then_some(())
            .ok_or_else(not_shared)
    })
}

/// Converts an error of a store.
pub(super) fn failed(location: &Location, error: impl Into<anyhow::Error>) -> Failure {
    Failure::new(
        error.into().context(format!("{location} cannot be used")),
        hint(location),
    )
}

fn hint(location: &Location) -> String {
    match location {
        Location::Folder(_) => {
            format!("mount {location}, and let the user {USER} write there; it needs the same number on all machines")
        }
        Location::Bucket(_) => "check the bucket, its server, and the credentials".to_owned(),
    }
}

/// Names a store in the configuration of the control plane, for all nodes.
pub(super) fn configure(service: Service, control: &mut ConfigFile, location: &Location) -> Result<(), Failure> {
    let (folder, bucket) = match location {
        Location::Folder(_) => (Some(location.to_string()), None),
        Location::Bucket(bucket) => (None, Some(bucket)),
    };
    let mut credentials_file = None;
    if let Some(bucket) = bucket {
        let (id, secret) = (
            toml_edit::value(&bucket.access_key),
            toml_edit::value(&bucket.secret_key),
        );
        let text = format!("access_key_id = {id}\nsecret_access_key = {secret}\n");
        // Other credentials get another file, so that they change together with the rest of the section.
        let name = format!("bucket-{:.8}.toml", Fingerprint::of(text.as_bytes()).to_string());
        let file = credentials_file.insert(Role::CONTROL.folder().join(name));
        service.run(async || replace(file, &text, PRIVATE).or_hint(CHECK_DISK))?;
    }
    control.set_or_remove("snapshots.folder", folder);
    control.set_or_remove("snapshots.bucket", bucket.map(|bucket| &bucket.bucket));
    control.set_or_remove("snapshots.prefix", bucket.map(|bucket| &bucket.prefix));
    control.set_or_remove("snapshots.region", bucket.map(|bucket| &bucket.region));
    control.set_or_remove("snapshots.endpoint", bucket.and_then(|bucket| bucket.endpoint.as_ref()));
    control.set_or_remove(
        "snapshots.credentials_file",
        credentials_file.map(|file| file.display().to_string()),
    );
    control.set("snapshots.for_nodes", true);
    Ok(())
}

/// Lets the servers that write to a store write to this one, too. Returns whether they have to restart for that.
pub(super) fn permit(location: &Location) -> Result<bool, Failure> {
    let Location::Folder(folder) = location else {
        return Ok(false);
    };
    let add = |role: Role| {
        let (known, line) = (role.unit().drop_in(), format!("ReadWritePaths=-{}", folder.display()));
        let is_new = known.lines().all(|known| known != line);
        Ok::<_, Failure>(is_new && role.unit().set_drop_in(Some(format!("{known}\n{line}").trim()))?)
    };
    Ok(add(Role::CONTROL)? | add(Role::SNAPSHOT)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_is_refused_if_the_servers_could_not_use_it() {
        for good in [DEFAULT_FOLDER, "/mnt/nfs/tenure_1/"] {
            assert_eq!(folder(good, false).unwrap().to_string(), good.trim_end_matches('/'));
        }
        for bad in [
            "snapshots",
            "/mnt/a b",
            "/mnt/%i",
            "/mnt/../tmp",
            "/tmp/a",
            "/var/lib/tenure/a",
            "/",
            "/var",
            "gs://a",
        ] {
            assert!(folder(bad, false).is_err(), "{bad}");
        }
    }
}
