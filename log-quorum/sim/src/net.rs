//! Adapter between turmoil's network and the transport of a node.

use std::io;

use futures::future::BoxFuture;
use tenure_log_node::transport::{Accept, Dial, Io};
use tokio::time::{Instant, sleep};
use turmoil::net::{TcpListener, TcpStream};

/// Connects to hosts of the simulation.
pub(crate) struct SimDial;

impl Dial for SimDial {
    fn dial(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Io>>> {
        let address = address.to_owned();
        Box::pin(async move {
            let began = Instant::now();
            let stream = TcpStream::connect(address).await?;
            // turmoil connects in half a round trip. TCP and TLS take two.
            sleep(3 * began.elapsed()).await;
            Ok(Box::new(stream) as Box<dyn Io>)
        })
    }

    fn limits_bandwidth(&self) -> bool {
        false
    }
}

/// Accepts connections from hosts of the simulation.
pub(crate) struct SimPort(pub TcpListener);

impl Accept for SimPort {
    async fn accept(&mut self) -> io::Result<(Box<dyn Io>, std::net::IpAddr)> {
        let (stream, peer) = self.0.accept().await?;
        Ok((Box::new(stream) as Box<dyn Io>, peer.ip()))
    }
}
