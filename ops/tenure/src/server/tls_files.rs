//! Section `[tls]` of a node's configuration: the identity of the node, for mutual TLS.
//! An error names the file that cannot be read. The contents are checked by the transport.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use serde::Deserialize;
use tenure_log_node::transport::Credentials;

use crate::failure::{Failure, OrHint};

/// PEM files, which are read only at the start.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TlsFiles {
    /// CA certificate that signed the certificates of all nodes and clients. Since 0.1.
    pub(crate) authority: PathBuf,
    /// Certificate of this node. The name in it must be `node-<node>.log.tenure.internal` for a log node, and
    /// `node-<node>.data.tenure.internal` for a data node. Since 0.1.
    pub(crate) certificate: PathBuf,
    /// Private key of the certificate. Other users should not be able to read it. Since 0.1.
    pub(crate) key: PathBuf,
}

impl TlsFiles {
    /// Makes relative paths start at `folder`.
    pub(crate) fn start_at(&mut self, folder: &Path) {
        for path in [&mut self.authority, &mut self.certificate, &mut self.key] {
            *path = folder.join(&*path);
        }
    }

    /// Reads all files.
    pub(crate) fn read(&self) -> Result<Credentials, Failure> {
        let read = |path: &Path| {
            let text = fs::read_to_string(path).with_context(|| format!("could not read {}", path.display()));
            text.or_hint("check the paths under [tls], and that this user may read the files")
        };
        Ok(Credentials {
            authority_pem: read(&self.authority)?,
            certificate_pem: read(&self.certificate)?,
            key_pem: read(&self.key)?,
        })
    }
}
