//! Status of a `TenureCluster`, and the decisions that depend on it. Sends no request and reads no clock.
//! Guarantees that a cluster which has existed is never created again, so that no application finds its data silently gone, and that a
//! cluster without the tag is never changed.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use serde::{Deserialize, Serialize};
use tenure_admin::{Cluster, ClusterState, ConditionStatus, ConditionType};

use crate::resource::MANAGED_TAG;

const READY: &str = "Ready";

/// Status of a resource.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Status {
    /// `Ready`, and then those of the cluster.
    conditions: Vec<Condition>,
    /// URL without the password.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) url: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cluster_id: Option<String>,
    /// Versions of the resource, its Secret and its cluster at which they matched. Each request for a change is in the audit log, so none
    /// is sent while these stay.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) applied: Option<String>,
}

/// Reason why a cluster does not match its resource.
#[derive(Debug)]
pub(crate) enum Obstacle {
    /// A request has failed, so nothing is known. It is tried again soon.
    Unreachable(anyhow::Error),
    /// A change of the cluster is in progress.
    Busy(String),
    /// Somebody has to act: the reason in CamelCase, and what to do.
    Refused(String, String),
}

impl<E: Into<anyhow::Error>> From<E> for Obstacle {
    fn from(error: E) -> Self {
        let error = error.into();
        match error.downcast_ref() {
            Some(kube::Error::Api(status)) if status.is_forbidden() => Self::refused("Forbidden", &status.message),
            Some(kube::Error::Api(status)) if status.is_conflict() => Self::Busy(status.message.clone()),
            Some(_) | None => Self::Unreachable(error),
        }
    }
}

impl Obstacle {
    pub(crate) fn refused(reason: &str, message: impl Into<String>) -> Self {
        Self::Refused(reason.to_owned(), message.into())
    }
}

/// Whether the controller may change and delete a cluster.
pub(crate) fn is_managed(cluster: &Cluster) -> bool {
    cluster
        .tags
        .get(MANAGED_TAG.0)
        .is_some_and(|value| value == MANAGED_TAG.1)
}

/// Whether the creation of a cluster has failed. It has never served, and can only be deleted.
pub(crate) fn has_failed(cluster: &Cluster) -> bool {
    cluster.state == ClusterState::Creating && cluster.operation.is_none()
}

impl Status {
    /// Checks that the cluster with the name of the resource may be changed, or created if there is none.
    pub(crate) fn check(&self, found: Option<&Cluster>) -> Result<(), Obstacle> {
        match (
            found.filter(|cluster| cluster.state != ClusterState::Deleting),
            &self.cluster_id,
        ) {
            (Some(cluster), _) if !is_managed(cluster) => {
                let (name, tenant, (tag, value)) = (&cluster.name, &cluster.tenant, MANAGED_TAG);
                let command = format!("tenure cluster update {name} --tenant {tenant} --tag {tag}={value}");
                let message = format!(
                    "a cluster of this name exists. To give it the settings and the password of this resource: {command}"
                );
                Err(Obstacle::refused("NotManaged", message))
            }
            (None, Some(id)) => Err(Obstacle::refused(
                "ClusterDeleted",
                format!(
                    "the cluster {id} was deleted. Restore it with tenure cluster restore, or create this resource again for an empty one"
                ),
            )),
            (None, None) if found.is_some() => Err(Obstacle::Busy(
                "an earlier cluster of this name is being deleted".to_owned(),
            )),
            (Some(_), _) | (None, None) => Ok(()),
        }
    }

    /// Whether this generation of the resource is ready.
    pub(crate) fn is_ready(&self, generation: Option<i64>) -> bool {
        let is_it = |known: &Condition| known.type_ == READY && known.observed_generation == generation;
        self.conditions
            .iter()
            .any(|known| is_it(known) && known.status == "True")
    }

    /// Returns the operation for which this generation has to wait. Later ones, such as a failover, are no changes of the resource.
    pub(crate) fn awaited<'c>(&self, cluster: &'c Cluster, generation: Option<i64>) -> Option<&'c str> {
        cluster.operation.as_deref().filter(|_| !self.is_ready(generation))
    }

    /// Returns the reason and the message of `Ready`.
    pub(crate) fn summary(&self) -> Option<(&str, &str)> {
        self.conditions.first().map(|ready| (&*ready.reason, &*ready.message))
    }

    /// Replaces the conditions. `cluster` is the newest that is known of it.
    pub(crate) fn observe(
        &mut self,
        cluster: Option<&Cluster>,
        obstacle: Option<&Obstacle>,
        generation: Option<i64>,
        now: &Time,
    ) {
        use ConditionStatus::{False, True, Unknown};
        let own = cluster.iter().flat_map(|cluster| &cluster.conditions);
        let is_needed = |kind| matches!(kind, ConditionType::Available | ConditionType::Durable);
        let lacking = own.clone().find(|own| is_needed(own.kind) && own.status != True);
        let (status, reason, message) = match (obstacle, lacking) {
            (Some(Obstacle::Unreachable(error)), _) => (
                Unknown,
                "Unreachable",
                format!("{error:#}. Clusters serve without the controller"),
            ),
            (Some(Obstacle::Busy(message)), _) => (False, "Progressing", message.clone()),
            (Some(Obstacle::Refused(reason, message)), _) => (False, &**reason, message.clone()),
            (None, Some(lacking)) => (lacking.status, &*lacking.reason, lacking.message.clone()),
            (None, None) => (True, "Serving", "the cluster serves with these settings".to_owned()),
        };
        let condition = |kind: String, status: ConditionStatus, reason: &str, message: String| {
            let status = format!("{status:?}");
            let same = self
                .conditions
                .iter()
                .find(|known| known.type_ == kind && known.status == status);
            // Messages have times that grow. Each new status is an event, and would cause the next check.
            let words = |message: &str| message.replace(char::is_numeric, "");
            let unchanged =
                same.filter(|same| same.observed_generation == generation && words(&same.message) == words(&message));
            Condition {
                last_transition_time: same.map_or(now, |same| &same.last_transition_time).clone(),
                observed_generation: generation,
                reason: reason.to_owned(),
                message: unchanged.map_or(message, |known| known.message.clone()),
                type_: kind,
                status,
            }
        };
        let ready = condition(READY.to_owned(), status, reason, message);
        let own = own.map(|own| condition(format!("{:?}", own.kind), own.status, &own.reason, own.message.clone()));
        self.conditions = std::iter::once(ready).chain(own).collect();
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::jiff::Timestamp;
    use serde_json::json;
    use tenure_types::ClusterSpec;

    use super::*;

    fn cluster(changes: &serde_json::Value) -> Cluster {
        let mut cluster = json!({
            "id": "clu_1", "tenant": "demo", "name": "shop", "state": "ACTIVE", "spec": ClusterSpec::default(), "endpoints": [], "users": [],
            "conditions": [{ "type": "Available", "status": "True", "reason": "Served", "message": "" }],
            "tags": { "managed-by": "kubernetes" }, "created_at": "", "etag": "1",
        });
        cluster
            .as_object_mut()
            .unwrap()
            .extend(changes.as_object().unwrap().clone());
        serde_json::from_value(cluster).unwrap()
    }

    #[test]
    fn no_cluster_of_others_is_changed_and_no_deleted_one_is_created_again() {
        for (known, found, expected) in [
            (None, None, "Ok"),
            (None, Some(json!({})), "Ok"),
            (None, Some(json!({ "tags": {} })), "NotManaged"),
            (None, Some(json!({ "state": "DELETING" })), "Busy"),
            (Some("clu_1"), None, "ClusterDeleted"),
            (Some("clu_1"), Some(json!({ "state": "DELETING" })), "ClusterDeleted"),
            (Some("clu_0"), Some(json!({})), "Ok"),
        ] {
            let status = Status {
                cluster_id: known.map(str::to_owned),
                ..Status::default()
            };
            let checked = format!("{:?}", status.check(found.as_ref().map(cluster).as_ref()));
            assert!(checked.contains(expected), "{known:?} and {found:?}: {checked}");
        }
    }

    #[test]
    fn a_generation_is_ready_once_its_operation_has_ended_and_while_the_cluster_serves() {
        let down =
            json!({ "conditions": [{ "type": "Available", "status": "False", "reason": "NoPrimary", "message": "" }] });
        let (busy, idle, mut status) = (json!({ "operation": "op_1" }), json!({}), Status::default());
        for (second, (generation, found, expected, since)) in (0..).zip([
            (1, &busy, "Progressing", 0),
            (1, &idle, "Serving", 1),
            (1, &busy, "Serving", 1),
            (2, &busy, "Progressing", 3),
            (2, &down, "NoPrimary", 3),
            (2, &idle, "Serving", 5),
        ]) {
            let now = Time(Timestamp::from_second(second).unwrap());
            let found = cluster(found);
            let obstacle = status
                .awaited(&found, Some(generation))
                .map(|id| Obstacle::Busy(id.to_owned()));
            status.observe(Some(&found), obstacle.as_ref(), Some(generation), &now);
            let ready = &status.conditions[0];
            assert_eq!(
                (&*ready.reason, ready.last_transition_time.0.as_second()),
                (expected, since)
            );
            assert_eq!(status.is_ready(Some(generation)), expected == "Serving");
        }
    }
}
