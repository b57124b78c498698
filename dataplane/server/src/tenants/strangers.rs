//! Bound on the processes that clients start before they have logged in. Only the process of a sleeping tenant can check a password.
//! Guarantees that at most [`PROCESSES_MAX`] of them exist. A process in which nobody has logged in leaves a mark on its tenant and on the
//! address that has started it, and clients with marks wait for those without. So a flood delays a client by [`GRACE`] at most, unless it
//! is aimed at the same tenant and has the same address, or always new ones. Against those, the address of the tenant's last login goes
//! first. Leaves to the lobby the number of clients that wait.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use tenure_lobby::Network;
use tenure_types::TenantId;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep_until};

/// Maximum number of processes in which nobody has logged in and nothing is awake.
pub(crate) const PROCESSES_MAX: usize = 32;

/// Time in which such a process is not evicted. A login takes milliseconds.
const GRACE: Duration = Duration::from_secs(2);

/// Number of marks at which those of addresses are forgotten.
const MARKS_MAX: usize = 1 << 16;

/// Permits for the processes of strangers.
#[derive(Debug, Default)]
pub(crate) struct Strangers(watch::Sender<State>);

#[derive(Debug, Default)]
struct State {
    /// Number of permits that are held.
    held: usize,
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
    all: watch::Sender<State>,
    number: u64,
    /// Parties that get a mark when this is dropped.
    suspects: Option<[Party; 2]>,
    since: Instant,
}

impl Strangers {
    /// Waits until a client at this address may start a process of this tenant.
    pub(crate) async fn admit(&self, source: IpAddr, tenant: TenantId) -> Option<Probation> {
        let parties = [Party::Source(source.into()), Party::Tenant(tenant)];
        let ((grant, granted), mut number) = (oneshot::channel(), 0);
        self.0.send_modify(|state| {
            (number, state.next_number) = (state.next_number, state.next_number + 1);
            state.waiting.insert(number, (parties, grant));
            state.grant();
        });
        // Exists before the wait, so that a client that gives up leaves the queue.
        let mut probation = Probation {
            all: self.0.clone(),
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
        if self.held == PROCESSES_MAX {
            return;
        }
        let rank = |parties @ [source, tenant]: [Party; 2]| {
            let [one, other] = parties.map(|party| self.marks.get(&party));
            let is_doubted = self.trusted.get(&tenant) != Some(&source);
            (is_doubted, one.min(other), one.max(other))
        };
        let next = self.waiting.iter().min_by_key(|(_, (parties, _))| rank(*parties));
        if let Some((_, grant)) = (next.map(|(number, _)| *number)).and_then(|number| self.waiting.remove(&number)) {
            self.held += 1;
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
            self.all.send_modify(|state| {
                // During a flood, a client often logs in to the process that a stranger has started.
                if state.waiting.is_empty() || !state.trusted.contains_key(&tenant) {
                    state.trusted.insert(tenant, source);
                }
            });
        }
    }

    /// Resolves when its process has to make room.
    pub(super) async fn overdue(&self) {
        sleep_until(self.since + GRACE).await;
        let _ = self.all.subscribe().wait_for(|state| !state.waiting.is_empty()).await;
    }
}

impl Drop for Probation {
    fn drop(&mut self) {
        self.all.send_modify(|state| {
            if state.waiting.remove(&self.number).is_none() {
                self.suspects.into_iter().for_each(|parties| state.blame(parties));
                state.held -= 1;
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
            let strangers = Strangers::default();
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
            assert_eq!(strangers.0.borrow().held, 0);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_address_of_the_last_login_goes_first_until_it_fails_to_log_in() {
        let strangers = Strangers::default();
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
