//! List of the processes of all roles.

use tenure_admin::{self as api, ProcessState};
use tenure_control_model::{Process, Role};
use tenure_types::StoreSeen;

use crate::service::{Answer, ApiError, Call, PAGED, Paging, Reply, Request, Scope};
use crate::text::time;
use crate::view::View;

pub(crate) const LIST: Request = Request {
    name: "list_processes",
    doc: "Lists log nodes, data nodes, snapshotters and control planes, ordered by name, with their machines and versions.",
    options: PAGED,
    replies: &[Reply::page::<api::Process>()],
    run: |call| Box::pin(list(call)),
    ..Request::read(Role::Viewer, Scope::Platform)
};

async fn list(call: &Call) -> Result<Answer, ApiError> {
    let paging = Paging::read(call, |name| call.view.process(name).is_some())?;
    let after = paging.after().to_owned();
    let rows = call.view.known_processes().filter(|row| row.name > after);
    paging.answer(rows, |row| row.name.clone(), |row| show(&call.view, row))
}

fn show(view: &View, row: &Process) -> api::Process {
    let report = row.report.clone();
    let (store, paused_for) = match report.store {
        Some(StoreSeen::Named { place, .. }) => (Some(place), None),
        Some(StoreSeen::Paused(id)) => (None, Some(id)),
        Some(StoreSeen::Unnamed | StoreSeen::Failed(_)) | None => (None, None),
    };
    api::Process {
        name: row.name.clone(),
        hostname: report.hostname,
        machine: report.machine,
        state: match (view.is_silent(row), report.is_ready) {
            (true, _) => ProcessState::Silent,
            (false, true) => ProcessState::Ready,
            (false, false) => ProcessState::Starting,
        },
        version: report.version,
        installed_version: report.installed_version,
        started_at: time(report.started_at),
        seen_at: time(row.seen_at),
        clock_ahead_millis: row.clock_ahead_millis(),
        disk_free_bytes: report.disk_free_bytes,
        store,
        paused_for,
    }
}
