//! Authority for the nodes of a cluster on loopback. It issues their first credentials, so that they start without a control plane.
//! A control plane takes the authority over, adopts the nodes and renews their certificates from then on.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use serde::Serialize;
use tenure_identity::{Certificate, Credentials, Grant, Key, METRICS_LOOPBACK, METRICS_NAME, Name, Validity};
use tenure_program::atomic_file::{PRIVATE, PUBLIC, make_folder, replace};
use tenure_types::{NodeId, NodeName, NodeRole, WallTime};
use tenure_wire::control_v1::ServerCertificate;

/// Validity of certificates. That of a control plane by default, which therefore has no reason to replace them.
const LIFETIME: Duration = Duration::from_secs(90 * 24 * 3600);

/// Authority of one cluster.
#[derive(Debug)]
pub struct Authority(pub tenure_identity::Authority);

impl Authority {
    /// Creates an authority. Its key exists only in memory.
    pub fn new() -> Result<Self> {
        Ok(Self(tenure_identity::Authority::generate("nodes")?))
    }

    /// Loads the authority in a folder, or creates it if there is none.
    pub fn kept_in(folder: &Path) -> Result<Self> {
        let (certificate, key) = Self::files_in(folder);
        // The certificate is written last, so if it exists, the key exists too.
        if !certificate
            .try_exists()
            .with_context(|| format!("could not access {}", certificate.display()))?
        {
            let new = Self::new()?;
            replace(&key, &new.0.key().to_pem(), PRIVATE)?;
            replace(&certificate, &new.certificate_pem(), PUBLIC)?;
            return Ok(new);
        }
        let read = |path: &Path| fs::read_to_string(path).with_context(|| format!("could not read {}", path.display()));
        let loaded = tenure_identity::Authority::from_pem(&read(&certificate)?, &read(&key)?);
        Ok(Self(loaded.with_context(|| {
            format!("{} cannot be used", certificate.display())
        })?))
    }

    /// Returns the paths of the certificate and the key of an authority that is stored in `folder`.
    pub fn files_in(folder: &Path) -> (PathBuf, PathBuf) {
        (folder.join("nodes-ca.pem"), folder.join("nodes-ca.key"))
    }

    /// Returns the certificate in PEM format.
    pub fn certificate_pem(&self) -> String {
        self.0.certificate().to_string()
    }

    /// Returns the validity of certificates that are issued now.
    pub fn validity() -> Result<Validity> {
        let now = WallTime::from_unix_millis(SystemTime::UNIX_EPOCH.elapsed()?.as_millis().try_into()?);
        Ok(Validity {
            now,
            lifetime: LIFETIME,
        })
    }

    /// Issues the credentials of a process, with a public certificate for loopback.
    pub fn issue(&self, name: impl Into<Name>) -> Result<Credentials> {
        let key = Key::generate()?;
        let certificate = self.0.issue(name.into(), &key.public(), Self::validity()?)?;
        let grant = Grant {
            public_certificate: Some(self.for_loopback(&key)?),
            ..Grant::new(certificate, self.0.certificate().clone())
        };
        Ok(Credentials::new(key, grant)?)
    }

    /// Issues the credentials of a data node.
    pub fn data_node(&self, node: NodeId) -> Result<Credentials> {
        self.issue(NodeRole::Data.node(node))
    }

    /// Issues the credentials of a control plane. Tests use them to access the log with all rights.
    pub fn control_plane(&self) -> Result<Credentials> {
        self.issue(Name::Control)
    }

    /// Issues a server certificate for clients on loopback.
    pub fn loopback_server(&self) -> Result<ServerCertificate> {
        let key = Key::generate()?;
        Ok(ServerCertificate {
            certificate_pem: self.for_loopback(&key)?.to_string(),
            key_pem: key.to_pem(),
        })
    }

    fn for_loopback(&self, key: &Key) -> Result<Certificate> {
        let hosts = [
            "127.0.0.1",
            "::1",
            "localhost",
            METRICS_NAME,
            &METRICS_LOOPBACK.to_string(),
        ]
        .map(str::to_owned);
        Ok(self
            .0
            .issue_for_hosts(&hosts.into(), &key.public(), Self::validity()?)?)
    }

    /// Writes the [credentials](credentials_file) of a node, unless its folder has some of this platform.
    pub fn admit(&self, node: NodeName, folder: &Path) -> Result<IdentitySection> {
        make_folder(folder)?;
        let file = credentials_file(folder);
        let stored = fs::read_to_string(&file)
            .ok()
            .and_then(|text| Credentials::from_pem(&text).ok());
        if stored.is_none_or(|stored| stored.grant().platform != self.0.certificate().fingerprint()) {
            replace(&file, &self.issue(node)?.to_pem(), PRIVATE)?;
        }
        Ok(IdentitySection { file })
    }
}

/// Returns the file with the credentials of the node in this folder. It is not in its `data_dir`, so that a lost disk leaves it.
pub fn credentials_file(folder: &Path) -> PathBuf {
    folder.join("credentials.pem")
}

/// Section `[identity]` of a configuration.
#[derive(Debug, Serialize)]
pub struct IdentitySection {
    file: PathBuf,
}
