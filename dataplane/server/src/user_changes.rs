//! Changes of users that clients request. The control plane makes them, and they come back in the desired state.
//! Guarantees that a change ends at once if the node has no session. Leaves the deadline of its client to the tenant.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tenure_tenant::messages::{ChangeError, Protobuf};
use tenure_wire::control_v1::{UserChange, UserChanged};
use tokio::time::timeout;
use tonic::Code;
use tonic::transport::Channel;

use crate::generated::nodes_client::NodesClient;

/// Timeout of a call. Its client has given up long before.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Way to the control plane for changes of users.
#[derive(Debug, Default)]
pub(crate) struct UserChanges(Mutex<Option<Channel>>);

impl UserChanges {
    /// Sets the channel of the node's session, or `None` at its end.
    pub(crate) fn connect(&self, channel: Option<Channel>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = channel;
    }

    /// Requests a change.
    pub(crate) fn request(
        &self,
        change: UserChange,
    ) -> impl Future<Output = Result<Protobuf<UserChanged>, ChangeError>> + use<> {
        let channel = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        async move { call(channel, change).await.map(Protobuf) }
    }
}

async fn call(channel: Option<Channel>, change: UserChange) -> Result<UserChanged, ChangeError> {
    let unconfirmed = |reason: &str| ChangeError::Unconfirmed {
        reason: reason.to_owned(),
    };
    let mut client = NodesClient::new(channel.ok_or(ChangeError::NoSession)?);
    let answer = timeout(CALL_TIMEOUT, client.change_users(change)).await;
    match answer.map_err(|_| unconfirmed("the control plane does not answer"))? {
        Ok(changed) => Ok(changed.into_inner()),
        Err(status) if status.code() == Code::InvalidArgument => Err(ChangeError::Refused {
            reason: status.message().to_owned(),
        }),
        Err(status) if status.code() == Code::Aborted => Err(unconfirmed(status.message())),
        // Such messages may contain addresses of the platform.
        Err(_) => Err(unconfirmed("the connection to the control plane has failed")),
    }
}
