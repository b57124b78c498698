//! Files about the trust of clients: the certificates that the operator supplies, and the file with the authorities to trust.
//! Guarantees that both follow changes without a restart. Supplied files that don't fit together are ignored: they may be half replaced.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use serde::Deserialize;
use tenure_control_model::{Purpose, World};
use tenure_control_server::{SuppliedCertificates, ca_pem};
use tenure_identity::{Certificate, Supplied};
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

/// Section `[clients.certificate]` or `[api_certificate]`: PEM files, which may be replaced at any time.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SuppliedFiles {
    /// Certificate, followed by its intermediate certificates. No default. Since 0.1.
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

    fn read(&self, section: &str) -> anyhow::Result<Arc<Supplied>> {
        let read = |path: &Path| fs::read_to_string(path).with_context(|| format!("could not read {}", path.display()));
        let authorities = self.authority_file.as_deref().map(read).transpose()?;
        let supplied = Supplied::from_pem(&read(&self.chain_file)?, &read(&self.key_file)?, authorities.as_deref());
        Ok(Arc::new(supplied.with_context(|| {
            format!("the files under [{section}] cannot be used")
        })?))
    }
}

/// Both sections.
struct Sections {
    clients: Option<SuppliedFiles>,
    api: Option<SuppliedFiles>,
    /// Hosts in the certificate that the API gets from its authority.
    own_hosts: BTreeSet<String>,
}

impl Sections {
    fn read(&self) -> anyhow::Result<SuppliedCertificates> {
        let read = |files: &Option<SuppliedFiles>, section| files.as_ref().map(|files| files.read(section)).transpose();
        let (clients, api) = (
            read(&self.clients, "clients.certificate")?,
            read(&self.api, "api_certificate")?,
        );
        if let (Some(clients), Some(api)) = (&clients, &api) {
            check_apart(&clients.certificate, &api.certificate, &self.own_hosts)?;
        }
        Ok(SuppliedCertificates { clients, api })
    }
}

/// Fails if data nodes, which get the key of the certificate for clients, could pass as the API. The users of an API with a supplied
/// certificate may trust the issuer of both.
fn check_apart(clients: &Certificate, api: &Certificate, own_hosts: &BTreeSet<String>) -> anyhow::Result<()> {
    if clients.key == api.key {
        bail!("[api_certificate] needs a key of its own: all data nodes get that of [clients.certificate]");
    }
    let mut of_api = api
        .hosts()
        .into_iter()
        .chain(own_hosts.iter().cloned())
        .chain(["localhost".to_owned()]);
    match of_api.find(|host| clients.lacks(&[host.clone()].into()).is_none()) {
        Some(host) => bail!(
            "the certificate under [clients.certificate] is valid for {host}, so data nodes could pass as the API there"
        ),
        None => Ok(()),
    }
}

/// Current contents of these files.
pub(super) struct ClientTrust {
    files: Sections,
    ca_file: PathBuf,
    pub(super) supplied: watch::Sender<SuppliedCertificates>,
    pub(super) ca_pem: watch::Sender<String>,
    /// Content of `ca_file`.
    written: String,
}

impl ClientTrust {
    /// Reads the supplied files, and writes `ca_file`.
    pub(super) fn open(config: &Config, world: &World) -> Result<Self, Failure> {
        let files = Sections {
            clients: config.clients.certificate.clone(),
            api: config.api_certificate.clone(),
            own_hosts: config.hosts(),
        };
        let (supplied, ca_file) = (files.read(), config.ca_path());
        let supplied =
            supplied.or_hint("chain_file needs the certificate first, and key_file its key, both in PEM format. See operate/certificates.md in the book")?;
        let written = ca_pem(world, &supplied, &[Purpose::Clients, Purpose::Api]);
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
                warn!(error, "keeping the supplied certificates, and ca_file, as they are");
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
        let (known, new) = (self.supplied.borrow().clone(), self.files.read()?);
        let content = |supplied: &Supplied| (supplied.fingerprint, supplied.authorities_pem.clone());
        for (purpose, known, new) in [("clients", &known.clients, &new.clients), ("api", &known.api, &new.api)] {
            if let Some(new) = new
                .as_deref()
                .filter(|new| known.as_deref().map(content) != Some(content(new)))
            {
                let expires_at = timestamp::text(new.certificate.not_after);
                info!(purpose, expires_at, "read a new supplied certificate");
            }
        }
        self.supplied.send_replace(new);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn certificate(key: &rcgen::KeyPair, hosts: &str) -> Certificate {
        let params = rcgen::CertificateParams::new(Vec::from_iter(hosts.split(' ').map(str::to_owned))).unwrap();
        Certificate::from_der(params.self_signed(key).unwrap().der()).unwrap()
    }

    #[test]
    fn the_certificate_for_clients_has_neither_the_key_nor_a_host_of_the_api() {
        let [one, other] = [(); 2].map(|()| rcgen::KeyPair::generate().unwrap());
        let own_hosts = ["10.0.0.11".to_owned()].into();
        for (key, of_clients, of_api, are_apart) in [
            (&other, "redis.test *.demo.redis.test", "api.test 10.0.0.9", true),
            (&other, "redis.example.test", "*.example.test", true),
            (&one, "redis.test", "api.test", false),
            (&other, "*.example.test", "api.example.test", false),
            (&other, "*.example.test", "*.example.test", false),
            (&other, "redis.test 10.0.0.9", "api.test 10.0.0.9", false),
            (&other, "redis.test 10.0.0.11", "api.test", false),
            (&other, "redis.test localhost", "api.test", false),
        ] {
            let checked = check_apart(&certificate(key, of_clients), &certificate(&one, of_api), &own_hosts);
            assert_eq!(checked.is_ok(), are_apart, "{of_clients} and {of_api}");
        }
    }
}
