//! Authorities and operator's key: created by the first start of a control plane, and found by every later one.
//! After a crash between two steps, the next start repairs the result.

use std::fs;
use std::path::Path;

use anyhow::{Context, anyhow};
use tenure_control_model::{ApiKey, ApiKeyId, Change, Expect, Role, World, Write};
use tenure_control_server::{Token, first_authorities};
use tenure_control_store::{Store, StoreError};
use tenure_identity::Authority;
use tenure_program::atomic_file::{PRIVATE, replace};
use tenure_program::failure::{DEFECT, Failure, OrHint};
use tenure_program::machine_clock::MachineClock;
use tenure_types::{Clock, WallTime};
use tracing::info;

use super::config::{AuthorityFiles, Config};
use super::{CHECK_DATABASE, secrets};

/// File of the operator's token.
pub(super) const TOKEN_FILE: &str = "operator.token";

/// Gives a database its first authorities and the tokens of `secrets_dir`, unless it has authorities. Returns the world after that.
pub(super) async fn authorities(config: &Config, store: &dyn Store, world: World) -> Result<World, Failure> {
    if !world.authorities.is_empty() {
        config
            .secrets_dir
            .as_ref()
            .map(|folder| secrets::check_belong(folder, &world))
            .transpose()?;
        return Ok(world);
    }
    let given = config.authority.as_ref().map(read_authority).transpose()?;
    // Before the authorities were in the database, one signed for nodes and for clients.
    let for_clients = (!world.is_unused()).then(|| {
        given
            .clone()
            .context("the database is of a version that kept its authority in files")
    });
    let for_clients = for_clients
        .transpose()
        .or_hint("name them under [authority]: by default they were ca.pem and ca.key in data_dir")?;
    let mut change = first_authorities(given, for_clients, MachineClock.wall()).or_hint(DEFECT)?;
    if let Some(folder) = &config.secrets_dir {
        change.writes.extend(secrets::tokens(folder, MachineClock.wall())?);
    }
    match store.apply(change).await {
        Ok(_) => info!("created the authorities of this platform"),
        // Another control plane was faster.
        Err(StoreError::Conflict { .. }) => {}
        Err(error) => return Err(Failure::new(error, CHECK_DATABASE)),
    }
    store.world().await.or_hint(CHECK_DATABASE)
}

fn read_authority(files: &AuthorityFiles) -> Result<Authority, Failure> {
    let read = |path: &Path| {
        let text = fs::read_to_string(path).with_context(|| format!("could not read {}", path.display()));
        text.or_hint("check the paths under [authority], and that this user may read the files")
    };
    Authority::import(&read(&files.certificate)?, &read(&files.key)?, MachineClock.wall())
        .with_context(|| format!("{} and its key cannot be used", files.certificate.display()))
        .or_hint(
            "name a valid CA certificate and its private key, as PEM files, such as from openssl pkcs8 -topk8 -nocrypt",
        )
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
    let token = Token::mint(ApiKeyId::new(secrets::new_id()), rand::random());
    // 1. Write the token file. 2. Store the key. After a crash between them, the token is invalid, and the next start creates another.
    let path = data_dir.join(TOKEN_FILE);
    replace(&path, &format!("{token}\n"), PRIVATE).or_hint("check data_dir and its disk")?;
    let change = Change::from(platform_key(&token, "operator", Role::Owner, now));
    store
        .apply(change)
        .await
        .map_err(|error| anyhow!(error))
        .or_hint(CHECK_DATABASE)?;
    info!(path = %path.display(), "created the operator's key");
    Ok(())
}

/// Returns the write that adds an API key for the whole platform.
pub(super) fn platform_key(token: &Token, name: &str, role: Role, now: WallTime) -> Write {
    let key = ApiKey {
        id: token.id(),
        tenant: None,
        name: name.to_owned(),
        role,
        secret_sha256: token.secret_sha256(),
        created_at: now,
        expires_at: None,
        revoked_at: None,
    };
    Write::PutApiKey(key, Expect::Absent)
}
