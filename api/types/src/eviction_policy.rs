//! Eviction policies, by the names that `maxmemory-policy` accepts.
//! The engine implements how each policy chooses a key.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Policy by which a shard frees memory when its limit is reached. Serialized as its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub enum EvictionPolicy {
    /// Refuses writes that need memory. The default, because it never drops data.
    #[default]
    NoEviction,
    /// Evicts the least recently used key.
    AllKeysLru,
    /// Evicts the least recently used key among those with an expiry.
    VolatileLru,
    /// Evicts the least frequently used key.
    AllKeysLfu,
    /// Evicts the least frequently used key among those with an expiry.
    VolatileLfu,
    /// Evicts a random key.
    AllKeysRandom,
    /// Evicts a random key among those with an expiry.
    VolatileRandom,
    /// Evicts the key with the shortest remaining time to live.
    VolatileTtl,
    /// Evicts by S3-FIFO: new keys enter a small queue of their own, so keys that are used only once are evicted early.
    AllKeysS3Fifo,
    /// Evicts by S3-FIFO among keys with an expiry.
    VolatileS3Fifo,
    /// Evicts by SIEVE: a hand moves through the keys in order of age and evicts the first one not used since its last pass.
    AllKeysSieve,
    /// Evicts by SIEVE among keys with an expiry.
    VolatileSieve,
    /// Evicts by Greedy-Dual-Size-Frequency: prefers keys with few uses per byte of memory.
    AllKeysGdsf,
    /// Evicts by Greedy-Dual-Size-Frequency among keys with an expiry.
    VolatileGdsf,
}

/// Error for a name that is not an eviction policy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("there is no eviction policy {0:?}: expected {expected}", expected = EvictionPolicy::ONE_OF)]
pub struct ParseEvictionPolicyError(String);

impl EvictionPolicy {
    /// List of all policy names, for error messages that say what was expected.
    pub const ONE_OF: &str = "one of noeviction, allkeys-lru, volatile-lru, allkeys-lfu, volatile-lfu, allkeys-random, volatile-random, \
                             volatile-ttl, allkeys-s3fifo, volatile-s3fifo, allkeys-sieve, volatile-sieve, allkeys-gdsf, volatile-gdsf";

    /// All policies, in the order in which the documentation lists them.
    pub const ALL: [Self; 14] = [
        Self::NoEviction,
        Self::AllKeysLru,
        Self::VolatileLru,
        Self::AllKeysLfu,
        Self::VolatileLfu,
        Self::AllKeysRandom,
        Self::VolatileRandom,
        Self::VolatileTtl,
        Self::AllKeysS3Fifo,
        Self::VolatileS3Fifo,
        Self::AllKeysSieve,
        Self::VolatileSieve,
        Self::AllKeysGdsf,
        Self::VolatileGdsf,
    ];

    /// Returns the name of the policy, as `CONFIG GET maxmemory-policy` does.
    pub const fn name(self) -> &'static str {
        match self {
            Self::NoEviction => "noeviction",
            Self::AllKeysLru => "allkeys-lru",
            Self::VolatileLru => "volatile-lru",
            Self::AllKeysLfu => "allkeys-lfu",
            Self::VolatileLfu => "volatile-lfu",
            Self::AllKeysRandom => "allkeys-random",
            Self::VolatileRandom => "volatile-random",
            Self::VolatileTtl => "volatile-ttl",
            Self::AllKeysS3Fifo => "allkeys-s3fifo",
            Self::VolatileS3Fifo => "volatile-s3fifo",
            Self::AllKeysSieve => "allkeys-sieve",
            Self::VolatileSieve => "volatile-sieve",
            Self::AllKeysGdsf => "allkeys-gdsf",
            Self::VolatileGdsf => "volatile-gdsf",
        }
    }

    /// Returns whether the policy evicts only keys with an expiry.
    pub fn is_volatile(self) -> bool {
        self.name().starts_with("volatile-")
    }

    /// Whether every key can be evicted, so that a full shard refuses no write.
    pub fn evicts_all(self) -> bool {
        self.name().starts_with("allkeys-")
    }
}

impl FromStr for EvictionPolicy {
    type Err = ParseEvictionPolicyError;

    /// Finds a policy by its name, ignoring case.
    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let mut all = Self::ALL.into_iter();
        all.find(|policy| policy.name().eq_ignore_ascii_case(name))
            .ok_or_else(|| ParseEvictionPolicyError(name.to_owned()))
    }
}

impl TryFrom<String> for EvictionPolicy {
    type Error = ParseEvictionPolicyError;

    fn try_from(name: String) -> Result<Self, Self::Error> {
        name.parse()
    }
}

impl From<EvictionPolicy> for String {
    fn from(policy: EvictionPolicy) -> Self {
        policy.name().to_owned()
    }
}

impl fmt::Display for EvictionPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_policy_is_found_by_its_name_in_any_case() {
        for policy in EvictionPolicy::ALL {
            assert_eq!(policy.name().parse(), Ok(policy));
            assert_eq!(policy.name().to_uppercase().parse(), Ok(policy));
        }
        assert_eq!(
            EvictionPolicy::ONE_OF,
            format!("one of {}", EvictionPolicy::ALL.map(EvictionPolicy::name).join(", "))
        );
        let error = "allkeys-lre"
            .parse::<EvictionPolicy>()
            .map_err(|error| error.to_string());
        assert!(error.is_err_and(|error| {
            error.starts_with("there is no eviction policy \"allkeys-lre\": expected one of noeviction, ")
        }));
    }
}
