//! Processes that compile scripts. The node starts them, each for one tenant, and never reads what they exchange with it.
//! Guarantees that a compiler counts for its tenant and ends with it, and that large ones together get only half of the memory that the
//! tenants leave unused.

use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use tenure_scripts::{LARGE_BYTES, USUAL_BYTES};
use tenure_tenant::messages::{Compilation, Reply, StartedCompiler, reply};

use super::inbox::{Inbox, lock};
use super::unread;
use crate::process::Program;

/// Compilers of all tenants.
#[derive(Debug, Default)]
pub(crate) struct Compilers {
    /// Number of compilations by their result.
    pub(crate) results: [AtomicU64; 5],
    pub(crate) starts: AtomicU64,
    unused_bytes: AtomicU64,
    /// Sum of what the limits of the processes have above the usual one.
    lent_bytes: Mutex<u64>,
}

/// Memory above the usual limit, until this is dropped.
struct Lent<'c>(&'c Compilers, u64);

impl Compilers {
    pub(super) fn count(&self, result: Compilation) {
        self.results[result as usize].fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn set_unused_bytes(&self, bytes: u64) {
        self.unused_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Takes what a process with this limit needs above the usual one, or as much of that as can be spared.
    fn lend(&self, wanted_bytes: u64) -> Lent<'_> {
        let mut lent_bytes = lock(&self.lent_bytes);
        // The other half is for the tenants, which go on meanwhile.
        let spare_bytes = (self.unused_bytes.load(Ordering::Relaxed) / 2).saturating_sub(*lent_bytes);
        let bytes = wanted_bytes
            .min(LARGE_BYTES)
            .min(spare_bytes)
            .saturating_sub(USUAL_BYTES);
        *lent_bytes += bytes;
        Lent(self, bytes)
    }
}

impl Drop for Lent<'_> {
    fn drop(&mut self) {
        *lock(&self.0.lent_bytes) -= self.1;
    }
}

impl Inbox {
    /// Starts a compiler, and ends it when the tenant is done with it.
    pub(super) async fn run_compiler(
        self: Arc<Self>,
        wanted_bytes: u64,
        mut started: Reply<Result<StartedCompiler, String>>,
    ) {
        let _permit = tokio::select! {
            permit = self.permits.compilers.acquire() => permit,
            () = started.closed() => return,
        };
        let lent = self.services.compilers.lend(wanted_bytes);
        let memory_bytes = USUAL_BYTES + lent.1;
        let launching = async {
            let (socket, of_child) = UnixStream::pair()?;
            std::io::Result::Ok((
                socket.try_clone()?,
                socket,
                self.process
                    .launch(Program::Compiler { memory_bytes }, self.tenant, of_child)
                    .await?,
            ))
        };
        let (kept, socket, child) = match launching.await {
            Ok(launched) => launched,
            Err(error) => return started.send(Err(error.to_string())),
        };
        lock(&self.compilers).retain(|compiler| compiler.strong_count() > 0);
        lock(&self.compilers).push(Arc::downgrade(&child));
        self.services.compilers.starts.fetch_add(1, Ordering::Relaxed);
        let (end, asked) = reply();
        started.send(Ok(StartedCompiler {
            socket: socket.into(),
            memory_bytes,
            end,
        }));
        let asked = asked.await;
        let ended = self.process.end(child).await;
        unread::discard(kept);
        if let (Ok(status), Some(asked)) = (ended, asked) {
            asked.send(status.into_raw());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_compilers_get_only_half_of_the_memory_that_is_unused() {
        let compilers = Compilers::default();
        compilers.set_unused_bytes(2 * (LARGE_BYTES + (100 << 20)));
        let limit = |lent: &Lent<'_>| (USUAL_BYTES + lent.1) >> 20;
        let all = [USUAL_BYTES, u64::MAX, LARGE_BYTES, LARGE_BYTES].map(|bytes| compilers.lend(bytes));
        assert_eq!(all.each_ref().map(limit), [64, 512, 164, 64]);
        drop(all);
        assert_eq!(limit(&compilers.lend(LARGE_BYTES)), 512);
    }
}
