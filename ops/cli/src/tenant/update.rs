//! `tenure tenant update`

use clap::{ArgGroup, Args};
use tenure_admin::{UpdateTenant, calls};
use tenure_program::failure::Failure;
use tenure_types::Quota;

use super::UNLIMITED;
use crate::Switch;
use crate::api_client::ApiArguments;
use crate::output::size;

#[derive(Args)]
#[command(group = ArgGroup::new("settings").required(true).multiple(true))]
#[command(override_usage = "tenure tenant update <NAME> <SETTING>... [OPTIONS]")]
pub struct Arguments {
    /// Name of the tenant.
    #[arg(value_name = "NAME")]
    name: String,
    /// Whether the tenant's clusters run Lua scripts and functions. `off` also stops those that are running. Stored functions are kept.
    #[arg(long, group = "settings")]
    scripts: Option<Switch>,
    /// Whether the tenant's clusters run their plugins. They stay attached.
    #[arg(long, group = "settings")]
    plugins: Option<Switch>,
    /// Maximum number of clusters. Each quota may be `unlimited`, and a lower one takes nothing away.
    #[arg(long, group = "settings", value_name = "NUMBER", value_parser = number)]
    clusters_max: Option<u64>,
    /// Maximum number of primaries and replicas of all clusters together.
    #[arg(long, group = "settings", value_name = "NUMBER", value_parser = number)]
    replicas_max: Option<u64>,
    /// Maximum memory that nodes reserve for these primaries and replicas together, such as 128GiB.
    #[arg(long, group = "settings", value_name = "SIZE", value_parser = bytes)]
    memory_max: Option<u64>,
    /// Maximum number of clients that are logged in to all clusters together.
    #[arg(long, group = "settings", value_name = "NUMBER", value_parser = number)]
    connections_max: Option<u64>,
    /// Maximum rate of requests. Clients above it are slowed down.
    #[arg(long, group = "settings", value_name = "NUMBER", value_parser = number)]
    requests_per_second_max: Option<u64>,
    /// Maximum rate of writes to the log, such as 10MiB. Writes above it are slowed down.
    #[arg(long, group = "settings", value_name = "SIZE", value_parser = bytes)]
    log_per_second_max: Option<u64>,
    /// Maximum size of all snapshots and archives, such as 2TiB. Restore windows get shorter to stay below it.
    #[arg(long, group = "settings", value_name = "SIZE", value_parser = bytes)]
    stored_max: Option<u64>,
    /// Maximum number of plugin versions.
    #[arg(long, group = "settings", value_name = "NUMBER", value_parser = number)]
    plugins_max: Option<u64>,
    /// Maximum number of ports, including those that clusters have left. Four times --replicas-max until it is set.
    #[arg(long, group = "settings", value_name = "NUMBER", value_parser = number)]
    ports_max: Option<u64>,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let body = UpdateTenant {
        scripts: arguments.scripts.map(bool::from),
        plugins: arguments.plugins.map(bool::from),
        clusters_max: arguments.clusters_max,
        replicas_max: arguments.replicas_max,
        memory_bytes_max: arguments.memory_max,
        connections_max: arguments.connections_max,
        requests_per_second_max: arguments.requests_per_second_max,
        log_bytes_per_second_max: arguments.log_per_second_max,
        stored_bytes_max: arguments.stored_max,
        plugins_max: arguments.plugins_max,
        ports_max: arguments.ports_max,
    };
    let tenant = client.send(calls::update_tenant(&arguments.name, &body))?;
    client.output.show(&tenant, || super::details(&tenant))
}

fn number(text: &str) -> Result<u64, String> {
    match text {
        UNLIMITED => Ok(*Quota::NUMBERS.end()),
        _ => text
            .parse()
            .map_err(|_| format!("expected a whole number, or {UNLIMITED}")),
    }
}

fn bytes(text: &str) -> Result<u64, String> {
    match text {
        UNLIMITED => Ok(*Quota::BYTES.end()),
        _ => size::parse(text).map_err(|problem| format!("{problem}, or {UNLIMITED}")),
    }
}
