//! `tenure server secrets`: the secrets of a platform, made before any of its processes runs. So containers can all start at once.
//! Guarantees that a complete folder is never changed. A control plane with `secrets_dir` stores the authority and the tokens at its first
//! start only, so a token that is revoked later stays revoked.

use std::fs;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use anyhow::{Context, anyhow};
use clap::Args;
use tenure_control_model::{ApiKeyId, Expect, JoinToken, JoinTokenId, Revision, Role, World, Write};
use tenure_control_server::Token;
use tenure_identity::{Authority, Fingerprint};
use tenure_program::atomic_file::{PRIVATE, make_folder, replace};
use tenure_program::failure::{DEFECT, Failure, OrHint};
use tenure_snapshots::RecoveryKey;
use tenure_types::{NodeRole, WallTime};

use super::config::AuthorityFiles;
use super::first_start::{TOKEN_FILE, exists, platform_key};

const AUTHORITY_FILE: &str = "nodes-ca.pem";
const AUTHORITY_KEY_FILE: &str = "nodes-ca.key";
const JOIN_TOKEN_FILE: &str = "join.token";
pub(super) const RECOVERY_KEY_FILE: &str = "recovery.key";

/// API keys: file, name and role.
const API_KEYS: [(&str, &str, Role); 2] = [
    (TOKEN_FILE, "operator", Role::Owner),
    ("controller.token", "kubernetes-controller", Role::Admin),
];

const CHECK_FOLDER: &str = "check that this user may write there";

#[derive(Args)]
pub struct Arguments {
    /// Folder for the secrets, which the control plane gets as `secrets_dir`. Nothing is changed if it has them.
    #[arg(value_name = "FOLDER")]
    folder: PathBuf,
    /// File to which the join token is copied. Nodes should see none of the other secrets.
    #[arg(long, value_name = "FILE")]
    copy_join_token: Option<PathBuf>,
}

pub(crate) fn run(
    Arguments {
        folder,
        copy_join_token,
    }: &Arguments,
) -> Result<(), Failure> {
    let write = |name: &str, text: &str| {
        replace(&folder.join(name), &format!("{}\n", text.trim()), PRIVATE).or_hint(CHECK_FOLDER)
    };
    // The recovery key is written last, so after a crash all are made again.
    if !exists(&folder.join(RECOVERY_KEY_FILE))? {
        make_folder(folder).or_hint(CHECK_FOLDER)?;
        let authority = Authority::generate("nodes").or_hint(DEFECT)?;
        write(AUTHORITY_FILE, &authority.certificate().to_string())?;
        write(AUTHORITY_KEY_FILE, &authority.key().to_pem())?;
        for (file, ..) in API_KEYS {
            write(file, &Token::mint(ApiKeyId::new(new_id()), rand::random()).to_string())?;
        }
        let token = tenure_identity::JoinToken {
            authority: authority.certificate().fingerprint(),
            secret: rand::random(),
        };
        write(JOIN_TOKEN_FILE, &token.reveal())?;
        write(RECOVERY_KEY_FILE, &RecoveryKey::new(rand::random()).reveal())?;
    }
    let Some(copy) = copy_join_token else { return Ok(()) };
    let token: tenure_identity::JoinToken = read(folder, JOIN_TOKEN_FILE)?;
    replace(copy, &format!("{}\n", token.reveal()), PRIVATE).or_hint(CHECK_FOLDER)
}

/// Returns the files of the authority for nodes.
pub(super) fn authority(folder: &Path) -> AuthorityFiles {
    AuthorityFiles {
        certificate: folder.join(AUTHORITY_FILE),
        key: folder.join(AUTHORITY_KEY_FILE),
    }
}

/// Fails if a folder has the secrets of another platform. Its tokens would be refused, and its key would encrypt the backups.
pub(super) fn check_belong(folder: &Path, world: &World) -> Result<(), Failure> {
    let authority = read::<tenure_identity::JoinToken>(folder, JOIN_TOKEN_FILE)?.authority;
    if world.authorities.iter().any(|row| row.sha256 == authority.0) {
        return Ok(());
    }
    Err(Failure::new(
        anyhow!(
            "the secrets in {} are not those of this database: they may have been lost and created again",
            folder.display()
        ),
        "put your copy of the first ones back. Clusters serve meanwhile",
    ))
}

/// Returns the writes that make the tokens in a folder valid, until they are revoked.
pub(super) fn tokens(folder: &Path, now: WallTime) -> Result<Vec<Write>, Failure> {
    let join_token = JoinToken {
        id: JoinTokenId::new(new_id()),
        roles: NodeRole::ALL.into_iter().collect(),
        secret_sha256: Fingerprint::of(&read::<tenure_identity::JoinToken>(folder, JOIN_TOKEN_FILE)?.secret).0,
        created_at: now,
        expires_at: None,
        revoked_at: None,
        revision: Revision::FIRST,
    };
    let keys = API_KEYS.map(|(file, name, role)| Ok(platform_key(&read(folder, file)?, name, role, now)));
    let join_token = Ok(Write::PutJoinToken(join_token, Expect::Absent));
    keys.into_iter().chain([join_token]).collect()
}

/// Returns an id that sorts by age, like all others.
pub(super) fn new_id() -> u128 {
    uuid::Uuid::now_v7().as_u128()
}

fn read<T: FromStr<Err: Into<anyhow::Error>>>(folder: &Path, name: &str) -> Result<T, Failure> {
    let path = folder.join(name);
    let text = fs::read_to_string(&path).map_err(anyhow::Error::from);
    text.and_then(|text| text.trim().parse().map_err(Into::into))
        .with_context(|| format!("could not read {}", path.display()))
        .or_hint("the folder must have all files that tenure server secrets writes")
}
