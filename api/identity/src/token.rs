//! Join tokens. `Debug` and errors never show one.

use std::fmt;
use std::str::FromStr;

use crate::Fingerprint;
use crate::certificate::from_hex;

/// Token with which nodes get their first certificates: `tnj_<64 digits>_<32 digits>` in hexadecimal.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// Hash of an authority for nodes, by which a node knows its control plane.
    pub authority: Fingerprint,
    /// Random bytes, by which the control plane knows the node. It stores only their hash.
    pub secret: [u8; 16],
}

/// Text that is not a join token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("not a join token: expected tnj_, 64 hexadecimal digits, _ and 32 hexadecimal digits")]
pub struct ParseJoinTokenError;

impl JoinToken {
    /// Returns the text of the token, with its secret.
    pub fn reveal(&self) -> String {
        format!("tnj_{}_{:032x}", self.authority, u128::from_be_bytes(self.secret))
    }
}

impl FromStr for JoinToken {
    type Err = ParseJoinTokenError;

    fn from_str(text: &str) -> Result<Self, ParseJoinTokenError> {
        let halves = text.strip_prefix("tnj_").and_then(|rest| rest.split_once('_'));
        let parsed = halves.and_then(|(authority, secret)| from_hex(authority).map(Fingerprint).zip(from_hex(secret)));
        let (authority, secret) = parsed.ok_or(ParseJoinTokenError)?;
        Ok(Self { authority, secret })
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JoinToken for {}", self.authority)
    }
}
