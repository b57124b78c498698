//! Tenants, which own clusters and API keys.

use tenure_types::{NodeId, TenantCode, TenantId, TenantSpec, WallTime};

use crate::{Name, Revision, TenantKey};

/// Time within which a second crash turns off the code that has caused both.
const CRASH_WINDOW_MILLIS: u64 = 60 * 60 * 1000;

/// Tenant of the platform.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tenant {
    /// Id of the tenant.
    pub id: TenantKey,
    /// Number of the tenant in the log and on the nodes. Never reused.
    pub number: TenantId,
    /// Unique name. Never changes.
    pub name: Name,
    /// Settings that the operator has chosen.
    pub spec: TenantSpec,
    /// Latest crashes in the tenant's code that the operator has not cleared: at most two of each kind.
    pub crashes: Vec<Crash>,
    /// Time of creation.
    pub created_at: WallTime,
    /// Revision of the row.
    pub revision: Revision,
}

/// End of a data node's process by a fault on a thread that ran the code of a tenant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Crash {
    /// Node that has ended.
    pub node: NodeId,
    /// Kind of the code.
    pub code: TenantCode,
    /// Time by the node's clock.
    pub at: WallTime,
}

impl Tenant {
    /// Records a crash, unless it is known. Turns its kind of code off if there was another one within an hour. Crashes may come in any order.
    pub fn blame(&mut self, crash: Crash) {
        if self.crashes.contains(&crash) || self.is_blocked(crash.code) {
            return;
        }
        let is_close =
            |other: &Crash| other.at.as_unix_millis().abs_diff(crash.at.as_unix_millis()) <= CRASH_WINDOW_MILLIS;
        match self.crashes.iter_mut().find(|other| other.code == crash.code) {
            Some(other) if is_close(other) => {
                self.crashes.push(crash);
                self.spec.set(crash.code, false);
            }
            Some(other) if other.at < crash.at => *other = crash,
            Some(_) => {}
            None => self.crashes.push(crash),
        }
    }

    /// Whether crashes have turned this kind of code off, and the operator has not decided about it since.
    pub fn is_blocked(&self, code: TenantCode) -> bool {
        self.crashes.iter().filter(|crash| crash.code == code).count() > 1
    }

    /// Applies the operator's decision about a kind of code, and forgets its crashes.
    pub fn switch(&mut self, code: TenantCode, is_on: bool) {
        self.spec.set(code, is_on);
        self.crashes.retain(|crash| crash.code != code);
    }
}

#[cfg(test)]
mod tests {
    use TenantCode::{Plugins, Scripts};

    use super::*;

    fn after(crashes: &[(u64, TenantCode, u64)]) -> Tenant {
        let mut tenant = Tenant {
            id: TenantKey::new(1),
            number: TenantId::new(1),
            name: "red".parse().unwrap(),
            spec: TenantSpec::default(),
            crashes: Vec::new(),
            created_at: WallTime::from_unix_millis(0),
            revision: Revision::FIRST,
        };
        for &(node, code, minute) in crashes {
            let (node, at) = (NodeId::new(node), WallTime::from_unix_millis(minute * 60_000));
            tenant.blame(Crash { node, code, at });
        }
        tenant
    }

    #[test]
    fn only_a_second_crash_of_the_same_kind_within_an_hour_turns_code_off() {
        for (crashes, is_off) in [
            (&[(1, Scripts, 0)][..], false),
            (&[(1, Scripts, 0), (1, Scripts, 0)], false),
            (&[(1, Scripts, 0), (1, Plugins, 1)], false),
            (&[(1, Scripts, 0), (1, Scripts, 61), (1, Scripts, 122)], false),
            (&[(1, Scripts, 0), (2, Scripts, 0)], true),
            (&[(1, Scripts, 60), (2, Scripts, 0)], true),
            (&[(1, Scripts, 0), (1, Scripts, 61), (1, Scripts, 62)], true),
            (&[(1, Scripts, 100), (2, Scripts, 0), (3, Scripts, 101)], true),
            (
                &[(1, Scripts, 0), (1, Scripts, 1), (1, Scripts, 2), (1, Scripts, 500)],
                true,
            ),
        ] {
            let tenant = after(crashes);
            assert_eq!(
                (!tenant.spec.scripts, tenant.is_blocked(Scripts)),
                (is_off, is_off),
                "{crashes:?}"
            );
            assert!(tenant.spec.plugins && tenant.crashes.len() <= 2, "{crashes:?}");
        }
    }

    #[test]
    fn the_operator_clears_the_crashes_of_one_kind_with_either_decision() {
        for is_on in [true, false] {
            let mut tenant = after(&[(1, Scripts, 0), (1, Scripts, 1), (1, Plugins, 2), (1, Plugins, 3)]);
            tenant.switch(Scripts, is_on);
            assert_eq!((tenant.spec.scripts, tenant.is_blocked(Scripts)), (is_on, false));
            assert!(tenant.is_blocked(Plugins) && !tenant.spec.plugins);
        }
    }
}
