//! Threads for the groups of a log node, so that they use more than one processor.
//! Each thread has its own runtime, and ends when this value is dropped. The node assigns groups to threads.

use std::io;
use std::pin::pin;
use std::thread;

use tenure_program::runtime;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// Threads for log groups.
pub(super) struct GroupThreads {
    runtimes: Vec<Handle>,
    /// Senders that end their thread when they are dropped.
    _running: Vec<oneshot::Sender<()>>,
}

impl GroupThreads {
    /// Starts one thread per group, but at most one per processor, without the processor of the node's own thread. A
    /// single group gets none.
    pub(super) fn start(groups: u32) -> io::Result<Self> {
        let processors = thread::available_parallelism().map_or(1, usize::from);
        let threads = match groups {
            0 | 1 => 0,
            several => usize::try_from(several).unwrap_or(usize::MAX).min(processors - 1),
        };
        let (mut runtimes, mut running) = (Vec::new(), Vec::new());
        for number in 1..=threads {
            let runtime = Builder::new_current_thread().enable_all().build()?;
            runtimes.push(runtime.handle().clone());
            let (sender, stopped) = oneshot::channel::<()>();
            running.push(sender);
            thread::Builder::new().name(format!("groups-{number}")).spawn(move || {
                // Nothing is sent: this returns when the sender is dropped.
                let _ = runtime::serve(&runtime, pin!(async { stopped.await.or(Ok(())) }));
                runtime.shutdown_background();
            })?;
        }
        Ok(Self {
            runtimes,
            _running: running,
        })
    }

    /// Returns the runtimes of the threads.
    pub(super) fn runtimes(&self) -> Vec<Handle> {
        self.runtimes.clone()
    }
}
