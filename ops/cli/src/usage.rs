//! `tenure usage`

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use tenure_admin::{Usage, UsageOptions, calls};
use tenure_program::failure::Failure;
use tenure_program::printable::printable;
use time::OffsetDateTime;

use crate::api_client::{ApiArguments, Tenants};
use crate::output::{Output, Table, say, size};
use crate::times::day_or_moment;

const EXAMPLES: &str = "\
Examples:
  tenure usage                                                           # this month so far, by cluster
  tenure usage --cluster shop --from '6h ago' --per hour
  tenure usage --from 2026-11-01 --to 2026-12-01 -A --by tenant -o csv   # November, to bill from";

const CSV_HEAD: &str = "from,to,tenant,tenant_id,cluster,cluster_id,memory_byte_hours,processor_seconds,requests,input_bytes,\
    output_bytes,log_bytes,stored_byte_hours\n";

#[derive(Args)]
#[command(after_help = EXAMPLES, mut_arg("output", with_csv))]
pub struct Arguments {
    /// Beginning: a day in UTC such as 2026-11-01, a time with its zone, or "7d ago". Rounded down to a whole hour. Default: the
    /// first day of this month.
    #[arg(long, value_name = "TIME", value_parser = day_or_moment)]
    from: Option<String>,
    /// End, which is not included. Rounded up to a whole hour. Default: now.
    #[arg(long, value_name = "TIME", value_parser = day_or_moment)]
    to: Option<String>,
    /// Give each hour a row, or each 24 hours since --from. Default: one row for the whole time.
    #[arg(long, value_name = "PERIOD", value_parser = ["hour", "day"])]
    per: Option<String>,
    /// Give each cluster a row, or each tenant.
    #[arg(long, value_name = "OWNER", value_parser = ["cluster", "tenant"], default_value = "cluster")]
    by: String,
    /// Show only clusters of this name, including deleted ones.
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    #[command(flatten)]
    tenants: Tenants,
    #[command(flatten)]
    api: ApiArguments,
}

fn with_csv(output: clap::Arg) -> clap::Arg {
    let formats = PossibleValuesParser::new(["table", "json", "csv"]).map(|format| match format.as_str() {
        "json" => Output::Json,
        "csv" => Output::Csv,
        _ => Output::Table,
    });
    let help = "Output format: a table with rounded numbers, or one JSON document or CSV with exact ones";
    output.value_parser(formats).help(help).long_help(None)
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let (today, tenant) = (OffsetDateTime::now_utc(), arguments.tenants.filter());
    let this_month = format!("{}-{:02}-01T00:00:00Z", today.year(), u8::from(today.month()));
    let options = UsageOptions {
        from: arguments.from.as_ref().unwrap_or(&this_month),
        to: arguments.to.as_deref(),
        per: arguments.per.as_deref(),
        by: Some(&arguments.by),
        tenant: tenant.as_deref(),
        cluster: arguments.cluster.as_deref(),
    };
    let mut list = client.all(usize::MAX, |page| calls::list_usage(&options, page))?;
    // Stable, so that the rows of one owner stay together and in the order of time.
    list.items
        .sort_by(|one, other| (&one.tenant, &one.cluster).cmp(&(&other.tenant, &other.cluster)));
    if options
        .to
        .is_some_and(|to| ![options.from, to].iter().all(|at| at.ends_with(":00:00Z")))
    {
        say(
            "note: usage is kept by whole hours in UTC, so the time was widened. Times that adjoin would both have an hour.",
        );
    }
    client.output.show(&list, || match client.output {
        Output::Csv => csv(&list.items),
        Output::Table | Output::Json => table(&list.items, options.per.is_some()),
    })
}

fn table(rows: &[Usage], has_periods: bool) -> String {
    let (Some(from), Some(to)) = (
        rows.iter().map(|row| &row.from).min(),
        rows.iter().map(|row| &row.to).max(),
    ) else {
        return "Nothing was used in this time.\n".to_owned();
    };
    let hour = |at: &str| at.replace(".000Z", "Z");
    let byte_hours = |amount| format!("{}·h", size::text(amount));
    let owner = if rows.iter().any(|row| row.cluster.is_some()) {
        "CLUSTER"
    } else {
        "TENANT"
    };
    let mut table = Table::new(&[owner, "MEMORY", "PROCESSOR", "REQUESTS", "IN", "OUT", "LOG", "STORED"]);
    for (row, name) in rows.iter().zip(names(rows)) {
        table.push(&[
            name,
            byte_hours(row.memory_byte_hours),
            format!("{:.1}s", row.processor_seconds),
            row.requests.to_string(),
            size::text(row.input_bytes),
            size::text(row.output_bytes),
            size::text(row.log_bytes),
            byte_hours(row.stored_byte_hours),
        ]);
    }
    if has_periods {
        table = table.with_first_column("FROM", rows.iter().map(|row| hour(&row.from)).collect());
    }
    format!("Usage from {} to {}\n\n{table}", hour(from), hour(to))
}

/// Returns the name of each row's owner. A name that several have had is followed by the end of the id, which is its random part.
fn names(rows: &[Usage]) -> Vec<String> {
    let owners = rows.iter().map(|row| match (&row.cluster, &row.cluster_id) {
        (Some(cluster), Some(id)) => (format!("{}/{cluster}", row.tenant), id),
        _ => (row.tenant.clone(), &row.tenant_id),
    });
    let mut ids = BTreeMap::<_, BTreeSet<_>>::new();
    for (name, id) in owners.clone() {
        ids.entry(name).or_default().insert(id);
    }
    let distinct = |(name, id): (String, &String)| match ids.get(&name).is_some_and(|ids| ids.len() > 1) {
        true => format!("{name} …{}", id.get(id.len().saturating_sub(6)..).unwrap_or_default()),
        false => name,
    };
    owners.map(distinct).collect()
}

/// Returns the fields of the API as CSV. No name needs quotes.
fn csv(rows: &[Usage]) -> String {
    let line = |row: &Usage| {
        let cells: [&dyn ToString; 13] = [
            &row.from,
            &row.to,
            &row.tenant,
            &row.tenant_id,
            &row.cluster.as_deref().unwrap_or_default(),
            &row.cluster_id.as_deref().unwrap_or_default(),
            &row.memory_byte_hours,
            &row.processor_seconds,
            &row.requests,
            &row.input_bytes,
            &row.output_bytes,
            &row.log_bytes,
            &row.stored_byte_hours,
        ];
        printable(&cells.map(ToString::to_string).join(",")) + "\n"
    };
    CSV_HEAD.to_owned() + &String::from_iter(rows.iter().map(line))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_name_that_several_clusters_have_had_gets_their_ids() {
        let row = |(cluster, id): (&str, &str)| Usage {
            tenant: "acme".to_owned(),
            cluster: Some(cluster.to_owned()),
            cluster_id: Some(id.to_owned()),
            ..Usage::default()
        };
        let rows = [
            ("a", "clu_0111111"),
            ("a", "clu_0222222"),
            ("b", "clu_03"),
            ("b", "clu_03"),
        ]
        .map(row);
        assert_eq!(names(&rows), ["acme/a …111111", "acme/a …222222", "acme/b", "acme/b"]);
    }
}
