//! Tells the control plane why the processes of tenants have failed, which makes events of that.
//! Guarantees that a failure is repeated until it is stored, and that the calls are few, however many processes fail.

use std::convert::Infallible;
use std::time::Duration;

use tenure_wire::control_v1::Restarts;
use tokio::time::{sleep, timeout};
use tracing::debug;

use super::Control;
use super::fetch::Source;
use super::usage::CALL_TIMEOUT;
use crate::generated::nodes_client::NodesClient;
use crate::tenants::Tenants;

/// Minimum interval between calls.
const INTERVAL: Duration = Duration::from_millis(500);

/// Maximum number of failures in a call.
const RESTARTS_MAX: usize = 12;

impl Control {
    /// Sends the failures. Never returns.
    pub(super) async fn report_restarts(&self, tenants: &Tenants) -> Infallible {
        let (mut unreported, mut restarts) = (tenants.unreported.lock().await, Vec::new());
        loop {
            if restarts.is_empty() {
                unreported.recv_many(&mut restarts, RESTARTS_MAX).await;
            }
            let source = self.source.borrow().clone();
            if let Some(Source::ControlPlane(channel)) = source {
                let (node, mut client) = (self.introduction.node.get(), NodesClient::new(channel));
                let call = client.report_restarts(Restarts {
                    node,
                    restarts: restarts.clone(),
                });
                match timeout(CALL_TIMEOUT, call).await {
                    Ok(Ok(_)) => restarts.clear(),
                    answer => debug!(?answer, "the control plane has not stored the failures of tenants"),
                }
            }
            sleep(INTERVAL).await;
        }
    }
}
