//! Connections of nodes to the control plane.
//! They use mutual TLS, with the same certificate as for the log, and only to a server that has the certificate of a
//! control plane. A dead connection is detected within two seconds.

use std::time::Duration;

use anyhow::Context;
use tenure_log_node::transport::Credentials;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

use crate::failure::{Failure, OrHint};

/// Name in the certificate of every control plane.
const SERVER_NAME: &str = "control.tenure.internal";

/// Timeout for connecting, idle time before a keepalive ping, and timeout of its response.
const TIMEOUTS: Duration = Duration::from_secs(1);

/// Creates a channel to each address. It connects when it is used.
pub(crate) fn open(addresses: &[String], credentials: &Credentials) -> Result<Vec<Channel>, Failure> {
    addresses.iter().map(|address| channel(address, credentials)).collect()
}

fn channel(address: &str, credentials: &Credentials) -> Result<Channel, Failure> {
    let endpoint = Endpoint::from_shared(format!("https://{address}"));
    let endpoint = endpoint.with_context(|| format!("{address:?} is not an address of the form host:port"));
    let tls = ClientTlsConfig::new()
        .domain_name(SERVER_NAME)
        .ca_certificate(Certificate::from_pem(&credentials.authority_pem))
        .identity(Identity::from_pem(&credentials.certificate_pem, &credentials.key_pem));
    let endpoint = endpoint
        .or_hint("check the addresses under [control]")?
        .connect_timeout(TIMEOUTS)
        .http2_keep_alive_interval(TIMEOUTS)
        .keep_alive_timeout(TIMEOUTS)
        .keep_alive_while_idle(true)
        .tls_config(tls);
    let endpoint = endpoint.context("the certificate or key of this node cannot be used");
    Ok(endpoint.or_hint("check the files under [tls]")?.connect_lazy())
}
