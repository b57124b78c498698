//! Threads for work that all tenants of a node share. Their tasks must never take long.

use std::thread;
use std::time::Duration;

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tracing::error;

use super::StartError;

/// Pause before a task is restarted after a panic. Much shorter than a lease.
const RESTART_DELAY: Duration = Duration::from_millis(50);

/// One or more threads with their own runtime. Its tasks end when this is dropped.
#[derive(Debug)]
pub(super) struct Service {
    runtime: Handle,
    _stop: oneshot::Sender<()>,
}

impl Service {
    pub(super) fn start(name: &str) -> Result<Self, StartError> {
        Self::on(name, Builder::new_current_thread())
    }

    /// Starts a service whose tasks run on this many threads.
    pub(super) fn start_parallel(name: &str, threads: usize) -> Result<Self, StartError> {
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(threads).thread_name(name);
        // Number of tasks that run before a thread looks for new events. With the default of 61, a few busy connections delay all others.
        builder.event_interval(8);
        Self::on(name, builder)
    }

    fn on(name: &str, mut builder: Builder) -> Result<Self, StartError> {
        let runtime = builder.enable_all().build().map_err(StartError::Thread)?;
        let (stop, stopped) = oneshot::channel();
        let service = Self {
            runtime: runtime.handle().clone(),
            _stop: stop,
        };
        let body = move || {
            // Resolves when the sender is dropped.
            let _ = runtime.block_on(stopped);
        };
        thread::Builder::new()
            .name(name.to_owned())
            .spawn(body)
            .map_err(StartError::Thread)?;
        Ok(service)
    }

    pub(super) fn runtime(&self) -> &Handle {
        &self.runtime
    }

    /// Runs a task that never returns, and starts it again if it panics, since all tenants need it. Each start gets a clone of `state`.
    pub(super) fn run<T, F>(&self, state: &T, task: impl Fn(T) -> F + Send + 'static)
    where
        T: Clone + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let (runtime, state) = (self.runtime.clone(), state.clone());
        self.runtime.spawn(async move {
            while let Err(panicked) = runtime.spawn(task(state.clone())).await {
                error!(error = %panicked, "a task that all tenants share panicked, restarting it");
                tokio::time::sleep(RESTART_DELAY).await;
            }
        });
    }
}
