//! Clients that another data node forwards: reads their header, and knows the nodes that may send one.
//! Leaves to the replica's listener the deadline.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, PoisonError, RwLock};

pub(crate) use tenure_preface::Forwarded;
use tenure_types::StreamId;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

/// Reads the header, if the connection begins with one. Waits for the first bytes. They contain all of a header, because the sender
/// writes it at once on a new connection.
pub(crate) async fn read_header(stream: &mut TcpStream) -> io::Result<Option<(Forwarded, StreamId)>> {
    let mut header = [0; Forwarded::HEADER_BYTES];
    let is_complete = stream.peek(&mut header).await? == header.len();
    let parsed = Forwarded::parse(&header).filter(|_| is_complete);
    if parsed.is_some() {
        stream.read_exact(&mut header).await?;
    }
    Ok(parsed)
}

/// IP addresses of the data nodes, which may forward clients. Clones share their state.
#[derive(Debug, Clone, Default)]
pub(crate) struct Forwarders(Arc<RwLock<BTreeSet<IpAddr>>>);

impl Forwarders {
    pub(crate) fn set(&self, nodes: BTreeSet<IpAddr>) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = nodes;
    }

    pub(crate) fn has(&self, node: IpAddr) -> bool {
        self.0.read().unwrap_or_else(PoisonError::into_inner).contains(&node)
    }
}
