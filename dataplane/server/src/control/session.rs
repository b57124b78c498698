//! Sessions with the control plane, one at a time, with any of its processes that answers.
//! Guarantees that the node introduces itself, and then reports at once, after every change and several times per second. Only the first report has
//! the dormant replicas that have not changed. A desired state is on disk before the next message is read. The number of queued messages is limited. When a session ends, another one is started.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use tenure_log::EngineVersion;
use tenure_ownership::Standing;
use tenure_tenant::error_chain;
use tenure_tenant::messages::{Refused, ReplicaReport};
use tenure_types::{BootTime, FailedCheck, Lsn, NodeId, Portion, TenantLoad, WallTime};
use tenure_wire::control_v1::{self as wire, Down, Up, down, up};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::transport::Channel;
use tracing::{debug, info, warn};

use super::fetch::Source;
use super::{Acceptance, Control, DesiredFileError, users_generation};
use crate::generated::nodes_client::NodesClient;
use crate::node::DataNode;
use crate::plugins::PluginReport;

/// Maximum interval between reports. After one second without a report, a node is considered dead.
const REPORT_INTERVAL_MAX: Duration = Duration::from_millis(500);

/// Minimum interval between reports. Changes within it share a report.
const REPORT_INTERVAL_MIN: Duration = Duration::from_millis(10);

/// Rate of reports, up to the maximum interval. A tenant can make them large and frequent, and those of others would then wait in buffers.
const REPORT_BYTES_PER_SECOND: f64 = 2e6;

/// Maximum number of queued messages. The introduction and the first report are sent before the control plane has answered.
const OUTBOX_MAX: usize = 4;

/// Maximum size of a message, in both directions. A desired state has about 2 KiB for each cluster, and up to 512 KiB of users for each tenant.
const MESSAGE_BYTES_MAX: usize = 256 << 20;

/// Pause before another session with the same control plane. Doubles after each session that failed or ended early, because the cause would
/// probably end the next one, too. Another control plane is tried after the minimum, or the node's lease would run out.
const RECONNECT_AFTER_MIN: Duration = Duration::from_millis(100);
const RECONNECT_AFTER_MAX: Duration = Duration::from_secs(2);

/// Duration after which a session counts as successful.
const STABLE_AFTER: Duration = Duration::from_secs(10);

/// Reason for the end of a session.
#[derive(Debug, thiserror::Error)]
pub(super) enum Ended {
    /// The session could not be started.
    #[error("the control plane cannot be reached: {reason}")]
    Unreachable { reason: String },
    /// The control plane has closed the session.
    #[error("the control plane ended the session")]
    ByControlPlane,
    /// The connection has failed.
    #[error("the session broke: {reason}")]
    Broken { reason: String },
    /// The desired state could not be stored, so the control plane must send it again.
    #[error("the desired state cannot be stored")]
    NotStored(#[from] DesiredFileError),
    /// The node needs the whole desired state, which the next session begins with.
    #[error("the control plane sent a change of a desired state that this node doesn't have")]
    OutOfStep,
    /// The same, because of users from the bulletin.
    #[error("the log has newer users than the control plane has sent")]
    NewerUsers,
    /// The same, but the session has brought a newer state. The next one begins at once, so that the node doesn't count as silent again.
    #[error("the log has newer users than the new state from the control plane")]
    Overtaken,
}

impl Control {
    /// Holds sessions with the control plane. Never returns.
    pub(super) async fn connect_all(&self, node: &DataNode, channels: Vec<Channel>) -> Infallible {
        run_sessions(channels, |channel| self.run_session(node, channel)).await
    }

    async fn run_session(&self, node: &DataNode, channel: Channel) -> Ended {
        let (ups, waiting) = mpsc::channel(OUTBOX_MAX);
        let sent = stream::unfold(waiting, async |mut waiting: mpsc::Receiver<Up>| {
            waiting.recv().await.map(|up| (up, waiting))
        });
        let module_channel = channel.clone();
        let mut client = NodesClient::new(channel)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        let receiving = async {
            match client.session(sent).await {
                Ok(answer) => {
                    info!("connected to the control plane");
                    node.set_in_session(true);
                    node.tenants.services.user_changes.connect(Some(module_channel.clone()));
                    self.source.send_replace(Some(Source::ControlPlane(module_channel)));
                    self.receive(node, answer.into_inner(), &ups).await
                }
                Err(status) => Ended::Unreachable {
                    reason: error_chain(&status),
                },
            }
        };
        let mut wanted = self.received.wanted.subscribe();
        let (known, began_with) = (users_generation(&wanted.borrow()), self.generation());
        // Constant changes of users would otherwise end every session before its whole state has arrived.
        self.awaits_state.store(known > 0, Ordering::Relaxed);
        let awaits_state = || self.awaits_state.load(Ordering::Relaxed);
        let ended = tokio::select! {
            _ = wanted.wait_for(|wanted| !awaits_state() && users_generation(wanted) > known) => Ended::NewerUsers,
            ended = receiving => ended,
            () = self.send_reports(node, &ups) => Ended::ByControlPlane,
        };
        self.source.send_replace(None);
        node.set_in_session(false);
        node.tenants.services.user_changes.connect(None);
        (node.tenants).change_platform(|platform| (platform.engines, platform.silent) = (None, BTreeSet::new()));
        node.tenants.set_loads_elsewhere([]);
        if self.is_overtaken(began_with) {
            Ended::Overtaken
        } else {
            ended
        }
    }

    /// Whether the node has a state after this generation, and users from the bulletin that are newer still.
    fn is_overtaken(&self, generation: u64) -> bool {
        self.generation() > generation && users_generation(&self.received.wanted.borrow()) > 0
    }

    /// Sends reports to the control plane until the session ends.
    pub(super) async fn send_reports(&self, node: &DataNode, ups: &mpsc::Sender<Up>) {
        let (mut wanted, mut applied) = (self.received.wanted.subscribe(), self.applied.subscribe());
        let mut refused = self.received.refused.subscribe();
        let needs_whole = refused.borrow().is_some() || users_generation(&wanted.borrow()) > 0;
        let began_with = self.generation();
        let generation = if needs_whole { 0 } else { began_with };
        let (hello, mut is_partial) = (
            self.introduction
                .hello(node.tenants.process.settings.engine_version, generation),
            false,
        );
        if ups.send(up(up::Message::Hello(hello))).await.is_err() {
            return;
        }
        loop {
            // Subscribe before creating the report, so that no change is missed.
            let changed = node.report_changed();
            wanted.mark_unchanged();
            applied.mark_unchanged();
            refused.mark_unchanged();
            let report = self.report(node, is_partial);
            let pause = pause_after(&report);
            // The control plane would take the generation as proof that the node has the users which this session has sent.
            if self.is_overtaken(began_with) || ups.send(up(up::Message::Report(report))).await.is_err() {
                return;
            }
            is_partial = true;
            let sent_at = Instant::now();
            tokio::select! {
                () = changed => {}
                _ = wanted.changed() => {}
                _ = applied.changed() => {}
                _ = refused.changed() => {}
                () = sleep(REPORT_INTERVAL_MAX) => {}
                () = ups.closed() => return,
            }
            sleep_until(sent_at + pause).await;
        }
    }

    /// Processes messages of the control plane until the session ends.
    pub(super) async fn receive<E: std::error::Error>(
        &self,
        node: &DataNode,
        downs: impl Stream<Item = Result<Down, E>>,
        ups: &mpsc::Sender<Up>,
    ) -> Ended {
        let mut downs = pin!(downs);
        while let Some(down) = downs.next().await {
            let message = match down {
                Ok(Down { message }) => message,
                Err(error) => {
                    return Ended::Broken {
                        reason: error_chain(&error),
                    };
                }
            };
            if matches!(message, Some(down::Message::Desired(_) | down::Message::Recall(_))) {
                self.awaits_state.store(false, Ordering::Relaxed);
            }
            match message {
                Some(down::Message::Desired(desired)) => match self.accept(desired).await {
                    Ok(Acceptance::OutOfStep) => return Ended::NewerUsers,
                    Ok(acceptance) => debug!(?acceptance, "received the desired state"),
                    Err(error) => return Ended::NotStored(error),
                },
                Some(down::Message::Change(change)) => match self.accept_change(change).await {
                    Ok(Acceptance::Newer) => {}
                    Ok(Acceptance::Same | Acceptance::Refused | Acceptance::OutOfStep) => return Ended::OutOfStep,
                    Err(error) => return Ended::NotStored(error),
                },
                Some(down::Message::Engines(engines)) => {
                    self.none_is_ready.send_replace(engines.none_is_ready);
                    let silent = engines.nodes.iter().filter(|node| node.is_silent);
                    let silent = silent.map(|node| NodeId::new(node.node)).collect();
                    let reported = (Some(engines_of(&engines)), silent);
                    (node.tenants).change_platform(|platform| (platform.engines, platform.silent) = reported);
                }
                Some(down::Message::Loads(others)) => {
                    node.tenants.set_loads_elsewhere(others.loads.iter().map(load_of))
                }
                // A control plane whose state was refused doesn't know the users.
                Some(down::Message::UsersLease(_)) if self.received.refused.borrow().is_some() => {}
                Some(down::Message::UsersLease(sent_at)) => {
                    self.granted
                        .send_replace(BootTime::from_nanos(sent_at).min(node.tenants.process.clock.boot()));
                }
                Some(down::Message::Recall(_)) => {
                    let stored = self.received.wanted.borrow().as_deref().cloned().unwrap_or_default();
                    info!(
                        generation = stored.generation,
                        "returning the desired state to a recovered control plane"
                    );
                    if ups.send(up(up::Message::Stored(stored))).await.is_err() {
                        break;
                    }
                }
                // A heartbeat, or a message of a later version.
                None => {}
            }
        }
        Ended::ByControlPlane
    }

    fn report(&self, node: &DataNode, is_partial: bool) -> wire::Report {
        let refusal = |refused: &Refused| wire::Refusal {
            stream: refused.stream.map_or(0, tenure_types::StreamId::to_bits),
            cluster: refused.cluster.name.clone(),
            reason: refused.reason.clone(),
            plugin: refused.plugin.clone().unwrap_or_default(),
            tenant: refused.cluster.tenant.get(),
        };
        // Without a cluster, because it concerns the whole state.
        let outdated = self.received.refused.borrow().map(|outdated| wire::Refusal {
            stream: 0,
            cluster: String::new(),
            reason: outdated.to_string(),
            plugin: String::new(),
            tenant: 0,
        });
        let applied = self.applied.borrow();
        let news = node.take_news();
        let (replicas, removed) = if is_partial { news } else { (node.report(), Vec::new()) };
        let troubles = replicas.iter().filter_map(|replica| replica.trouble.as_ref());
        let of_replicas = replicas.iter().filter_map(|replica| replica.failed_check.as_ref());
        wire::Report {
            failed_checks: node
                .failed_probes()
                .iter()
                .chain(of_replicas)
                .map(failed_check)
                .collect(),
            sent_at: node.tenants.process.clock.boot().as_nanos(),
            is_partial,
            removed: removed.into_iter().map(tenure_types::StreamId::to_bits).collect(),
            generation: self.generation(),
            applied_generation: Some(applied.generation),
            forwarded_clients: node.forwarded_clients(),
            replicas: replicas.iter().map(replica).collect(),
            refusals: outdated
                .into_iter()
                .chain(applied.refused.iter().chain(troubles).map(refusal))
                .collect(),
            plugins: node.plugins().iter().map(plugin).collect(),
            loads: node.tenants.loads().iter().map(load).collect(),
        }
    }
}

/// Holds one session after the other, each on the channel that is due first. Never returns.
pub(super) async fn run_sessions<C: Clone, F>(channels: Vec<C>, hold: impl Fn(C) -> F) -> Infallible
where
    F: Future<Output = Ended>,
{
    // Each channel with the time of its next attempt, and the pause after that.
    let first = |channel| (channel, Instant::now(), RECONNECT_AFTER_MIN);
    let mut channels = Vec::from_iter(channels.into_iter().map(first));
    let mut last_reason = String::new();
    while let Some((channel, due, pause)) = channels.iter_mut().min_by_key(|(_, due, _)| *due) {
        sleep_until(*due).await;
        let begun_at = Instant::now();
        let ended = hold(channel.clone()).await;
        if begun_at.elapsed() >= STABLE_AFTER || matches!(ended, Ended::Overtaken) {
            *pause = RECONNECT_AFTER_MIN;
        }
        (*due, *pause) = (Instant::now() + *pause, (*pause * 2).min(RECONNECT_AFTER_MAX));
        // Log the same reason only once as a warning.
        let reason = error_chain(&ended);
        if reason == last_reason {
            debug!(reason, "no session with the control plane");
        } else {
            warn!(reason, "no session with the control plane");
            last_reason = reason;
        }
        sleep(RECONNECT_AFTER_MIN).await;
    }
    // There are no channels.
    std::future::pending().await
}

/// Returns the minimum interval between a report and the next.
fn pause_after(report: &wire::Report) -> Duration {
    let seconds = prost::Message::encoded_len(report) as f64 / REPORT_BYTES_PER_SECOND;
    Duration::from_secs_f64(seconds).clamp(REPORT_INTERVAL_MIN, REPORT_INTERVAL_MAX)
}

fn up(message: up::Message) -> Up {
    Up { message: Some(message) }
}

fn engines_of(engines: &wire::Engines) -> BTreeMap<NodeId, EngineVersion> {
    let engine = |node: &wire::NodeEngine| {
        // Versions beyond the maximum are in any case newer than that of this node.
        let version = u16::try_from(node.engine_version).unwrap_or(u16::MAX);
        (NodeId::new(node.node), EngineVersion::new(version))
    };
    engines.nodes.iter().map(engine).collect()
}

fn failed_check(failed: &FailedCheck) -> wire::FailedCheck {
    let (check, target) = failed.check.to_parts();
    wire::FailedCheck {
        check: check.to_owned(),
        target,
        reason: failed.reason.clone(),
    }
}

fn load(load: &TenantLoad) -> wire::TenantLoad {
    wire::TenantLoad {
        tenant: load.tenant,
        connections: load.connections,
        requests_per_second: load.requests_per_second,
        log_bytes_per_second: load.log_bytes_per_second,
    }
}

fn load_of(load: &wire::TenantLoad) -> TenantLoad {
    TenantLoad {
        tenant: load.tenant,
        connections: load.connections,
        requests_per_second: load.requests_per_second,
        log_bytes_per_second: load.log_bytes_per_second,
    }
}

fn replica(report: &ReplicaReport) -> wire::ReplicaReport {
    wire::ReplicaReport {
        stream: report.stream.to_bits(),
        standing: i32::from(if report.is_waking {
            wire::Standing::Waking
        } else {
            standing(report.standing)
        }),
        incarnation: report.incarnation.get(),
        epoch: report.epoch.get(),
        lsn: report.lsn.map_or(0, Lsn::get),
        keys: report.keys,
        memory_bytes: report.memory_bytes,
        clients: report.clients,
        outdated: report.standing == Standing::Outdated,
        loading: report.loading.map(|loading| wire::Loading {
            loaded_bytes: loading.loaded_bytes,
            total_bytes: loading.total_bytes,
        }),
        slots_crossed_at_millis: report.slots_crossed_at.map_or(0, WallTime::as_unix_millis),
        access_digest: report.access_digest,
        requested_bytes: report.requested_bytes,
        limit_bytes: report.limit_bytes.unwrap_or(0),
        portions: (report.portions.iter())
            .map(|&Portion { bytes, bytes_max }| wire::Portion { bytes, bytes_max })
            .collect(),
        snapshot_due_at_millis: report.snapshot_due_at.map_or(0, WallTime::as_unix_millis),
    }
}

fn plugin(report: &PluginReport) -> wire::PluginReport {
    wire::PluginReport {
        tenant: report.cluster.tenant.get(),
        cluster: report.cluster.name.clone(),
        name: report.name.clone(),
        sha256: report.sha256.to_vec().into(),
        quarantined: report.quarantined.clone(),
    }
}

fn standing(standing: Standing) -> wire::Standing {
    match standing {
        // Older versions of the control plane don't know `Outdated`. For them it is enough that the replica hasn't caught up.
        Standing::Loading | Standing::Outdated => wire::Standing::Loading,
        Standing::Primary => wire::Standing::Primary,
        Standing::Replica => wire::Standing::Replica,
        Standing::Lapsed => wire::Standing::Lapsed,
        Standing::Broken => wire::Standing::Broken,
        Standing::Sealed => wire::Standing::Sealed,
        Standing::Asleep => wire::Standing::Asleep,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_reports_are_rare_but_often_enough_for_a_node_to_count_as_alive() {
        let pauses = [0, 200_000, 10_000_000].map(|bytes| {
            let mut report = wire::Report::default();
            report.refusals.push(wire::Refusal::default());
            report.refusals[0].reason = "x".repeat(bytes);
            pause_after(&report).as_millis()
        });
        assert_eq!(pauses, [10, 100, 500]);
    }
}
