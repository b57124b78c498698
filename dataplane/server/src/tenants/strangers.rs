//! Bound on the processes that clients start before they have logged in. Only the process of a sleeping tenant can check a password.
//! Guarantees that they take at most a sixteenth of the memory for tenants, and are replaced at a bounded rate. Nobody waits until a flood
//! aims at more tenants than that. A process in which nobody has logged in leaves a mark on its tenant and on the address that has started it,
//! and clients with marks wait for those without. So even then a client waits for [`GRACE`] at most, unless the flood is aimed at the same
//! tenant and has the same address, or always new ones. Against those, the address of the tenant's last login goes first. Leaves to the lobby
//! the number of clients that wait.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tenure_lobby::Network;
use tenure_types::TenantId;
use tokio::sync::{Mutex, oneshot, watch};
use tokio::time::{Instant, sleep_until};

/// Memory for tenants that allows one process in which nobody has logged in and nothing is awake. That takes under 4 MiB.
const BYTES_PER_PERMIT: u64 = 64 << 20;

/// Bounds of the number of permits. The most take a quarter of a core while they are idle.
const PERMITS_MIN: u64 = 32;
const PERMITS_MAX: u64 = 512;

/// Minimum interval between two evictions. Each is followed by a start, which takes about 10 ms of a processor.
const EVICTION_INTERVAL: Duration = Duration::from_millis(40);

/// Time in which such a process is not evicted. A login takes milliseconds.
const GRACE: Duration = Duration::from_secs(2);

/// Number of marks at which those of addresses are forgotten.
const MARKS_MAX: usize = 1 << 16;

/// Permits for the processes of strangers.
#[derive(Debug, Clone)]
pub(crate) struct Strangers {
    state: watch::Sender<State>,
    /// Earliest time of the next eviction. Locked by the process whose turn it is.
    evicts_at: Arc<Mutex<Instant>>,
}

#[derive(Debug, Default)]
struct State {
    /// Number of permits that nobody holds.
    free: u64,
    /// Clients without a permit, in the order of their arrival. Empty unless all permits are held.
    waiting: BTreeMap<u64, ([Party; 2], oneshot::Sender<()>)>,
    next_number: u64,
    /// Time at which each party last had a process without a login.
    marks: BTreeMap<Party, Instant>,
    /// For each tenant, the source that last started a process in which somebody logged in.
    trusted: BTreeMap<Party, Party>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Party {
    Source(Network),
    Tenant(TenantId),
}

/// Permit for one process, until somebody has logged in.
#[derive(Debug)]
pub(crate) struct Probation {
    all: Strangers,
    number: u64,
    /// Parties that get a mark when this is dropped.
    suspects: Option<[Party; 2]>,
    since: Instant,
}

impl Strangers {
    /// Creates the permits of a node whose tenants may hold this much memory together.
    pub(crate) fn new(tenants_bytes_max: u64) -> Self {
        let state = State {
            free: (tenants_bytes_max / BYTES_PER_PERMIT).clamp(PERMITS_MIN, PERMITS_MAX),
            ..State::default()
        };
        Self {
            state: watch::Sender::new(state),
            evicts_at: Arc::new(Mutex::new(Instant::now())),
        }
    }

    /// Waits until a client at this address may start a process of this tenant.
    pub(crate) async fn admit(&self, source: IpAddr, tenant: TenantId) -> Option<Probation> {
        let parties = [Party::Source(source.into()), Party::Tenant(tenant)];
        let ((grant, granted), mut number) = (oneshot::channel(), 0);
        self.state.send_modify(|state| {
            (number, state.next_number) = (state.next_number, state.next_number + 1);
            state.waiting.insert(number, (parties, grant));
            state.grant();
        });
        // Exists before the wait, so that a client that gives up leaves the queue.
        let mut probation = Probation {
            all: self.clone(),
            number,
            suspects: None,
            since: Instant::now(),
        };
        granted.await.ok()?;
        (probation.suspects, probation.since) = (Some(parties), Instant::now());
        Some(probation)
    }
}

impl State {
    /// Gives a free permit to a trusted client, or to the one whose older mark is oldest, then its newer one, and then to the first.
    fn grant(&mut self) {
        if self.free == 0 {
            return;
        }
        let rank = |parties @ [source, tenant]: [Party; 2]| {
            let [one, other] = parties.map(|party| self.marks.get(&party));
            let is_doubted = self.trusted.get(&tenant) != Some(&source);
            (is_doubted, one.min(other), one.max(other))
        };
        let next = self.waiting.iter().min_by_key(|(_, (parties, _))| rank(*parties));
        if let Some((_, grant)) = (next.map(|(number, _)| *number)).and_then(|number| self.waiting.remove(&number)) {
            self.free -= 1;
            let _ = grant.send(());
        }
    }

    fn blame(&mut self, [source, tenant]: [Party; 2]) {
        if self.trusted.get(&tenant) == Some(&source) {
            self.trusted.remove(&tenant);
        }
        if self.marks.len() >= MARKS_MAX {
            self.marks.retain(|party, _| matches!(party, Party::Tenant(_)));
        }
        self.marks.extend([source, tenant].map(|party| (party, Instant::now())));
    }
}

impl Probation {
    /// Returns the permit, because somebody has logged in.
    pub(super) fn pass(mut self) {
        if let Some([source, tenant]) = self.suspects.take() {
            self.all.state.send_modify(|state| {
                // During a flood, a client often logs in to the process that a stranger has started.
                if state.waiting.is_empty() || !state.trusted.contains_key(&tenant) {
                    state.trusted.insert(tenant, source);
                }
            });
        }
    }

    /// Resolves when its process has to make room. The oldest goes first.
    pub(super) async fn overdue(&self) {
        sleep_until(self.since + GRACE).await;
        let (mut evicts_at, mut state) = (self.all.evicts_at.lock().await, self.all.state.subscribe());
        sleep_until(*evicts_at).await;
        let _ = state.wait_for(|state| !state.waiting.is_empty()).await;
        *evicts_at = Instant::now() + EVICTION_INTERVAL;
    }
}

impl Drop for Probation {
    fn drop(&mut self) {
        self.all.state.send_modify(|state| {
            if state.waiting.remove(&self.number).is_none() {
                self.suspects.into_iter().for_each(|parties| state.blame(parties));
                state.free += 1;
                state.grant();
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use futures::future::join_all;
    use futures::{FutureExt, poll};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_client_gets_the_next_permit_although_a_flood_has_its_address_or_its_tenant_or_always_new_addresses() {
        const BLUE: (u32, u64) = (0, 0);
        let floods: [fn(u32) -> (u32, u64); 3] = [
            |number| (BLUE.0, 1 + u64::from(number % 32)),
            |number| (1 + number % 32, u64::from(number % 32)),
            |number| (1 + number, 1 + u64::from(number % 32)),
        ];
        for flood in floods {
            let strangers = Strangers::new(0);
            let admit = |(address, tenant)| {
                Box::pin(strangers.admit(Ipv4Addr::from_bits(address).into(), TenantId::new(tenant)))
            };
            drop(join_all((0..32).map(flood).map(admit)).await);
            let mut held = join_all((32..64).map(flood).map(admit)).await;
            let mut waiting = Vec::from_iter((64..500).map(flood).chain([BLUE]).map(admit));
            for client in &mut waiting {
                assert!(poll!(client).is_pending());
            }
            let evicted = held.pop().flatten().unwrap();
            evicted.overdue().await;
            drop(evicted);
            assert!(waiting.pop().unwrap().now_or_never().is_some());
            drop((waiting, held));
            assert_eq!(strangers.state.borrow().free, 32);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_with_more_memory_has_more_permits_but_replaces_their_processes_no_faster() {
        let strangers = Strangers::new(16 << 30);
        let admit =
            |number| Box::pin(strangers.admit(Ipv4Addr::from_bits(number).into(), TenantId::new(number.into())));
        let held = tokio::time::timeout(GRACE, join_all((0..256).map(admit)))
            .await
            .unwrap();
        let (mut waiting, began) = (admit(256), Instant::now());
        assert!(poll!(&mut waiting).is_pending());
        join_all(held.iter().flatten().map(Probation::overdue)).await;
        assert!(began.elapsed() >= GRACE + 255 * EVICTION_INTERVAL);
    }

    #[tokio::test(start_paused = true)]
    async fn the_address_of_the_last_login_goes_first_until_it_fails_to_log_in() {
        let strangers = Strangers::new(0);
        let admit =
            |address, tenant| Box::pin(strangers.admit(Ipv4Addr::from_bits(address).into(), TenantId::new(tenant)));
        admit(0, 0).await.unwrap().pass();
        drop(admit(1, 0).await);
        for is_trusted in [true, false] {
            let mut held = join_all((100..132).map(|address| admit(address, 1))).await;
            let (mut unmarked, mut known) = (admit(2 + u32::from(is_trusted), 2), admit(0, 0));
            assert!(poll!(&mut unmarked).is_pending() && poll!(&mut known).is_pending());
            held.pop();
            assert_eq!(known.now_or_never().is_some(), is_trusted);
        }
    }
}
