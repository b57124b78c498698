//! Concurrent scrapes of all processes of the platform.
//! No scrape takes longer than [`RESPONSE_TIMEOUT`], and a process that does not respond stays in the list. While the
//! control plane does not respond, its last list is used. The API token is sent only to the control plane.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, mem, thread};

use anyhow::{Context, anyhow, bail};
use tenure_admin::{ScrapeTarget, calls};
use tenure_program::failure::{DEFECT, Failure, OrHint};
use tenure_program::machine_clock::MachineClock;
use tenure_program::printable::printable;
use tenure_types::Clock;

use super::samples;
use super::view::{Process, View};
use crate::api_client::{ApiClient, MetricsPorts};

/// Timeout of a scrape. A data node responds after a second if one of its threads is busy.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of threads that scrape. If there are more processes, each thread scrapes several in sequence.
const THREADS_MAX: usize = 128;
/// Maximum size of a response. A thousand shards have less than 32 MiB of text.
const BODY_BYTES_MAX: u64 = 64 << 20;

/// Scraper for all processes of the platform.
pub(super) struct Scraper {
    control: ApiClient,
    ports: MetricsPorts,
    metrics_token: Option<String>,
    targets: Vec<ScrapeTarget>,
    /// Last scrape of each address.
    scrapes: BTreeMap<String, Scrape>,
}

/// Time of a scrape, and its text.
type Scrape = (Instant, String);

impl Scraper {
    /// Creates a scraper, with the list of processes from the control plane.
    pub(super) fn new(control: ApiClient, metrics_token_file: Option<&Path>) -> Result<Self, Failure> {
        Ok(Self {
            targets: control.send(calls::scrape_targets())?,
            ports: control.metrics_ports(),
            control: control.with_timeout(RESPONSE_TIMEOUT),
            metrics_token: metrics_token_file.map(read_token).transpose()?,
            scrapes: BTreeMap::new(),
        })
    }

    /// Scrapes all processes once. Rates are those since the previous scrape.
    pub(super) fn scrape(&mut self) -> View {
        let targets = mem::take(&mut self.targets);
        let scrape = |target| (target, self.scrape_one(target));
        let (answers, listed) = thread::scope(|scope| {
            let listing = scope.spawn(|| self.control.send(calls::scrape_targets()));
            let parts = targets.chunks(targets.len().div_ceil(THREADS_MAX).max(1));
            let threads = parts.map(|part| scope.spawn(move || part.iter().map(scrape).collect::<Vec<_>>()));
            let threads: Vec<_> = threads.collect();
            let answers = threads.into_iter().flat_map(|thread| thread.join().unwrap_or_default());
            (answers.collect::<Vec<_>>(), listing.join())
        });
        let processes = answers.iter().map(|(target, answer)| self.process(target, answer));
        let mut view = View::new(&processes.collect::<Vec<_>>(), MachineClock.wall());
        for (target, answer) in answers {
            if let Ok(scrape) = answer {
                self.scrapes.insert(address(target).to_owned(), scrape);
            }
        }
        let listed = listed.unwrap_or_else(|_| Err(Failure::new(anyhow!("a thread panicked"), DEFECT)));
        self.targets = match listed {
            Ok(listed) => with_log_nodes(listed, targets),
            Err(failure) => {
                let problem = format!("the list of processes may be out of date: {}", failure.message());
                view.problems.push(printable(&problem));
                targets
            }
        };
        view
    }

    fn process<'a>(&'a self, target: &'a ScrapeTarget, answer: &'a Result<Scrape, String>) -> Process<'a> {
        let label = |name| target.labels.get(name).map_or("", String::as_str);
        let read = |(at, text): &'a Scrape| {
            let before = self.scrapes.get(address(target));
            let before = before.map(|(then, text)| (text.as_str(), at.duration_since(*then).as_secs_f64()));
            samples::read(label("instance"), text, before)
        };
        Process {
            name: label("instance"),
            component: label("component"),
            zone: label("zone"),
            scrape: answer.as_ref().map(read).map_err(String::as_str),
        }
    }

    /// Scrapes one process. The error is the reason why it does not respond.
    fn scrape_one(&self, target: &ScrapeTarget) -> Result<Scrape, String> {
        let address = address(target);
        match self.get(address, target.token()) {
            Ok((200, text)) => Ok((Instant::now(), text)),
            Ok((401, _)) => Err(format!("{address} needs a token: set --metrics-token-file")),
            Ok((status, _)) => Err(format!("{address} responds with status {status}")),
            Err(error) => Err(format!("{address}: {error}")),
        }
    }

    /// Returns the status and the body of a response.
    fn get(&self, address: &str, token: Option<&str>) -> anyhow::Result<(u16, String)> {
        let token = self.metrics_token.as_deref().or(token);
        let mut answer = match self.ports.get(address, token, RESPONSE_TIMEOUT) {
            Err(ureq::Error::Timeout(_)) => bail!("no response in {RESPONSE_TIMEOUT:?}"),
            Err(ureq::Error::Io(error)) => return Err(error.into()),
            answer => answer?,
        };
        let status = answer.status().as_u16();
        let body = answer.body_mut().with_config().limit(BODY_BYTES_MAX);
        Ok((status, body.read_to_string()?))
    }
}

/// Adds the known log nodes to a list without any: a control plane that was started while the whole log was down does not list them.
fn with_log_nodes(mut listed: Vec<ScrapeTarget>, known: Vec<ScrapeTarget>) -> Vec<ScrapeTarget> {
    let is_log = |target: &ScrapeTarget| {
        target
            .labels
            .get("component")
            .is_some_and(|component| component == "log")
    };
    if !listed.iter().any(is_log) {
        listed.extend(known.into_iter().filter(is_log));
    }
    listed
}

fn address(target: &ScrapeTarget) -> &str {
    target.targets.first().map_or("", String::as_str)
}

/// Reads a token from a file with one line.
fn read_token(path: &Path) -> Result<String, Failure> {
    let text = fs::read_to_string(path).with_context(|| format!("could not read {}", path.display()));
    let text = text.or_hint("the file must have one line: the token")?;
    Ok(text.trim().to_owned())
}
