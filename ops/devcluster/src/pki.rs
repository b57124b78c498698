//! Certificate authority (CA) of a cluster, and the certificates that it issues.
//! Each certificate is valid for one node and for loopback addresses, and for both ends of a connection, as the
//! platform requires. Keys are readable only by their owner. Persistent CAs, rotation and revocation are left to the
//! control plane.

use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};
use serde::Serialize;
use tenure_log_node::transport::{Credentials, server_name};
use tenure_types::NodeId;

use crate::atomic_file::{PRIVATE, PUBLIC, replace};

/// Names of a server on this machine, for clients of a cluster and for Prometheus. Nodes use their own names for each
/// other.
const LOOPBACK_NAMES: [&str; 3] = ["127.0.0.1", "::1", "localhost"];

/// Key usages of a node, which is both server and client.
const BOTH_ENDS: [ExtendedKeyUsagePurpose; 2] =
    [ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];

/// Validity of certificates. Longer than any cluster on loopback is used.
const VALID_FOR: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);

/// CA of one cluster.
pub struct Authority {
    certificate_pem: String,
    issuer: Issuer<'static, KeyPair>,
    valid_for: Duration,
}

impl Authority {
    /// Creates a CA. Its key exists only in memory.
    pub fn new() -> Result<Self> {
        let params = authority_params();
        let key = KeyPair::generate().context("could not generate the key of the CA")?;
        let certificate = params
            .self_signed(&key)
            .context("could not sign the certificate of the CA")?;
        Ok(Self {
            certificate_pem: certificate.pem(),
            issuer: Issuer::new(params, key),
            valid_for: VALID_FOR,
        })
    }

    /// Loads the CA in a folder, or creates it if there is none. Its files are [`certificate_in`](Self::certificate_in)
    /// and `ca.key`, which has mode 0600.
    pub fn kept_in(folder: &Path) -> Result<Self> {
        let (certificate, key) = (Self::certificate_in(folder), folder.join("ca.key"));
        // The certificate is written last, so if it exists, the key exists too.
        if !certificate
            .try_exists()
            .with_context(|| format!("could not access {}", certificate.display()))?
        {
            let new = Self::new()?;
            replace(&key, &new.issuer.key().serialize_pem(), PRIVATE)?;
            replace(&certificate, &new.certificate_pem, PUBLIC)?;
            return Ok(new);
        }
        let read = |path: &Path| fs::read_to_string(path).with_context(|| format!("could not read {}", path.display()));
        let certificate_pem = read(&certificate)?;
        let key_pair =
            KeyPair::from_pem(&read(&key)?).with_context(|| format!("{} is not a valid key", key.display()))?;
        Ok(Self {
            certificate_pem,
            issuer: Issuer::new(authority_params(), key_pair),
            valid_for: VALID_FOR,
        })
    }

    /// Sets the validity of certificates issued from now on. Default ten years.
    #[must_use]
    pub fn issuing_for(mut self, valid_for: Duration) -> Self {
        self.valid_for = valid_for;
        self
    }

    /// Path of the certificate of a CA that is stored in `folder`.
    pub fn certificate_in(folder: &Path) -> PathBuf {
        folder.join("ca.pem")
    }

    /// Certificate of the CA, in PEM format.
    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }

    /// Issues the credentials of a log node.
    pub fn log_node(&self, node: NodeId) -> Result<Credentials> {
        self.issue_for_node(&server_name(node))
    }

    /// Issues the credentials of a data node. Tests also use them to access the log.
    pub fn data_node(&self, node: NodeId) -> Result<Credentials> {
        self.issue_for_node(&data_node_name(node))
    }

    /// Issues the credentials of a snapshotter.
    pub fn snapshot_node(&self, node: NodeId) -> Result<Credentials> {
        self.issue_for_node(&snapshot_node_name(node))
    }

    /// Includes the loopback names, because Prometheus connects to nodes by their address.
    fn issue_for_node(&self, name: &str) -> Result<Credentials> {
        let names: Vec<&str> = std::iter::once(name).chain(LOOPBACK_NAMES).collect();
        self.sign(&names, &BOTH_ENDS)
    }

    /// Issues a certificate for a single DNS name, and its key.
    pub fn issue(&self, name: &str) -> Result<Credentials> {
        self.sign(&[name], &BOTH_ENDS)
    }

    /// Issues a server certificate for clients on loopback, and its key. It is not valid for a client, so it gives no
    /// access to the log.
    pub fn loopback_server(&self) -> Result<Credentials> {
        self.sign(&LOOPBACK_NAMES, &[ExtendedKeyUsagePurpose::ServerAuth])
    }

    fn sign(&self, names: &[&str], uses: &[ExtendedKeyUsagePurpose]) -> Result<Credentials> {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let certificate = || -> Result<(String, String), rcgen::Error> {
            let mut params = CertificateParams::new(names.clone())?;
            if let Some(first) = names.first() {
                params.distinguished_name.push(DnType::CommonName, first);
            }
            params.use_authority_key_identifier_extension = true;
            params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
            params.extended_key_usages = uses.to_vec();
            params.not_after = (SystemTime::now() + self.valid_for).into();
            let key = KeyPair::generate()?;
            Ok((params.signed_by(&key, &self.issuer)?.pem(), key.serialize_pem()))
        };
        let (certificate_pem, key_pem) =
            certificate().with_context(|| format!("could not issue a certificate for {}", names.join(", ")))?;
        Ok(Credentials {
            authority_pem: self.certificate_pem.clone(),
            certificate_pem,
            key_pem,
        })
    }
}

impl fmt::Debug for Authority {
    /// Leaves out the key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authority").finish_non_exhaustive()
    }
}

/// Parameters of the CA certificate. Constant, so that a loaded CA signs with the name in its certificate.
fn authority_params() -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "tenure devcluster");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
    params
}

/// Name in the certificate of a data node.
pub fn data_node_name(node: NodeId) -> String {
    format!("{node}.data.tenure.internal")
}

/// Name in the certificate of a snapshotter.
pub fn snapshot_node_name(node: NodeId) -> String {
    format!("{node}.snapshot.tenure.internal")
}

/// Paths of credentials, for the section `[tls]` of a configuration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct CredentialFiles {
    /// Certificate of the CA.
    pub authority: PathBuf,
    /// Certificate of the process.
    pub certificate: PathBuf,
    /// Key of the process, with mode 0600.
    pub key: PathBuf,
}

impl CredentialFiles {
    /// Stores credentials in an existing folder, as `authority.pem`, `certificate.pem` and `key.pem`. Keeps existing
    /// ones if this CA issued them; otherwise issues new ones.
    pub fn keep(folder: &Path, authority: &Authority, issue: impl FnOnce() -> Result<Credentials>) -> Result<Self> {
        let files = Self {
            authority: folder.join("authority.pem"),
            certificate: folder.join("certificate.pem"),
            key: folder.join("key.pem"),
        };
        // The CA certificate is written last, so if it matches, the other files belong to it.
        if fs::read_to_string(&files.authority).is_ok_and(|stored| stored == authority.certificate_pem) {
            return Ok(files);
        }
        let credentials = issue()?;
        replace(&files.key, &credentials.key_pem, PRIVATE)?;
        replace(&files.certificate, &credentials.certificate_pem, PUBLIC)?;
        replace(&files.authority, &credentials.authority_pem, PUBLIC)?;
        Ok(files)
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;
    use std::os::unix::fs::PermissionsExt;
    use std::sync::Arc;
    use std::time::Duration;

    use tenure_log_node::transport::{TcpDial, Timeouts, Transport};
    use tokio::net::TcpListener;
    use tokio_stream::wrappers::TcpListenerStream;
    use tonic::body::Body;
    use tonic::codegen::http::{Request, StatusCode};
    use tonic::service::Routes;
    use tower::ServiceExt;

    use super::*;

    fn transport(credentials: Credentials) -> Transport {
        let patience = Timeouts {
            connect: Duration::from_secs(10),
            silence: Duration::from_secs(10),
        };
        Transport::new(Arc::new(TcpDial), Some(credentials), patience)
    }

    /// Starts a server with the certificate of `node`. It has no methods, but replies to requests.
    async fn serve(authority: &Authority, node: NodeId) -> String {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let mut server = transport(authority.log_node(node).unwrap()).server().unwrap();
        let serving = server.add_routes(Routes::default());
        tokio::spawn(serving.serve_with_incoming(TcpListenerStream::new(listener)));
        address
    }

    async fn call(
        credentials: Credentials,
        node: NodeId,
        address: &str,
    ) -> Result<StatusCode, tonic::transport::Error> {
        let channel = transport(credentials).channel(node, address).unwrap();
        let request = Request::post("/no.Service/Method").body(Body::empty()).unwrap();
        Ok(channel.oneshot(request).await?.status())
    }

    const LOG_1: NodeId = NodeId::new(1);
    const LOG_2: NodeId = NodeId::new(2);

    #[tokio::test]
    async fn nodes_with_the_same_ca_can_connect() {
        let authority = Authority::new().unwrap();
        let address = serve(&authority, LOG_1).await;
        for caller in [authority.log_node(LOG_2), authority.data_node(NodeId::new(7))] {
            let status = call(caller.unwrap(), LOG_1, &address).await.unwrap();
            assert_eq!(status, StatusCode::OK);
        }
    }

    #[tokio::test]
    async fn a_connection_to_the_wrong_node_fails() {
        let authority = Authority::new().unwrap();
        let address = serve(&authority, LOG_1).await;
        let caller = authority.data_node(NodeId::new(7)).unwrap();
        assert!(call(caller, LOG_2, &address).await.is_err());
    }

    #[tokio::test]
    async fn a_client_of_another_ca_is_refused() {
        let (authority, other) = (Authority::new().unwrap(), Authority::new().unwrap());
        let address = serve(&authority, LOG_1).await;
        let caller = Credentials {
            authority_pem: authority.certificate_pem().to_owned(),
            ..other.data_node(NodeId::new(7)).unwrap()
        };
        assert!(call(caller, LOG_1, &address).await.is_err());
    }

    #[tokio::test]
    async fn a_server_of_another_ca_is_not_trusted() {
        let (authority, other) = (Authority::new().unwrap(), Authority::new().unwrap());
        let address = serve(&other, LOG_1).await;
        let caller = authority.data_node(NodeId::new(7)).unwrap();
        assert!(call(caller, LOG_1, &address).await.is_err());
    }

    #[tokio::test]
    async fn a_server_certificate_gives_no_access_to_the_log() {
        let authority = Authority::new().unwrap();
        let address = serve(&authority, LOG_1).await;
        assert!(
            call(authority.loopback_server().unwrap(), LOG_1, &address)
                .await
                .is_err()
        );
    }

    #[tokio::test]
    async fn a_loaded_ca_issues_valid_certificates() {
        let folder = tempfile::tempdir().unwrap();
        let before = Authority::kept_in(folder.path()).unwrap();
        let address = serve(&before, LOG_1).await;
        let after = Authority::kept_in(folder.path()).unwrap();
        assert_eq!(after.certificate_pem(), before.certificate_pem());
        let status = call(after.data_node(NodeId::new(7)).unwrap(), LOG_1, &address).await;
        assert_eq!(status.unwrap(), StatusCode::OK);
        let mode = fs::metadata(folder.path().join("ca.key")).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }

    #[test]
    fn a_key_is_private_and_is_replaced_only_with_its_ca() {
        let folder = tempfile::tempdir().unwrap();
        let keep = |authority: &Authority| {
            let files = CredentialFiles::keep(folder.path(), authority, || authority.log_node(LOG_1)).unwrap();
            let mode = fs::metadata(&files.key).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600);
            fs::read_to_string(&files.key).unwrap()
        };
        let authority = Authority::new().unwrap();
        let key = keep(&authority);
        assert_eq!(keep(&authority), key);
        assert_ne!(keep(&Authority::new().unwrap()), key);
    }

    #[test]
    fn debug_output_does_not_contain_the_key() {
        assert_eq!(format!("{:?}", Authority::new().unwrap()), "Authority { .. }");
    }
}
