//! Crashes of earlier processes that the control plane may not know yet.
//! The code that they blame doesn't run until it does. Otherwise a plugin that crashes when it starts would end each process before its
//! first session, and a tenant could end a node again and again while the control plane is down.

use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tenure_tenant::process::{Crash, CrashFile};
use tenure_wire::control_v1 as wire;
use tracing::{error, warn};

use crate::layout::Layout;

/// Crashes that the control plane may not know yet.
#[derive(Debug, Default)]
pub(super) struct Unreported {
    file: Option<CrashFile>,
    crashes: Mutex<Vec<Crash>>,
}

impl Unreported {
    pub(super) fn read(file: CrashFile) -> io::Result<Self> {
        let crashes = file.read()?;
        for crash in &crashes {
            let (tenant, code) = (crash.tenant.get(), crash.code.name());
            error!(tenant, code, "an earlier process crashed in the code of a tenant");
        }
        Ok(Self {
            file: Some(file),
            crashes: Mutex::new(crashes),
        })
    }

    /// Turns off the code that is blamed.
    pub(super) fn turn_off(&self, layout: &mut Layout) {
        for crash in self.crashes().iter() {
            let clusters = layout.clusters.iter_mut();
            for cluster in clusters.filter(|cluster| cluster.tenant == crash.tenant) {
                cluster.tenant_spec.set(crash.code, false);
            }
        }
    }

    pub(super) fn to_wire(&self) -> Vec<wire::Crash> {
        let crash = |crash: &Crash| wire::Crash {
            tenant: crash.tenant.get(),
            code: crash.code.name().to_owned(),
            at_millis: crash.at.as_unix_millis(),
        };
        self.crashes().iter().map(crash).collect()
    }

    /// Forgets the crashes, because the control plane has them. Returns whether there were any.
    pub(super) fn forget(&self) -> bool {
        let had_any = !std::mem::take(&mut *self.crashes()).is_empty();
        if had_any && let Some(Err(error)) = self.file.as_ref().map(CrashFile::clear) {
            warn!(%error, "could not clear the file of crashes, the next process reports them again");
        }
        had_any
    }

    fn crashes(&self) -> MutexGuard<'_, Vec<Crash>> {
        self.crashes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
