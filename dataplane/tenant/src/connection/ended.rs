//! Reasons why a connection ended, for the log.

use tenure_engine::rdb::ExportError;

use crate::client::End;

/// Reason why a connection ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum Ended {
    #[error("all requests were answered")]
    Done,
    #[error("the client disconnected")]
    ByClient,
    #[error("the socket failed: {source}")]
    Socket { source: std::io::Error },
    #[error("its epoch ended before the log had acknowledged the writes of its held replies")]
    RepliesLost,
    #[error("the node has no lease on its users")]
    UsersUnconfirmed,
    #[error(transparent)]
    Export(#[from] ExportError),
    #[error("the server closed it: {reason}")]
    ByServer { reason: End },
}
