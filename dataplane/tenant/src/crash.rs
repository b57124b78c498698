//! Remembers whose code a thread runs, so that a fault on that thread can be blamed on a tenant after the restart.
//! Only a fault on that thread is recorded. A kill, a power loss or a fault on another thread leaves no record.
//! Leaves to the program: the handler of signals, which calls [`CrashFile::blame_this_thread`].
//!
//! ```text
//! <folder>/crashes   a line for each crash that the control plane may not know: "tenant-7 scripts 1798354000000"
//! ```

use std::cell::Cell;
use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::path::Path;

use tenure_types::{TenantCode, TenantId, WallTime};

/// Maximum number of bytes that are read. A tenant has at most two lines, because its code doesn't run while it has one.
const READ_BYTES_MAX: u64 = 64 << 10;

thread_local! {
    /// Without lazy initialization and destructor, so that a signal handler may read it.
    static RUNNING: Cell<Option<(TenantId, TenantCode)>> = const { Cell::new(None) };
}

/// Guard that marks this thread as running the code of a tenant, including the commands that the code calls.
#[derive(Debug)]
#[must_use]
pub(crate) struct Inside {
    before: Option<(TenantId, TenantCode)>,
}

impl Inside {
    pub(crate) fn enter(tenant: TenantId, code: TenantCode) -> Self {
        Self {
            before: RUNNING.replace(Some((tenant, code))),
        }
    }
}

impl Drop for Inside {
    fn drop(&mut self) {
        RUNNING.set(self.before);
    }
}

/// Fault that ended an earlier process while it ran the code of a tenant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Crash {
    /// Tenant that is blamed.
    pub tenant: TenantId,
    /// Kind of its code.
    pub code: TenantCode,
    /// Time of the fault.
    pub at: WallTime,
}

/// File of the crashes that the control plane may not know yet.
#[derive(Debug)]
pub struct CrashFile(File);

impl CrashFile {
    /// Opens the file in the folder of a node, or creates it.
    pub fn open(folder: &Path) -> io::Result<Self> {
        let mut options = OpenOptions::new();
        let file = options
            .read(true)
            .append(true)
            .create(true)
            .open(folder.join("crashes"));
        file.map(Self)
    }

    /// Records a crash if this thread runs the code of a tenant. Takes no lock and no memory, so a signal handler may call it.
    pub fn blame_this_thread(&self, now: WallTime) -> io::Result<()> {
        let Some((tenant, code)) = RUNNING.get() else {
            return Ok(());
        };
        let mut line = [0; 64];
        let mut rest = &mut line[..];
        writeln!(rest, "{tenant} {} {}", code.name(), now.as_unix_millis())?;
        let unused = rest.len();
        // In one write, because another thread may crash, too.
        (&self.0).write_all(&line[..line.len() - unused])
    }

    /// Returns the recorded crashes. Skips damaged lines. Can be called once.
    pub fn read(&self) -> io::Result<Vec<Crash>> {
        let mut bytes = Vec::new();
        (&self.0).take(READ_BYTES_MAX).read_to_end(&mut bytes)?;
        let crash = |line: &str| {
            let mut words = line.split(' ');
            Some(Crash {
                tenant: words.next()?.parse().ok()?,
                code: TenantCode::named(words.next()?)?,
                at: WallTime::from_unix_millis(words.next()?.parse().ok()?),
            })
        };
        Ok(String::from_utf8_lossy(&bytes).lines().filter_map(crash).collect())
    }

    /// Forgets all crashes.
    pub fn clear(&self) -> io::Result<()> {
        self.0.set_len(0)
    }
}

/// Returns the code that this thread runs.
#[cfg(any(test, feature = "testing"))]
pub(crate) fn running() -> Option<(TenantId, TenantCode)> {
    RUNNING.get()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_thread_that_runs_the_code_of_a_tenant_blames_it() {
        let folder = tempfile::tempdir().unwrap();
        let file = CrashFile::open(folder.path()).unwrap();
        let blame = |millis| file.blame_this_thread(WallTime::from_unix_millis(millis)).unwrap();
        let (tenant, code) = (TenantId::new(u64::MAX), TenantCode::Scripts);
        blame(1);
        let inside = Inside::enter(tenant, code);
        std::thread::scope(|scope| scope.spawn(|| blame(2)).join().unwrap());
        drop(Inside::enter(tenant, TenantCode::Plugins));
        blame(u64::MAX);
        drop(inside);
        blame(4);
        let at = WallTime::from_unix_millis(u64::MAX);
        assert_eq!(
            CrashFile::open(folder.path()).unwrap().read().unwrap(),
            [Crash { tenant, code, at }]
        );
    }
}
