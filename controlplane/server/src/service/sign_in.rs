//! Links and sessions with which a browser acts as an API key.
//! Guarantees that a link works once, on any control plane, and that a session ends with its key. A session has two secrets, and needs
//! both: a cookie, which scripts can't read, and a header, which other sites can't send. Cookies alone would also reach the other ports of
//! the host.

use std::net::IpAddr;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use sha2::{Digest, Sha256};
use tenure_control_model::{ApiKey, ApiKeyId, Change, SignIn, Write};
use tenure_control_store::StoreError;
use tenure_types::WallTime;

use super::audit::Audit;
use super::auth::is_live;
use super::{ApiError, Code, Service};
use crate::observed::after;

/// Time for which a link works. Long enough for the coffee during the first build.
const LINK_LIFETIME: Duration = Duration::from_secs(30 * 60);

/// Time for which a session works.
pub(crate) const SESSION_LIFETIME: Duration = Duration::from_secs(12 * 3600);

/// Secrets of a session. Has no `Debug`.
pub(crate) struct Session {
    pub(crate) cookie: String,
    pub(crate) header: String,
}

impl Session {
    fn sha256(&self) -> [u8; 32] {
        Sha256::digest(format!("{}:{}", self.cookie, self.header)).into()
    }
}

/// Returns the secret of a new link, and its row.
pub(crate) fn new_link(key: ApiKeyId, now: WallTime) -> (String, SignIn) {
    let secret = new_secret();
    let row = SignIn {
        secret_sha256: Sha256::digest(&secret).into(),
        key,
        is_link: true,
        expires_at: after(now, LINK_LIFETIME),
    };
    (secret, row)
}

impl Service {
    /// Exchanges the secret of a link for a session.
    pub(crate) async fn sign_in(&self, link: &str, from: Option<IpAddr>) -> Result<Session, ApiError> {
        let link = Sha256::digest(link).into();
        if let Some(key) = self.key_of(link, true, from).await? {
            let (cookie, header) = (new_secret(), new_secret());
            let session = Session { cookie, header };
            let row = SignIn {
                secret_sha256: session.sha256(),
                key: key.id,
                is_link: false,
                expires_at: after(self.shared.now(), SESSION_LIFETIME),
            };
            let audit = Audit::of_sign_in(&key, from, self.shared.now());
            let change = Change::from(Write::DeleteSignIn(link)).with(Write::AddSignIn(row));
            if self.wins(change.with(audit)).await? {
                return Ok(session);
            }
        }
        Err(self.refuse(
            from,
            "this link was used already, or has expired: tenure console prints a new one",
        ))
    }

    /// Returns the API key of a session, if both are valid.
    pub(crate) async fn authenticate_session(
        &self,
        session: &Session,
        from: Option<IpAddr>,
    ) -> Result<ApiKey, ApiError> {
        let key = self.key_of(session.sha256(), false, from).await?;
        key.ok_or_else(|| self.refuse(from, "the session has ended: sign in again"))
    }

    /// Ends a valid session.
    pub(crate) async fn sign_out(&self, session: &Session, from: Option<IpAddr>) -> Result<(), ApiError> {
        self.authenticate_session(session, from).await?;
        self.wins(Write::DeleteSignIn(session.sha256()).into()).await.map(drop)
    }

    async fn key_of(
        &self,
        secret_sha256: [u8; 32],
        is_link: bool,
        from: Option<IpAddr>,
    ) -> Result<Option<ApiKey>, ApiError> {
        let _permit = self.lookup_permit(from).await?;
        let (store, now) = (&self.shared.store, self.shared.now());
        match store.sign_in(secret_sha256).await? {
            Some(row) if row.is_link == is_link && row.expires_at > now => {
                Ok(store.api_key(row.key).await?.filter(|key| is_live(key, now)))
            }
            Some(_) | None => Ok(None),
        }
    }

    /// Makes a change. Returns `false` if a concurrent one was faster.
    async fn wins(&self, change: Change) -> Result<bool, ApiError> {
        match self.shared.store.apply(change).await {
            Err(StoreError::Conflict { .. }) => Ok(false),
            outcome => Ok(outcome.map(|_| true)?),
        }
    }

    /// Counts a failed login, and returns its error.
    pub(super) fn refuse(&self, from: Option<IpAddr>, detail: &str) -> ApiError {
        let counted = self.limits.failed_login(from);
        counted
            .err()
            .unwrap_or_else(|| ApiError::new(Code::Unauthenticated, detail))
    }
}

fn new_secret() -> String {
    URL_SAFE_NO_PAD.encode(rand::random::<[u8; 32]>())
}
