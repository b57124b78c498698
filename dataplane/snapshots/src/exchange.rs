//! Exchange of reports and orders with the control plane, about once a second.
//! If no control plane answers, the snapshotter continues with its latest orders.

use std::convert::Infallible;
use std::time::Duration;

use tenure_wire::control_v1 as wire;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;
use tracing::{debug, info, warn};

use crate::generated::snapshotters_client::SnapshottersClient;
use crate::snapshotter::Snapshotter;

/// Interval between exchanges.
const INTERVAL: Duration = Duration::from_secs(1);

/// Timeout of an exchange.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum size of a message in either direction.
const MESSAGE_BYTES_MAX: usize = 16 << 20;

impl Snapshotter {
    /// Exchanges forever, and switches to the next control plane whenever one does not answer.
    pub(crate) async fn exchange_all(&self, channels: Vec<Channel>) -> Infallible {
        let mut last_reason = String::new();
        for channel in channels.into_iter().cycle() {
            let mut client = SnapshottersClient::new(channel)
                .max_decoding_message_size(MESSAGE_BYTES_MAX)
                .max_encoding_message_size(MESSAGE_BYTES_MAX);
            let reason = loop {
                let report = self.report();
                match timeout(TIMEOUT, client.exchange(report.clone())).await {
                    Ok(Ok(orders)) => {
                        if !std::mem::take(&mut last_reason).is_empty() {
                            info!("the control plane answers again");
                        }
                        self.handle_answer(report, orders.into_inner());
                    }
                    Ok(Err(status)) => break crate::error_chain(&status),
                    Err(late) => break crate::error_chain(&late),
                }
                sleep(INTERVAL).await;
            };
            // The same reason is logged as a warning only once.
            if reason == last_reason {
                debug!(reason, "the control plane does not answer");
            } else {
                warn!(
                    reason,
                    "the control plane does not answer: continuing with the latest orders"
                );
                last_reason = reason;
            }
            sleep(INTERVAL).await;
        }
        // No control plane is configured.
        std::future::pending().await
    }

    pub(crate) fn report(&self) -> wire::SnapshotterReport {
        wire::SnapshotterReport {
            node: self.options.node.get(),
            process: self.options.process.get(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            memory_bytes: self.options.memory_bytes_max,
            streams: self.changes(),
            store: self.store_name(),
            metrics: self
                .options
                .metrics
                .map_or_else(String::new, |address| address.to_string()),
        }
    }
}
