//! Logging to stderr, as text for people or JSON for machines.
//! stdout is reserved for the output of commands. The variable TENURE_LOG selects what is logged, such as `info` or
//! `info,tenure_log_node=debug`. The default is `info`, but only warnings from openraft.
//! A thread logs each kind of line only so often, so that clients can't fill the disk, or hide the lines of other tenants.

use std::cell::RefCell;
use std::collections::HashMap;
use std::env;
use std::io;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use serde::Deserialize;
use tenure_program::failure::{DEFECT, Failure, OrHint};
use tracing::callsite::Identifier;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, fmt};

pub(crate) const FILTER_VARIABLE: &str = "TENURE_LOG";
/// Default filter. openraft logs its whole state at info level, with every vote, and warns of each heartbeat to a machine that is lost.
const FILTER_DEFAULT: &str = "info,openraft=warn,openraft::core::heartbeat=error";

/// Number of lines that one statement may log on one thread within an interval: 50 each second, and all at once if it likes.
const LINES_MAX: u32 = 3000;
const INTERVAL: Duration = Duration::from_secs(60);

/// Format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum LogFormat {
    /// Text for people.
    #[default]
    Text,
    /// JSON, one object per line.
    Json,
}

/// Starts logging for this process. Can be called only once.
pub(crate) fn start(format: LogFormat) -> Result<(), Failure> {
    let filter = filter(env::var(FILTER_VARIABLE).ok().as_deref())?;
    let (lines, registry) = (fmt::layer().with_writer(io::stderr), tracing_subscriber::registry());
    let lines = match format {
        LogFormat::Text => lines.with_ansi(false).boxed(),
        LogFormat::Json => lines.json().flatten_event(true).boxed(),
    };
    let started = registry.with(lines).with(filter).with(RateLimit).try_init();
    started
        .map_err(|error| anyhow!("could not start logging: {error}"))
        .or_hint(DEFECT)
}

/// Drops the lines of a statement beyond [`LINES_MAX`]. Lines for debugging have no limit.
struct RateLimit;

impl<S: Subscriber> Layer<S> for RateLimit {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        thread_local! {
            /// Start of the interval and number of lines in it, for each statement.
            static LINES: RefCell<HashMap<Identifier, (Instant, u32)>> = RefCell::default();
        }
        let count = |lines: &RefCell<HashMap<_, _>>| {
            let (mut lines, now) = (lines.borrow_mut(), Instant::now());
            let (since, count) = lines.entry(event.metadata().callsite()).or_insert((now, 0_u32));
            if now.duration_since(*since) >= INTERVAL {
                (*since, *count) = (now, 0);
            }
            *count = count.saturating_add(1);
            *count <= LINES_MAX
        };
        *event.metadata().level() > Level::INFO || LINES.try_with(count).unwrap_or(true)
    }
}

fn filter(text: Option<&str>) -> Result<Targets, Failure> {
    let text = text.unwrap_or_default();
    // `Targets` would read an empty part as the level `error`.
    let parts = Vec::from_iter(text.split(',').map(str::trim).filter(|part| !part.is_empty()));
    let filter = if parts.is_empty() {
        FILTER_DEFAULT.parse()
    } else {
        parts.join(",").parse()
    };
    filter
        .map_err(|error| anyhow!("{FILTER_VARIABLE}={text:?} is not a filter: {error}"))
        .or_hint(format!(
            "write {FILTER_VARIABLE}=info, or {FILTER_VARIABLE}=info,tenure_log_node=debug"
        ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_filter_is_info_and_only_warnings_from_openraft() {
        for text in [None, Some(""), Some(" ")] {
            let filter = filter(text).unwrap();
            let lowest = |target| {
                [Level::DEBUG, Level::INFO, Level::WARN, Level::ERROR]
                    .into_iter()
                    .find(|level| filter.would_enable(target, level))
            };
            assert_eq!(lowest("tenure_server"), Some(Level::INFO));
            assert_eq!(lowest("openraft::core"), Some(Level::WARN));
            assert_eq!(lowest("openraft::core::heartbeat::worker"), Some(Level::ERROR));
        }
    }

    #[test]
    fn a_flood_of_one_line_is_cut_and_other_lines_are_still_logged() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let subscriber = tracing_subscriber::fmt().with_writer(file.reopen().unwrap()).finish();
        tracing::subscriber::with_default(subscriber.with(RateLimit), || {
            (0..2 * LINES_MAX).for_each(|_| tracing::info!("flood"));
            tracing::info!("other");
        });
        let logged = std::fs::read_to_string(file.path()).unwrap();
        let count = |text| u32::try_from(logged.matches(text).count()).unwrap();
        assert_eq!((count(": flood"), count(": other")), (LINES_MAX, 1));
    }

    #[test]
    fn an_empty_part_of_a_filter_hides_nothing() {
        assert_eq!(filter(Some("debug, ,")).unwrap(), filter(Some("debug")).unwrap());
    }

    #[test]
    fn an_invalid_filter_is_refused() {
        let message = filter(Some("info,tenure=loud")).unwrap_err().to_string();
        assert!(
            message.contains("TENURE_LOG=\"info,tenure=loud\" is not a filter"),
            "{message}"
        );
    }
}
