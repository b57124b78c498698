//! Replacement of addresses that the quorum lists.
//! Other addresses are used unchanged. The server must have the certificate of the intended node in any case, so a
//! wrong entry causes an error and never a connection to the wrong node.

use std::collections::BTreeMap;
use std::io;

use futures::future::BoxFuture;
use tenure_log_node::transport::{Dial, Io, TcpDial};

/// TCP connections, with a map from listed addresses to their replacements.
#[derive(Debug, Clone, Default)]
pub struct Reroute(pub BTreeMap<String, String>);

impl Dial for Reroute {
    fn dial(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Io>>> {
        TcpDial.dial(self.0.get(address).map_or(address, String::as_str))
    }
}
