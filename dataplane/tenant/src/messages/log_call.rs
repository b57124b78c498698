//! Calls that a tenant may make to the log. Its node makes them, if they are about its own streams.

use serde::{Deserialize, Serialize};
use tenure_log::{
    Append, Appended, CallError, Create, CreateRefused, Fence, FenceRefused, Granted, NotHeld, Release, Released,
    Renew, Renewed, StreamStatus, TailBatch, TailError, Unknown, Unsettled,
};
use tenure_types::StreamId;

use super::Reply;

/// Call to the log. One that the tenant may not make gets no answer.
#[derive(Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the methods of `Log` describe them")]
pub enum LogCall {
    Append(Append, Reply<Result<Appended, CallError<Unsettled>>>),
    Create(Create, Reply<Result<(), CallError<CreateRefused>>>),
    Fence(Fence, Reply<Result<Granted, CallError<FenceRefused>>>),
    Renew(Renew, Reply<Result<Renewed, CallError<NotHeld>>>),
    Release(Release, Reply<Result<Released, CallError<NotHeld>>>),
    Describe(StreamId, Reply<Result<Option<StreamStatus>, Unknown>>),
}

/// Message on the channel of a reader.
pub type Tailed = Result<TailBatch, TailError>;
