//! `tenure cluster password`
//! Always waits for the nodes, because an application must not be given a password that doesn't work yet. A generated password is shown
//! as soon as the request was accepted, and also if its outcome is unknown.

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use tenure_admin::{ChangePassword, PasswordAction, calls};
use tenure_program::failure::Failure;
use tenure_program::printable::printable;

use super::create::{WithPassword, show_address_early};
use super::{details, password};
use crate::api_client::{ApiArguments, TenantArgument};
use crate::confirm::Confirm;
use crate::operation::follow::Waiting;
use crate::output::say;

#[derive(Args)]
#[command(group = ArgGroup::new("action").required(true))]
#[command(mut_arg("wait", |wait| wait.hide(true).default_value("true")))]
pub struct Arguments {
    /// Name of the cluster.
    #[arg(value_name = "NAME")]
    name: String,
    /// Add a new password. The old one works until --finish.
    #[arg(long, group = "action")]
    rotate: bool,
    /// End a rotation: remove the old password.
    #[arg(long, group = "action")]
    finish: bool,
    /// End a rotation: remove the new password.
    #[arg(long, group = "action")]
    abort: bool,
    /// Set a new password, and remove the others at once: for one that is lost or has leaked. Open connections stay.
    #[arg(long, group = "action")]
    replace: bool,
    /// File that contains the new password. By default, one is generated and shown only once.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["finish", "abort"])]
    password_file: Option<PathBuf>,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    waiting: Waiting,
    #[command(flatten)]
    tenant: TenantArgument,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let (tenant, name) = (arguments.tenant.resolve(&client)?, &arguments.name);
    let finish = format!("tenure cluster password {name} --tenant {tenant} --finish");
    let (action, result) = match arguments {
        Arguments { rotate: true, .. } => (
            PasswordAction::Rotate,
            format!("both passwords work; when all applications have the new one: {finish}"),
        ),
        Arguments { finish: true, .. } => (PasswordAction::Finish, "only the new password works".to_owned()),
        Arguments { abort: true, .. } => (PasswordAction::Abort, "only the old password works".to_owned()),
        _ => (
            PasswordAction::Replace,
            "only the new password works; open connections stay".to_owned(),
        ),
    };
    let given = password::from_file(arguments.password_file.as_deref())?;
    if arguments.replace {
        let what = printable(&format!(
            "lock out every application that has the current password of {tenant}/{name}"
        ));
        arguments.confirm.ask(&what, name)?;
    }
    let generated = (given.is_none() && (arguments.rotate || arguments.replace)).then(password::generate);
    let body = ChangePassword {
        action,
        password: given.or_else(|| generated.clone()),
    };
    let change = client.send_change(calls::change_password(&tenant, name, &body), || {
        if let Some(generated) = &generated {
            say(&format!("in case the password was changed: the new one is {generated}"));
        }
    })?;
    if generated.is_some() {
        show_address_early(client.output, &change.cluster, generated.as_deref())?;
    }
    let result = match (&change.operation, &body.password) {
        (None, None) => "no rotation is in progress, so nothing was changed".to_owned(),
        _ => printable(&result),
    };
    let (after, outcome) = details::finish(&client, change, &arguments.waiting)?;
    let json = WithPassword::new(&after.change, generated.as_deref());
    let shown = client
        .output
        .show(&json, || if outcome.is_ok() { result + "\n" } else { String::new() });
    outcome.and(shown)
}
