//! Partitions of single nodes: a proxy for each pair of a caller and a log node.
//! A fault affects only the traffic of its node. New connections are accepted and their data is held, so the node gets
//! no error, and has to detect the partition by a timeout. Other clients of the log don't use these proxies.

use anyhow::{Result, ensure};
use tenure_devcluster::{Fleet, LogNodes};
use tenure_types::NodeId;

use crate::config::{redirect, redirect_peer};
use crate::{Direction, Flow, Proxy};

/// Proxies for the connections of one role to the log. Default: none.
#[derive(Debug, Default)]
pub struct Links(Vec<Link>);

/// Proxy for the connections that one node opens to one log node. Carries requests and their responses.
#[derive(Debug)]
struct Link {
    caller: NodeId,
    /// `None` if the caller has another role, whose nodes are numbered separately.
    called: Option<NodeId>,
    proxy: Proxy,
}

impl Links {
    /// Puts proxies between all log nodes, from their next start on.
    pub async fn between(log: &LogNodes) -> Result<Self> {
        let mut links = Vec::new();
        for caller in log.nodes() {
            for (called, address) in log.addresses().into_iter().filter(|(called, _)| *called != caller) {
                let (called, proxy) = (Some(called), Proxy::start(address).await?);
                redirect_peer(log, caller, address, proxy.address())?;
                links.push(Link { caller, called, proxy });
            }
        }
        Ok(Self(links))
    }

    /// Puts proxies between the nodes of another role and the log, from their next start on.
    pub async fn to_log(callers: &Fleet, log: &LogNodes) -> Result<Self> {
        let mut links = Vec::new();
        for caller in callers.nodes() {
            for address in log.addresses().into_values() {
                let (called, proxy) = (None, Proxy::start(address).await?);
                redirect(callers, caller, address, proxy.address())?;
                links.push(Link { caller, called, proxy });
            }
        }
        Ok(Self(links))
    }

    /// Holds all that a node sends, requests as well as responses.
    pub fn hold_sent(&self, node: NodeId) -> Result<()> {
        self.set(node, [Direction::ToServer, Direction::ToClient], Flow::Hold)
    }

    /// Holds all that is sent to a node.
    pub fn hold_received(&self, node: NodeId) -> Result<()> {
        self.set(node, [Direction::ToClient, Direction::ToServer], Flow::Hold)
    }

    /// Delivers what is sent to a node, including held data. Does not affect what it sends.
    pub fn release_received(&self, node: NodeId) -> Result<()> {
        self.set(node, [Direction::ToClient, Direction::ToServer], Flow::Pass)
    }

    /// Holds both directions, as in a partition that ends before TCP gives up.
    pub fn isolate(&self, node: NodeId) -> Result<()> {
        self.hold_sent(node)?;
        self.hold_received(node)
    }

    /// Removes all faults of a node, and delivers the held data.
    pub fn heal(&self, node: NodeId) -> Result<()> {
        self.set(node, [Direction::ToServer, Direction::ToClient], Flow::Pass)?;
        self.release_received(node)
    }

    /// Sets the flow of one direction of each link: `as_caller` if the node opens its connections, `as_called` if it
    /// accepts them. An unknown node is an error, because a test without its fault would prove nothing.
    fn set(&self, node: NodeId, [as_caller, as_called]: [Direction; 2], flow: Flow) -> Result<()> {
        ensure!(self.0.iter().any(|link| link.caller == node), "{node} has no links");
        for link in &self.0 {
            if link.caller == node {
                link.proxy.set(as_caller, flow);
            } else if link.called == Some(node) {
                link.proxy.set(as_called, flow);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    const A: NodeId = NodeId::new(1);
    const B: NodeId = NodeId::new(2);

    type Fault = fn(&Links, NodeId) -> Result<()>;

    /// Sends a byte each way on a new connection. Returns whether each is held: the request, then the response.
    async fn held(proxy: &Proxy, server: &TcpListener) -> [bool; 2] {
        let (near, far) = tokio::join!(TcpStream::connect(proxy.address()), server.accept());
        let (mut near, mut far) = (near.unwrap(), far.unwrap().0);
        near.write_all(b"x").await.unwrap();
        far.write_all(b"x").await.unwrap();
        let is_held = async |to: &mut TcpStream, direction| {
            tokio::select! {
                read = to.read_u8() => read.map(|_| false).unwrap(),
                seen = proxy.until(|seen| seen.held_bytes(direction) > 0) => seen.map(|_| true).unwrap(),
            }
        };
        [
            is_held(&mut far, Direction::ToServer).await,
            is_held(&mut near, Direction::ToClient).await,
        ]
    }

    #[tokio::test]
    async fn a_fault_holds_only_its_direction_of_its_node() {
        const NONE: [bool; 2] = [false, false];
        const REQUESTS: [bool; 2] = [true, false];
        const RESPONSES: [bool; 2] = [false, true];
        const BOTH: [bool; 2] = [true, true];
        // Faults of A, and what is held when A calls B, when B calls A, and when B calls a node of another role.
        let cases: [(&[Fault], _); 5] = [
            (&[Links::hold_sent], [REQUESTS, RESPONSES, NONE]),
            (&[Links::hold_received], [RESPONSES, REQUESTS, NONE]),
            (&[Links::isolate], [BOTH, BOTH, NONE]),
            (&[Links::isolate, Links::release_received], [REQUESTS, RESPONSES, NONE]),
            (&[Links::isolate, Links::heal], [NONE, NONE, NONE]),
        ];
        let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
        for (case, (faults, expected)) in cases.into_iter().enumerate() {
            let mut links = Links::default();
            for (caller, called) in [(A, Some(B)), (B, Some(A)), (B, None)] {
                let proxy = Proxy::start(server.local_addr().unwrap()).await.unwrap();
                links.0.push(Link { caller, called, proxy });
            }
            faults.iter().for_each(|fault| fault(&links, A).unwrap());
            for (link, expected) in links.0.iter().zip(expected) {
                assert_eq!(held(&link.proxy, &server).await, expected, "case {case}, {link:?}");
            }
        }
    }

    #[test]
    fn a_fault_of_a_node_without_links_is_an_error() {
        let refused = Links::default().isolate(A).unwrap_err();
        assert_eq!(refused.to_string(), "node-1 has no links");
    }
}
