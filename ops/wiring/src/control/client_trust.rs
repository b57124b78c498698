//! Files about the trust of clients: the certificate that the operator supplies, and the file with the authorities to trust.
//! Guarantees that both follow changes without a restart. Supplied files that don't fit together are ignored: they may be half replaced.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use serde::Deserialize;
use tenure_control_model::World;
use tenure_control_server::ca_pem;
use tenure_identity::Supplied;
use tenure_program::atomic_file::{PUBLIC, replace};
use tenure_program::failure::{Failure, OrHint};
use tenure_program::timestamp;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tracing::{info, warn};

use super::config::Config;

/// Interval between two reads of the supplied files.
const INTERVAL: Duration = Duration::from_secs(2);

/// Section `[clients.certificate]`: PEM files, which may be replaced at any time.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SuppliedFiles {
    /// Certificate for all clusters and for the API, followed by its intermediate certificates. No default. Since 0.1.
    chain_file: PathBuf,
    /// Its private key. No default. Since 0.1.
    key_file: PathBuf,
    /// Authority that clients are told to trust. Default none: a public one, which they trust already. Since 0.1.
    authority_file: Option<PathBuf>,
}

impl SuppliedFiles {
    /// Makes relative paths start at `folder`.
    pub(super) fn start_at(&mut self, folder: &Path) {
        for path in [&mut self.chain_file, &mut self.key_file]
            .into_iter()
            .chain(&mut self.authority_file)
        {
            *path = folder.join(&*path);
        }
    }

    fn read(&self) -> anyhow::Result<Arc<Supplied>> {
        let read = |path: &Path| fs::read_to_string(path).with_context(|| format!("could not read {}", path.display()));
        let authorities = self.authority_file.as_deref().map(read).transpose()?;
        let supplied = Supplied::from_pem(&read(&self.chain_file)?, &read(&self.key_file)?, authorities.as_deref());
        Ok(Arc::new(
            supplied.context("the files under [clients.certificate] cannot be used")?,
        ))
    }
}

/// Current contents of these files.
pub(super) struct ClientTrust {
    files: Option<SuppliedFiles>,
    ca_file: PathBuf,
    pub(super) supplied: watch::Sender<Option<Arc<Supplied>>>,
    pub(super) ca_pem: watch::Sender<String>,
    /// Content of `ca_file`.
    written: String,
}

impl ClientTrust {
    /// Reads the supplied files, and writes `ca_file`.
    pub(super) fn open(config: &Config, world: &World) -> Result<Self, Failure> {
        let (files, ca_file) = (config.clients.certificate.clone(), config.ca_path());
        let supplied = files.as_ref().map(SuppliedFiles::read).transpose();
        let supplied =
            supplied.or_hint("chain_file needs the certificate first, and key_file its key, both in PEM format")?;
        let written = ca_pem(world, supplied.as_deref());
        replace(&ca_file, &written, PUBLIC).or_hint("check ca_file, and that this user may write in its folder")?;
        Ok(Self {
            files,
            ca_file,
            supplied: watch::Sender::new(supplied),
            ca_pem: watch::Sender::new(written.clone()),
            written,
        })
    }

    /// Follows changes in both directions, forever.
    pub(super) async fn follow(mut self) {
        let (mut changes, mut last_error) = (self.ca_pem.subscribe(), String::new());
        loop {
            let _ = timeout(INTERVAL, changes.changed()).await;
            let Ok((updated, this)) = spawn_blocking(move || (self.update(), self)).await else {
                return;
            };
            let error = updated.err().map(|error| format!("{error:#}")).unwrap_or_default();
            if !error.is_empty() && error != last_error {
                warn!(error, "keeping the certificate for clients, and ca_file, as they are");
            }
            (self, last_error) = (this, error);
        }
    }

    fn update(&mut self) -> anyhow::Result<()> {
        let pem = self.ca_pem.borrow().clone();
        if pem != self.written {
            replace(&self.ca_file, &pem, PUBLIC)?;
            self.written = pem;
        }
        let Some(new) = self.files.as_ref().map(SuppliedFiles::read).transpose()? else {
            return Ok(());
        };
        let content = |supplied: &Supplied| (supplied.fingerprint, supplied.authorities_pem.clone());
        if self.supplied.borrow().as_deref().map(content) != Some(content(&new)) {
            info!(
                expires_at = timestamp::text(new.certificate.not_after),
                "read a new certificate for clients"
            );
            self.supplied.send_replace(Some(new));
        }
        Ok(())
    }
}
