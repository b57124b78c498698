//! Bound on the rows that a tenant leaves behind: audit rows, events, finished operations, ended keys and stored responses.
//! Guarantees that it keeps only the newest, whatever wrote them, and that no key pushes out the audit rows of a key that has fewer.
//! Failovers have no tenant, and share one bound. Leaves old rows to `forget`.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use tenure_control_model::{Change, TenantKey, Write};
use tenure_types::WallTime;

use crate::StoreError;
use crate::sql::{Transaction, values};

/// Number of rows that a tenant keeps in each table.
pub(crate) const ROWS_MAX: u32 = 50_000;

/// Size of the stored responses that a tenant keeps, in bytes. Each counts with 1 KiB more than its body.
const RESPONSE_BYTES_MAX: u32 = 32 << 20;

/// Number of writes for a tenant between two trims. A trim reads all of its rows.
const TRIM_INTERVAL: u32 = 512;

const AUDIT_LOG: &str = "
DELETE FROM audit_log
WHERE id IN (
    SELECT id
    FROM (
        SELECT id, ROW_NUMBER() OVER (PARTITION BY api_key ORDER BY id DESC) AS age
        FROM audit_log
        WHERE tenant = $1 AND (SELECT COUNT(*) FROM audit_log WHERE tenant = $1) > $2
    ) AS aged
    ORDER BY age, id DESC
    LIMIT $2 OFFSET $2
)";

const EVENTS: &str = "
DELETE FROM events
WHERE id IN (SELECT id FROM events WHERE tenant = $1 ORDER BY id DESC LIMIT $2 OFFSET $2)";

const OPERATIONS: &str = "
DELETE FROM operations
WHERE finished_at IS NOT NULL
    AND id IN (SELECT id FROM operations WHERE tenant = $1 ORDER BY id DESC LIMIT $2 OFFSET $2)";

const API_KEYS: &str = "
DELETE FROM api_keys
WHERE (revoked_at IS NOT NULL OR expires_at < $3)
    AND id IN (SELECT id FROM api_keys WHERE tenant = $1 ORDER BY id DESC LIMIT $2 OFFSET $2)";

const RESPONSES: &str = "
DELETE FROM remembered
WHERE (api_key, idempotency_key) IN (
    SELECT api_key, idempotency_key
    FROM (
        SELECT
            api_key,
            idempotency_key,
            SUM(OCTET_LENGTH(body) + 1024) OVER (ORDER BY remembered.expires_at DESC ROWS UNBOUNDED PRECEDING) AS bytes
        FROM api_keys
        JOIN remembered ON remembered.api_key = api_keys.id
        WHERE api_keys.tenant = $1
    ) AS summed
    WHERE bytes > $2
)";

const FAILOVERS: &str = "
DELETE FROM failovers
WHERE id IN (SELECT id FROM failovers ORDER BY id DESC LIMIT $1 OFFSET $1)";

/// Rows that are bounded together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum History {
    Tenant(TenantKey),
    Failovers,
}

/// Number of writes of this process to each history since its last trim.
#[derive(Debug, Default)]
pub(crate) struct Growth(Mutex<BTreeMap<History, u32>>);

impl Growth {
    /// Counts a change. Returns the histories that are due for a trim, with the time of their last write.
    /// Keys and responses need no count: only requests add them, and each has an audit row.
    pub(crate) fn count(&self, change: &Change) -> BTreeMap<History, WallTime> {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_due = |(history, _): &(History, WallTime)| {
            let count = counts.entry(*history).or_default();
            *count = (*count + 1) % TRIM_INTERVAL;
            *count == 0
        };
        change.writes.iter().filter_map(History::of).filter(is_due).collect()
    }
}

impl History {
    fn of(write: &Write) -> Option<(Self, WallTime)> {
        if let Write::PutAudit(row) = write {
            Some((Self::Tenant(row.tenant?), row.started_at))
        } else if let Write::AddEvent(event) = write {
            Some((Self::Tenant(event.tenant?), event.at))
        } else if let Write::PutOperation(operation, _) = write {
            Some((Self::Tenant(operation.tenant?), operation.finished_at?))
        } else if let Write::PutFailover(attempt) = write {
            Some((Self::Failovers, attempt.begun_at))
        } else {
            None
        }
    }

    /// Deletes the rows beyond the bounds. A call deletes at most as many from a table as it keeps.
    pub(crate) async fn trim(self, sql: &mut dyn Transaction, now: WallTime) -> Result<(), StoreError> {
        match self {
            Self::Tenant(tenant) => {
                // Before the keys, which say whose responses they are.
                sql.change(RESPONSES, values![tenant, RESPONSE_BYTES_MAX]).await?;
                sql.change(API_KEYS, values![tenant, ROWS_MAX, now]).await?;
                for statement in [AUDIT_LOG, EVENTS, OPERATIONS] {
                    sql.change(statement, values![tenant, ROWS_MAX]).await?;
                }
            }
            Self::Failovers => {
                sql.change(FAILOVERS, values![ROWS_MAX]).await?;
            }
        }
        Ok(())
    }
}
