//! The resource `TenureCluster`: its specification, and the request and the Secret that follow from it.
//! The definition for Kubernetes is `templates/crd.yaml` of the chart. The control plane has the defaults, and checks the limits.

use std::borrow::Cow;
use std::collections::BTreeMap;

use anyhow::{Context, Result};
use kube::Resource;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, ObjectMeta};
use kube::core::DynamicResourceScope;
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use tenure_admin::{Cluster, ClusterSettings, CreateCluster, FieldError, Problem, Restore, percent_encoded};
use tenure_types::ClusterMode;

/// Tag of the clusters that the controller may change, and its value.
pub(crate) const MANAGED_TAG: (&str, &str) = ("managed-by", "kubernetes");

/// Suffixes of quantities, with their factors.
const UNITS: [(&str, u64); 9] = [
    ("", 1),
    ("k", 1000),
    ("M", 1_000_000),
    ("G", 1_000_000_000),
    ("T", 1_000_000_000_000),
    ("Ki", 1 << 10),
    ("Mi", 1 << 20),
    ("Gi", 1 << 30),
    ("Ti", 1 << 40),
];

/// Returns an error of the API with the names that fields have in the resource, such as `spec.memoryMax` for `/memory_bytes_max`.
pub(crate) fn in_own_terms(problem: &Problem) -> String {
    let own = |FieldError { field, rule }: &FieldError| {
        let field = match field.as_str() {
            "/name" => "metadata.name".to_owned(),
            "/password" => "password in the Secret".to_owned(),
            header if !header.starts_with('/') => header.to_owned(),
            path => {
                let mut words = path.split('_').filter(|word| !["bytes", "seconds"].contains(word));
                let first = words.next().unwrap_or_default();
                format!("spec{first}{}", String::from_iter(words.map(capitalized))).replace('/', ".")
            }
        };
        format!("{field}: {}", rule.replace("rdb_file", "rdbFile"))
    };
    match problem.errors.as_slice() {
        [] => problem.detail.clone(),
        errors => Vec::from_iter(errors.iter().map(own)).join("; "),
    }
}

/// Returns a word with a capital at its start.
pub(crate) fn capitalized(word: &str) -> String {
    let mut letters = word.chars();
    letters
        .next()
        .into_iter()
        .flat_map(char::to_uppercase)
        .chain(letters)
        .collect()
}

/// Returns the type of the resource.
pub(crate) fn kind() -> ApiResource {
    ApiResource::from_gvk(&GroupVersionKind::gvk("tenure.dev", "v1alpha1", "TenureCluster"))
}

/// A `TenureCluster`, without its managed fields. Those can be nested too deeply to be parsed, and one such resource would fail the list of all
/// namespaces.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Object {
    #[serde(deserialize_with = "without_managed_fields")]
    pub(crate) metadata: ObjectMeta,
    #[serde(default)]
    pub(crate) spec: Value,
    #[serde(default)]
    pub(crate) status: Value,
}

impl Resource for Object {
    type DynamicType = ApiResource;
    type Scope = DynamicResourceScope;

    fn kind(kind: &ApiResource) -> Cow<'_, str> {
        DynamicObject::kind(kind)
    }

    fn group(kind: &ApiResource) -> Cow<'_, str> {
        DynamicObject::group(kind)
    }

    fn version(kind: &ApiResource) -> Cow<'_, str> {
        DynamicObject::version(kind)
    }

    fn plural(kind: &ApiResource) -> Cow<'_, str> {
        DynamicObject::plural(kind)
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}

fn without_managed_fields<'de, D: Deserializer<'de>>(from: D) -> Result<ObjectMeta, D::Error> {
    #[derive(Deserialize)]
    struct Metadata {
        #[serde(default, rename = "managedFields")]
        _skipped: IgnoredAny,
        #[serde(flatten)]
        rest: ObjectMeta,
    }
    Metadata::deserialize(from).map(|metadata| metadata.rest)
}

/// Specification of a cluster.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Spec {
    memory: Option<Quantity>,
    memory_max: Option<Quantity>,
    replicas: Option<u8>,
    shards: Option<u16>,
    mode: Option<ClusterMode>,
    tls: Option<bool>,
    eviction_policy: Option<String>,
    request_max: Option<Quantity>,
    restore_window: Option<String>,
    sleep_after: Option<String>,
    reader: Option<bool>,
    tags: BTreeMap<String, String>,
    restore: Option<Source>,
    pub(crate) deletion_policy: DeletionPolicy,
}

/// Quantity of Kubernetes.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum Quantity {
    Int(u64),
    Text(String),
}

/// Initial data of a cluster.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Source {
    cluster: Option<String>,
    at: Option<String>,
    rdb_file: Option<String>,
}

/// Fate of a cluster whose resource is deleted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
pub(crate) enum DeletionPolicy {
    /// The cluster goes on, and a new resource of the same name takes it over.
    #[default]
    Retain,
    /// The cluster is deleted, with a final snapshot.
    Delete,
}

impl Spec {
    /// Returns the request that makes a cluster match. Settings that the resource has no field for stay as they are in `found`.
    pub(crate) fn request(&self, name: &str, password: &str, found: Option<&Cluster>) -> Result<CreateCluster> {
        let seconds = |time: &Option<String>| {
            let parsed = time.as_deref().map(humantime::parse_duration).transpose();
            parsed.map(|time| time.map(|time| time.as_secs()))
        };
        let mut tags = self.tags.clone();
        tags.insert(MANAGED_TAG.0.to_owned(), MANAGED_TAG.1.to_owned());
        let settings = ClusterSettings {
            shards: self.shards,
            mode: self.mode,
            replicas: self.replicas,
            memory_bytes: self.memory.as_ref().map(bytes).transpose().context("memory")?,
            memory_bytes_max: self.memory_max.as_ref().map(bytes).transpose().context("memoryMax")?,
            request_bytes_max: self.request_max.as_ref().map(bytes).transpose().context("requestMax")?,
            eviction_policy: self.eviction_policy.clone(),
            restore_window_seconds: seconds(&self.restore_window).context("restoreWindow")?,
            sleep_after_seconds: seconds(&self.sleep_after).context("sleepAfter")?,
            reader: self.reader,
            tags: Some(tags.into_iter().map(|(key, value)| (key, Some(value))).collect()),
            deletion_protection: found.map(|found| found.deletion_protection),
            ..found.map(|found| ClusterSettings::of(&found.spec)).unwrap_or_default()
        };
        Ok(CreateCluster {
            name: name.to_owned(),
            settings,
            tls: self.tls,
            restore: self.restore.as_ref().map(|source| Restore {
                cluster: source.cluster.clone(),
                at: source.at.clone(),
                rdb_file: source.rdb_file.clone(),
                ..Restore::default()
            }),
            password: password.to_owned(),
            own_port: None,
        })
    }
}

/// Converts a quantity such as `512Mi` or `1.5Gi`.
fn bytes(quantity: &Quantity) -> Result<u64> {
    let text = match quantity {
        Quantity::Int(bytes) => return Ok(*bytes),
        Quantity::Text(text) => text,
    };
    let (number, unit) = text.split_at(text.trim_end_matches(char::is_alphabetic).len());
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let convert = || {
        let (_, factor) = UNITS.iter().find(|(known, _)| *known == unit)?;
        let scaled = format!("{whole}{fraction}")
            .parse::<u128>()
            .ok()?
            .checked_mul((*factor).into())?;
        u64::try_from(scaled / 10_u128.checked_pow(fraction.len().try_into().ok()?)?).ok()
    };
    convert().with_context(|| format!("{text:?} is not a size such as 512Mi or 2Gi"))
}

/// Address of a cluster, as applications get it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Endpoint {
    scheme: String,
    pub(crate) host: String,
    pub(crate) port: u16,
    reader_port: Option<u16>,
}

impl Endpoint {
    /// Returns the address in the URL of a cluster. With a `domain`, the host is the name of its Service.
    pub(crate) fn of(cluster: &Cluster, domain: Option<&str>) -> Result<Self> {
        let url = cluster
            .url
            .as_deref()
            .context("the cluster has no URL")?
            .parse::<ureq::http::Uri>()?;
        let parts = url.scheme_str().zip(url.host()).zip(url.port_u16());
        let ((scheme, host), port) = parts.with_context(|| format!("{url} is not understood"))?;
        Ok(Self {
            scheme: scheme.to_owned(),
            host: domain.map_or_else(
                || host.to_owned(),
                |domain| format!("{}.{}.{domain}", cluster.name, cluster.tenant),
            ),
            port,
            reader_port: cluster.spec.reader_port,
        })
    }

    /// Returns the address of the cluster's reader URL, if that has a port of its own.
    pub(crate) fn reader(&self) -> Option<Self> {
        let port = self.reader_port?;
        Some(Self { port, ..self.clone() })
    }

    /// Returns the URL, with the user and this password if there is one.
    pub(crate) fn url(&self, password: Option<&str>) -> String {
        let login = password.map(|password| format!("default:{}@", percent_encoded(password)));
        format!(
            "{}://{}{}:{}/0",
            self.scheme,
            login.unwrap_or_default(),
            self.host,
            self.port
        )
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn managed_fields_of_any_depth_fail_neither_a_list_nor_an_event() {
        let deep = format!("{}{{}}{}", r#"{"f:a":"#.repeat(500), "}".repeat(500));
        let object = format!(r#"{{"metadata":{{"name":"a","generation":3,"managedFields":[{{"fieldsV1":{deep}}}]}}}}"#);
        let list = format!(r#"{{"apiVersion":"v1","kind":"List","metadata":{{}},"items":[{object}]}}"#);
        let list: kube::api::ObjectList<Object> = serde_json::from_str(&list).unwrap();
        assert_eq!(list.items[0].metadata.generation, Some(3));
        let event = format!(r#"{{"type":"ADDED","object":{object}}}"#);
        serde_json::from_str::<kube::api::WatchEvent<Object>>(&event).unwrap();
    }

    fn request(spec: Value) -> Result<CreateCluster> {
        serde_json::from_value::<Spec>(spec)?.request("shop", "secret", None)
    }

    #[test]
    fn sizes_are_quantities_of_kubernetes() {
        for (memory, expected) in [
            (json!("512Mi"), Some(512 << 20)),
            (json!("1.5Gi"), Some(3 << 29)),
            (json!("2G"), Some(2_000_000_000)),
            (json!("1048576"), Some(1 << 20)),
            (json!(8_u64 << 30), Some(8 << 30)),
            (json!("1gb"), None),
            (json!("Gi"), None),
            (json!("99999999999Ti"), None),
            (json!(-1), None),
        ] {
            let found = request(json!({ "memory": memory }))
                .ok()
                .and_then(|request| request.settings.memory_bytes);
            assert_eq!(found, expected, "{memory}");
        }
    }

    #[test]
    fn no_specification_removes_the_tag_by_which_a_cluster_is_managed() {
        let tags = request(json!({ "tags": { "managed-by": "me", "team": "a" } }))
            .unwrap()
            .settings
            .tags;
        assert_eq!(json!(tags), json!({ "managed-by": "kubernetes", "team": "a" }));
    }

    #[test]
    fn errors_name_the_fields_of_the_resource() {
        let errors = [
            "/memory_bytes_max",
            "/sleep_after_seconds",
            "/restore/rdb_file",
            "If-Match",
        ]
        .map(|field| json!({"field": field, "rule": "x"}));
        let problem =
            json!({"type": "", "title": "", "status": 400, "detail": "", "instance": "", "code": "", "errors": errors});
        let expected = "spec.memoryMax: x; spec.sleepAfter: x; spec.restore.rdbFile: x; If-Match: x";
        assert_eq!(in_own_terms(&serde_json::from_value(problem).unwrap()), expected);
    }

    #[test]
    fn any_password_can_be_in_a_url() {
        let endpoint = Endpoint {
            scheme: "rediss".to_owned(),
            host: "shop.demo.svc".to_owned(),
            port: 20_000,
            reader_port: Some(20_001),
        };
        assert_eq!(
            endpoint.url(Some("a@b/c")),
            "rediss://default:a%40b%2Fc@shop.demo.svc:20000/0"
        );
        assert_eq!(endpoint.url(None), "rediss://shop.demo.svc:20000/0");
        assert_eq!(endpoint.reader().unwrap().url(None), "rediss://shop.demo.svc:20001/0");
    }
}
