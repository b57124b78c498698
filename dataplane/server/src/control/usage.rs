//! Reports of usage: collects the meters, and sends the totals that have changed to the control plane.
//! Guarantees that totals which it has not confirmed are on the node's disk, from where the next process sends them. So a crash loses at
//! most the last second, and a call in flight. While the control plane keeps up, nothing is written.
//!
//! ```text
//! <folder>/usage   crc32c of the content (4, little-endian), content: a `UsageReport` of `api/wire`
//! ```

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{fs, io};

use prost::Message;
use tenure_wire::control_v1::{UsageReport, UsageTotal};
use tokio::sync::{Mutex, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, error, warn};

use super::Control;
use super::desired_file::write;
use super::fetch::Source;
use super::ledger::Ledger;
use crate::generated::nodes_client::NodesClient;
use crate::tenants::Tenants;

/// Interval between collections.
const INTERVAL: Duration = Duration::from_millis(250);

/// Minimum interval between writes of the file.
const SAVE_INTERVAL: Duration = Duration::from_millis(750);

/// Maximum number of totals in a call. Each is a statement in a transaction for which failovers may have to wait.
const TOTALS_OF_CALL_MAX: usize = 200;

/// Timeout of a call, and of the last one of a process.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const LAST_CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Minimum pause after a call, as a multiple of its duration. When the database is slow, all nodes call less often.
pub(super) const PAUSE_FACTOR: u32 = 10;
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Usage on its way to the control plane.
#[derive(Debug)]
pub(super) struct Usage {
    /// Locked for a whole round, until its file is written.
    state: Arc<Mutex<State>>,
    /// Number of totals that the control plane has not confirmed in time.
    pub(super) backlog: Arc<AtomicUsize>,
}

#[derive(Debug)]
struct State {
    ledger: Ledger,
    path: PathBuf,
    /// Totals in the file.
    saved: Vec<UsageTotal>,
    next_call: Instant,
    next_save: Instant,
    source: watch::Receiver<Option<Source>>,
    /// Whether the last attempt to write the file has failed.
    is_disk_failing: bool,
}

impl Usage {
    /// Reads what an earlier process has left in this folder. A damaged file is logged and ignored.
    pub(super) fn open(folder: &Path, source: watch::Receiver<Option<Source>>) -> Self {
        let path = folder.join("usage");
        let saved = read(&path).unwrap_or_else(|error| {
            error!(path = %path.display(), %error, "could not read the usage that an earlier process has left, it is lost");
            Vec::new()
        });
        let state = State {
            ledger: Ledger::of(saved.clone()),
            path,
            saved,
            next_call: Instant::now(),
            next_save: Instant::now(),
            source,
            is_disk_failing: false,
        };
        Self {
            state: Arc::new(Mutex::new(state)),
            backlog: Arc::default(),
        }
    }
}

impl Control {
    /// Reports usage. Never returns.
    pub(super) async fn report_all_usage(&self, tenants: &Tenants) -> Infallible {
        loop {
            sleep(INTERVAL).await;
            self.report_usage(tenants, false).await;
        }
    }

    /// Runs one round. `is_last`: whether the process ends afterwards.
    pub(super) async fn report_usage(&self, tenants: &Tenants, is_last: bool) {
        let mut state = Arc::clone(&self.usage.state).lock_owned().await;
        let (now, collected) = (tenants.process.clock.wall(), tenants.collect_usage());
        state.ledger.add(self.introduction.process.get(), now, &collected);
        let source = state.source();
        let mut totals = state.ledger.due(is_last);
        totals.truncate(TOTALS_OF_CALL_MAX);
        let began = Instant::now();
        if let Some(Source::ControlPlane(channel)) = source
            && !totals.is_empty()
            && (is_last || began >= state.next_call)
        {
            let report = UsageReport {
                node: self.introduction.node.get(),
                totals: totals.clone(),
            };
            let mut client = NodesClient::new(channel);
            let deadline = if is_last { LAST_CALL_TIMEOUT } else { CALL_TIMEOUT };
            match timeout(deadline, client.report_usage(report)).await {
                Ok(Ok(_)) => state.ledger.confirm(&totals),
                failed => debug!(?failed, "the control plane has not confirmed usage"),
            }
            state.next_call = Instant::now() + (began.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX);
        }
        let backlog = state.ledger.due(is_last);
        self.usage.backlog.store(backlog.len(), Ordering::Relaxed);
        if backlog != state.saved && (is_last || began >= state.next_save) {
            state.next_save = began + SAVE_INTERVAL;
            // Don't block this thread on a slow disk, because it also handles signals.
            let _ = spawn_blocking(move || state.save(backlog)).await;
        }
    }
}

impl State {
    /// Returns the current session. After the end of one, however short the gap, the next may be with a database from a backup.
    fn source(&mut self) -> Option<Source> {
        let source = self.source.borrow_and_update();
        if source.has_changed() {
            self.ledger.unconfirm();
        }
        source.clone()
    }

    fn save(&mut self, totals: Vec<UsageTotal>) {
        let report = UsageReport { node: 0, totals };
        let (content, new) = (report.encode_to_vec(), self.path.with_extension("new"));
        let bytes = [&crc32c::crc32c(&content).to_le_bytes()[..], &content].concat();
        // The folder is not synced: an older file has lower totals, which do no harm.
        let saved = write(&new, &bytes).and_then(|()| fs::rename(&new, &self.path));
        let was_failing = std::mem::replace(&mut self.is_disk_failing, saved.is_err());
        match saved {
            Ok(()) => self.saved = report.totals,
            Err(_) if was_failing => {}
            Err(error) => warn!(path = %self.path.display(), %error, "could not save usage, a restart would lose it"),
        }
    }
}

fn read(path: &Path) -> io::Result<Vec<UsageTotal>> {
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        bytes => bytes?,
    };
    let checked = bytes.split_first_chunk();
    let checked = checked.filter(|(crc, content)| u32::from_le_bytes(**crc) == crc32c::crc32c(content));
    let (_, content) = checked.ok_or_else(|| io::Error::other("its checksum is wrong"))?;
    Ok(UsageReport::decode(content)?.totals)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(folder: &Path) -> Arc<Mutex<State>> {
        Usage::open(folder, watch::channel(None).1).state
    }

    #[tokio::test]
    async fn confirmed_totals_are_due_again_after_a_change_of_the_session_that_no_round_has_seen() {
        let (folder, source) = (tempfile::tempdir().unwrap(), watch::Sender::new(None));
        let usage = Usage::open(folder.path(), source.subscribe());
        let mut state = usage.state.lock().await;
        let totals = vec![UsageTotal {
            requests: 5,
            ..UsageTotal::default()
        }];
        state.ledger = Ledger::of(totals.clone());
        state.ledger.confirm(&totals);
        state.source();
        assert_eq!(state.ledger.due(false), []);
        source.send_modify(|_| {});
        state.source();
        assert_eq!(state.ledger.due(false), totals);
    }

    #[tokio::test]
    async fn saved_totals_are_due_in_the_next_process_unless_the_file_is_damaged() {
        let folder = tempfile::tempdir().unwrap();
        let due = async || open(folder.path()).lock().await.ledger.due(false);
        let totals = vec![UsageTotal {
            requests: 5,
            ..UsageTotal::default()
        }];
        open(folder.path()).lock().await.save(totals.clone());
        assert_eq!(due().await, totals);
        let path = folder.path().join("usage");
        let mut bytes = fs::read(&path).unwrap();
        *bytes.last_mut().unwrap() ^= 2;
        fs::write(path, bytes).unwrap();
        assert_eq!(due().await, []);
    }
}
