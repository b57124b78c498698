//! `tenure operation list`

use std::num::NonZeroUsize;

use clap::Args;
use tenure_admin::{Operation, OperationState, calls};
use tenure_program::failure::Failure;

use crate::api_client::{ApiArguments, Tenants};
use crate::output::{Table, time, word};

#[derive(Args)]
pub struct Arguments {
    #[command(flatten)]
    tenants: Tenants,
    /// Maximum number of operations. The newest are listed first.
    #[arg(long, value_name = "NUMBER", default_value = "100")]
    limit: NonZeroUsize,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    // Without a tenant, all operations that the key may read are listed.
    let tenant = arguments.tenants.filter();
    let list = client.all(arguments.limit.get(), |page| {
        calls::list_operations(tenant.as_deref(), page)
    })?;
    client.output.show(&list, || table(&list.items))
}

fn table(operations: &[Operation]) -> String {
    let mut table = Table::new(&["ID", "KIND", "TARGET", "STATE", "CREATED"]);
    for operation in operations {
        let state = match operation.state {
            OperationState::Running => format!("RUNNING {}%", operation.progress_percent),
            OperationState::Pending | OperationState::Succeeded | OperationState::Failed => word(&operation.state),
        };
        table.push(&[
            &operation.id,
            &operation.kind,
            &operation.target,
            &state,
            &time(&operation.created_at),
        ]);
    }
    table.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operation_is_a_row() {
        let operation = Operation {
            id: "op_1".to_owned(),
            kind: "failover".to_owned(),
            state: OperationState::Running,
            tenant: Some("demo".to_owned()),
            cluster: None,
            target: "demo/shop/0001 to data-2".to_owned(),
            steps: Vec::new(),
            progress_percent: 33,
            error: None,
            created_at: "2026-11-28T21:00:00.000Z".to_owned(),
            finished_at: None,
        };
        assert_eq!(
            table(&[operation]),
            "\
ID    KIND      TARGET                    STATE        CREATED
op_1  failover  demo/shop/0001 to data-2  RUNNING 33%  2026-11-28T21:00:00Z
"
        );
    }
}
