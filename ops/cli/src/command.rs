//! List of the commands for operators and tenants.

use clap::Subcommand;
use tenure_program::failure::Failure;

use crate::{
    api_key, audit_log, ca, certificate, cluster, console, event, join_token, lease, log, machine, node, operation,
    plugin, port, snapshot, status, tenant, top, upgrade, usage, user, whoami,
};

#[expect(missing_docs, reason = "clap would show them in the help")]
#[derive(Subcommand)]
pub enum Command {
    /// Make this machine the first of an installation, and print how others join. Run it again to change what a flag names.
    Init(Box<machine::init::Arguments>),
    /// Add this machine to an installation. With three machines, the log gets three copies. Can be repeated.
    Join(machine::join::Arguments),
    /// Remove a machine from its installation, with its replicas and its voter. It may be lost. Can be repeated.
    Leave(machine::leave::Arguments),
    /// Restart the processes of all machines one by one, with the version that is installed there. Stops at the first trouble.
    Upgrade(upgrade::Arguments),
    /// Check this machine and the whole platform, and say what to do. The exit code is 7 if there is a problem.
    Doctor(machine::doctor::Arguments),
    /// Write a file with the logs, the configuration and the state of this machine and of the platform, without secrets.
    SupportBundle(machine::bundle::Arguments),
    /// Show the machines of an installation.
    #[command(subcommand)]
    Machine(machine::Machine),
    /// Show whether the platform is healthy, and why not. The exit code is 7 if it is not.
    Status(status::Arguments),
    /// Print a link that opens the console in a browser, and signs in once with your API key.
    Console(console::Arguments),
    /// Manage clusters.
    #[command(subcommand)]
    Cluster(Box<cluster::Cluster>),
    /// Manage the users of a cluster, and their permissions.
    #[command(subcommand)]
    User(Box<user::User>),
    /// Manage snapshots of clusters.
    #[command(subcommand)]
    Snapshot(snapshot::Snapshot),
    /// Manage plugins: commands and eviction policies that tenants add to their clusters.
    #[command(subcommand)]
    Plugin(plugin::Plugin),
    /// Manage tenants, which own clusters.
    #[command(subcommand)]
    Tenant(tenant::Tenant),
    /// Show what tenants have used: memory, processor time, requests, traffic, log and stored bytes.
    Usage(usage::Arguments),
    /// Manage API keys.
    #[command(subcommand)]
    ApiKey(api_key::ApiKey),
    /// Show long-running operations, and wait for them.
    #[command(subcommand)]
    Operation(operation::Operation),
    /// Show events.
    #[command(subcommand)]
    Event(event::Event),
    /// Show who has requested which change, newest first.
    AuditLog(audit_log::Arguments),
    /// Show the API key in use, its role, and its control plane.
    Whoami(whoami::Arguments),
    /// Manage data nodes.
    #[command(subcommand)]
    Node(node::Node),
    /// Manage a log quorum.
    #[command(subcommand)]
    Log(log::Log),
    /// List and free the ports that clusters have left.
    #[command(subcommand)]
    Port(port::Port),
    /// Manage the tokens with which nodes join.
    #[command(subcommand)]
    JoinToken(join_token::JoinToken),
    /// Manage the certificates of nodes.
    #[command(subcommand)]
    Certificate(certificate::Certificate),
    /// Manage the certificate authorities.
    #[command(subcommand)]
    Ca(ca::Ca),
    /// Show the owners of shards.
    #[command(subcommand)]
    Lease(lease::Lease),
    /// Watch the whole platform: clusters, nodes, log groups and current problems.
    Top(top::Arguments),
}

impl Command {
    /// Runs the command, which prints its result.
    pub fn run(self) -> Result<(), Failure> {
        match self {
            Self::Init(arguments) => machine::init::run(&arguments),
            Self::Join(arguments) => machine::join::run(&arguments),
            Self::Leave(arguments) => machine::leave::run(&arguments),
            Self::Upgrade(arguments) => upgrade::run(&arguments),
            Self::Doctor(arguments) => machine::doctor::run(&arguments),
            Self::SupportBundle(arguments) => machine::bundle::run(&arguments),
            Self::Machine(command) => command.run(),
            Self::Cluster(command) => command.run(),
            Self::User(command) => command.run(),
            Self::Snapshot(command) => command.run(),
            Self::Plugin(command) => command.run(),
            Self::Tenant(command) => command.run(),
            Self::Usage(arguments) => usage::run(&arguments),
            Self::ApiKey(command) => command.run(),
            Self::Operation(command) => command.run(),
            Self::Event(command) => command.run(),
            Self::Status(arguments) => status::run(&arguments),
            Self::AuditLog(arguments) => audit_log::run(&arguments),
            Self::Console(arguments) => console::run(&arguments),
            Self::Whoami(arguments) => whoami::run(&arguments),
            Self::Node(command) => command.run(),
            Self::Log(command) => command.run(),
            Self::Port(command) => command.run(),
            Self::JoinToken(command) => command.run(),
            Self::Certificate(command) => command.run(),
            Self::Ca(command) => command.run(),
            Self::Lease(command) => command.run(),
            Self::Top(arguments) => top::run(&arguments),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::api_client::flag_of;

    fn flags(command: &clap::Command) -> Vec<String> {
        let own = command
            .get_arguments()
            .filter_map(|flag| Some(format!("--{}", flag.get_long()?)));
        own.chain(command.get_subcommands().flat_map(flags)).collect()
    }

    #[test]
    fn every_field_of_a_request_is_reported_as_an_existing_flag() {
        let document: Value = serde_json::from_str(include_str!("../../../api/admin/openapi.json")).unwrap();
        let fields_of = |name: &str, prefix: &str| {
            let fields = document["components"]["schemas"][name]["properties"]
                .as_object()
                .unwrap();
            Vec::from_iter(fields.keys().map(|field| format!("{prefix}/{field}")))
        };
        let mut fields = fields_of("Restore", "/restore");
        for operation in document["paths"]
            .as_object()
            .unwrap()
            .values()
            .flat_map(|path| path.as_object().unwrap().values())
        {
            let body = operation["requestBody"]["content"]["application/json"]["schema"]["$ref"].as_str();
            fields.extend(
                body.iter()
                    .flat_map(|path| fields_of(path.rsplit('/').next().unwrap(), "")),
            );
            let query = operation["parameters"]
                .as_array()
                .into_iter()
                .flatten()
                .filter(|option| option["in"] == "query");
            fields.extend(query.map(|option| option["name"].as_str().unwrap().to_owned()));
        }
        // The command line chooses these values itself.
        fields.retain(|field| !["page_size", "page_token", "/action"].contains(&field.as_str()));
        // Only the console sends these.
        fields.retain(|field| !["search", "range", "/database", "/commands"].contains(&field.as_str()));
        assert!(fields.len() > 40, "{fields:?}");
        let known = flags(&Command::augment_subcommands(clap::Command::new("tenure")));
        for field in fields {
            let flag = flag_of(&field);
            assert!(
                known.contains(&flag) || ["NAME", "VERSION"].contains(&flag.as_str()),
                "{field}: {flag}"
            );
        }
    }
}
