//! Certificates of the platform: who a process is, who vouches for it, and TLS between processes.
//! Guarantees that the key of a node never leaves it, and that its certificates and the authorities that it trusts can change without a
//! restart or a closed connection. Only a revocation closes connections. Leaves to the control plane who gets a certificate, and to the
//! binary files, sockets and timers.
//!
//! ```text
//!   JoinToken ─┐                        ┌─ Authority for nodes ───▶ certificate with the node's Name
//!              ├─▶ enrol ─▶ Grant ◀─────┤
//!   Key ───────┘              │         └─ Authority for the API ─▶ public certificate for its metrics
//!                             ▼
//!                        Credentials ─▶ connect, accept ─▶ Secured
//! ```

mod authority;
mod certificate;
mod credentials;
mod enrolment;
mod error;
mod grant;
mod key;
mod name;
mod secured;
mod supplied;
#[cfg(test)]
mod tests;
mod tls;
mod token;
mod verifier;

pub use authority::{Authority, Validity};
pub use certificate::{Certificate, Fingerprint};
pub use credentials::{Credentials, Incoming};
pub use enrolment::{Enrolling, EnrolmentError, enrol};
pub use error::IdentityError;
pub use grant::{Grant, Settings};
pub use key::{Key, PublicKey};
pub use name::{METRICS_LOOPBACK, METRICS_NAME, Name};
pub use secured::Secured;
pub use supplied::{PublicFace, Supplied};
pub use tls::{client_config, crypto_provider, server_config};
pub use token::{JoinToken, ParseJoinTokenError};
pub use verifier::{ClientAuth, client_verifier};
