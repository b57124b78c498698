//! Rate limits for requests, changes, new shards and failed logins.
//! Memory is bounded, whatever the number of keys and addresses. The clock is passed in. Each control plane counts for
//! itself, so several together allow more.

use std::fmt;
use std::hash::Hash;
use std::net::IpAddr;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use governor::clock::Clock as GovernorClock;
use governor::middleware::NoOpMiddleware;
use governor::state::keyed::DashMapStateStore;
use governor::{Quota, RateLimiter};
use tenure_control_model::{ApiKey, ApiKeyId, Role, TenantKey};
use tenure_lobby::Network;
use tenure_types::{BootTime, Clock};

use super::{ApiError, Code, Request};
use crate::show::NO_KEY;

/// Burst of failed logins per network. One more is allowed each second.
const FAILED_LOGINS: NonZeroU32 = NonZeroU32::new(10).unwrap();

/// Ratio of the request rate limit to the rate limit for changes. Each change leaves rows in the database for 30 days.
const REQUESTS_PER_CHANGE: u32 = 50;

/// Burst of changes, in seconds of the request rate.
const CHANGES_BURST_SECONDS: NonZeroU32 = NonZeroU32::new(10).unwrap();

/// Burst of new shards, which is more than a cluster can have.
const SHARDS_BURST: NonZeroU32 = NonZeroU32::new(10_000).unwrap();

/// Ratio of the rate limit for changes to that for new shards. Each takes a stream number for good, and leaves 500 bytes of usage for 100 days.
const CHANGES_PER_SHARD: u32 = 20;

/// Number of keys or networks from which idle ones are removed from memory.
const ENTRIES_MAX: usize = 10_000;

/// Limits on requests and on failed logins.
pub(crate) struct Limits {
    callers: KeyedLimiter<Account>,
    /// Also by whether they are commands for a cluster: browsing keys must not keep a tenant from a failover.
    changes: KeyedLimiter<(Account, bool)>,
    shards: KeyedLimiter<TenantKey>,
    /// `None`: all networks together that have no entry of their own.
    logins: KeyedLimiter<Option<Network>>,
}

impl Limits {
    /// Returns the limits without any counts.
    pub(crate) fn new(clock: &Arc<dyn Clock>, requests_per_second: u32) -> Self {
        let per_second = NonZeroU32::new(requests_per_second).unwrap_or(NonZeroU32::MIN);
        let one_a_second = Quota::per_second(NonZeroU32::MIN);
        let changes =
            NonZeroU32::new(requests_per_second / REQUESTS_PER_CHANGE).map_or(one_a_second, Quota::per_second);
        let shards = Quota::with_period(changes.replenish_interval() * CHANGES_PER_SHARD).unwrap_or(changes);
        Self {
            changes: KeyedLimiter::new(
                clock,
                changes.allow_burst(per_second.saturating_mul(CHANGES_BURST_SECONDS)),
            ),
            shards: KeyedLimiter::new(clock, shards.allow_burst(SHARDS_BURST)),
            callers: KeyedLimiter::new(clock, Quota::per_second(per_second).allow_burst(per_second)),
            logins: KeyedLimiter::new(clock, one_a_second.allow_burst(FAILED_LOGINS)),
        }
    }

    /// Counts a request.
    pub(crate) fn request(&self, account: Account) -> Result<(), ApiError> {
        let counted = self.callers.count(&account);
        counted.map_err(|wait| too_many(wait, &account.message("requests")))
    }

    /// Counts a request that gets an audit row, even if it is refused. Keys of the platform have no such limit.
    pub(crate) fn change(&self, account: Account, is_for_cluster: bool) -> Result<(), ApiError> {
        let counted = match account.caller {
            Caller::Tenant(_) => self.changes.count(&(account, is_for_cluster)),
            Caller::Platform(_) => Ok(()),
        };
        counted.map_err(|wait| too_many(wait, &account.message("changes")))
    }

    /// Counts shards that are created for this tenant.
    pub(crate) fn new_shards(&self, tenant: TenantKey, count: u16) -> Result<(), ApiError> {
        let counted = NonZeroU32::new(count.into()).map_or(Ok(()), |count| self.shards.count_many(&tenant, count));
        counted.map_err(|wait| too_many(wait, "this tenant has created too many shards lately"))
    }

    /// Counts a failed login from this address. Valid keys are still accepted from there.
    pub(crate) fn failed_login(&self, from: Option<IpAddr>) -> Result<(), ApiError> {
        // An attacker may have any number of addresses. When the table is full, new ones share one entry.
        let network = from.filter(|_| self.logins.has_free_entry()).map(Network::from);
        self.logins
            .count(&network)
            .map_err(|wait| too_many(wait, "too many logins from this address failed"))
    }
}

impl fmt::Debug for Limits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Limits").finish_non_exhaustive()
    }
}

/// Unit that limits on concurrent requests apply to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Caller {
    /// All keys of a tenant together, because a tenant can create any number of keys.
    Tenant(TenantKey),
    /// One key of the platform.
    Platform(ApiKeyId),
}

impl Caller {
    /// Returns the caller that a key belongs to.
    pub(crate) fn of(key: &ApiKey) -> Self {
        key.tenant.map_or(Self::Platform(key.id), Self::Tenant)
    }
}

/// Unit that rates and unread responses are counted for. No other key of a tenant can use up those of its admins, who can revoke it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Account {
    caller: Caller,
    pub(crate) class: Class,
}

/// Kind of the requests of a caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Class {
    /// Requests that the role of their key doesn't allow.
    Forbidden,
    /// Requests of keys with a lower role than admin, and changes of users by the clients of a cluster.
    Member,
    /// Requests of keys with the role admin or owner.
    Admin,
}

impl Account {
    /// Returns the account for a request of a key.
    pub(crate) fn of(key: &ApiKey, request: &Request) -> Self {
        let class = match request.permit(key) {
            Err(_) => Class::Forbidden,
            Ok(()) if key.role <= Role::Admin && key.id != NO_KEY => Class::Admin,
            Ok(()) => Class::Member,
        };
        let caller = Caller::of(key);
        Self { caller, class }
    }

    fn message(self, what: &str) -> String {
        let forbidden = if self.class == Class::Forbidden {
            "forbidden "
        } else {
            ""
        };
        match self.caller {
            Caller::Tenant(_) => format!("the API keys of this tenant make too many {forbidden}{what} together"),
            Caller::Platform(_) => format!("this API key makes too many {forbidden}{what}"),
        }
    }
}

/// Rate limiter with one count per key.
struct KeyedLimiter<K: Hash + Eq + Clone> {
    limiter: RateLimiter<K, DashMapStateStore<K>, SinceBoot, NoOpMiddleware<Duration>>,
    clock: SinceBoot,
}

impl<K: Hash + Eq + Clone> KeyedLimiter<K> {
    fn new(clock: &Arc<dyn Clock>, quota: Quota) -> Self {
        let clock = SinceBoot(Arc::clone(clock));
        Self {
            limiter: RateLimiter::new(quota, DashMapStateStore::default(), clock.clone()),
            clock,
        }
    }

    /// Counts an event. `Err` has the time to wait.
    fn count(&self, key: &K) -> Result<(), Duration> {
        self.count_many(key, NonZeroU32::MIN)
    }

    /// Counts all of these events, or none. More than a burst never pass.
    fn count_many(&self, key: &K, count: NonZeroU32) -> Result<(), Duration> {
        if self.limiter.len() >= ENTRIES_MAX {
            self.limiter.retain_recent();
        }
        let counted = self.limiter.check_key_n(key, count).map_err(|_| Duration::MAX)?;
        counted.map_err(|refused| refused.wait_time_from(self.clock.now()))
    }

    fn has_free_entry(&self) -> bool {
        if self.limiter.len() >= ENTRIES_MAX {
            self.limiter.retain_recent();
        }
        self.limiter.len() < ENTRIES_MAX
    }
}

/// Clock of the machine in the form that the limiter needs.
#[derive(Clone)]
struct SinceBoot(Arc<dyn Clock>);

impl GovernorClock for SinceBoot {
    type Instant = Duration;

    fn now(&self) -> Duration {
        self.0.boot().elapsed_since(BootTime::from_nanos(0))
    }
}

/// Returns the error for a caller that may try again after `wait`.
pub(crate) fn too_many(wait: Duration, reason: &str) -> ApiError {
    let seconds = u32::try_from(wait.as_secs()).unwrap_or(u32::MAX).saturating_add(1);
    ApiError {
        retry_after: Some(seconds),
        ..ApiError::new(Code::TooManyRequests, format!("{reason}: wait {seconds} s"))
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv6Addr;

    use tenure_log::ManualClock;
    use tenure_types::WallTime;

    use super::*;

    fn limits(per_second: u32) -> (Arc<ManualClock>, Limits) {
        let clock = Arc::new(ManualClock::new());
        let shared_clock: Arc<dyn Clock> = clock.clone();
        (clock, Limits::new(&shared_clock, per_second))
    }

    #[test]
    fn a_caller_over_its_limit_gets_a_retry_time_and_others_are_not_affected() {
        let key = |id, tenant: Option<u128>| Account {
            class: Class::Member,
            caller: Caller::of(&ApiKey {
                id: ApiKeyId::new(id),
                tenant: tenant.map(TenantKey::new),
                name: "test".to_owned(),
                role: Role::Viewer,
                secret_sha256: [0; 32],
                created_at: WallTime::from_unix_millis(0),
                expires_at: None,
                revoked_at: None,
            }),
        };
        // The keys of a tenant share a limit, and each key of the platform has its own.
        for (busy, same, others) in [
            (key(1, Some(1)), key(2, Some(1)), [key(3, Some(2)), key(4, None)]),
            (key(1, None), key(1, None), [key(2, None), key(3, Some(1))]),
        ] {
            let (clock, limits) = limits(2);
            limits.request(busy).unwrap();
            limits.request(same).unwrap();
            for refused in [busy, same] {
                let refused = limits.request(refused).unwrap_err();
                assert_eq!((refused.code, refused.retry_after), (Code::TooManyRequests, Some(1)));
            }
            for other in others {
                limits.request(other).unwrap();
            }
            clock.advance(Duration::from_secs(1));
            limits.request(same).unwrap();
        }
    }

    #[test]
    fn a_tenant_creates_only_three_shards_a_minute_after_its_burst() {
        let ((clock, limits), [red, blue]) = (limits(50), [1, 2].map(TenantKey::new));
        (0..50).for_each(|_| limits.new_shards(red, 200).unwrap());
        assert_eq!(limits.new_shards(red, 200).unwrap_err().retry_after, Some(4001));
        limits.new_shards(blue, 200).unwrap();
        clock.advance(Duration::from_secs(4000));
        limits.new_shards(red, 200).unwrap();
    }

    #[test]
    fn memory_is_bounded_however_many_addresses_fail_to_log_in() {
        let (clock, limits) = limits(1);
        let address = |number: u32| Some(IpAddr::V6(Ipv6Addr::from_bits(u128::from(number) << 64)));
        let flood = u32::try_from(ENTRIES_MAX).unwrap() + 100;
        let refused = (0..flood)
            .filter(|number| limits.failed_login(address(*number)).is_err())
            .count();
        assert!(limits.logins.limiter.len() <= ENTRIES_MAX + 1);
        assert!(refused > 0, "networks over the limit share one entry");
        clock.advance(Duration::from_secs(20));
        limits.failed_login(address(flood)).unwrap();
        assert!(limits.logins.limiter.len() < 10, "idle entries are removed");
    }
}
