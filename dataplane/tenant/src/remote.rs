//! The log, the object store and the compilers of scripts, as a tenant reaches them: through its node.
//! Guarantees that a call to the log is written to the node by the worker that makes it, and that the answer wakes only that worker.
//! Leaves to the node what a tenant may ask for.

use std::io;
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::{BoxFuture, ready};
use futures::stream::{self, BoxStream, FuturesUnordered};
use futures::{FutureExt, StreamExt};
use tenure_channel::{Receiver, Sender, Trust};
use tenure_engine::ImageOptions;
use tenure_engine::rdb::Subset;
use tenure_log::{
    Append, Appended, Create, CreateRefused, Delete, DescribeAnswer, DiskReport, Fence, FenceRefused, Granted, Log,
    LogStatus, NotHeld, Release, Released, Renew, RenewAnswer, Reply as Called, TailError, Tailing, Trim, TrimRefused,
    Trimmed, Unknown, Unsettled,
};
use tenure_scripts::{CompileError, CompilerProcess, CompilerProcesses};
use tenure_types::{Lsn, StreamId};
use tokio::sync::{Mutex, MutexGuard, watch};
use tokio::task::spawn_blocking;

use crate::messages::{Compilation, LogCall, Notice, Reply, Tailed, reply};
use crate::node::Node;
use crate::snapshots::{ReadSnapshot, Reading, Snapshot, Snapshots, SnapshotsError};

/// Timeout for the status of a compiler that has ended.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// Way of one worker to the log. Outlasts the worker's threads.
pub(crate) struct LogLink {
    pub(crate) log: Arc<dyn Log>,
    /// `None` if the log is in this process, as in tests.
    pub(crate) answers: Mutex<Option<Receiver<()>>>,
}

impl LogLink {
    pub(crate) fn new(socket: UnixStream, node: &Arc<Node>) -> Arc<Self> {
        let ((calls, answers), node) = (tenure_channel::open(socket, Trust::Full), Arc::clone(node));
        Arc::new(Self {
            log: Arc::new(RemoteLog { calls, node }),
            answers: Mutex::new(Some(answers)),
        })
    }

    /// Receives the answers on the calling thread, once no earlier worker does. Returns if the node has closed the channel.
    pub(crate) async fn receive(self: Arc<Self>) {
        struct Attached<'l>(MutexGuard<'l, Option<Receiver<()>>>);
        impl Drop for Attached<'_> {
            fn drop(&mut self) {
                self.0.iter_mut().for_each(Receiver::detach);
            }
        }
        let mut attached = Attached(self.answers.lock().await);
        if let Some(answers) = attached.0.as_mut() {
            // The node sends only answers.
            drop(answers.next().await);
        }
        *attached.0 = None;
    }
}

struct RemoteLog {
    calls: Sender<LogCall>,
    node: Arc<Node>,
}

impl RemoteLog {
    fn call<T, E>(&self, call: impl FnOnce(Reply<Result<T, E>>) -> LogCall) -> BoxFuture<'static, Result<T, E>>
    where
        T: Send + 'static,
        E: From<Unknown> + Send + 'static,
    {
        let (reply, answer) = reply();
        self.calls.send(call(reply));
        Box::pin(answer.map(|answer| answer.unwrap_or(Err(Unknown::Disconnected.into()))))
    }
}

impl Log for RemoteLog {
    fn append(&self, append: Append) -> Called<Appended, Unsettled> {
        self.call(|reply| LogCall::Append(append, reply))
    }

    fn fence(&self, fence: Fence) -> Called<Granted, FenceRefused> {
        self.call(|reply| LogCall::Fence(fence, reply))
    }

    fn renew(&self, renews: Vec<Renew>) -> BoxStream<'static, RenewAnswer> {
        let call = |renew| {
            (self.call(|reply| LogCall::Renew(renew, reply))).map(move |outcome| RenewAnswer { renew, outcome })
        };
        FuturesUnordered::from_iter(renews.into_iter().map(call)).boxed()
    }

    fn release(&self, release: Release) -> Called<Released, NotHeld> {
        self.call(|reply| LogCall::Release(release, reply))
    }

    fn create(&self, create: Create) -> Called<(), CreateRefused> {
        self.call(|reply| LogCall::Create(create, reply))
    }

    fn describe(&self, streams: Vec<StreamId>) -> BoxStream<'static, DescribeAnswer> {
        let call = |stream| {
            let answer = self.call(|reply| LogCall::Describe(stream, reply));
            answer.map(move |outcome| DescribeAnswer { stream, outcome })
        };
        FuturesUnordered::from_iter(streams.into_iter().map(call)).boxed()
    }

    fn tail(&self, stream: StreamId, from: Lsn) -> Tailing {
        const LOST: Tailed = Err(TailError::Interrupted(Unknown::Disconnected));
        let opened = self.node.open(|reply| Notice::Tail(stream, from, reply));
        let batches =
            opened.map(|socket| socket.map(|socket| tenure_channel::open::<(), Tailed>(socket, Trust::Full).1));
        let read = |batches: Option<Receiver<Tailed>>| {
            stream::unfold(Some(batches), |batches| async {
                let Some(mut batches) = batches? else {
                    return Some((LOST, None));
                };
                let batch = batches.next().await.unwrap_or(LOST);
                let rest = batch.is_ok().then_some(Some(batches));
                Some((batch, rest))
            })
        };
        batches.map(read).flatten_stream().boxed()
    }

    // A tenant has no right to the other calls.

    fn trim(&self, _: Trim) -> Called<Trimmed, TrimRefused> {
        ready(Err(Unknown::Denied.into())).boxed()
    }

    fn delete(&self, _: Delete) -> BoxFuture<'static, Result<(), Unknown>> {
        ready(Err(Unknown::Denied)).boxed()
    }

    fn status(&self) -> BoxFuture<'static, Result<LogStatus, Unknown>> {
        ready(Err(Unknown::Denied)).boxed()
    }

    fn verify(&self) -> BoxStream<'static, DiskReport> {
        stream::empty().boxed()
    }
}

/// Snapshots whose files the node sends.
pub(crate) struct RemoteSnapshots {
    pub(crate) node: Arc<Node>,
    pub(crate) read: ReadSnapshot,
}

impl Snapshots for RemoteSnapshots {
    fn newest(
        &self,
        stream: StreamId,
        subset: Subset,
        options: ImageOptions,
        reading: watch::Sender<Option<Reading>>,
    ) -> BoxFuture<'static, Result<Option<Snapshot>, SnapshotsError>> {
        /// Stops the thread that reads, if nobody waits for it any more.
        struct Cancel(Arc<UnixStream>);
        impl Drop for Cancel {
            fn drop(&mut self) {
                let _ = self.0.shutdown(Shutdown::Both);
            }
        }
        let (opened, read) = (
            self.node.open(|reply| Notice::ReadSnapshot(stream, reply)),
            Arc::clone(&self.read),
        );
        Box::pin(async move {
            let socket = opened
                .await
                .ok_or("the node could not open a socket for the snapshot")?;
            let socket = Arc::new(socket);
            let _cancel = Cancel(Arc::clone(&socket));
            spawn_blocking(move || read(&socket, &subset, options, &|read| _ = reading.send_replace(Some(read))))
                .await?
        })
    }
}

impl CompilerProcesses for Node {
    fn start(&self, memory_bytes: u64, deadline: Instant) -> io::Result<CompilerProcess> {
        let (started, answer) = reply();
        self.tell(Notice::StartCompiler(memory_bytes, started));
        let started = answer.wait_until(deadline).ok_or(io::ErrorKind::WouldBlock)?;
        let started = started.map_err(io::Error::other)?;
        let end = move || {
            let (status, answer) = reply();
            started.end.send(status);
            (answer.wait_until(Instant::now() + STATUS_TIMEOUT)).map(ExitStatus::from_raw)
        };
        Ok(CompilerProcess {
            socket: (started.socket.take()).ok_or_else(|| io::Error::other("too many open files"))?,
            memory_bytes: started.memory_bytes,
            end: Box::new(end),
        })
    }

    fn count(&self, error: Option<&CompileError>) {
        self.tell(Notice::ScriptCompiled(match error {
            None => Compilation::Compiled,
            Some(CompileError::Invalid { .. }) => Compilation::Invalid,
            Some(CompileError::TooComplex) => Compilation::TooComplex,
            Some(CompileError::Timeout) => Compilation::Timeout,
            Some(CompileError::Unavailable) => Compilation::Unavailable,
        }));
    }
}
