//! Section `[snapshots]` of data nodes, snapshotters and control planes: the object store. The comments here are the manual.
//! It is either a folder or a bucket. The configuration itself contains no secret. Reading and writing snapshots is
//! left to `tenure_snapshots`.

use std::path::{Path, PathBuf};
use std::{env, fmt};

use anyhow::anyhow;
use serde::{Deserialize, Serialize};
use tenure_program::failure::{Failure, OrHint};
use tenure_program::settings;
use tenure_snapshots::{Bucket, OpenError, Store};

pub(crate) const EXAMPLE: &str = r#"  [snapshots]                         # object store. Default: that of the control plane, if it has for_nodes
  folder = "/var/lib/tenure/snapshots"   # shared by all nodes; or a bucket instead:
  # bucket = "tenure-snapshots"
  # prefix = "production"             # of all objects; each platform needs its own
  # region = "eu-central-1"
  # endpoint = "https://s3.example"   # for a server that is not AWS
  # credentials_file = "s3.toml"      # access_key_id and secret_access_key. Default: from AWS_… variables
"#;

/// Section `[snapshots]`. Either `folder` or `bucket` is required.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SnapshotStoreText {
    /// Folder that snapshotters write and data nodes read. It must exist. Each platform needs its own. Since 0.1.
    folder: Option<PathBuf>,
    /// Bucket of S3, or of a compatible server. Since 0.1.
    bucket: Option<String>,
    /// Prefix of all objects in the bucket. Default none. Since 0.1.
    #[serde(default)]
    prefix: String,
    /// Region of the bucket. Default `us-east-1`, which most servers other than AWS accept. Since 0.1.
    region: Option<String>,
    /// URL of the server. Default: AWS in the region. Since 0.1.
    endpoint: Option<String>,
    /// TOML file with `access_key_id` and `secret_access_key`. Other users should not be able to read it. Default: the
    /// variables `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`. Since 0.1.
    credentials_file: Option<PathBuf>,
    /// Only for a control plane: whether data nodes and snapshotters get this store, with its credentials. Those without a section
    /// `[snapshots]` use it, and follow its changes. Default false. Since 0.1.
    #[serde(default)]
    pub(crate) for_nodes: bool,
    /// Only for a control plane: makes the snapshotters that get this store pause. `tenure snapshot move` sets it to the id of its move. Since 0.1.
    pub(crate) paused_for: Option<String>,
}

/// Object store with its credentials.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Location {
    /// Absolute path of a folder.
    Folder(PathBuf),
    /// Bucket of S3.
    Bucket(Bucket),
}

/// Content of `credentials_file`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CredentialsText {
    /// Public part of the key.
    pub access_key_id: String,
    /// Secret part of the key.
    pub secret_access_key: String,
}

impl SnapshotStoreText {
    /// Makes relative paths start at `folder`.
    pub(crate) fn start_at(&mut self, folder: &Path) {
        for path in [&mut self.folder, &mut self.credentials_file].into_iter().flatten() {
            *path = folder.join(&*path);
        }
    }

    /// Checks the section, and reads the credentials.
    pub(crate) fn location(&self) -> Result<Location, Failure> {
        let wrong = |what: &str, hint: &str| Err(Failure::usage(anyhow!("[snapshots]: {what}"), hint));
        let is_of_bucket = [&self.region, &self.endpoint].into_iter().any(Option::is_some)
            || self.credentials_file.is_some()
            || !self.prefix.is_empty();
        match (&self.folder, &self.bucket) {
            // Two platforms in one folder would mix up their snapshots.
            (Some(_), None) if is_of_bucket => wrong(
                "prefix, region, endpoint and credentials_file apply to a bucket, not to a folder",
                "remove them: each platform needs its own folder",
            ),
            (Some(folder), None) => std::path::absolute(folder)
                .map(Location::Folder)
                .or_hint("check folder under [snapshots]"),
            (None, Some(bucket)) => self.bucket(bucket).map(Location::Bucket),
            (Some(_), Some(_)) => wrong("folder and bucket exclude each other", "remove one of them"),
            (None, None) => wrong("there is neither a folder nor a bucket", "add folder or bucket"),
        }
    }

    fn bucket(&self, bucket: &str) -> Result<Bucket, Failure> {
        let hint = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or add credentials_file under [snapshots]: TOML with access_key_id and secret_access_key";
        let credentials = match &self.credentials_file {
            Some(file) => settings::read(file, hint)?,
            None => CredentialsText::of_environment()
                .ok_or_else(|| Failure::usage(anyhow!("[snapshots]: a bucket needs credentials"), hint))?,
        };
        Ok(credentials.for_bucket(bucket, &self.prefix, self.region.clone(), self.endpoint.clone()))
    }
}

impl CredentialsText {
    /// Returns the credentials in the usual variables of AWS, if both are set.
    pub fn of_environment() -> Option<Self> {
        let variable = |name| env::var(name).ok().filter(|value| !value.is_empty());
        Some(Self {
            access_key_id: variable("AWS_ACCESS_KEY_ID")?,
            secret_access_key: variable("AWS_SECRET_ACCESS_KEY")?,
        })
    }

    /// Returns a bucket with these credentials.
    pub fn for_bucket(self, bucket: &str, prefix: &str, region: Option<String>, endpoint: Option<String>) -> Bucket {
        Bucket {
            bucket: bucket.to_owned(),
            prefix: prefix.to_owned(),
            region: region.unwrap_or_else(|| "us-east-1".to_owned()),
            allow_http: endpoint.as_ref().is_some_and(|url| url.starts_with("http://")),
            endpoint,
            access_key: self.access_key_id,
            secret_key: self.secret_access_key,
        }
    }
}

impl Location {
    /// Returns the path or the URL, with the server. Has no credentials.
    pub fn place(&self) -> String {
        match self {
            Self::Bucket(Bucket {
                endpoint: Some(server), ..
            }) => format!("{self} at {server}"),
            Self::Bucket(_) | Self::Folder(_) => self.to_string(),
        }
    }

    /// Opens the store for writing. A bucket is contacted only when it is used. A missing folder is not created:
    /// perhaps it is only not mounted, and an empty folder would look like a store without snapshots.
    pub fn open(&self) -> Result<Store, Failure> {
        self.open_by(Store::in_folder)
    }

    /// Opens a store whose folder may be missing at first: a replica can start without snapshots as long as the log has all
    /// records, and a control plane without backups.
    pub fn open_optional(&self) -> Result<Store, Failure> {
        self.open_by(Store::in_folder_to_come)
    }

    fn open_by(&self, in_folder: impl FnOnce(&Path) -> Result<Store, OpenError>) -> Result<Store, Failure> {
        match self {
            Self::Folder(folder) => {
                in_folder(folder).or_hint("mount or create the folder under [snapshots]: it is the same for all nodes")
            }
            Self::Bucket(bucket) => {
                Store::in_bucket(bucket).or_hint("check bucket, region and endpoint under [snapshots]")
            }
        }
    }
}

impl fmt::Display for Location {
    /// Formats the store as on the command line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Folder(folder) => folder.display().fmt(f),
            Self::Bucket(bucket) => {
                f.write_str(format!("s3://{}/{}", bucket.bucket, bucket.prefix).trim_end_matches('/'))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(text: &str) -> SnapshotStoreText {
        toml::from_str(text).unwrap()
    }

    #[test]
    fn a_store_is_a_folder_or_a_bucket_with_credentials() {
        let folder = tempfile::tempdir().unwrap();
        let mut here = text("folder = \"snapshots\"");
        here.start_at(folder.path());
        let here = here.location().unwrap();
        assert!(here.open().is_err(), "a missing folder may not be mounted");
        here.open_optional().unwrap();
        std::fs::create_dir(folder.path().join("snapshots")).unwrap();
        here.open().unwrap();
        for (wrong, message) in [
            ("folder = \"a\"\nprefix = \"b\"", "not to a folder"),
            ("", "neither a folder nor a bucket"),
            ("folder = \"a\"\nbucket = \"b\"", "exclude each other"),
            ("bucket = \"b\"\ncredentials_file = \"/no\"", "could not read /no"),
        ] {
            let refused = text(wrong).location().err().map(|failure| failure.to_string());
            assert!(
                refused.as_ref().is_some_and(|text| text.contains(message)),
                "{refused:?}"
            );
        }
    }
}
