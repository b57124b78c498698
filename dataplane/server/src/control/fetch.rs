//! Download of plugin modules from the control plane.
//! Guarantees that a module has the requested SHA-256, and that its size and the wait for each part are limited.

#[cfg(test)]
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt};
use tenure_plugin_abi::MODULE_BYTES_MAX;
use tenure_tenant::error_chain;
use tenure_wire::control_v1::{ModulePart, ModuleRequest};
use tokio::time::timeout;
use tonic::transport::Channel;

use super::modules::{ModuleId, id_of};
use crate::generated::nodes_client::NodesClient;

/// Timeout for each part of a module. A slow download goes on, because the next one would be as slow.
const FETCH_TIMEOUT: Duration = Duration::from_secs(30);

/// Reason for a failed download.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum FetchError {
    #[error("the control plane refused to send it: {reason}")]
    Refused { reason: String },
    #[error("the control plane sends more than {MODULE_BYTES_MAX} bytes, the maximum size of a module")]
    TooLarge,
    #[error("the control plane sent something else: the SHA-256 differs")]
    WrongHash,
    #[error("the control plane sent nothing for {} s", FETCH_TIMEOUT.as_secs())]
    TimedOut,
}

/// Source of modules.
#[derive(Clone)]
pub(super) enum Source {
    /// Control plane, through the channel of the current session.
    ControlPlane(Channel),
    #[cfg(test)]
    Test(Arc<dyn Fn(ModuleId) -> Download + Send + Sync>),
}

#[cfg(test)]
type Download = futures::future::BoxFuture<'static, Result<Vec<u8>, FetchError>>;

impl std::fmt::Debug for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Source")
    }
}

impl Source {
    pub(super) async fn fetch(&self, id: ModuleId) -> Result<Vec<u8>, FetchError> {
        match self {
            Self::ControlPlane(channel) => fetch(channel.clone(), id).await,
            #[cfg(test)]
            Self::Test(fetch) => fetch(id).await,
        }
    }
}

async fn fetch(channel: Channel, id: ModuleId) -> Result<Vec<u8>, FetchError> {
    let request = ModuleRequest {
        sha256: id.to_vec().into(),
    };
    let answer = in_time(NodesClient::new(channel).module(request)).await?;
    let parts = answer.map_err(|status| FetchError::Refused {
        reason: error_chain(&status),
    })?;
    collect(parts.into_inner(), id).await
}

/// Joins the parts of a module.
pub(super) async fn collect<E: std::error::Error>(
    parts: impl Stream<Item = Result<ModulePart, E>>,
    id: ModuleId,
) -> Result<Vec<u8>, FetchError> {
    let mut parts = std::pin::pin!(parts);
    let mut bytes = Vec::new();
    while let Some(part) = in_time(parts.next()).await? {
        let part = part.map_err(|error| FetchError::Refused {
            reason: error_chain(&error),
        })?;
        if bytes.len().saturating_add(part.bytes.len()) > MODULE_BYTES_MAX {
            return Err(FetchError::TooLarge);
        }
        bytes.extend_from_slice(&part.bytes);
    }
    if id_of(&bytes) != id {
        return Err(FetchError::WrongHash);
    }
    Ok(bytes)
}

async fn in_time<T>(answer: impl Future<Output = T>) -> Result<T, FetchError> {
    timeout(FETCH_TIMEOUT, answer).await.map_err(|_| FetchError::TimedOut)
}
