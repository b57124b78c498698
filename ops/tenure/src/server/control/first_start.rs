//! Authority and operator's key: created by the first start of a control plane, and found by every later one.
//! Existing files are not changed. After a crash between two steps, the next start repairs the result.

use std::fs;
use std::path::Path;

use anyhow::{Context, anyhow};
use tenure_control_model::{ApiKey, ApiKeyId, Change, Expect, Role, World, Write};
use tenure_control_server::{Authority, Token};
use tenure_control_store::Store;
use tenure_devcluster::{PRIVATE, PUBLIC, replace};
use tenure_types::WallTime;
use tracing::info;

use super::CHECK_DATABASE;
use super::config::Config;
use crate::failure::{Failure, OrHint};

/// File of the operator's token.
pub(super) const TOKEN_FILE: &str = "operator.token";

/// Whether no platform has used this database yet.
pub(super) fn is_unused(world: &World) -> bool {
    world.tenants.is_empty() && world.nodes.is_empty() && world.object_store.is_none()
}

/// Returns the authority, which signs all certificates, and its key in PEM. Creates it for a new platform if none is configured.
pub(super) fn authority(config: &Config, is_new: bool) -> Result<(Authority, String), Failure> {
    let files = config.authority_files();
    if config.authority.is_none() && !exists(&files.certificate)? {
        if !is_new {
            let error = anyhow!(
                "{} is missing, and the nodes of this platform trust no other authority",
                files.certificate.display()
            );
            return Err(Failure::new(
                error,
                "copy ca.pem and ca.key from the first control plane, or name them under [authority]",
            ));
        }
        let (authority, key_pem) = Authority::generate().or_hint("check this machine's source of randomness")?;
        // The certificate is written last, so if it exists, the key exists, too.
        let disk = "check data_dir and its disk";
        replace(&files.key, &key_pem, PRIVATE).or_hint(disk)?;
        replace(&files.certificate, authority.certificate_pem(), PUBLIC).or_hint(disk)?;
        info!(certificate = %files.certificate.display(), "created the authority of this platform");
        return Ok((authority, key_pem));
    }
    let read = |path: &Path| {
        let text = fs::read_to_string(path).with_context(|| format!("could not read {}", path.display()));
        text.or_hint("check the paths under [authority], and that this user may read the files")
    };
    let key_pem = read(&files.key)?;
    let read = Authority::from_pem(&read(&files.certificate)?, &key_pem).map(|authority| (authority, key_pem));
    read.with_context(|| format!("{} and its key cannot be used", files.certificate.display()))
        .or_hint("both must be PEM files: a CA certificate, and the private key that belongs to it")
}

pub(super) fn exists(path: &Path) -> Result<bool, Failure> {
    path.try_exists()
        .with_context(|| format!("could not access {}", path.display()))
        .or_hint("check data_dir, and that this user may read it")
}

/// Creates an owner key for the whole platform, unless a valid one exists. So a restart restores access if the last one
/// was revoked or has expired.
pub(super) async fn operator_key(store: &dyn Store, data_dir: &Path, now: WallTime) -> Result<(), Failure> {
    if store.platform_owner_lives(now).await.or_hint(CHECK_DATABASE)? {
        return Ok(());
    }
    new_operator_key(store, data_dir, now).await
}

/// Creates an owner key for the whole platform, and writes its token to `operator.token`.
pub(super) async fn new_operator_key(store: &dyn Store, data_dir: &Path, now: WallTime) -> Result<(), Failure> {
    // Sorts by age, like the ids of all other keys.
    let id = ApiKeyId::new(uuid::Uuid::now_v7().as_u128());
    let token = Token::mint(id, rand::random());
    let key = ApiKey {
        id,
        tenant: None,
        name: "operator".to_owned(),
        role: Role::Owner,
        secret_sha256: token.secret_sha256(),
        created_at: now,
        expires_at: None,
        revoked_at: None,
    };
    // 1. Write the token file. 2. Store the key. After a crash between them, the token is invalid, and the next start creates another.
    let path = data_dir.join(TOKEN_FILE);
    replace(&path, &format!("{token}\n"), PRIVATE).or_hint("check data_dir and its disk")?;
    let change = Change::default().with(Write::PutApiKey(key, Expect::Absent));
    store
        .apply(change)
        .await
        .map_err(|error| anyhow!(error))
        .or_hint(CHECK_DATABASE)?;
    info!(path = %path.display(), "created the operator's key");
    Ok(())
}
