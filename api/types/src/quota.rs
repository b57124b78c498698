//! Quotas of a tenant: their names, units and ranges, and the sentence with which each refusal begins.
//! Leaves their values to [`TenantSpec`](crate::TenantSpec), and their enforcement to the control plane and the data nodes.

use std::fmt;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

/// Limit for all clusters of a tenant together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Quota {
    /// Number of clusters.
    Clusters,
    /// Number of primaries and replicas.
    Replicas,
    /// Memory that nodes reserve.
    Memory,
    /// Number of clients that have logged in.
    Connections,
    /// Requests per second.
    Requests,
    /// Bytes per second that requests write to the log.
    LogBytes,
    /// Bytes in the object store.
    StoredBytes,
    /// Number of plugin versions.
    Plugins,
    /// Number of ports, in use or resting.
    Ports,
}

impl Quota {
    /// All quotas.
    pub const ALL: [Self; 9] = [
        Self::Clusters,
        Self::Replicas,
        Self::Memory,
        Self::Connections,
        Self::Requests,
        Self::LogBytes,
        Self::StoredBytes,
        Self::Plugins,
        Self::Ports,
    ];

    /// Values of a quota that counts things. The highest one means no limit.
    pub const NUMBERS: RangeInclusive<u64> = 1..=1_000_000_000;

    /// Values of a quota in bytes. The highest one means no limit.
    pub const BYTES: RangeInclusive<u64> = 1 << 10..=1 << 50;

    /// Returns the quota with this [name](Self::name).
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|quota| quota.name() == name)
    }

    /// Returns the name of its setting.
    pub const fn name(self) -> &'static str {
        self.words().0
    }

    /// Whether its unit is bytes.
    pub const fn is_bytes(self) -> bool {
        matches!(self, Self::Memory | Self::LogBytes | Self::StoredBytes)
    }

    /// Returns the values that it may have.
    pub const fn range(self) -> RangeInclusive<u64> {
        if self.is_bytes() { Self::BYTES } else { Self::NUMBERS }
    }

    /// Returns the value that means no limit.
    pub const fn unlimited(self) -> u64 {
        *self.range().end()
    }

    /// Formats an amount for people.
    pub fn text(self, amount: u64) -> String {
        if self.is_bytes() {
            size(amount)
        } else {
            amount.to_string()
        }
    }

    /// Returns its name, and the words that follow an amount.
    const fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::Clusters => ("clusters_max", "clusters"),
            Self::Replicas => ("replicas_max", "primaries and replicas"),
            Self::Memory => ("memory_bytes_max", "of memory"),
            Self::Connections => ("connections_max", "connections"),
            Self::Requests => ("requests_per_second_max", "requests per second"),
            Self::LogBytes => ("log_bytes_per_second_max", "of writes per second"),
            Self::StoredBytes => ("stored_bytes_max", "in the object store"),
            Self::Plugins => ("plugins_max", "plugin versions"),
            Self::Ports => ("ports_max", "ports"),
        }
    }
}

/// Quota with its value and its use. Displayed as `the tenant has 4 clusters, and its quota clusters_max is 4`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QuotaUse {
    /// Quota.
    pub quota: Quota,
    /// Its value.
    pub max: u64,
    /// Amount that the tenant uses.
    pub used: u64,
}

impl fmt::Display for QuotaUse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ((name, unit), used, max) = (
            self.quota.words(),
            self.quota.text(self.used),
            self.quota.text(self.max),
        );
        let is_singular = self.used == 1 && self.quota != Quota::Replicas;
        let unit = unit.strip_suffix('s').filter(|_| is_singular).unwrap_or(unit);
        write!(f, "the tenant has {used} {unit}, and its quota {name} is {max}")
    }
}

/// Use of the quotas that data nodes enforce, by one tenant on one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantLoad {
    /// Number of the tenant.
    pub tenant: u64,
    /// Number of clients that have logged in.
    pub connections: u64,
    /// Requests in about the last second.
    pub requests_per_second: u64,
    /// Bytes that they wrote to the log.
    pub log_bytes_per_second: u64,
}

/// Returns the part of `total` that one party may take while others use these amounts, by max-min fairness: those that use less than an equal
/// part keep what they use, and the rest is split equally (D. Bertsekas and R. Gallager, "Data Networks", section 6.5.2).
pub fn fair_share(total: u64, mut others: Vec<u64>) -> u64 {
    others.sort_unstable();
    let (mut left, mut parties) = (total, others.len() as u64 + 1);
    for used in others {
        if used < left / parties {
            (left, parties) = (left - used, parties - 1);
        }
    }
    left / parties
}

/// Formats a size for people, such as `2 GiB` or `1.5 MiB`. Rounds down to a tenth.
pub fn size(bytes: u64) -> String {
    let units = [(1 << 40, "TiB"), (1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
    match units.into_iter().find(|(unit, _)| bytes >= *unit) {
        Some((unit, name)) if bytes.is_multiple_of(unit) => format!("{} {name}", bytes / unit),
        Some((unit, name)) => format!("{}.{} {name}", bytes / unit, bytes % unit * 10 / unit),
        None => format!("{bytes} bytes"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_party_gets_what_others_leave_and_at_least_an_equal_part() {
        let cases: [(&[u64], u64); 6] = [
            (&[], 900),
            (&[0, 0], 900),
            (&[100, 200], 600),
            (&[900], 450),
            (&[5000, 100], 400),
            (&[300, 300], 300),
        ];
        for (others, share) in cases {
            assert_eq!(fair_share(900, others.to_vec()), share, "{others:?}");
        }
    }

    #[test]
    fn sizes_are_rounded_down_to_a_tenth() {
        let cases = [
            (0, "0 bytes"),
            (1, "1 bytes"),
            (1 << 10, "1 KiB"),
            ((1 << 20) + (1 << 10), "1.0 MiB"),
            (3 << 30, "3 GiB"),
            ((2 << 30) - 1, "1.9 GiB"),
            (u64::MAX, "16777215.9 TiB"),
        ];
        for (bytes, text) in cases {
            assert_eq!(size(bytes), text);
        }
    }
}
