//! Results of the linearizability check for one load, by category.

use tenure_histories::{Checked, History, Judge, List, Model, Objection};

use super::Histories;

/// Findings for one load. The run was correct if all lists are empty.
#[derive(Debug, Default)]
pub struct Findings {
    /// Number of keys and operations of each model.
    pub judged: Vec<(&'static str, Checked)>,
    /// Histories that are not linearizable: a read was stale, or a write was lost or executed twice.
    pub illegal: Vec<String>,
    /// Acknowledged elements that don't occur exactly once in the final list.
    pub lost: Vec<String>,
    /// Answers that no node may give, and failures to read the shard at the end.
    pub impossible: Vec<String>,
    /// Keys whose check timed out, so they prove nothing.
    pub undecided: Vec<String>,
}

impl Findings {
    /// Returns all findings.
    pub fn objections(&self) -> Vec<String> {
        [&self.illegal[..], &self.lost, &self.impossible, &self.undecided].concat()
    }

    fn add<M: Model>(&mut self, judge: &Judge, history: &History<M>) {
        self.judged.push((M::NAME, size(history)));
        let Err(objections) = judge.check(history) else {
            return;
        };
        for objection in objections.each() {
            let list = match objection {
                Objection::Illegal { .. } | Objection::IllegalUnseen { .. } => &mut self.illegal,
                Objection::Undecided { .. } => &mut self.undecided,
            };
            list.push(objection.to_string());
        }
    }
}

impl Histories {
    /// Checks that the history of each key is linearizable.
    pub fn judge(&self, judge: &Judge) -> Findings {
        let mut findings = Findings {
            impossible: self.impossible.clone(),
            ..Findings::default()
        };
        findings.add(judge, &self.registers);
        findings.add(judge, &self.lists);
        findings.add(judge, &self.pairs);
        findings.add(judge, &self.counters);
        for (key, elements) in &self.final_lists {
            let operations = self.lists.keys().find(|(other, _)| other == key);
            let (_, operations) = operations.unwrap_or((*key, &[]));
            let lost = List::not_once(operations, elements);
            findings.lost.extend(lost.iter().map(|lost| format!("{key}: {lost}")));
        }
        findings
    }
}

fn size<M: Model>(history: &History<M>) -> Checked {
    let mut size = Checked::default();
    for (_, operations) in history.keys() {
        size.keys += 1;
        size.operations += operations.len();
        size.unknown += operations.iter().filter(|operation| operation.answer.is_none()).count();
    }
    size
}
