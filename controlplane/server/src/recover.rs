//! Steps of a recovery that an operator takes, directly on the database. The reconcilers do the rest.

use tenure_control_model::{Recovery, Write};
use tenure_control_store::{Store, StoreError};
use tenure_identity::Credentials;
use tenure_log::Log;
use tenure_types::WallTime;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::node_port::renew_expired;
use crate::options::Options;
use crate::timeline::{TimelineError, begin_recovery};

/// Number of requests to the log for a recovery: enough for its nodes to renew their certificates and elect leaders.
const LOG_ATTEMPTS: usize = 8;

/// Makes this database the platform's, in place of all others. The next control plane that runs on it completes the recovery.
/// Meanwhile, renews on `port` the expired certificates of nodes, without which the log might have no quorum.
pub async fn recover(
    store: &dyn Store,
    log: &dyn Log,
    port: TcpListener,
    options: Options,
    own: Credentials,
    now: WallTime,
) -> Result<(), TimelineError> {
    let _renewing = JoinSet::from_iter([renew_expired(port, store.world().await?, options, own, now)]);
    let mut attempts = 1..LOG_ATTEMPTS;
    loop {
        match begin_recovery(store, log, now).await {
            Err(TimelineError::Log(_)) if attempts.next().is_some() => {}
            done => return done.map(drop),
        }
    }
}

/// Lets the recovery end without what it still misses. Returns `false` if none is in progress.
pub async fn abandon_missing(store: &dyn Store) -> Result<bool, StoreError> {
    let Some(recovery) = store.world().await?.recovery else {
        return Ok(false);
    };
    let abandoning = Recovery {
        abandons_missing: true,
        ..recovery
    };
    store.apply(Write::PutRecovery(Some(abandoning)).into()).await?;
    Ok(true)
}
