//! Metrics of the log nodes, and CPU time and files of the machine.
//! All values are counters, so the difference of two samples is what was used between them.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io};

use anyhow::{Context, Result, ensure};
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, ServerName};
use tenure_devcluster::LogNodes;
use tenure_types::TenantId;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

/// Timeout of a request for metrics. Requests on loopback are much faster.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Thread labels of a log node, by prefix, that are needed for commits. The other threads serve readers, whose CPU time
/// is represented by the burner.
const COMMITTING: [&str; 3] = ["thread=\"tenure\"", "thread=\"groups-", "thread=\"wal"];
/// Maximum number of bytes written by idle nodes, such as votes and commit indexes.
const IDLE_BYTES: f64 = 65_536.0;
/// Unit of /proc/stat on Linux.
const TICKS_PER_SECOND: f64 = 100.0;

/// Reads the metrics of the log nodes and of one tenant.
pub(super) struct Metrics {
    nodes: Vec<SocketAddr>,
    folders: Vec<PathBuf>,
    tls: TlsConnector,
    tenant: TenantId,
}

/// Disk usage of all nodes' journals and group snapshots.
#[derive(Debug, Clone, Copy)]
pub(super) struct Stored {
    written_bytes: f64,
    used_bytes: f64,
    /// Includes snapshots that are being written.
    files_bytes: u64,
}

/// Counters at a point in time.
pub(super) struct Sample {
    at: Instant,
    used: Used,
}

/// Difference of two samples.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Used {
    pub(super) seconds: f64,
    /// Calls of the tenant.
    pub(super) calls: f64,
    /// Total time from the arrival of the calls until they were proposed.
    pub(super) queued_seconds: f64,
    /// Total time from the arrival of the calls until they were applied.
    pub(super) logged_seconds: f64,
    /// Appends of all tenants.
    pub(super) commits: f64,
    /// CPU time of the log nodes' threads that are needed for commits.
    pub(super) processor_seconds: f64,
    /// CPU time of all processes of the machine.
    pub(super) busy_seconds: f64,
}

impl Metrics {
    pub(super) fn new(log: &LogNodes, tenant: TenantId) -> Result<Self> {
        let mut roots = RootCertStore::empty();
        for certificate in CertificateDer::pem_slice_iter(log.authority().certificate_pem().as_bytes()) {
            roots.add(certificate?)?;
        }
        let config = ClientConfig::builder_with_provider(Arc::new(tenure_identity::crypto_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let folders = log.nodes().into_iter().map(|node| log.data_dir(node));
        Ok(Self {
            nodes: log.metrics(),
            folders: folders.collect::<Result<_>>()?,
            tls: TlsConnector::from(Arc::new(config)),
            tenant,
        })
    }

    pub(super) async fn sample(&self) -> Result<Sample> {
        let mut used = Used::default();
        let tenant = format!("tenant_id=\"{}\"", self.tenant.get());
        for node in &self.nodes {
            let text = timeout(RESPONSE_TIMEOUT, self.scrape(*node)).await??;
            let sum = |name: &str, label: &str| sum(&text, name, label);
            // Only the leader proposes, but every node applies all entries.
            used.calls += sum("tenure_log_tenant_calls_total", &tenant);
            used.queued_seconds += sum("tenure_log_tenant_propose_wait_seconds_total", &tenant);
            used.logged_seconds += sum("tenure_log_tenant_commit_seconds_total", &tenant);
            used.commits = used.commits.max(sum("tenure_log_appends_total", ""));
            used.processor_seconds += COMMITTING
                .iter()
                .map(|thread| sum("tenure_thread_cpu_seconds_total", thread))
                .sum::<f64>();
        }
        used.busy_seconds = busy_seconds(&fs::read_to_string("/proc/stat")?)?;
        Ok(Sample {
            at: Instant::now(),
            used,
        })
    }

    /// Returns the current disk usage.
    pub(super) async fn stored(&self) -> Result<Stored> {
        let (mut written_bytes, mut used_bytes) = (0.0, 0.0);
        for node in &self.nodes {
            let text = timeout(RESPONSE_TIMEOUT, self.scrape(*node)).await??;
            written_bytes += sum(&text, "tenure_log_batch_bytes_sum", "");
            used_bytes += sum(&text, "tenure_log_disk_used_bytes", "");
        }
        let files_bytes = self.folders.iter().map(|folder| files_bytes(folder));
        Ok(Stored {
            written_bytes,
            used_bytes,
            files_bytes: files_bytes.sum::<io::Result<_>>()?,
        })
    }

    /// Returns whether each node has purged entries from its journal.
    pub(super) async fn have_all_purged(&self) -> Result<bool> {
        for node in &self.nodes {
            let text = timeout(RESPONSE_TIMEOUT, self.scrape(*node)).await??;
            if sum(&text, "tenure_raft_purged_index", "") == 0.0 {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn scrape(&self, node: SocketAddr) -> Result<String> {
        let stream = TcpStream::connect(node).await?;
        let mut stream = self
            .tls
            .connect(ServerName::IpAddress(node.ip().into()), stream)
            .await?;
        let request = format!("GET /metrics HTTP/1.1\r\nHost: {node}\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await?;
        let mut response = Vec::new();
        stream.read_to_end(&mut response).await?;
        let response = String::from_utf8(response)?;
        ensure!(
            response.starts_with("HTTP/1.1 200"),
            "{node} returned no metrics: {response}"
        );
        Ok(response)
    }
}

impl Stored {
    /// Whether the disks were idle since `before`: hardly any bytes were written, and no file was created or removed.
    pub(super) fn is_unchanged_since(&self, before: &Self) -> bool {
        let written_bytes = self.written_bytes - before.written_bytes;
        written_bytes < IDLE_BYTES
            && (self.used_bytes - before.used_bytes).abs() < IDLE_BYTES
            && self.files_bytes == before.files_bytes
    }
}

impl Sample {
    pub(super) fn since(&self, before: &Self) -> Used {
        let (now, then) = (self.used, before.used);
        Used {
            seconds: (self.at - before.at).as_secs_f64(),
            calls: now.calls - then.calls,
            queued_seconds: now.queued_seconds - then.queued_seconds,
            logged_seconds: now.logged_seconds - then.logged_seconds,
            commits: now.commits - then.commits,
            processor_seconds: now.processor_seconds - then.processor_seconds,
            busy_seconds: now.busy_seconds - then.busy_seconds,
        }
    }
}

/// Returns the total size of all files in a folder. Skips files that are removed meanwhile.
fn files_bytes(folder: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        bytes += match entry.metadata() {
            Ok(file) if file.is_dir() => files_bytes(&entry.path())?,
            Ok(file) => file.len(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            Err(error) => return Err(error),
        };
    }
    Ok(bytes)
}

/// Sums the values of all series with this name and label.
fn sum(text: &str, name: &str, label: &str) -> f64 {
    let series = text.lines().filter(|line| {
        let labels = line.strip_prefix(name);
        labels.is_some_and(|labels| labels.starts_with(['{', ' ']) && labels.contains(label))
    });
    let values = series.filter_map(|line| line.rsplit_once(' ')?.1.parse::<f64>().ok());
    values.sum()
}

/// Returns the busy CPU time: user, nice, system and both kinds of interrupts, without idle time and waits for disks.
fn busy_seconds(stat: &str) -> Result<f64> {
    let line = stat.lines().next().context("/proc/stat is empty")?;
    let ticks: Vec<f64> = line
        .split_whitespace()
        .skip(1)
        .filter_map(|ticks| ticks.parse().ok())
        .collect();
    let busy = [0, 1, 2, 5, 6].map(|index| ticks.get(index).copied().unwrap_or_default());
    Ok(busy.iter().sum::<f64>() / TICKS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_are_summed_by_name_and_label() {
        let text = "# TYPE a counter\na{group=\"0\",tenant=\"1\"} 2\na{group=\"1\",tenant=\"1\"} 3.5\na{tenant=\"11\"} 7\nab 9\na 1";
        assert!((sum(text, "a", "tenant=\"1\"") - 5.5).abs() < 1e-9);
        assert!((sum(text, "ab", "") - 9.0).abs() < 1e-9);
    }

    #[test]
    fn disks_are_idle_when_nothing_is_written_copied_or_purged() {
        let stored = |written_bytes, used_bytes| Stored {
            written_bytes,
            used_bytes,
            files_bytes: 7,
        };
        let before = stored(1e9, 5e8);
        assert!(stored(1e9 + 4096.0, 5e8).is_unchanged_since(&before));
        for busy in [stored(1.1e9, 5e8), stored(1e9, 4e8), stored(1e9, 6e8)] {
            assert!(!busy.is_unchanged_since(&before), "{busy:?}");
        }
        let copies = Stored {
            files_bytes: 8,
            ..before
        };
        assert!(!copies.is_unchanged_since(&before));
    }

    #[test]
    fn idle_and_waiting_processors_are_not_busy() {
        let stat = "cpu  100 10 50 9999 500 3 2 77 0 0\ncpu0 1 1 1";
        assert!((busy_seconds(stat).unwrap() - 1.65).abs() < 1e-9);
    }
}
