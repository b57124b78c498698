//! Addresses at which others reach a node: by IP address or by DNS name.
//! Guarantees that a host is never a wildcard, and has one text form. Resolves nothing.

use core::net::{IpAddr, SocketAddr};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// Maximum lengths of a DNS name and of its labels, in bytes (RFC 1035, section 2.3.4).
const NAME_BYTES_MAX: usize = 253;
const LABEL_BYTES_MAX: usize = 63;

/// IP address or DNS name. Displayed without brackets.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Host {
    /// IP address.
    Ip(IpAddr),
    /// DNS name in lower case, without a final dot.
    Name(Arc<str>),
}

/// Host and port. Displayed as `host:port`, with an IPv6 address in brackets.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Address {
    /// Host.
    pub host: Host,
    /// Port. Never 0 in a parsed address.
    pub port: u16,
}

/// Text that is no host, or no address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParseAddressError {
    /// The text is neither an IP address nor a DNS name.
    #[error("{0:?} is neither an IP address nor a DNS name")]
    Host(String),
    /// The text stands for all addresses of a machine.
    #[error("{0} is a wildcard, to which nobody can connect")]
    Wildcard(IpAddr),
    /// The port is missing or invalid.
    #[error("{0:?} is not an address of the form host:port")]
    Port(String),
}

impl Host {
    /// Whether the host leads to the machine of whoever uses it.
    pub fn is_loopback(&self) -> bool {
        match self {
            Self::Ip(ip) => ip.is_loopback(),
            Self::Name(name) => &**name == "localhost",
        }
    }

    /// Returns the address of a port on this host.
    pub fn at(&self, port: u16) -> Address {
        let host = self.clone();
        Address { host, port }
    }
}

impl Address {
    /// Returns the address for a socket, unless it has a name.
    pub fn socket(&self) -> Option<SocketAddr> {
        match self.host {
            Host::Ip(ip) => Some(SocketAddr::new(ip, self.port)),
            Host::Name(_) => None,
        }
    }
}

impl FromStr for Host {
    type Err = ParseAddressError;

    fn from_str(text: &str) -> Result<Self, ParseAddressError> {
        match text.parse::<IpAddr>().map(|ip| ip.to_canonical()) {
            Ok(ip) if ip.is_unspecified() => Err(ParseAddressError::Wildcard(ip)),
            Ok(ip) => Ok(Self::Ip(ip)),
            Err(_) if is_name(text) => Ok(Self::Name(text.to_ascii_lowercase().into())),
            Err(_) => Err(ParseAddressError::Host(text.to_owned())),
        }
    }
}

impl FromStr for Address {
    type Err = ParseAddressError;

    fn from_str(text: &str) -> Result<Self, ParseAddressError> {
        let (host, port) = text.rsplit_once(':').unwrap_or((text, ""));
        let bracketed = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
        match port.parse() {
            Ok(port @ 1..) if bracketed.is_some() == host.contains(':') => {
                Ok(bracketed.unwrap_or(host).parse::<Host>()?.at(port))
            }
            Ok(_) | Err(_) => Err(ParseAddressError::Port(text.to_owned())),
        }
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ip(ip) => ip.fmt(f),
            Self::Name(name) => name.fmt(f),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.socket() {
            Some(socket) => socket.fmt(f),
            None => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

impl From<SocketAddr> for Address {
    fn from(socket: SocketAddr) -> Self {
        Host::Ip(socket.ip()).at(socket.port())
    }
}

/// Implements the conversions that serde uses.
macro_rules! as_text {
    ($($type:ty),*) => {$(
        impl TryFrom<String> for $type {
            type Error = ParseAddressError;

            fn try_from(text: String) -> Result<Self, ParseAddressError> {
                text.parse()
            }
        }

        impl From<$type> for String {
            fn from(value: $type) -> Self {
                value.to_string()
            }
        }
    )*};
}

as_text!(Host, Address);

/// Whether a certificate can have this DNS name. Underscores are common in the names of containers.
fn is_name(text: &str) -> bool {
    let is_label = |label: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        (1..=LABEL_BYTES_MAX).contains(&label.len())
            && label.bytes().all(is_allowed)
            && label.trim_matches('-') == label
    };
    let is_number = |label: &str| label.bytes().all(|byte| byte.is_ascii_digit());
    text.len() <= NAME_BYTES_MAX && text.split('.').all(is_label) && !text.rsplit('.').take(1).any(is_number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_an_ip_address_or_a_name_and_one_text_form() {
        for (text, expected) in [
            ("10.0.0.1:7501", "10.0.0.1:7501"),
            ("[2001:db8::1]:1", "[2001:db8::1]:1"),
            ("[::ffff:10.0.0.1]:1", "10.0.0.1:1"),
            ("Data-0.tenure_data.svc:65535", "data-0.tenure_data.svc:65535"),
        ] {
            assert_eq!(text.parse::<Address>().unwrap().to_string(), expected);
        }
        let long = format!("{}.test:1", "a".repeat(64));
        let invalid = "a a:0 a:65536 :1 0.0.0.0:1 [::]:1 ::1:1 [a]:1 10.0.0:1 a..b:1 a.:1 -a:1 *.a:1 a/b:1 é:1";
        for text in invalid.split(' ').chain([long.as_str(), "a\r\n:1"]) {
            assert!(text.parse::<Address>().is_err(), "{text}");
        }
    }
}
