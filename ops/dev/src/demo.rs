//! `tenure demo`: clients write numbered keys while processes are killed, and every acknowledged key is looked for.
//! Tenure and Redis get the same load, the same faults at the same time, and the same checks. Only what is observed is reported. Uses free
//! ports and a temporary folder, so it can run beside `tenure dev`. No process outlives it.

mod load;
mod redis;
mod report;
mod screen;
mod tenure;

use std::convert::Infallible;
use std::path::PathBuf;
use std::time::Duration;
use std::{future, io};

use anyhow::{Context, anyhow, ensure};
use clap::{Args, value_parser};
use rustix::process::Signal;
use serde::Serialize;
use tenure_cli::output::Output;
use tenure_probe::{Connection, Moment};
use tenure_program::failure::{DEFECT, Failure, OrHint};
use tenure_program::runtime;
use tenure_program::stop_signals::StopSignals;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};

use self::load::Tally;
use self::redis::Redis;
use self::report::{Report, Side, Trial};
use self::screen::Screen;
use self::tenure::Tenure;
use super::folder::Folder;

/// Timeout of each wait for a state. Long, because the machine may be busy.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const FRAME_INTERVAL: Duration = Duration::from_millis(100);

#[expect(missing_docs, reason = "clap would show them in the help")]
#[derive(Args)]
pub struct Arguments {
    /// Minimum time from one fault to the next, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 15, value_parser = value_parser!(u64).range(1..=60))]
    interval: u64,
    /// Program to compare with. Default: redis-server or else valkey-server, if one is on the PATH.
    #[arg(long, value_name = "FILE")]
    redis_server: Option<PathBuf>,
    /// Run only Tenure.
    #[arg(long, conflicts_with_all = ["redis_server", "redis_flags"])]
    no_redis: bool,
    /// Output format.
    #[arg(long, short, value_enum, default_value_t)]
    output: Output,
    /// Flags for both servers of Redis, such as `-- --appendonly yes`. Without them, it has its default settings.
    #[arg(last = true, value_name = "REDIS_FLAGS")]
    redis_flags: Vec<String>,
}

/// Processes that are killed together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Fault {
    Primary,
    LogLeader,
    Everything,
}

/// Database under test.
trait Subject {
    /// Waits until every process runs, and the replica follows the primary.
    async fn wait_until_whole(&self) -> anyhow::Result<()>;

    /// Kills processes with SIGKILL, and returns their names. Returns `None` if the database has no such process.
    async fn kill(&self, fault: Fault) -> anyhow::Result<Option<String>>;

    /// Starts the processes that don't run, with the files that they have left.
    fn restart(&mut self) -> anyhow::Result<()>;
}

/// Way of an application to the primary.
trait Route {
    async fn connect(&self) -> io::Result<Connection>;
}

impl Fault {
    const ALL: [Self; 3] = [Self::Primary, Self::LogLeader, Self::Everything];

    fn text(self) -> &'static str {
        match self {
            Self::Primary => "the primary",
            Self::LogLeader => "the log's leader",
            Self::Everything => "everything",
        }
    }
}

/// Runs `tenure demo`.
pub fn run(arguments: &Arguments) -> Result<(), Failure> {
    let program = redis::Program::find(arguments)?;
    let folder = Folder::open(None)?;
    let runtime = runtime::start()?;
    let (report, end) = runtime.block_on(async {
        let mut stop = StopSignals::listen()?;
        // Ctrl-\ and Ctrl-Z would leave the terminal on its alternate screen, and a suspended demo would count its own pause.
        let listen = |key: Signal| signal(SignalKind::from_raw(key.as_raw())).or_hint(DEFECT);
        let (mut quit, mut suspend) = (listen(Signal::QUIT)?, listen(Signal::TSTP)?);
        tokio::select! {
            report = Box::pin(compare(&folder, program, arguments)) => return report,
            () = stop.next() => {}
            _ = quit.recv() => {}
            _ = suspend.recv() => {}
        }
        Err(Failure::new(
            anyhow!("stopped before the end"),
            "the demo takes about a minute",
        ))
    })?;
    arguments
        .output
        .show(&report.document(end), || report.conclusion(end))?;
    report.verdict().map_err(|error| {
        let hint = format!("please report this, with the files in {}", folder.keep().display());
        Failure::new(error, hint)
    })
}

/// Starts both databases, and runs all faults. Returns the report with the end of the load. All processes are killed on return.
async fn compare(
    folder: &Folder,
    program: Option<redis::Program>,
    arguments: &Arguments,
) -> Result<(Report, Moment), Failure> {
    super::say("starting three log nodes, three data nodes, a control plane and a snapshotter");
    let (mut tenure, url) = Tenure::start(folder).await?;
    let mut redis = None;
    if let Some(program) = program {
        super::say(&format!("starting {}: a primary, a replica and Sentinel", program.name));
        redis = Some(Redis::start(program, folder).await?);
    }
    let interval = Duration::from_secs(arguments.interval);
    let warm_up = interval / 2;
    let report = Report {
        start: Moment::now(),
        planned: warm_up + 3 * interval,
        tenure: Side::new("Tenure"),
        redis: redis.as_ref().map(|redis| Side::new(&redis.program.name)),
        redis_flags: arguments.redis_flags.clone(),
    };
    let sentinel = redis.as_ref().map(Redis::route);
    let screen = Screen::open(arguments.output);
    let faults = async {
        sleep(warm_up).await;
        for fault in Fault::ALL {
            let theirs = async {
                if let Some((redis, side)) = redis.as_mut().zip(report.redis.as_ref()) {
                    suffer(redis, side, fault, &screen).await;
                }
            };
            tokio::join!(
                suffer(&mut tenure, &report.tenure, fault, &screen),
                theirs,
                sleep(interval)
            );
            // Keys that were written since the restart must be there, too.
            futures::future::join_all(report.sides().map(|side| side.attempt(recount(&side.tally)))).await;
        }
    };
    let their_load = async {
        match sentinel.as_ref().zip(report.redis.as_ref()) {
            Some((sentinel, side)) => load::run(sentinel, &side.tally).await,
            None => future::pending().await,
        }
    };
    tokio::select! {
        () = faults => {}
        never = load::run(&url, &report.tenure.tally) => match never {},
        never = their_load => match never {},
        never = show(&report, &screen) => match never {},
    }
    Ok((report, Moment::now()))
}

/// Injects a fault, and repairs it. A failure is noted, and ends the faults of this side.
async fn suffer(subject: &mut impl Subject, side: &Side, fault: Fault, screen: &Screen) {
    let steps = async {
        subject
            .wait_until_whole()
            .await
            .with_context(|| format!("could not kill {}", fault.text()))?;
        let (at, lost_before) = (Moment::now(), side.tally.count.get().lost());
        let killed = subject.kill(fault).await?;
        side.trials.borrow_mut().push(Trial {
            fault,
            at,
            lost_before,
            killed: killed.clone(),
        });
        let Some(killed) = killed else { return Ok(()) };
        screen.tell(format!("{}: killed {killed}", side.name));
        let dead = Moment::now();
        let has_resumed = async || {
            let times = side.tally.ledger.times_if_sent_since(dead);
            ensure!(!times.is_empty(), "no write is acknowledged");
            Ok(())
        };
        // The other processes have to take over by themselves, if there are any.
        if fault != Fault::Everything {
            until(&has_resumed).await?;
        }
        subject.restart()?;
        until(&has_resumed).await?;
        subject.wait_until_whole().await?;
        screen.tell(format!("{}: restarted {killed}", side.name));
        Ok(())
    };
    side.attempt(steps).await;
}

/// Waits for a count that begins after now.
async fn recount(tally: &Tally) -> anyhow::Result<()> {
    let now = Moment::now();
    until(async || {
        ensure!(tally.counted_at.get() > Some(now), "the keys can't be read");
        Ok(())
    })
    .await
}

async fn show(report: &Report, screen: &Screen) -> Infallible {
    loop {
        screen.draw(|| report.figures(Moment::now()));
        sleep(FRAME_INTERVAL).await;
    }
}

/// Repeats a check until it succeeds. After the timeout, returns its last error.
async fn until<T>(check: impl AsyncFn() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let mut last = anyhow!("there is no answer");
    let repeated = async {
        loop {
            match check().await {
                Ok(found) => return found,
                Err(error) => last = error,
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    let found = timeout(TIMEOUT, repeated).await;
    found.map_err(|_| last.context(format!("gave up after {} s", TIMEOUT.as_secs())))
}
