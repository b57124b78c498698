//! Changes of users that clients request. The control plane makes them, and they come back in the desired state.
//! Guarantees that a change ends within a deadline, and at once if the node has no session.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tenure_wire::control_v1::{UserChange, UserChanged};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tonic::Code;
use tonic::transport::Channel;

use crate::generated::nodes_client::NodesClient;

/// Timeout of a change. Longer than the control plane waits for the nodes.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(15);

/// Way to the control plane for changes of users. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct UserChanges(Arc<Mutex<Option<Channel>>>);

/// Error of a change. Its text is sent to the client.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ChangeError {
    #[error("ERR {reason}")]
    Refused { reason: String },
    #[error(
        "TRYAGAIN users can't be changed while this node has no connection to the control plane. Nothing was changed"
    )]
    NoSession,
    /// The change may have been made.
    #[error("TRYAGAIN the change of users is not confirmed: {reason}")]
    Unconfirmed { reason: String },
}

impl UserChanges {
    /// Sets the channel of the node's session, or `None` at its end.
    pub(crate) fn connect(&self, channel: Option<Channel>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = channel;
    }

    /// Requests a change once one of the tenant's `permits` is free.
    pub(crate) async fn request(&self, change: UserChange, permits: &Semaphore) -> Result<UserChanged, ChangeError> {
        let unconfirmed = |reason: &str| ChangeError::Unconfirmed {
            reason: reason.to_owned(),
        };
        let requesting = async {
            let _permit = permits.acquire().await;
            let channel = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
            let mut client = NodesClient::new(channel.ok_or(ChangeError::NoSession)?);
            match client.change_users(change).await {
                Ok(changed) => Ok(changed.into_inner()),
                Err(status) if status.code() == Code::InvalidArgument => Err(ChangeError::Refused {
                    reason: status.message().to_owned(),
                }),
                Err(status) if status.code() == Code::Aborted => Err(unconfirmed(status.message())),
                // Such messages may contain addresses of the platform.
                Err(_) => Err(unconfirmed("the connection to the control plane has failed")),
            }
        };
        let answered = timeout(CHANGE_TIMEOUT, requesting).await;
        answered.unwrap_or_else(|_| Err(unconfirmed("the control plane did not answer in time")))
    }
}
