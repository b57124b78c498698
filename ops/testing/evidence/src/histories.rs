//! Linearizability under faults: clients overwrite, swap, append, count and read for a minute, while nodes of the shard
//! are killed, paused and disconnected. Then the histories are checked.
//! Each round has its own platform. Its result is saved after the check, even if the platform did not recover.
//! `tenure_histories` checks the histories.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tenure_evidence::clients::{Findings, Load};
use tenure_histories::Judge;
use tenure_types::NodeId;
use tokio::time::sleep;

use crate::platform::{Network, Platform};
use crate::results::{Entry, Round};
use crate::scenario::Scenario;
use crate::{Settings, print_progress};

/// Time in which faults are injected. Short enough that the histories of one round can be checked at once.
const ROUND: Duration = Duration::from_secs(60);
/// Number of answered operations after each fault, so that the histories continue between faults.
const ANSWERS: u64 = 200;
/// Timeout of the check for one key.
const CHECK_TIMEOUT: Duration = Duration::from_secs(20);
const MISHAPS_MAX: usize = 3;

/// Records until there are this many minutes.
pub(crate) async fn record(settings: &Settings, minutes: u32) -> Result<()> {
    let minutes = usize::try_from(minutes)?;
    let (scenario, profile) = (Scenario::Histories, settings.profile);
    let mut mishaps = 0;
    loop {
        let done = settings.results.rounds(profile)?.len();
        if done >= minutes {
            return Ok(());
        }
        let seed = rand::random();
        print_progress(&format!(
            "{scenario}: {done} of {minutes} minutes are complete, the next has seed {seed}"
        ));
        let entry = match round(settings, seed).await {
            Ok(round) => {
                print_progress(&format!(
                    "{scenario}: {} operations, {} histories checked, {} not linearizable, {} writes lost, {} timed out, {} failures",
                    round.operations,
                    round.histories,
                    round.illegal.len(),
                    round.lost.len(),
                    round.undecided.len(),
                    round.failures.len()
                ));
                Entry::Round(round)
            }
            Err(error) => {
                print_progress(&format!("{scenario}: {error:#}"));
                mishaps += 1;
                Entry::Mishap(format!("seed {seed}: {error:#}"))
            }
        };
        settings.results.append(scenario, profile, &entry)?;
        ensure!(
            mishaps < MISHAPS_MAX,
            "{mishaps} minutes of {scenario} could not be recorded"
        );
    }
}

async fn round(settings: &Settings, seed: u64) -> Result<Round> {
    let mut platform = Platform::start(settings, Network::Breakable).await?;
    let folder = settings.results.folder().join("histories").join(seed.to_string());
    let judge = Judge {
        within: CHECK_TIMEOUT,
        folder: folder.clone(),
        seed,
    };
    let round = under_faults(&mut platform, &judge).await;
    if !round
        .as_ref()
        .is_ok_and(|round| !round.is_wrong() && round.undecided.is_empty())
    {
        platform.keep_outputs(&folder)?;
        print_progress(&format!("the output of the processes is in {}", folder.display()));
    }
    round
}

/// Runs clients and injects faults. Errors before the clients start are returned; later ones are part of the result.
async fn under_faults(platform: &mut Platform, judge: &Judge) -> Result<Round> {
    platform.wait_until_healthy().await?;
    let begun = Instant::now();
    let load = Load::start(platform.access.endpoints()?, begun, judge.seed);
    let mut faults = BTreeMap::new();
    let failure = inject_faults(platform, &load, judge.seed, begun, &mut faults)
        .await
        .err();
    let findings = load.stop().await?.judge(judge);
    let mut round = summary(judge.seed, faults, findings);
    round.failures.extend(failure.map(|error| format!("{error:#}")));
    Ok(round)
}

/// Injects faults one after another, and counts them in `faults`.
async fn inject_faults(
    platform: &mut Platform,
    load: &Load,
    seed: u64,
    begun: Instant,
    faults: &mut BTreeMap<String, u64>,
) -> Result<()> {
    load.answers(ANSWERS).await?;
    let random = &mut StdRng::seed_from_u64(seed);
    while begun.elapsed() < ROUND {
        let fault = Fault::ALL[random.random_range(0..Fault::ALL.len())];
        let owner = platform.ownership().await?;
        let primary = owner.owner.node;
        let leader = platform.log_leader(None).await?;
        // Open idle connections to the node that may soon be the old primary. Their reads are checked too.
        let witnesses = load.witnesses_at(primary).await?;
        let lasting = owner.lease.as_duration().mul_f64(random.random_range(fault.leases()));
        *faults.entry(fault.to_string()).or_insert(0) += 1;
        fault.begin(platform, primary, leader).await?;
        sleep(lasting).await;
        let asked = witnesses.ask().await;
        let ended = fault.end(platform, primary, leader).await;
        asked.answered().await;
        ended?;
        load.answers(ANSWERS).await?;
    }
    Ok(())
}

fn summary(seed: u64, faults: BTreeMap<String, u64>, findings: Findings) -> Round {
    let sizes = || findings.judged.iter().map(|(_, size)| size);
    Round {
        seed,
        faults,
        operations: sizes().map(|size| size.operations).sum(),
        unknown: sizes().map(|size| size.unknown).sum(),
        histories: sizes().map(|size| size.keys).sum(),
        illegal: findings.illegal,
        lost: findings.lost,
        undecided: findings.undecided,
        failures: findings.impossible,
    }
}

/// Fault to inject.
#[derive(Debug, Clone, Copy)]
enum Fault {
    PrimaryKilled,
    PrimaryStoppedShortly,
    PrimaryStoppedLong,
    PrimaryRequestsHeld,
    PrimaryResponsesHeld,
    LeaderKilled,
    LeaderStopped,
    LeaderSendsHeld,
    LeaderReceivesHeld,
}

impl Fault {
    const ALL: [Self; 9] = [
        Self::PrimaryKilled,
        Self::PrimaryStoppedShortly,
        Self::PrimaryStoppedLong,
        Self::PrimaryRequestsHeld,
        Self::PrimaryResponsesHeld,
        Self::LeaderKilled,
        Self::LeaderStopped,
        Self::LeaderSendsHeld,
        Self::LeaderReceivesHeld,
    ];

    /// Duration of the fault, in lengths of a lease.
    fn leases(self) -> std::ops::Range<f64> {
        match self {
            Self::PrimaryStoppedShortly => 0.1..0.8,
            // Another node owns the shard after 7/6 of a lease, and replies when the previous lease has expired.
            Self::PrimaryStoppedLong => 1.2..3.0,
            Self::PrimaryKilled
            | Self::PrimaryRequestsHeld
            | Self::PrimaryResponsesHeld
            | Self::LeaderKilled
            | Self::LeaderStopped
            | Self::LeaderSendsHeld
            | Self::LeaderReceivesHeld => 0.1..3.0,
        }
    }

    async fn begin(self, platform: &Platform, primary: NodeId, leader: NodeId) -> Result<()> {
        let (data, log) = (&platform.data, &platform.log);
        match self {
            Self::PrimaryKilled => _ = data.kill(primary).await?,
            Self::PrimaryStoppedShortly | Self::PrimaryStoppedLong => data.pause(primary)?,
            Self::PrimaryRequestsHeld => platform.data_links.hold_sent(primary)?,
            Self::PrimaryResponsesHeld => platform.data_links.hold_received(primary)?,
            Self::LeaderKilled => _ = log.kill(leader).await?,
            Self::LeaderStopped => log.pause(leader)?,
            Self::LeaderSendsHeld => platform.log_links.hold_sent(leader)?,
            Self::LeaderReceivesHeld => platform.log_links.hold_received(leader)?,
        }
        Ok(())
    }

    async fn end(self, platform: &mut Platform, primary: NodeId, leader: NodeId) -> Result<()> {
        match self {
            Self::PrimaryKilled => platform.data.restart(primary).await,
            Self::PrimaryStoppedShortly | Self::PrimaryStoppedLong => platform.data.resume(primary),
            Self::PrimaryRequestsHeld | Self::PrimaryResponsesHeld => platform.data_links.heal(primary),
            Self::LeaderKilled => platform.restart_log(leader).await,
            Self::LeaderStopped => platform.log.resume(leader),
            Self::LeaderSendsHeld | Self::LeaderReceivesHeld => platform.log_links.heal(leader),
        }
    }
}

/// Formats the fault for the report.
impl std::fmt::Display for Fault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::PrimaryKilled => "primary: kill -9",
            Self::PrimaryStoppedShortly => "primary: SIGSTOP, shorter than a lease",
            Self::PrimaryStoppedLong => "primary: SIGSTOP, longer than a lease",
            Self::PrimaryRequestsHeld => "primary: its requests to the log are held",
            Self::PrimaryResponsesHeld => "primary: responses of the log are held",
            Self::LeaderKilled => "log leader: kill -9",
            Self::LeaderStopped => "log leader: SIGSTOP",
            Self::LeaderSendsHeld => "log leader: its messages to other nodes are held",
            Self::LeaderReceivesHeld => "log leader: messages of other nodes are held",
        })
    }
}
