//! Component `isolation` of the status: the means by which the data nodes keep their tenants apart.

use std::collections::BTreeMap;

use tenure_admin::Component;
use tenure_admin::HealthState::{Degraded, Healthy};

use super::Findings;
use crate::view::View;

/// Returns the component, if a node has reported its protection. Nodes of 0.1.0 don't.
pub(super) fn component(view: &View) -> Option<Component> {
    let (mut found, mut nodes) = (Findings::default(), BTreeMap::<_, Vec<_>>::new());
    for row in view.current_processes() {
        let hint =
            "update the kernel, or let its unit or container use that: see design/isolation.md#sandbox in the book";
        match row
            .report
            .sandbox
            .map(|sandbox| (sandbox.has_seccomp, sandbox.has_landlock))
        {
            Some((false, _)) => {
                let message = "has no seccomp: code that takes the process of a tenant over can harm the others";
                found.add(Degraded, "NoSeccomp", &row.name, message.to_owned(), hint);
            }
            Some((true, false)) => {
                let message = "has no Landlock: only seccomp keeps the processes of tenants from files";
                found.add(Healthy, "NoLandlock", &row.name, message.to_owned(), hint);
            }
            Some((true, true)) | None => {}
        }
        let Some(protection) = &row.report.protection else {
            continue;
        };
        nodes.entry(protection.to_string()).or_default().push(&row.name);
        if let Some(error) = &protection.cgroup_error {
            let hint = "one tenant can take more than its share of the processor: see operate/sizing.md in the book";
            found.add(
                Healthy,
                "NoCgroups",
                &row.name,
                format!("has no cgroups for its tenants: {error}"),
                hint,
            );
        }
    }
    let on = |(by, names): (&String, &Vec<&String>)| match names[..] {
        [name] => format!("{by} on {name}"),
        _ => format!("{by} on {} data nodes", names.len()),
    };
    let summary = format!(
        "tenants are bounded by {}",
        Vec::from_iter(nodes.iter().map(on)).join("; by ")
    );
    (!nodes.is_empty()).then(|| found.into_component("isolation", summary))
}

#[cfg(test)]
mod tests {
    use tenure_types::{Protection, Sandbox};

    use super::*;
    use crate::testing::{edit_process, installed};

    #[test]
    fn the_status_says_which_protection_is_in_force_and_why_a_cgroup_is_not() {
        let mut view = installed();
        assert_eq!(component(&view), None);
        for (node, cgroup_version, error) in [
            ("data-1", Some(2), None),
            ("data-2", None, Some("no")),
            ("data-3", Some(2), None),
        ] {
            let cgroup_error = error.map(str::to_owned);
            let protection = Protection {
                cgroup_version,
                cgroup_error,
            };
            edit_process(&mut view, node, |row| row.report.protection = Some(protection.clone()));
        }
        let found = component(&view).unwrap();
        let summary =
            "tenants are bounded by cgroups v2 on 2 data nodes; by resource limits and the node's watch on data-2";
        assert_eq!((found.health, &*found.summary), (Healthy, summary));
        assert_eq!(found.findings[0].subjects, ["data-2"]);

        for (has_seccomp, health, reason) in [(true, Healthy, "NoLandlock"), (false, Degraded, "NoSeccomp")] {
            let has_landlock = !has_seccomp;
            let sandbox = Some(Sandbox {
                has_seccomp,
                has_landlock,
            });
            edit_process(&mut view, "data-1", |row| row.report.sandbox = sandbox);
            let found = component(&view).unwrap();
            assert!(found.health == health && found.findings.iter().any(|one| one.reason == reason));
        }
    }
}
