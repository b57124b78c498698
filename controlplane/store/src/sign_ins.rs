//! Links and sessions of the console.

use tenure_control_model::SignIn;
use tenure_types::WallTime;

use crate::StoreError;
use crate::sql::{Row, SqlError, Transaction, deleted, put, read_one, values};

/// Number of links and of sessions that a key keeps.
pub(crate) const OF_KEY_MAX: u32 = 100;

const BY_SECRET: &str = "
SELECT
    secret_sha256,
    api_key,
    is_link,
    expires_at
FROM sign_ins
WHERE secret_sha256 = $1";

const INSERT: &str = "
INSERT INTO sign_ins (secret_sha256, api_key, is_link, expires_at)
VALUES ($1, $2, $3, $4)";

const TRIM: &str = "
DELETE FROM sign_ins
WHERE api_key = $1 AND is_link = $2 AND secret_sha256 NOT IN (
    SELECT secret_sha256
    FROM sign_ins
    WHERE api_key = $1 AND is_link = $2
    ORDER BY expires_at DESC
    LIMIT $3
)";

const DELETE: &str = "DELETE FROM sign_ins WHERE secret_sha256 = $1";

const FORGET: &str = "DELETE FROM sign_ins WHERE expires_at <= $1";

pub(crate) async fn by_secret(sql: &mut dyn Transaction, sha256: [u8; 32]) -> Result<Option<SignIn>, StoreError> {
    read_one(&sql.rows(BY_SECRET, values![sha256]).await?, sign_in)
}

pub(crate) async fn add(sql: &mut dyn Transaction, row: &SignIn) -> Result<(), StoreError> {
    let values = values![row.secret_sha256, row.key, row.is_link, row.expires_at];
    put(sql.change(INSERT, values).await, || format!("a sign-in of {}", row.key))?;
    sql.change(TRIM, values![row.key, row.is_link, OF_KEY_MAX]).await?;
    Ok(())
}

pub(crate) async fn delete(sql: &mut dyn Transaction, sha256: [u8; 32]) -> Result<(), StoreError> {
    deleted(sql.change(DELETE, values![sha256]).await, || "a sign-in".to_owned())
}

/// Deletes those that have expired.
pub(crate) async fn forget(sql: &mut dyn Transaction, now: WallTime) -> Result<(), StoreError> {
    sql.change(FORGET, values![now]).await?;
    Ok(())
}

fn sign_in(row: &Row) -> Result<SignIn, SqlError> {
    Ok(SignIn {
        secret_sha256: row.get("secret_sha256")?,
        key: row.get("api_key")?,
        is_link: row.get("is_link")?,
        expires_at: row.get("expires_at")?,
    })
}
