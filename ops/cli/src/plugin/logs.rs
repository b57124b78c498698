//! `tenure plugin logs`

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::thread::sleep;
use std::time::Duration;

use clap::Args;
use tenure_admin::{List, PluginLogLine, calls};
use tenure_program::failure::{Exit, Failure};
use tenure_program::printable::printable;

use crate::api_client::{ApiArguments, ApiClient, TenantArgument};
use crate::output::{Output, print_verbatim, say};

/// Interval between requests for new lines.
pub(super) const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Args)]
pub struct Arguments {
    /// Name of the cluster.
    #[arg(value_name = "CLUSTER")]
    cluster: String,
    /// Show only the lines of this plugin.
    #[arg(value_name = "PLUGIN")]
    plugin: Option<String>,
    /// Show only faults: panics, traps and exceeded limits.
    #[arg(long)]
    faults: bool,
    /// Go on, and show new lines as they arrive.
    #[arg(long, short)]
    follow: bool,
    /// Maximum number of earlier lines. The newest is the last one.
    #[arg(long, value_name = "NUMBER", default_value = "100")]
    limit: NonZeroUsize,
    #[command(flatten)]
    tenant: TenantArgument,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let tenant = arguments.tenant.resolve(&client)?;
    let mut log = Log::new(&client, &tenant, &arguments.cluster);
    let is_shown = |line: &PluginLogLine| {
        let is_of_plugin = arguments.plugin.as_ref().is_none_or(|plugin| *plugin == line.plugin);
        is_of_plugin && (!arguments.faults || line.level == tenure_control_model::PluginLogLine::FAULT)
    };
    let mut lines = Vec::from_iter(log.new_lines()?.into_iter().filter(is_shown));
    lines.drain(..lines.len().saturating_sub(arguments.limit.get()));
    if lines.is_empty() && !arguments.follow {
        say("there are no such lines; new ones take a second to arrive");
    }
    log.show(lines)?;
    if !arguments.follow {
        return Ok(());
    }
    loop {
        sleep(INTERVAL);
        log.show_new(is_shown)?;
    }
}

/// Reader of the log of a cluster's plugins.
pub(super) struct Log<'a> {
    client: &'a ApiClient,
    tenant: &'a str,
    cluster: &'a str,
    /// Ids of the lines that the log had at the last request. Lines of several nodes don't arrive in the order of their ids.
    known: BTreeSet<String>,
    /// Whether the last request has failed.
    is_failing: bool,
}

impl<'a> Log<'a> {
    pub(super) fn new(client: &'a ApiClient, tenant: &'a str, cluster: &'a str) -> Self {
        Self {
            client,
            tenant,
            cluster,
            known: BTreeSet::new(),
            is_failing: false,
        }
    }

    /// Returns the lines that have arrived since the last call, oldest first.
    pub(super) fn new_lines(&mut self) -> Result<Vec<PluginLogLine>, Failure> {
        let page = |page: &_| calls::list_plugin_logs(self.tenant, self.cluster, page);
        let mut lines = self.client.all(usize::MAX, page)?.items;
        let known = std::mem::replace(&mut self.known, lines.iter().map(|line| line.id.clone()).collect());
        lines.retain(|line| !known.contains(&line.id));
        lines.sort_by(|one, other| (&one.at, &one.id).cmp(&(&other.at, &other.id)));
        Ok(lines)
    }

    /// Prints new lines. A control plane that is away is no error.
    pub(super) fn show_new(&mut self, is_shown: impl Fn(&PluginLogLine) -> bool) -> Result<(), Failure> {
        let lines = self.new_lines();
        let was_failing = std::mem::replace(&mut self.is_failing, lines.is_err());
        match lines.map(|lines| Vec::from_iter(lines.into_iter().filter(is_shown))) {
            Ok(lines) if !lines.is_empty() => return self.show(lines),
            Err(failure) if matches!(failure.exit(), Exit::Auth | Exit::NotFound) => return Err(failure),
            Err(failure) if !was_failing => say(&format!("trying again: {}", failure.message())),
            Ok(_) | Err(_) => {}
        }
        Ok(())
    }

    fn show(&self, items: Vec<PluginLogLine>) -> Result<(), Failure> {
        let text = |line: &PluginLogLine| {
            let PluginLogLine {
                at,
                node,
                plugin,
                version,
                level,
                text,
                ..
            } = line;
            printable(&format!("{at} {node} {plugin}@{version} {level:5} {text}")) + "\n"
        };
        if self.client.output != Output::Json {
            // A line stays one line, for grep.
            return print_verbatim(&String::from_iter(items.iter().map(text)));
        }
        let list = List {
            items,
            next_page_token: None,
        };
        self.client.output.show(&list, String::new)
    }
}
