//! Runs a script on two servers and compares their replies.

use std::collections::BTreeMap;

use anyhow::{Context, Result};

use crate::client::{Client, Outcome, Target};
use crate::report::{Difference, Protocol, Report};
use crate::script::{Rule, Script, Step};

/// Runs the script on both servers, first in RESP2, then in RESP3, and reports the differences. Fails if a server
/// cannot be reached or refuses the login or `FLUSHALL`.
pub fn compare(script: &Script, ours: &Target, reference: &Target) -> Result<Report> {
    let mut report = Report::default();
    for protocol in [Protocol::Resp2, Protocol::Resp3] {
        report.add(run(script, protocol, ours, reference)?);
    }
    Ok(report)
}

fn run(script: &Script, protocol: Protocol, ours: &Target, reference: &Target) -> Result<Report> {
    let mut ours = Side::new(ours, protocol);
    let mut reference = Side::new(reference, protocol);
    if script.flush {
        ours.flush()?;
        reference.flush()?;
    }
    let mut report = Report::default();
    for step in &script.steps {
        if protocol == Protocol::Resp3 && !step.resp3 {
            continue;
        }
        let outcomes = ours.call(step).and_then(|ours| Ok((ours, reference.call(step)?)));
        let (ours, reference) = outcomes.with_context(|| format!("at {}.txt:{}", script.name, step.line))?;
        report.compared += 1;
        report
            .differences
            .extend(difference(script, step, protocol, &ours, &reference));
    }
    Ok(report)
}

/// Compares the outcomes of a step by its rule.
pub(crate) fn difference(
    script: &Script,
    step: &Step,
    protocol: Protocol,
    ours: &Outcome,
    reference: &Outcome,
) -> Option<Difference> {
    (!ours.agrees(reference, step.rule)).then(|| Difference {
        script: script.name.clone(),
        line: step.line,
        command: step.text.clone(),
        protocol,
        ours: ours.to_string(),
        reference: reference.to_string(),
    })
}

/// Server under comparison, with the connections that the script opened.
struct Side<'a> {
    target: &'a Target,
    protocol: Protocol,
    clients: BTreeMap<usize, Client>,
}

impl<'a> Side<'a> {
    fn new(target: &'a Target, protocol: Protocol) -> Self {
        Self {
            target,
            protocol,
            clients: BTreeMap::new(),
        }
    }

    fn flush(&self) -> Result<()> {
        Client::connect(self.target, Protocol::Resp2)?.must(&["FLUSHALL"])?;
        Ok(())
    }

    /// Runs a step. A failed connection is closed, so that the next step opens a new one.
    fn call(&mut self, step: &Step) -> Result<Outcome> {
        let client = self.client(step.client)?;
        let outcome = if step.args.is_empty() {
            client.receive()
        } else if step.rule == Rule::Silent {
            client.call_silently(&step.args)
        } else {
            client.call(&step.args)
        };
        if !matches!(outcome, Outcome::Reply(_) | Outcome::Sent) {
            self.clients.remove(&step.client);
        }
        Ok(outcome)
    }

    fn client(&mut self, number: usize) -> Result<&mut Client> {
        match self.clients.entry(number) {
            std::collections::btree_map::Entry::Occupied(open) => Ok(open.into_mut()),
            std::collections::btree_map::Entry::Vacant(vacant) => {
                Ok(vacant.insert(Client::connect(self.target, self.protocol)?))
            }
        }
    }
}
