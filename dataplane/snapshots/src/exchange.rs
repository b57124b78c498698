//! Exchange of reports and orders with the control plane, about once a second.
//! If no control plane answers, `outage` decides what the snapshotter does.

use std::convert::Infallible;
use std::time::Duration;

use tenure_wire::control_v1 as wire;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::transport::Channel;
use tracing::{debug, info, warn};

use crate::generated::snapshotters_client::SnapshottersClient;
use crate::snapshotter::Snapshotter;

/// Interval between exchanges.
const INTERVAL: Duration = Duration::from_secs(1);

/// Pause after an answer with a new generation. More may follow.
const PAUSE_AFTER_NEWS: Duration = Duration::from_millis(100);

/// Timeout of an exchange.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum to which that doubles while exchanges time out: the orders for many shards may be too large for a slow link.
const TIMEOUT_MAX: Duration = Duration::from_secs(40);

/// Maximum size of a message in either direction.
pub(crate) const MESSAGE_BYTES_MAX: usize = 16 << 20;

impl Snapshotter {
    /// Exchanges forever, and switches to the next control plane whenever one does not answer.
    pub(crate) async fn exchange_all(&self, channels: Vec<Channel>) -> Infallible {
        let (mut last_reason, mut within) = (String::new(), TIMEOUT);
        for channel in channels.into_iter().cycle() {
            let mut client = SnapshottersClient::new(channel)
                .max_decoding_message_size(MESSAGE_BYTES_MAX)
                .max_encoding_message_size(MESSAGE_BYTES_MAX);
            let reason = loop {
                let (report, began) = (self.report(), Instant::now());
                let orders = match timeout(within, client.exchange(report.clone())).await {
                    Ok(Ok(orders)) => orders.into_inner(),
                    Ok(Err(status)) => break crate::error_chain(&status),
                    Err(late) => {
                        within = (within * 2).min(TIMEOUT_MAX);
                        break crate::error_chain(&late);
                    }
                };
                within = TIMEOUT;
                if self.outage.is_superseded(&orders) {
                    break "it is from before the recovery of another one".to_owned();
                }
                if !std::mem::take(&mut last_reason).is_empty() {
                    info!("the control plane answers again");
                }
                let is_news = orders.generation != report.generation;
                self.handle_answer(report, orders);
                sleep_until(if is_news {
                    Instant::now() + PAUSE_AFTER_NEWS
                } else {
                    began + INTERVAL
                })
                .await;
            };
            self.remove_nothing();
            // The same reason is logged as a warning only once.
            if reason == last_reason {
                debug!(reason, "the control plane does not answer");
            } else {
                warn!(
                    reason,
                    "the control plane does not answer: continuing with the latest orders, but removing nothing"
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
            generation: self.outage.generation(),
            orders_number: self.orders.borrow().number,
            store: self.store_name(),
            metrics: self
                .options
                .metrics
                .map_or_else(String::new, |address| address.to_string()),
        }
    }
}
