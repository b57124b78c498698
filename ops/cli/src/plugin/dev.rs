//! `tenure plugin dev`: keeps a cluster on the newest state of a project.
//! A version never changes, so each build gets a new one, 0.0.N, which is below those of releases. Builds that no cluster runs any more are deleted.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};

use clap::Args;
use tenure_admin::{AttachPlugin, Plugin, calls};
use tenure_plugin_abi::Manifest;
use tenure_plugin_host::with_manifest;
use tenure_program::failure::{DEFECT, Failure, OrHint};

use super::build::{Built, MODULE_FILE, build, language_of};
use super::logs::{self, Log};
use super::module::unfit;
use crate::api_client::{ApiArguments, ApiClient, TenantArgument};
use crate::operation::follow::{self, Timeout};
use crate::output::say;

/// Interval between checks of the files.
const INTERVAL: Duration = Duration::from_millis(200);

/// Start of the description of a build. Only such versions are deleted.
const MARK: &str = "Development build of ";

#[derive(Args)]
pub struct Arguments {
    /// Name of the cluster. It keeps the last build when this command ends.
    #[arg(value_name = "CLUSTER")]
    cluster: String,
    /// Folder of the project.
    #[arg(value_name = "FOLDER", default_value = ".")]
    project: PathBuf,
    #[command(flatten)]
    timeout: Timeout,
    #[command(flatten)]
    tenant: TenantArgument,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    language_of(&arguments.project)?;
    let client = arguments.api.connect()?;
    let tenant = arguments.tenant.resolve(&client)?;
    let mut log = Log::new(&client, &tenant, &arguments.cluster);
    log.new_lines()?;
    let (mut built, mut attached, mut log_read_at) = (None, None, Instant::now());
    loop {
        let mut files = BTreeMap::new();
        add_files(&arguments.project, &mut files);
        if built.as_ref() != Some(&files) {
            built = Some(files);
            let updated = build(&arguments.project).and_then(|new| match attached.as_ref() == Some(&new.module) {
                true => Ok("the module has not changed".to_owned()),
                false => attach(&client, &tenant, arguments, &new).inspect(|_| attached = Some(new.module)),
            });
            updated
                .unwrap_or_else(|failure| failure.wrapped())
                .lines()
                .for_each(say);
            say("waiting for changes; Ctrl-C ends");
        }
        if log_read_at.elapsed() >= logs::INTERVAL {
            log.show_new(|_| true)?;
            log_read_at = Instant::now();
        }
        sleep(INTERVAL);
    }
}

/// Pushes a build, attaches it, and deletes earlier builds. Returns a line that says so.
fn attach(client: &ApiClient, tenant: &str, arguments: &Arguments, built: &Built) -> Result<String, Failure> {
    let (cluster, name) = (&arguments.cluster, &built.manifest.name);
    let known = client
        .all(usize::MAX, |page| calls::list_plugins(tenant, Some(name), page))?
        .items;
    let manifest = Manifest {
        version: next_version(&known),
        description: format!("{MARK}{}", built.manifest.version),
        ..built.manifest.clone()
    };
    let module = with_manifest(&built.module, &serde_json::to_vec(&manifest).or_hint(DEFECT)?).map_err(unfit)?;
    let version = client.send(calls::push_plugin(tenant, module, false))?.version;
    let body = AttachPlugin {
        version: version.clone(),
    };
    let attached = client
        .send(calls::attach_plugin(tenant, cluster, name, &body))
        .and_then(|change| match change.operation {
            Some(operation) => follow::outcome(&follow::wait_for_end(client, operation, arguments.timeout.timeout)?),
            None => Ok(()),
        });
    let is_replaced =
        |old: &&Plugin| old.description.starts_with(MARK) && old.clusters.iter().all(|other| other == cluster);
    let replaced = known.iter().filter(is_replaced).map(|old| &old.version);
    for unused in replaced.chain(attached.is_err().then_some(&version)) {
        // Refused if a cluster runs it.
        let _ = client.send(calls::delete_plugin(tenant, name, unused));
    }
    attached.map(|()| format!("{cluster} runs {name}@{version}"))
}

fn next_version(known: &[Plugin]) -> String {
    let numbers = known
        .iter()
        .filter_map(|plugin| plugin.version.strip_prefix("0.0.")?.parse::<u32>().ok());
    format!("0.0.{}", numbers.max().unwrap_or(0) + 1)
}

/// Adds the files below a folder, with the times of their last changes. Leaves out those that compilers and editors write, and logs, which may be of this command.
fn add_files(folder: &Path, files: &mut BTreeMap<PathBuf, Option<SystemTime>>) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let name = entry.file_name().display().to_string();
        if name.starts_with(['.', '#'])
            || [".log", ".out", "~"].iter().any(|end| name.ends_with(end))
            || ["target", "Cargo.lock", MODULE_FILE].contains(&name.as_str())
        {
            continue;
        }
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            add_files(&entry.path(), files);
        } else {
            let changed_at = fs::metadata(entry.path()).and_then(|metadata| metadata.modified());
            files.insert(entry.path(), changed_at.ok());
        }
    }
}
