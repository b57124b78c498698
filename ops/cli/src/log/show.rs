//! `tenure log show`

use clap::Args;
use tenure_admin::{LogGroup, LogGroups, calls};
use tenure_program::failure::Failure;

use crate::api_client::ApiArguments;
use crate::output::{Table, or_dash};

#[derive(Args)]
pub struct Arguments {
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let groups = client.send(calls::log_groups())?;
    client.output.show(&groups, || table(&groups))
}

fn table(groups: &LogGroups) -> String {
    let mut table = Table::new(&["GROUP", "LEADER", "VOTERS", "COMMITTED", "PROBLEMS"]);
    for group in &groups.groups {
        table.push(&[
            &group.id.to_string(),
            or_dash(group.leader.as_deref()),
            &group.voters.join(" "),
            &group.committed.to_string(),
            or_dash(problems(group).as_deref()),
        ]);
    }
    table.to_string()
}

fn problems(group: &LogGroup) -> Option<String> {
    let without_leader = group.leader.is_none().then(|| "no leader, writes wait".to_owned());
    let silent = group.silent.iter().map(|node| format!("{node} does not answer"));
    let problems: Vec<_> = without_leader.into_iter().chain(silent).collect();
    (!problems.is_empty()).then(|| problems.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output;

    #[test]
    fn a_group_is_a_row_and_the_json_format_is_stable() {
        let voters = ["log-1", "log-2", "log-3"].map(str::to_owned).to_vec();
        let groups = LogGroups {
            groups: vec![LogGroup {
                id: 0,
                leader: Some("log-2".to_owned()),
                voters,
                committed: 0,
                shards: 0,
                silent: Vec::new(),
            }],
        };
        assert_eq!(
            table(&groups),
            "GROUP  LEADER  VOTERS             COMMITTED  PROBLEMS\n0      log-2   log-1 log-2 log-3  0          -\n"
        );
        assert_eq!(
            output::json(&groups).unwrap(),
            r#"{"groups":[{"id":0,"leader":"log-2","voters":["log-1","log-2","log-3"],"committed":0,"shards":0}]}"#
        );
    }

    #[test]
    fn a_missing_leader_and_silent_voters_are_problems() {
        let group = |leader: Option<&str>, silent: &[&str]| LogGroup {
            id: 0,
            leader: leader.map(str::to_owned),
            voters: Vec::new(),
            committed: 0,
            shards: 0,
            silent: silent.iter().map(|node| (*node).to_owned()).collect(),
        };
        assert_eq!(problems(&group(Some("log-1"), &[])), None);
        assert_eq!(
            problems(&group(Some("log-1"), &["log-3"])).unwrap(),
            "log-3 does not answer"
        );
        assert_eq!(
            problems(&group(None, &["log-2", "log-3"])).unwrap(),
            "no leader, writes wait; log-2 does not answer; log-3 does not answer"
        );
    }
}
