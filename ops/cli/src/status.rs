//! `tenure status`
//! Fits one screen however many clusters there are. The control plane decides what is a problem.

use clap::Args;
use tenure_admin::{Finding, HealthState, Status, calls};
use tenure_program::failure::{Exit, Failure};
use tenure_program::printable::printable;

use crate::api_client::ApiArguments;
use crate::output::{Table, word};

/// Maximum number of subjects that a problem names.
const NAMED_MAX: usize = 3;

#[derive(Args)]
pub struct Arguments {
    /// Show only the clusters of this tenant. Default: all that the API key may see, whatever TENURE_TENANT is.
    #[arg(long, value_name = "NAME")]
    tenant: Option<String>,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let status = client.try_send(calls::status(arguments.tenant.as_deref()), Default::default());
    let status = status.map_err(|error| match error.is_transient() {
        true => client
            .failure(error)
            .with_note("clusters go on serving without a control plane"),
        false => client.failure(error),
    })?;
    client.output.show(&status, || text(&status))?;
    match status.health {
        HealthState::Healthy => Ok(()),
        HealthState::Degraded | HealthState::Down => Err(Failure::silent(Exit::Unhealthy)),
    }
}

/// Formats the components with their problems, and then the notes.
pub(super) fn components(status: &Status) -> String {
    let (mut components, mut findings) = (Table::bare(), Table::bare());
    for component in &status.components {
        let health = match component.health {
            HealthState::Healthy => "ok".to_owned(),
            HealthState::Degraded | HealthState::Down => word(&component.health),
        };
        components.push(&[&component.name, &health, &component.summary]);
    }
    let all = status.components.iter().flat_map(|component| &component.findings);
    let (notes, problems): (Vec<_>, Vec<_>) = all.partition(|finding| finding.health == HealthState::Healthy);
    for (label, finding) in problems
        .iter()
        .map(|one| ("problem:", one))
        .chain(notes.iter().map(|one| ("   note:", one)))
    {
        findings.push(&[label, &problem(finding)]);
        findings.push(&["   hint:", &finding.hint]);
    }
    format!("{components}\n{findings}").trim_end().to_owned() + "\n"
}

fn text(status: &Status) -> String {
    let scope = status.tenant.as_ref().map_or("the platform".to_owned(), |tenant| {
        format!("tenant {}", printable(tenant))
    });
    let verdict = match status.health {
        HealthState::Healthy => "is healthy",
        HealthState::Degraded => "is DEGRADED: clusters serve, but something needs attention",
        HealthState::Down => "is DOWN, in part or in whole",
    };
    format!("{scope} {verdict}\n\n{}", components(status))
}

fn problem(finding: &Finding) -> String {
    let named = Vec::from_iter(finding.subjects.iter().take(NAMED_MAX).map(String::as_str));
    let (first, others) = named.split_first().unwrap_or((&"", &[]));
    let others = match finding.count.saturating_sub(named.len()) {
        0 if others.is_empty() => String::new(),
        0 => format!(" (likewise {})", others.join(", ")),
        more => format!(" (likewise {} and {more} more)", others.join(", ")),
    };
    format!("{first}: {}{others}", finding.message)
}
