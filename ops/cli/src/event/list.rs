//! `tenure event list`

use std::num::NonZeroUsize;

use clap::Args;
use tenure_admin::{Event, calls};
use tenure_program::failure::Failure;

use crate::api_client::{ApiArguments, Tenants};
use crate::output::{Table, or_dash};

#[derive(Args)]
pub struct Arguments {
    /// Show only events of this cluster.
    #[arg(long, value_name = "NAME", conflicts_with = "all")]
    cluster: Option<String>,
    #[command(flatten)]
    tenants: Tenants,
    /// Maximum number of events. The newest are listed first.
    #[arg(long, value_name = "NUMBER", default_value = "100")]
    limit: NonZeroUsize,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let cluster = arguments.cluster.as_deref();
    // A cluster name is unique only within its tenant. Without a cluster, all events that the key may read are listed.
    let tenant = match cluster {
        Some(_) => Some(arguments.tenants.one.resolve(&client)?),
        None => arguments.tenants.filter(),
    };
    let list = client.all(arguments.limit.get(), |page| {
        calls::list_events(tenant.as_deref(), cluster, page)
    })?;
    client.output.show(&list, || table(&list.items))
}

fn table(events: &[Event]) -> String {
    let mut table = Table::new(&["TIME", "KIND", "NODE", "MESSAGE"]);
    for event in events {
        table.push(&[
            event.at.as_str(),
            &event.kind,
            or_dash(event.node.as_deref()),
            &event.message,
        ]);
    }
    table.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_is_a_row() {
        let event = Event {
            id: "evt_1".to_owned(),
            at: "2026-11-28T21:00:00.000Z".to_owned(),
            kind: "primary-changed".to_owned(),
            message: "demo/shop/0001 is served by data-2 in epoch 3".to_owned(),
            tenant: Some("ten_1".to_owned()),
            cluster: Some("clu_1".to_owned()),
            shard: Some("shd_1".to_owned()),
            node: Some("data-2".to_owned()),
        };
        assert_eq!(
            table(&[event]),
            "TIME                      KIND             NODE    MESSAGE\n\
             2026-11-28T21:00:00.000Z  primary-changed  data-2  demo/shop/0001 is served by data-2 in epoch 3\n"
        );
    }
}
