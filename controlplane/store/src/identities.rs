//! Certificate authorities, the keys of nodes, and join tokens.

use tenure_control_model::{Admission, Authority, AuthorityState, Expect, Identity, JoinToken, Purpose};
use tenure_types::{NodeRole, WallTime};

use crate::StoreError;
use crate::column::{List, word_columns};
use crate::sql::{Transaction, insert_or_update, put as put_one, read, values};

const AUTHORITIES: &str = "
SELECT purpose, sha256, state, certificate_pem, key_pem, created_at, since, revision
FROM authorities";

const INSERT_AUTHORITY: &str = "
INSERT INTO authorities (purpose, sha256, state, certificate_pem, key_pem, created_at, since, revision)
VALUES ($1, $2, $3, $4, $5, $6, $7, 1)";

const UPDATE_AUTHORITY: &str = "
UPDATE authorities
SET state = $3, certificate_pem = $4, key_pem = $5, created_at = $6, since = $7, revision = revision + 1
WHERE purpose = $1 AND sha256 = $2 AND revision = $8";

const IDENTITIES: &str = "
SELECT key_sha256, role, node, address, expires_at, confirmed, joined_at, revoked_at, admission, revision
FROM identities
ORDER BY key_sha256";

const INSERT_IDENTITY: &str = "
INSERT INTO identities (key_sha256, role, node, address, expires_at, confirmed, joined_at, revoked_at, admission, revision)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, 1)";

const UPDATE_IDENTITY: &str = "
UPDATE identities
SET role = $2, node = $3, address = $4, expires_at = $5, confirmed = $6, joined_at = $7, revoked_at = $8, admission = $9,
    revision = revision + 1
WHERE key_sha256 = $1 AND revision = $10";

const TOKENS: &str = "
SELECT id, roles, secret_sha256, created_at, expires_at, revoked_at, revision
FROM join_tokens
ORDER BY id";

const INSERT_TOKEN: &str = "
INSERT INTO join_tokens (id, roles, secret_sha256, created_at, expires_at, revoked_at, revision)
VALUES ($1, $2, $3, $4, $5, $6, 1)";

const UPDATE_TOKEN: &str = "
UPDATE join_tokens
SET roles = $2, secret_sha256 = $3, created_at = $4, expires_at = $5, revoked_at = $6, revision = revision + 1
WHERE id = $1 AND revision = $7";

const FORGET_TOKENS: &str = "
DELETE FROM join_tokens
WHERE expires_at < $1 OR revoked_at < $1";

word_columns! {
    Purpose {
        Nodes => "nodes",
        Clients => "clients",
        Api => "api",
    }
    Admission {
        Pending => "pending",
        Member => "member",
        Removed => "removed",
    }
    AuthorityState {
        Next => "next",
        Active => "active",
        Previous => "previous",
        Retired => "retired",
    }
    NodeRole {
        Log => "log",
        Data => "data",
        Snapshot => "snapshot",
    }
}

/// Returns all authorities, ordered by purpose and hash.
pub(crate) async fn authorities(sql: &mut dyn Transaction) -> Result<Vec<Authority>, StoreError> {
    let mut authorities = read(&sql.rows(AUTHORITIES, values![]).await?, |row| {
        Ok(Authority {
            purpose: row.get("purpose")?,
            sha256: row.get("sha256")?,
            state: row.get("state")?,
            certificate_pem: row.get("certificate_pem")?,
            key_pem: row.get("key_pem")?,
            created_at: row.get("created_at")?,
            since: row.get("since")?,
            revision: row.get("revision")?,
        })
    })?;
    authorities.sort_by_key(|row| (row.purpose, row.sha256));
    Ok(authorities)
}

pub(crate) async fn put_authority(
    sql: &mut dyn Transaction,
    row: &Authority,
    expect: Expect,
) -> Result<(), StoreError> {
    let (certificate, key) = (row.certificate_pem.as_str(), row.key_pem.as_str());
    let values = values![
        row.purpose,
        row.sha256,
        row.state,
        certificate,
        key,
        row.created_at,
        row.since
    ];
    let written = insert_or_update(sql, INSERT_AUTHORITY, UPDATE_AUTHORITY, values, expect).await;
    put_one(written, || format!("the authority for {}", row.purpose.name()))
}

/// Returns all identities, ordered by key.
pub(crate) async fn all(sql: &mut dyn Transaction) -> Result<Vec<Identity>, StoreError> {
    read(&sql.rows(IDENTITIES, values![]).await?, |row| {
        Ok(Identity {
            key_sha256: row.get("key_sha256")?,
            name: row.get::<NodeRole>("role")?.node(row.get("node")?),
            admission: row.get("admission")?,
            address: row.get("address")?,
            expires_at: row.get("expires_at")?,
            confirmed: row.get("confirmed")?,
            joined_at: row.get("joined_at")?,
            revoked_at: row.get("revoked_at")?,
            revision: row.get("revision")?,
        })
    })
}

pub(crate) async fn put_identity(sql: &mut dyn Transaction, row: &Identity, expect: Expect) -> Result<(), StoreError> {
    let (name, address) = (row.name, row.address.clone());
    let values = values![
        row.key_sha256,
        name.role,
        name.id,
        address,
        row.expires_at,
        row.confirmed,
        row.joined_at,
        row.revoked_at,
        row.admission
    ];
    let written = insert_or_update(sql, INSERT_IDENTITY, UPDATE_IDENTITY, values, expect).await;
    put_one(written, || format!("the key of {name}"))
}

/// Returns all join tokens, ordered by id.
pub(crate) async fn tokens(sql: &mut dyn Transaction) -> Result<Vec<JoinToken>, StoreError> {
    read(&sql.rows(TOKENS, values![]).await?, |row| {
        Ok(JoinToken {
            id: row.get("id")?,
            roles: row.get::<List<_>>("roles")?.0,
            secret_sha256: row.get("secret_sha256")?,
            created_at: row.get("created_at")?,
            expires_at: row.get("expires_at")?,
            revoked_at: row.get("revoked_at")?,
            revision: row.get("revision")?,
        })
    })
}

pub(crate) async fn put_token(sql: &mut dyn Transaction, row: &JoinToken, expect: Expect) -> Result<(), StoreError> {
    let values = values![
        row.id,
        List(row.roles.clone()),
        row.secret_sha256,
        row.created_at,
        row.expires_at,
        row.revoked_at
    ];
    let written = insert_or_update(sql, INSERT_TOKEN, UPDATE_TOKEN, values, expect).await;
    put_one(written, || format!("join token {}", row.id))
}

/// Deletes the join tokens that ended before this time.
pub(crate) async fn forget(sql: &mut dyn Transaction, before: WallTime) -> Result<(), StoreError> {
    sql.change(FORGET_TOKENS, values![before]).await?;
    Ok(())
}
