//! Request for the health of the platform, or of the clusters of a tenant.

use tenure_admin::Status;
use tenure_control_model::Role;

use crate::service::{Answer, ApiError, Argument, Call, Form, Reply, Request, Scope};
use crate::status::status;

pub(crate) const GET: Request = Request {
    name: "get_status",
    doc: "Gets the health of the platform, with its problems.\n\nA key of a tenant gets that of the tenant's clusters.",
    options: &[Argument(
        "tenant",
        Form::Text,
        "Describes only the clusters of this tenant.",
    )],
    replies: &[Reply::current::<Status>()],
    run: |call| Box::pin(get(call)),
    ..Request::read(Role::Viewer, Scope::Caller)
};

async fn get(call: &Call) -> Result<Answer, ApiError> {
    let backup_problem = call.service.shared.backups.borrow().problem.clone();
    Answer::ok(&status(&call.view, call.tenant_asked_for()?, backup_problem))
}
