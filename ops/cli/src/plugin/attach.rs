//! `tenure plugin attach`
//! If no version is given, the chosen one is printed.

use anyhow::anyhow;
use clap::Args;
use tenure_admin::{AttachPlugin, Plugin, calls};
use tenure_control_model::PluginVersion;
use tenure_program::failure::{Exit, Failure};
use tenure_program::printable::printable;

use super::finish;
use super::version::PluginName;
use crate::api_client::{ApiArguments, ApiClient, TenantArgument};
use crate::operation::follow::Waiting;
use crate::output::say;

#[derive(Args)]
pub struct Arguments {
    /// Name of the cluster.
    #[arg(value_name = "CLUSTER")]
    cluster: String,
    /// Plugin of your own, or a built-in one: bloom, lock or throttle. Default version: the highest.
    #[arg(value_name = "NAME[@VERSION]")]
    plugin: PluginName,
    #[command(flatten)]
    waiting: Waiting,
    #[command(flatten)]
    tenant: TenantArgument,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let tenant = arguments.tenant.resolve(&client)?;
    let PluginName { name, version } = &arguments.plugin;
    let version = match version {
        Some(version) => *version,
        None => newest(&client, &tenant, name)?,
    };
    let body = AttachPlugin {
        version: version.to_string(),
    };
    let change = client.send(calls::attach_plugin(&tenant, &arguments.cluster, name, &body))?;
    finish(&client, change, &arguments.waiting)
}

/// Returns the highest version of a plugin, and prints it.
pub(crate) fn newest(client: &ApiClient, tenant: &str, name: &str) -> Result<PluginVersion, Failure> {
    let stored = client.all(usize::MAX, |page| calls::list_plugins(tenant, Some(name), page))?;
    let built_in = client.all(usize::MAX, |page| {
        calls::list_built_in_plugins(tenant, Some(name), page)
    })?;
    let version = highest(&stored.items).max(highest(&built_in.items)).ok_or_else(|| {
        let error = anyhow!("{}", printable(&format!("{tenant} has no plugin {name}")));
        let hint =
            "tenure plugin list shows your plugins, with --built-in those of Tenure; tenure plugin push adds one";
        Failure::new(error, hint).with_exit(Exit::NotFound)
    })?;
    say(&format!("using the newest version, {name}@{version}"));
    Ok(version)
}

fn highest(plugins: &[Plugin]) -> Option<PluginVersion> {
    let versions = plugins.iter().filter_map(|plugin| plugin.version.parse().ok());
    versions.max()
}

#[cfg(test)]
mod tests {
    use super::super::show::sample;
    use super::*;

    #[test]
    fn the_newest_version_is_the_one_with_the_highest_number() {
        let of = |version: &str| Plugin {
            version: version.to_owned(),
            ..sample()
        };
        let found = highest(&[of("1.9.0"), of("1.10.0"), of("1.2.0")]);
        assert_eq!(found.unwrap().to_string(), "1.10.0");
        assert_eq!(highest(&[]), None);
    }
}
