//! `tenure user`: users of a cluster. A change returns when it holds on the nodes.
//! A generated password is shown once, and also if the outcome of its request is unknown.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};
use serde::Serialize;
use tenure_admin::{Call, CreateUser, PasswordAction, UpdateUser, User as Body, calls};
use tenure_program::failure::Failure;
use tenure_program::printable::printable;

use super::api_client::{ApiArguments, ApiClient, TenantArgument};
use super::cluster::password;
use super::confirm::Confirm;
use super::output::{Table, say, time};
use super::times;

#[derive(Subcommand)]
pub enum User {
    /// Create a user. A generated password is shown only once.
    Create(Create),
    /// List the users of a cluster.
    List(OfCluster),
    /// Show a user with its rules.
    Show(Named),
    /// Change the rules, the passwords or the expiry of a user.
    Update(Update),
    /// Delete a user, and close its connections.
    Delete {
        #[command(flatten)]
        user: Named,
        #[command(flatten)]
        confirm: Confirm,
    },
}

#[derive(Args)]
pub struct OfCluster {
    /// Name of the cluster.
    #[arg(value_name = "CLUSTER")]
    cluster: String,
    #[command(flatten)]
    tenant: TenantArgument,
    #[command(flatten)]
    api: ApiArguments,
}

#[derive(Args)]
pub struct Named {
    #[command(flatten)]
    of: OfCluster,
    /// Name of the user.
    #[arg(value_name = "NAME")]
    name: String,
}

#[derive(Args)]
pub struct Create {
    #[command(flatten)]
    user: Named,
    /// Permissions, as rules of ACL SETUSER, such as '~cache:* +@read +@connection'.
    #[arg(long, value_name = "RULES", allow_hyphen_values = true)]
    rules: String,
    /// File that contains the password. Unless it or the rules have one, one is generated and shown only once.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Give it no password, so that only a client certificate logs in as it.
    #[arg(long, conflicts_with = "password_file")]
    certificate_only: bool,
    /// Expiry: a duration such as 30d, or a time in RFC 3339. By default it never expires.
    #[arg(long, value_name = "WHEN", value_parser = times::expiry)]
    expires: Option<String>,
}

#[derive(Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true))]
#[command(group = ArgGroup::new("new").args(["rotate_password", "replace_password"]))]
#[command(group = ArgGroup::new("action").args(["rotate_password", "finish_rotation", "abort_rotation", "replace_password"]))]
#[command(override_usage = "tenure user update <CLUSTER> <NAME> <CHANGE>... [OPTIONS]")]
pub struct Update {
    #[command(flatten)]
    user: Named,
    /// Replace all permissions by these rules of ACL SETUSER.
    #[arg(long, value_name = "RULES", allow_hyphen_values = true, group = "change")]
    rules: Option<String>,
    /// Apply these rules to those that it has, such as '-keys ~jobs:*'.
    #[arg(long, value_name = "RULES", allow_hyphen_values = true, group = "change")]
    add_rules: Option<String>,
    /// Let it log in.
    #[arg(long, group = "change")]
    enable: bool,
    /// Refuse its logins. Open connections stay.
    #[arg(long, group = "change", conflicts_with = "enable")]
    disable: bool,
    /// Add a new password. The old one works until --finish-rotation.
    #[arg(long, group = "change")]
    rotate_password: bool,
    /// Keep only the newest password.
    #[arg(long, group = "change")]
    finish_rotation: bool,
    /// Keep only the oldest password.
    #[arg(long, group = "change")]
    abort_rotation: bool,
    /// Set a new password, and remove the others at once. Open connections stay.
    #[arg(long, group = "change")]
    replace_password: bool,
    /// File that contains the new password. By default, one is generated and shown only once.
    #[arg(long, value_name = "FILE", requires = "new")]
    password_file: Option<PathBuf>,
    /// Expiry: a duration such as 30d, a time in RFC 3339, or never.
    #[arg(long, value_name = "WHEN", value_parser = times::expiry, group = "change")]
    expires: Option<String>,
}

/// User with the password that was generated for it.
#[derive(Serialize)]
struct WithPassword {
    #[serde(flatten)]
    user: Body,
    #[serde(skip_serializing_if = "Option::is_none")]
    password: Option<String>,
}

impl User {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Create(arguments) => create(arguments),
            Self::List(of) => {
                let (client, tenant) = of.connect()?;
                let list = client.all(usize::MAX, |page| calls::list_users(&tenant, &of.cluster, page))?;
                client.output.show(&list, || table(&list.items))
            }
            Self::Show(Named { of, name }) => {
                let (client, tenant) = of.connect()?;
                let user = client.send(calls::get_user(&tenant, &of.cluster, &name))?;
                client.output.show(&user, || table(std::slice::from_ref(&user)))
            }
            Self::Update(arguments) => update(arguments),
            Self::Delete {
                user: Named { of, name },
                confirm,
            } => {
                let ((client, tenant), cluster) = (of.connect()?, &of.cluster);
                client.send(calls::get_user(&tenant, cluster, &name))?;
                confirm.ask(
                    &printable(&format!(
                        "delete the user {name} of {tenant}/{cluster}, and close its connections"
                    )),
                    &name,
                )?;
                client.send(calls::delete_user(&tenant, cluster, &name))?;
                say(&format!("user {name} is deleted"));
                Ok(())
            }
        }
    }
}

impl OfCluster {
    fn connect(&self) -> Result<(ApiClient, String), Failure> {
        let client = self.api.connect()?;
        let tenant = self.tenant.resolve(&client)?;
        Ok((client, tenant))
    }
}

fn create(arguments: Create) -> Result<(), Failure> {
    let Named { of, name } = arguments.user;
    let (client, tenant) = of.connect()?;
    let given = password::from_file(arguments.password_file.as_deref())?;
    let mut rules = arguments.rules.split_ascii_whitespace();
    let has_password = rules.any(|rule| rule.starts_with(['>', '#']) || rule.eq_ignore_ascii_case("nopass"));
    let generated = (given.is_none() && !arguments.certificate_only && !has_password).then(password::generate);
    let body = CreateUser {
        name,
        rules: Some(arguments.rules),
        password: given.or_else(|| generated.clone()),
        expires_at: arguments.expires,
    };
    send(&client, calls::create_user(&tenant, &of.cluster, &body), generated)
}

fn update(arguments: Update) -> Result<(), Failure> {
    let Named { of, name } = arguments.user;
    let (client, tenant) = of.connect()?;
    let given = password::from_file(arguments.password_file.as_deref())?;
    let generated =
        (given.is_none() && (arguments.rotate_password || arguments.replace_password)).then(password::generate);
    let actions = [
        (arguments.rotate_password, PasswordAction::Rotate),
        (arguments.finish_rotation, PasswordAction::Finish),
        (arguments.abort_rotation, PasswordAction::Abort),
        (arguments.replace_password, PasswordAction::Replace),
    ];
    let body = UpdateUser {
        rules: arguments.rules,
        add_rules: arguments.add_rules,
        enabled: (arguments.enable || arguments.disable).then_some(arguments.enable),
        password: given.or_else(|| generated.clone()),
        password_action: actions
            .into_iter()
            .find_map(|(is_given, action)| is_given.then_some(action)),
        expires_at: arguments.expires,
    };
    send(
        &client,
        calls::update_user(&tenant, &of.cluster, &name, &body),
        generated,
    )
}

fn send(client: &ApiClient, change: Call<Body>, password: Option<String>) -> Result<(), Failure> {
    let user = client.send_change(change, || {
        if let Some(password) = &password {
            say(&format!("in case the change was made: the new password is {password}"));
        }
    })?;
    let shown = WithPassword { user, password };
    let password = shown
        .password
        .as_ref()
        .map(|password| format!("\npassword, shown only once: {password}\n"));
    client.output.show(&shown, || {
        table(std::slice::from_ref(&shown.user)) + &password.unwrap_or_default()
    })
}

fn table(users: &[Body]) -> String {
    let mut table = Table::new(&["NAME", "STATE", "PASSWORDS", "EXPIRES", "RULES"]);
    for user in users {
        let state = match (user.expired, user.enabled) {
            (true, _) => "expired",
            (false, true) => "enabled",
            (false, false) => "disabled",
        };
        let passwords = if user.accepts_any_password {
            "any".to_owned()
        } else {
            user.passwords.to_string()
        };
        let expires = user.expires_at.as_deref().map_or("never".to_owned(), time);
        table.push(&[&user.name, state, &passwords, &expires, &user.rules]);
    }
    table.to_string()
}
