//! Converts messages of data nodes to types of the model.
//! Guarantees that a message is either valid as a whole or refused with the invalid field. No message can cause a panic here.

use std::net::SocketAddr;

use tenure_control_model::{Loading, NodeReport, PluginSeen, PortRange, Refusal, ReplicaSeen, Standing};
use tenure_types::{Check, Epoch, Host, Incarnation, Lsn, NodeId, Portion, StreamId, TenantId, TenantLoad, WallTime};
use tenure_wire::control_v1 as wire;

/// Maximum length of a text from a node or in an event, in bytes. Longer texts are truncated.
const TEXT_BYTES_MAX: usize = 1024;
/// Maximum number of replicas, refusals or plugins in one report.
const REPLICAS_MAX: usize = 100_000;
/// Maximum number of port ranges that one node offers.
const PORT_RANGES_MAX: usize = 1024;
/// Properties of a data node that registers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Registration {
    pub(crate) node: NodeId,
    pub(crate) process: u64,
    pub(crate) version: String,
    pub(crate) engine_version: u16,
    pub(crate) zone: String,
    pub(crate) host: Host,
    pub(crate) ports: Vec<PortRange>,
    pub(crate) memory_bytes: u64,
    pub(crate) metrics: Option<SocketAddr>,
}

/// Field of a message with an invalid value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field} is {found}, expected {expected}")]
pub(crate) struct InvalidField {
    field: &'static str,
    found: String,
    expected: &'static str,
}

pub(crate) fn invalid(field: &'static str, found: impl ToString, expected: &'static str) -> InvalidField {
    InvalidField {
        field,
        found: found.to_string(),
        expected,
    }
}

pub(crate) fn registration(hello: wire::Hello) -> Result<Registration, InvalidField> {
    let port = |number: u32| u16::try_from(number).ok().filter(|port| *port > 0);
    let range = |range: &wire::PortRange| match (port(range.first), port(range.last)) {
        (Some(first), Some(last)) if first <= last => Ok(PortRange { first, last }),
        _ => Err(invalid(
            "a range of ports",
            format!("{}-{}", range.first, range.last),
            "two ports from 1 to 65535, the smaller first",
        )),
    };
    let host = hello.host.parse::<Host>().ok();
    Ok(Registration {
        node: Some(hello.node)
            .filter(|node| *node > 0)
            .map(NodeId::new)
            .ok_or_else(|| invalid("node", 0, "a number from 1"))?,
        process: hello.process,
        version: truncated(hello.version),
        // Nodes that do not send the field are older than engine version 2.
        engine_version: u16::try_from(hello.engine_version.max(1))
            .map_err(|_| invalid("engine_version", hello.engine_version, "at most 65535"))?,
        zone: Some(hello.zone.clone())
            .filter(|zone| !zone.is_empty() && zone.len() <= 63)
            .ok_or_else(|| invalid("zone", format!("{:?}", truncated(hello.zone)), "1 to 63 bytes"))?,
        host: host.ok_or_else(|| {
            invalid(
                "host",
                format!("{:?}", truncated(hello.host)),
                "an IP address or a DNS name that others can reach",
            )
        })?,
        ports: if hello.ports.len() > PORT_RANGES_MAX {
            return Err(invalid("the number of port ranges", hello.ports.len(), "at most 1024"));
        } else {
            hello.ports.iter().map(range).collect::<Result<_, _>>()?
        },
        memory_bytes: hello.memory_bytes,
        metrics: hello.metrics.parse().ok(),
    })
}

pub(crate) fn report(node: NodeId, at: WallTime, report: wire::Report) -> Result<NodeReport, InvalidField> {
    let counts = [
        report.replicas.len(),
        report.refusals.len(),
        report.plugins.len(),
        report.loads.len(),
        report.failed_checks.len(),
    ];
    if let Some(count) = counts.into_iter().find(|count| *count > REPLICAS_MAX) {
        return Err(invalid(
            "the number of replicas, refusals, plugins, loads or failed checks",
            count,
            "at most 100000",
        ));
    }
    let refusal = |refusal: wire::Refusal| Refusal {
        stream: Some(refusal.stream)
            .filter(|stream| *stream != 0)
            .map(StreamId::from_bits),
        tenant: TenantId::new(refusal.tenant),
        cluster: truncated(refusal.cluster),
        reason: truncated(refusal.reason),
        plugin: Some(truncated(refusal.plugin)).filter(|name| !name.is_empty()),
    };
    let failed =
        |one: wire::FailedCheck| Some(Check::from_parts(&one.check, one.target)?.failed(truncated(one.reason)));
    let mut failed_checks = Vec::from_iter(report.failed_checks.into_iter().filter_map(failed));
    failed_checks.sort_by_key(|failed| failed.check);
    Ok(NodeReport {
        node,
        at,
        generation: report.generation,
        applied_generation: report.applied_generation.unwrap_or(report.generation),
        forwarded_clients: report.forwarded_clients,
        replicas: report.replicas.into_iter().map(replica).collect::<Result<_, _>>()?,
        refusals: report.refusals.into_iter().map(refusal).collect(),
        plugins: report.plugins.into_iter().map(plugin).collect::<Result<_, _>>()?,
        loads: report.loads.into_iter().map(load).collect(),
        failed_checks: failed_checks.into(),
    })
}

fn load(load: wire::TenantLoad) -> TenantLoad {
    TenantLoad {
        tenant: load.tenant,
        connections: load.connections,
        requests_per_second: load.requests_per_second,
        log_bytes_per_second: load.log_bytes_per_second,
    }
}

pub(crate) fn wire_load(load: &TenantLoad) -> wire::TenantLoad {
    wire::TenantLoad {
        tenant: load.tenant,
        connections: load.connections,
        requests_per_second: load.requests_per_second,
        log_bytes_per_second: load.log_bytes_per_second,
    }
}

fn replica(replica: wire::ReplicaReport) -> Result<ReplicaSeen, InvalidField> {
    let standing = match wire::Standing::try_from(replica.standing) {
        Ok(wire::Standing::Loading) if replica.outdated => Standing::Outdated,
        // An unknown standing comes from a newer node, which must not count as lost for that.
        Ok(wire::Standing::Loading) | Err(_) => Standing::Loading,
        Ok(wire::Standing::Primary) => Standing::Primary,
        Ok(wire::Standing::Replica) => Standing::Replica,
        Ok(wire::Standing::Lapsed) => Standing::Lapsed,
        Ok(wire::Standing::Broken) => Standing::Broken,
        Ok(wire::Standing::Sealed) => Standing::Sealed,
        Ok(wire::Standing::Asleep) => Standing::Asleep,
        Ok(wire::Standing::Waking) => Standing::Waking,
        Ok(wire::Standing::Unspecified) => return Err(invalid("standing", 0, "a known value")),
    };
    let incarnation = Incarnation::new(replica.incarnation);
    let time = |millis: u64| (millis != 0).then(|| WallTime::from_unix_millis(millis));
    Ok(ReplicaSeen {
        stream: StreamId::from_bits(replica.stream),
        standing,
        incarnation: incarnation.ok_or_else(|| invalid("incarnation", 0, "a random number, never 0"))?,
        epoch: Epoch::new(replica.epoch),
        lsn: Lsn::new(replica.lsn),
        loading: replica.loading.map(|loading| Loading {
            loaded_bytes: loading.loaded_bytes,
            total_bytes: loading.total_bytes,
        }),
        keys: replica.keys,
        memory_bytes: replica.memory_bytes,
        requested_bytes: replica.requested_bytes,
        limit_bytes: Some(replica.limit_bytes).filter(|bytes| *bytes > 0),
        portions: (replica.portions.iter())
            .map(|&wire::Portion { bytes, bytes_max }| Portion { bytes, bytes_max })
            .collect(),
        clients: replica.clients,
        slots_crossed_at: time(replica.slots_crossed_at_millis),
        access_digest: Some(replica.access_digest).filter(|digest| *digest != 0),
        snapshot_due_at: time(replica.snapshot_due_at_millis),
    })
}

fn plugin(plugin: wire::PluginReport) -> Result<PluginSeen, InvalidField> {
    let sha256 = <[u8; 32]>::try_from(&*plugin.sha256);
    Ok(PluginSeen {
        tenant: TenantId::new(plugin.tenant),
        cluster: truncated(plugin.cluster),
        name: truncated(plugin.name),
        sha256: sha256.map_err(|_| invalid("the hash of a plugin", plugin.sha256.len(), "32 bytes"))?,
        quarantined: plugin.quarantined.map(truncated),
    })
}

/// Truncates a text to the maximum length, between two characters.
pub(crate) fn truncated(mut text: String) -> String {
    if text.len() > TEXT_BYTES_MAX {
        let end = (0..=TEXT_BYTES_MAX).rev().find(|end| text.is_char_boundary(*end));
        text.truncate(end.unwrap_or(0));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hello() -> wire::Hello {
        wire::Hello {
            node: 1,
            process: 7,
            version: "0.1.0".to_owned(),
            zone: "a".to_owned(),
            host: "127.0.0.1".to_owned(),
            ports: vec![wire::PortRange {
                first: 7501,
                last: 7516,
            }],
            memory_bytes: 1 << 30,
            engine_version: 2,
            metrics: "0.0.0.0:7431".to_owned(),
            generation: None,
        }
    }

    #[test]
    fn a_node_without_an_engine_version_runs_the_first() {
        let engine = |engine_version| {
            let hello = wire::Hello {
                engine_version,
                ..hello()
            };
            registration(hello).map(|registration| registration.engine_version)
        };
        assert_eq!([engine(0), engine(1), engine(2)], [Ok(1), Ok(1), Ok(2)]);
        assert!(engine(65_536).is_err());
    }

    #[test]
    fn an_invalid_hello_is_refused_with_the_field() {
        assert_eq!(registration(hello()).unwrap().node, NodeId::new(1));
        let ports = |first, last| wire::Hello {
            ports: vec![wire::PortRange { first, last }],
            ..hello()
        };
        let cases = [
            (
                wire::Hello { node: 0, ..hello() },
                "node is 0, expected a number from 1",
            ),
            (
                wire::Hello {
                    zone: String::new(),
                    ..hello()
                },
                "zone is \"\", expected 1 to 63 bytes",
            ),
            (
                wire::Hello {
                    host: "0.0.0.0".to_owned(),
                    ..hello()
                },
                "host is \"0.0.0.0\", expected an IP address",
            ),
            (
                wire::Hello {
                    host: "ü".repeat(2000),
                    ..hello()
                },
                "host is \"ü",
            ),
            (ports(0, 5), "a range of ports is 0-5"),
            (ports(6, 5), "a range of ports is 6-5"),
            (ports(1, 65_536), "a range of ports is 1-65536"),
        ];
        for (hello, expected) in cases {
            let message = registration(hello).unwrap_err().to_string();
            assert!(message.starts_with(expected), "{message}");
            assert!(message.len() < 2 * TEXT_BYTES_MAX);
        }
    }

    #[test]
    fn a_report_needs_an_incarnation_and_a_standing_which_may_be_unknown() {
        let seen = wire::ReplicaReport {
            stream: 1,
            standing: wire::Standing::Replica.into(),
            incarnation: 9,
            ..wire::ReplicaReport::default()
        };
        let report = |replica| {
            let report = wire::Report {
                replicas: vec![replica],
                ..wire::Report::default()
            };
            super::report(NodeId::new(1), WallTime::from_unix_millis(0), report)
        };
        assert_eq!(report(seen.clone()).unwrap().replicas[0].lsn, None);
        assert_eq!(report(seen.clone()).unwrap().replicas[0].slots_crossed_at, None);
        let crossed = wire::ReplicaReport {
            slots_crossed_at_millis: 7,
            ..seen.clone()
        };
        let at = report(crossed).unwrap().replicas[0].slots_crossed_at;
        assert_eq!(at, Some(WallTime::from_unix_millis(7)));
        assert!(
            report(wire::ReplicaReport {
                incarnation: 0,
                ..seen.clone()
            })
            .is_err()
        );
        assert!(
            report(wire::ReplicaReport {
                standing: 0,
                ..seen.clone()
            })
            .is_err()
        );
        let standing = |standing, outdated| {
            let seen = wire::ReplicaReport {
                standing,
                outdated,
                ..seen.clone()
            };
            report(seen).unwrap().replicas[0].standing
        };
        let loading = wire::Standing::Loading.into();
        assert_eq!(standing(loading, false), Standing::Loading);
        assert_eq!(standing(loading, true), Standing::Outdated);
        assert_eq!(standing(99, false), Standing::Loading, "it is of a later version");
    }

    #[test]
    fn a_plugin_report_needs_a_complete_hash() {
        let plugin = wire::PluginReport {
            tenant: 1,
            cluster: "shop".to_owned(),
            name: "ratelimit".to_owned(),
            sha256: vec![7; 32].into(),
            quarantined: Some("ü".repeat(2000)),
        };
        let refusal = |plugin: &str| wire::Refusal {
            stream: 0,
            cluster: "shop".to_owned(),
            reason: "it is not valid".to_owned(),
            plugin: plugin.to_owned(),
            tenant: 1,
        };
        let report = |plugin: &wire::PluginReport| {
            let report = wire::Report {
                plugins: vec![plugin.clone()],
                refusals: vec![refusal("ratelimit"), refusal("")],
                ..wire::Report::default()
            };
            super::report(NodeId::new(1), WallTime::from_unix_millis(0), report)
        };
        let accepted = report(&plugin).unwrap();
        assert_eq!(accepted.plugins[0].sha256, [7; 32]);
        assert_eq!(accepted.plugins[0].quarantined.as_ref().unwrap().len(), TEXT_BYTES_MAX);
        let of: Vec<_> = accepted
            .refusals
            .iter()
            .map(|refusal| refusal.plugin.as_deref())
            .collect();
        assert_eq!(of, [Some("ratelimit"), None]);
        assert_eq!(accepted.refusals[0].tenant, TenantId::new(1));
        for length in [0, 31, 33] {
            let sha256 = vec![7; length].into();
            assert!(
                report(&wire::PluginReport {
                    sha256,
                    ..plugin.clone()
                })
                .is_err(),
                "{length}"
            );
        }
    }
}
