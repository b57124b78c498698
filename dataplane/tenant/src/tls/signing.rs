//! Signatures of TLS handshakes, which a node makes for its tenants.
//! Guarantees that a tenant that was taken over can carry no key away. Leaves to the node whose requests it answers, and how many.

use std::sync::Arc;
use std::time::Instant;

use rustls::sign::{Signer, SigningKey};
use rustls::{SignatureAlgorithm, SignatureScheme};
use sha2::{Digest, Sha256};

use super::signing_key;
use crate::layout::{ClusterLayout, PrivateKey, ServerCertificate};
use crate::messages::{Handshake, Notice, reply};
use crate::node::Node;
use crate::sockets::HANDSHAKE_TIMEOUT;

/// Schemes that keys can have, the best one of each kind first.
const SCHEMES: [SignatureScheme; 5] = [
    SignatureScheme::ECDSA_NISTP256_SHA256,
    SignatureScheme::ECDSA_NISTP384_SHA384,
    SignatureScheme::ED25519,
    SignatureScheme::RSA_PSS_SHA256,
    SignatureScheme::RSA_PKCS1_SHA256,
];

/// Maximum size of what a handshake signs. The longest is that of TLS 1.2 with P-384: 165 bytes.
const MESSAGE_BYTES_MAX: usize = 256;

/// Private key of a cluster, as its node has it.
#[derive(Debug, Clone)]
pub struct ClusterKey(Arc<dyn SigningKey>);

impl ClusterKey {
    /// Returns the digest by which a tenant names the key of a certificate.
    pub fn id_of(shown: &ServerCertificate) -> [u8; 32] {
        Sha256::digest(&shown.certificate_pem).into()
    }

    /// Returns `None` unless the certificate comes with a key that can be used.
    pub fn of(shown: &ServerCertificate) -> Option<Self> {
        let PrivateKey::Pem(pem) = &shown.key else { return None };
        signing_key(pem).ok().map(Self)
    }

    /// Returns the signature of a handshake. `None` if the request is invalid.
    pub fn sign(&self, handshake: &Handshake) -> Option<Vec<u8>> {
        let message = Some(&handshake.message).filter(|message| message.len() <= MESSAGE_BYTES_MAX)?;
        self.0.choose_scheme(&[handshake.scheme.into()])?.sign(message).ok()
    }
}

/// Returns a layout as a tenant gets it. `key`: that of its certificate.
pub fn without_key(layout: &Arc<ClusterLayout>, key: Option<&ClusterKey>) -> Arc<ClusterLayout> {
    let mut given = Arc::clone(layout);
    if layout.tls.is_some()
        && let Some(shown) = &mut Arc::make_mut(&mut given).tls
    {
        let has = |scheme: &SignatureScheme| key.is_some_and(|key| key.0.choose_scheme(&[*scheme]).is_some());
        let streams = layout.all_shards().map(|shard| shard.stream);
        shown.key = PrivateKey::AtNode {
            schemes: SCHEMES.into_iter().filter(has).map(u16::from).collect(),
            relay_secrets: (streams.filter_map(|stream| Some((stream, layout.relay_secret(stream)?)))).collect(),
        };
    }
    given
}

/// Key that the node has. Each of these signs with its first scheme.
#[derive(Debug)]
pub(super) struct NodeKey {
    node: Arc<Node>,
    id: [u8; 32],
    schemes: Vec<u16>,
}

impl NodeKey {
    pub(super) fn new(node: &Arc<Node>, shown: &ServerCertificate, schemes: &[u16]) -> Self {
        let (node, id, schemes) = (Arc::clone(node), ClusterKey::id_of(shown), schemes.to_vec());
        Self { node, id, schemes }
    }
}

impl SigningKey for NodeKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let scheme = (self.schemes.iter()).find(|scheme| offered.contains(&(**scheme).into()))?;
        let (node, id, schemes) = (Arc::clone(&self.node), self.id, vec![*scheme]);
        Some(Box::new(Self { node, id, schemes }))
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "a key has only those of SCHEMES")]
    fn algorithm(&self) -> SignatureAlgorithm {
        match Signer::scheme(self) {
            SignatureScheme::ED25519 => SignatureAlgorithm::ED25519,
            SignatureScheme::RSA_PSS_SHA256 | SignatureScheme::RSA_PKCS1_SHA256 => SignatureAlgorithm::RSA,
            _ => SignatureAlgorithm::ECDSA,
        }
    }
}

impl Signer for NodeKey {
    /// Blocks until the node has answered.
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        let ((reply, signature), key) = (reply(), self.id);
        let (scheme, message) = (self.scheme().into(), message.to_vec());
        self.node.tell(Notice::Sign(Handshake { key, scheme, message }, reply));
        let signature = signature.wait_until(Instant::now() + HANDSHAKE_TIMEOUT);
        signature.ok_or_else(|| rustls::Error::General("the node did not sign the handshake".to_owned()))
    }

    fn scheme(&self) -> SignatureScheme {
        self.schemes.first().copied().unwrap_or(0).into()
    }
}
