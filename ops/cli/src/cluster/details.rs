//! Descriptions of a cluster: all of it for `show`, and a few lines for the commands that change it.
//! The JSON output is always a [`ClusterChange`].

use tenure_admin::{Cluster, ClusterChange, ClusterState, ConditionStatus, Operation, Resharding, Shard, calls};
use tenure_program::failure::Failure;
use tenure_program::printable::printable;
use tenure_types::ClusterMode;

use super::settings;
use crate::api_client::ApiClient;
use crate::operation::follow::{self, Waiting};
use crate::operation::say_how_to_wait;
use crate::output::{Table, or_dash, say, size, word};
use crate::plugin;

/// A cluster after an operation on it.
pub(super) struct After {
    /// Current state of the cluster. If it could not be read: the state when the change was requested, without shards,
    /// because it is unknown where they are now.
    pub(super) change: ClusterChange,
    is_current: bool,
}

/// Reads the cluster again after its operation. If this fails, the error goes to stderr and the command does not fail,
/// because the outcome of the operation is known.
pub(super) fn after(client: &ApiClient, change: ClusterChange, operation: Operation) -> After {
    let (tenant, name) = (&change.cluster.tenant, &change.cluster.name);
    match read(client, tenant, name, Some(operation.clone())) {
        Ok(change) => After {
            change,
            is_current: true,
        },
        Err(failure) => {
            let why = failure.message();
            say(&format!("could not read the current state of {tenant}/{name}: {why}"));
            After::outdated(ClusterChange {
                operation: Some(operation),
                shards: Vec::new(),
                ..change
            })
        }
    }
}

/// Returns the cluster after a request: at once, or with `--wait` when its operation has ended. Also returns the outcome of that.
pub(super) fn finish(
    client: &ApiClient,
    change: ClusterChange,
    waiting: &Waiting,
) -> Result<(After, Result<(), Failure>), Failure> {
    match change.operation.clone() {
        Some(first) if waiting.wait => {
            let operation = follow::wait_for_end(client, first, waiting.timeout.timeout)?;
            let outcome = follow::outcome(&operation);
            Ok((after(client, change, operation), outcome))
        }
        running => {
            running.iter().for_each(say_how_to_wait);
            Ok((
                After {
                    change,
                    is_current: true,
                },
                Ok(()),
            ))
        }
    }
}

impl After {
    /// Returns a state that has changed since it was read.
    pub(super) fn outdated(change: ClusterChange) -> Self {
        Self {
            change,
            is_current: false,
        }
    }

    /// Returns a description, or an empty text if it would be out of date.
    pub(super) fn text(&self, describe: impl FnOnce(&ClusterChange) -> String) -> String {
        if self.is_current {
            describe(&self.change)
        } else {
            String::new()
        }
    }
}

/// Reads the current state of a cluster.
pub(super) fn read(
    client: &ApiClient,
    tenant: &str,
    name: &str,
    operation: Option<Operation>,
) -> Result<ClusterChange, Failure> {
    let cluster = client.send(calls::get_cluster(tenant, name))?;
    let shards = client.all(usize::MAX, |page| calls::list_shards(tenant, name, page))?;
    Ok(ClusterChange {
        cluster,
        operation,
        shards: shards.items,
    })
}

/// Formats the state of a cluster in one word.
pub(super) fn state(cluster: &Cluster) -> String {
    if cluster.asleep {
        "ASLEEP".to_owned()
    } else {
        word(&cluster.state)
    }
}

/// Formats state and main settings of a cluster in one line, and the conditions that an active one does not meet.
pub(super) fn summary(cluster: &Cluster) -> String {
    let (name, state) = (format!("{}/{}", cluster.tenant, cluster.name), state(cluster));
    let mut lines = Table::bare();
    lines.push(&[format!("cluster {name} is {state}: {}", shape(cluster))]);
    if cluster.state == ClusterState::Active {
        for unmet in cluster
            .conditions
            .iter()
            .filter(|condition| condition.status == ConditionStatus::False)
        {
            lines.push(&[format!("note: {}", unmet.message)]);
        }
    }
    lines.to_string()
}

/// Formats the result of a dry run of a creation.
pub(super) fn plan(ClusterChange { cluster, shards, .. }: &ClusterChange) -> String {
    let mut table = Table::new(&["SHARD", "NODE", "ZONE", "PLACEMENT REASON"]);
    for shard in shards {
        for replica in &shard.replicas {
            table.push(&[&shard.name, &replica.node, &replica.zone, &replica.why]);
        }
    }
    format!("{}\n\n{table}", printable(&shape(cluster)))
}

fn shape(cluster: &Cluster) -> String {
    let spec = &cluster.spec;
    let plural = |count: u16| if count == 1 { "" } else { "s" };
    let mut parts = vec![
        format!("mode {}", spec.mode()),
        format!(
            "{} shard{} of {}{}",
            spec.shards,
            plural(spec.shards),
            size::text(spec.memory_bytes),
            settings::bounds(spec)
        ),
        format!("{} replica{}", spec.replicas, plural(spec.replicas.into())),
        if spec.tls { "TLS" } else { "NO TLS" }.to_owned(),
    ];
    if !cluster.plugins.iter().any(|plugin| plugin.evicts) {
        parts.push(spec.eviction_policy.to_string());
    }
    parts.extend(
        cluster
            .plugins
            .iter()
            .map(|plugin| format!("plugin {}@{}", plugin.name, plugin.version)),
    );
    parts.join(", ")
}

/// Formats a cluster and its shards.
pub(super) fn text(cluster: &Cluster, shards: &[Shard]) -> String {
    let mut text = head(cluster).to_string();
    if let (Some(at), ClusterMode::Standalone) = (&cluster.slots_crossed_at, cluster.spec.mode()) {
        let consequence = "the application would need changes for cluster mode";
        text += &format!(
            "\nkeys of different slots were last used together at {}: {consequence}\n",
            printable(at)
        );
    }
    text += &format!("\n{}", conditions(cluster));
    if !cluster.plugins.is_empty() {
        text += &format!("\n{}", plugin::table(&cluster.plugins));
    }
    for shard in shards {
        text += &format!("\n{}", shard_text(shard));
    }
    text
}

fn head(cluster: &Cluster) -> Table {
    let mut table = Table::bare();
    table.push(&["cluster", &format!("{}/{}", cluster.tenant, cluster.name)]);
    table.push(&["id", &cluster.id]);
    table.push(&["state", &state(cluster)]);
    if let Some(operation) = &cluster.operation {
        table.push(&["operation", operation]);
    }
    if let Some(Resharding { phase, spec }) = &cluster.resharding {
        let (phase, memory) = (word(phase), size::text(spec.memory_bytes));
        table.push(&["resharding", &format!("to {} of {memory} each: {phase}", spec.shards)]);
    }
    table.push(&["created", &cluster.created_at]);
    for (name, value) in settings::rows(cluster) {
        table.push(&[name, &value]);
    }
    let rotation = if cluster.password_rotation {
        " (two passwords: a rotation is in progress)"
    } else {
        ""
    };
    let users = match cluster.users.len() {
        ..=8 => cluster.users.join(" "),
        count => format!("{count}: tenure user list {}", cluster.name),
    };
    table.push(&["users", &(users + rotation)]);
    if let Some(setting) = &cluster.client_certificates {
        table.push(&[
            "client certificates",
            if setting.required { "required" } else { "accepted" },
        ]);
    }
    table.push(&["endpoints", &cluster.endpoints.join(" ")]);
    table
}

fn conditions(cluster: &Cluster) -> Table {
    let mut table = Table::new(&["CONDITION", "STATUS", "REASON", "MESSAGE"]);
    for condition in &cluster.conditions {
        table.push(&[
            &word(&condition.kind),
            &word(&condition.status),
            &condition.reason,
            &condition.message,
        ]);
    }
    table
}

fn shard_text(shard: &Shard) -> String {
    let last_contact = shard
        .silent_millis
        .map_or("unknown".to_owned(), |millis| format!("{millis} ms ago"));
    let mut head = Table::bare();
    head.push(&[format!(
        "shard {}, slots {}: epoch {}, owner {}, last contact {last_contact}, preferred {}, tail {}",
        shard.name,
        shard.slots.join(" "),
        shard.epoch,
        or_dash(shard.owner.as_deref()),
        shard.preferred,
        shard.tail
    )]);
    let mut replicas = Table::new(&[
        "NODE", "ZONE", "ADDRESS", "ROLE", "LSN", "LAG", "KEYS", "MEMORY", "CLIENTS",
    ])
    .indented();
    let mut notes = Table::bare().indented();
    for replica in &shard.replicas {
        // Zero would look like a loss.
        let loaded = |text| {
            if replica.role == tenure_admin::ReplicaRole::Asleep {
                "-".to_owned()
            } else {
                text
            }
        };
        // A primary has all records, even if its last report is older than the tail.
        let is_primary = replica.role == tenure_admin::ReplicaRole::Primary;
        let lag = if is_primary { 0 } else { replica.lag_records };
        replicas.push(&[
            replica.node.as_str(),
            &replica.zone,
            &format!(
                "{}{}",
                replica.address,
                if replica.shares_port { " (shared)" } else { "" }
            ),
            &word(&replica.role),
            &replica.lsn.to_string(),
            &lag.to_string(),
            &loaded(replica.keys.to_string()),
            &size::text(replica.memory_bytes),
            &replica.clients.to_string(),
        ]);
        if let Some(loading) = &replica.loading {
            let (loaded, all) = (size::text(loading.loaded_bytes), size::text(loading.total_bytes));
            notes.push(&[format!("{} has loaded {loaded} of {all}", replica.node)]);
        }
        if let Some(problem) = &replica.problem {
            notes.push(&[format!("problem on {}: {problem}", replica.node)]);
        }
    }
    format!("{head}{replicas}{notes}")
}

#[cfg(test)]
pub(super) mod samples {
    //! A cluster with one shard on two nodes.

    use tenure_admin::{
        Cluster, ClusterSpec, ClusterState, Condition, ConditionStatus, ConditionType, Replica, ReplicaRole, Shard,
    };

    pub(in crate::cluster) fn cluster() -> Cluster {
        Cluster {
            id: "clu_1".to_owned(),
            tenant: "demo".to_owned(),
            name: "shop".to_owned(),
            state: ClusterState::Active,
            conditions: vec![
                Condition {
                    kind: ConditionType::Available,
                    status: ConditionStatus::True,
                    reason: "OwnersAnswer".to_owned(),
                    message: "every shard has an owner that answers".to_owned(),
                },
                Condition {
                    kind: ConditionType::ZoneRedundant,
                    status: ConditionStatus::False,
                    reason: "FewerZonesThanReplicas".to_owned(),
                    message: "there is 1 zone".to_owned(),
                },
            ],
            spec: ClusterSpec::default(),
            tags: [("team".to_owned(), "checkout".to_owned())].into(),
            deletion_protection: true,
            password_rotation: false,
            client_certificates: None,
            url: Some("rediss://redis.example.com:20000/0".to_owned()),
            sni_url: None,
            reader_url: None,
            reader_sni_url: None,
            endpoints: vec!["127.0.0.1:7501".to_owned(), "127.0.0.1:7502".to_owned()],
            users: vec!["default".to_owned()],
            plugins: Vec::new(),
            restorable: None,
            ca_pem: Some("-----BEGIN CERTIFICATE-----\n".to_owned()),
            slots_crossed_at: None,
            operation: None,
            created_at: "2026-11-28T21:00:00.000Z".to_owned(),
            etag: "\"1\"".to_owned(),
            resharding: None,
            asleep: false,
        }
    }

    pub(in crate::cluster) fn shard() -> Shard {
        let replica = |node: &str, address: &str, role| Replica {
            node: node.to_owned(),
            zone: "a".to_owned(),
            address: address.to_owned(),
            role,
            lsn: 812,
            lag_records: 0,
            loading: None,
            keys: 1000,
            memory_bytes: 3 << 19,
            clients: 2,
            why: "least promised in zone a".to_owned(),
            problem: None,
            replaces: None,
            shares_port: false,
        };
        Shard {
            id: "shd_1".to_owned(),
            name: "0001".to_owned(),
            slots: vec!["0-16383".to_owned()],
            stream: "0/1".to_owned(),
            epoch: 3,
            owner: Some("data-1".to_owned()),
            preferred: "data-1".to_owned(),
            silent_millis: Some(120),
            tail: 812,
            replicas: vec![
                replica("data-1", "127.0.0.1:7501", ReplicaRole::Primary),
                replica("data-2", "127.0.0.1:7502", ReplicaRole::Replica),
            ],
        }
    }
}

#[cfg(test)]
mod tests {
    use tenure_admin::{ClusterPlugin, Loading, PluginState};

    use super::*;

    #[test]
    fn it_shows_settings_conditions_and_replicas() {
        let (cluster, mut shard) = (samples::cluster(), samples::shard());
        shard.replicas[1].problem = Some("port 7502 is taken".to_owned());
        (shard.replicas[0].lag_records, shard.replicas[1].lag_records) = (3, 12);
        assert_eq!(
            text(&cluster, &[shard]),
            "\
cluster    demo/shop
id         clu_1
state      ACTIVE
created    2026-11-28T21:00:00.000Z
mode       standalone
shards     1
replicas   1 per shard
memory     256MiB per shard
eviction   noeviction
requests   up to 32MiB
tls        yes
restore    the last 1d
archive    up to 25GiB per shard
sleep      never
deletion   protected
tags       team=checkout
users      default
endpoints  127.0.0.1:7501 127.0.0.1:7502

CONDITION      STATUS  REASON                  MESSAGE
Available      True    OwnersAnswer            every shard has an owner that answers
ZoneRedundant  False   FewerZonesThanReplicas  there is 1 zone

shard 0001, slots 0-16383: epoch 3, owner data-1, last contact 120 ms ago, preferred data-1, tail 812
  NODE    ZONE  ADDRESS         ROLE     LSN  LAG  KEYS  MEMORY  CLIENTS
  data-1  a     127.0.0.1:7501  PRIMARY  812  0    1000  1.5MiB  2
  data-2  a     127.0.0.1:7502  REPLICA  812  12   1000  1.5MiB  2
  problem on data-2: port 7502 is taken
"
        );
    }

    #[test]
    fn it_says_what_would_keep_an_application_from_more_shards() {
        let mut cluster = samples::cluster();
        cluster.slots_crossed_at = Some("2026-11-28T22:00:00.000Z".to_owned());
        let shown = text(&cluster, &[]);
        let line = "\n\nkeys of different slots were last used together at 2026-11-28T22:00:00.000Z: the application would need \
                    changes for cluster mode\n\nCONDITION ";
        assert!(shown.contains(line), "{shown}");
    }

    #[test]
    fn it_shows_the_progress_of_a_loading_replica() {
        let mut shard = samples::shard();
        shard.replicas[1].loading = Some(Loading {
            loaded_bytes: 3 << 29,
            total_bytes: 4 << 30,
        });
        let shown = shard_text(&shard);
        assert!(shown.ends_with("\n  data-2 has loaded 1.5GiB of 4GiB\n"), "{shown}");
    }

    #[test]
    fn it_lists_the_plugins_of_the_cluster() {
        let mut cluster = samples::cluster();
        assert!(!text(&cluster, &[]).contains("PLUGIN"));
        cluster.plugins.push(ClusterPlugin {
            name: "ratelimit".to_owned(),
            version: "1.0.0".to_owned(),
            sha256: String::new(),
            evicts: false,
            state: PluginState::Attaching,
            problems: Vec::new(),
        });
        let shown = text(&cluster, &[]);
        assert!(shown.contains("\neviction   noeviction\n"), "{shown}");
        assert!(
            shown.ends_with("\n\nPLUGIN     VERSION  STATE\nratelimit  1.0.0    ATTACHING\n"),
            "{shown}"
        );
        cluster.plugins[0].evicts = true;
        let shown = text(&cluster, &[]);
        assert!(
            shown.contains("\neviction   plugin:ratelimit@1.0.0; noeviction while the plugin does not run\n"),
            "{shown}"
        );
    }

    #[test]
    fn unknown_values_are_shown_as_unknown() {
        let mut shard = samples::shard();
        (shard.owner, shard.silent_millis, shard.epoch, shard.tail) = (None, None, 0, 0);
        shard.replicas.clear();
        let shown = shard_text(&shard);
        let first = shown.lines().next().unwrap();
        assert_eq!(
            first,
            "shard 0001, slots 0-16383: epoch 0, owner -, last contact unknown, preferred data-1, tail 0"
        );
    }
}
