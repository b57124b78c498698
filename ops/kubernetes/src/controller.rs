//! The controller: makes the cluster, the Service and the Secret of each `TenureCluster` match it. A namespace is a tenant.
//! Guarantees that a password is in its Secret before a cluster has it, and that no object of anybody else is overwritten. It keeps no
//! state of its own, so it can end at any step. It watches no Secrets, and so needs no permission to list them.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt::Debug;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use futures::StreamExt;
use governor::{DefaultKeyedRateLimiter, Quota, RateLimiter};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::{ConfigMap, Secret, Service, ServicePort, ServiceSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::{ByteString, jiff};
use kube::api::{ObjectMeta, Patch, PatchParams, PostParams};
use kube::runtime::controller::{Action, Config};
use kube::runtime::{Controller, watcher};
use kube::{Api, Client, Resource, ResourceExt};
use rand::distr::{Alphanumeric, SampleString};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use tenure_admin::calls::{self, Deletion, Page, Update};
use tenure_admin::{Call, ChangePassword, Cluster, ClusterState, CreateTenant, PasswordAction, Problem, StepState};
use tokio::time::{sleep, timeout};
use tracing::{debug, info, warn};

use crate::platform::{self, Platform};
use crate::resource::{DeletionPolicy, Endpoint, Object, Spec, capitalized, in_own_terms, kind};
use crate::status::{Obstacle, Status, has_failed, is_managed};

/// Name of the controller in the objects that it writes.
const MANAGER: &str = "tenure-kubernetes";

/// Finalizer of resources whose clusters may be deleted with them.
const FINALIZER: &str = "tenure.dev/delete-cluster";

/// Intervals between checks of a resource: while it changes, when it is ready, and after a refusal, which is in the audit log each time.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
const READY_INTERVAL: Duration = Duration::from_secs(15);
const REFUSED_INTERVAL: Duration = Duration::from_secs(60);

/// Timeout of a whole check, so that a lost connection cannot hold a resource.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum number of resources that are checked at a time.
const CONCURRENCY: u16 = 4;

/// Maximum rate of checks in one namespace. All share one API key, which may send 50 requests per second.
const CHECKS_PER_SECOND: NonZeroU32 = NonZeroU32::new(4).unwrap();

/// Maximum number of shards of a cluster, which is also that of a page.
const SHARDS_MAX: u16 = 500;

/// Length of a generated password: 190 bits.
const PASSWORD_LENGTH: usize = 32;

#[derive(Args)]
#[group(skip)]
pub(crate) struct Arguments {
    #[command(flatten)]
    platform: platform::Arguments,
    /// DNS name of the Service of the data nodes. The Service of each cluster is an alias of it.
    #[arg(long, value_name = "NAME")]
    service: String,
    /// Domain of all Services, as `domain` under `[clients]` of the control plane. Default: Secrets have the host of the cluster's own URL.
    #[arg(long, value_name = "NAME")]
    domain: Option<String>,
    /// ConfigMap in the namespace of this pod, in which `ca.crt` is kept current: all that users of the API and Prometheus have to trust.
    #[arg(long, value_name = "NAME")]
    ca_config_map: String,
    /// Secret in the namespace of this pod, in which `token` is kept current: the token with which Prometheus scrapes the processes.
    #[arg(long, value_name = "NAME")]
    metrics_secret: String,
}

struct Context {
    client: Client,
    platform: Platform,
    /// Checks by namespace.
    rates: DefaultKeyedRateLimiter<String>,
    service: String,
    domain: Option<String>,
}

/// Check of one resource.
struct Check<'a> {
    context: &'a Context,
    object: &'a Object,
    name: String,
    namespace: String,
    status: Status,
    /// Newest state of its cluster.
    cluster: Option<Cluster>,
}

pub(crate) async fn run(client: Client, arguments: Arguments) -> anyhow::Result<()> {
    let context = Arc::new(Context {
        client: client.clone(),
        platform: Platform::new(arguments.platform),
        rates: RateLimiter::keyed(Quota::per_second(CHECKS_PER_SECOND)),
        service: arguments.service,
        domain: arguments.domain,
    });
    // Otherwise each restart would report all clusters as unreachable for a moment.
    let _ = context.platform.refresh().await;
    // A change of the status is an event, too. The delay keeps that from becoming a busy loop.
    let config = Config::default()
        .concurrency(CONCURRENCY)
        .debounce(Duration::from_millis(500));
    let checks = Controller::new_with(Api::all_with(client, &kind()), watcher::Config::default(), kind())
        .with_config(config)
        .shutdown_on_signal()
        .run(reconcile, retry, Arc::clone(&context))
        .for_each(async |outcome| match outcome {
            Err(kube::runtime::controller::Error::QueueError(error)) => warn!(%error, "could not watch the resources"),
            outcome => debug!(?outcome, "checked a resource"),
        });
    info!("watching TenureClusters");
    tokio::select! {
        () = Box::pin(checks) => Ok(()),
        never = Box::pin(follow_ca(&context, &arguments.ca_config_map, &arguments.metrics_secret)) => match never {},
    }
}

/// Keeps the trust of this process, the ConfigMap and the token for metrics current.
async fn follow_ca(context: &Context, name: &str, metrics_secret: &str) -> Infallible {
    let secrets = Api::<Secret>::default_namespaced(context.client.clone());
    let maps = Api::<ConfigMap>::default_namespaced(context.client.clone());
    loop {
        context.rates.retain_recent();
        let refreshing = async {
            let data = json!({ "ca.crt": context.platform.refresh().await? });
            let map = Patch::Apply(json!({ "apiVersion": "v1", "kind": "ConfigMap", "data": data }));
            timeout(TIMEOUT, maps.patch(name, &PatchParams::apply(MANAGER).force(), &map)).await??;
            let targets = context.platform.send(calls::scrape_targets()).await?;
            let targets = targets.map_err(|problem| anyhow::anyhow!("{}", problem.detail))?;
            let data = json!({ "token": targets.iter().find_map(|target| target.token()).unwrap_or_default() });
            let secret = Patch::Merge(json!({ "stringData": data }));
            timeout(TIMEOUT, secrets.patch(metrics_secret, &PatchParams::default(), &secret)).await??;
            anyhow::Ok(())
        };
        let failed = Box::pin(refreshing).await.err();
        if let Some(error) = &failed {
            warn!(
                error = format!("{error:#}"),
                "could not refresh the certificate authority or the token for metrics"
            );
        }
        sleep(failed.map_or(READY_INTERVAL, |_| PROGRESS_INTERVAL)).await;
    }
}

async fn reconcile(object: Arc<Object>, context: Arc<Context>) -> kube::Result<Action> {
    if context
        .rates
        .check_key(&object.namespace().unwrap_or_default())
        .is_err()
    {
        // At random, so that no resource is always the one that has to wait.
        return Ok(Action::requeue(PROGRESS_INTERVAL.mul_f32(rand::random_range(0.5..1.5))));
    }
    let before = Status::deserialize(&object.status).unwrap_or_default();
    let mut check = Check {
        context: &context,
        object: &object,
        name: object.name_any(),
        namespace: object.namespace().unwrap_or_default(),
        status: before.clone(),
        cluster: None,
    };
    let outcome = timeout(TIMEOUT, Box::pin(check.run()))
        .await
        .unwrap_or_else(|late| Err(late.into()));
    if outcome.is_ok() && object.metadata.deletion_timestamp.is_some() {
        return Ok(Action::await_change());
    }
    let (obstacle, generation, now) = (outcome.err(), object.metadata.generation, Time(jiff::Timestamp::now()));
    check
        .status
        .observe(check.cluster.as_ref(), obstacle.as_ref(), generation, &now);
    if let Some((reason, message)) = check
        .status
        .summary()
        .filter(|summary| Some(*summary) != before.summary())
    {
        info!(
            namespace = check.namespace,
            name = check.name,
            reason,
            detail = message,
            "a resource has a new state"
        );
    }
    if check.status != before {
        // The uid keeps the status from a newer resource of the same name.
        let patch = Patch::Merge(json!({ "metadata": { "uid": object.uid() }, "status": check.status }));
        let (resources, options) = (check.resources(), PatchParams::default());
        let patched = timeout(TIMEOUT, resources.patch_status(&check.name, &options, &patch)).await;
        patched.map_err(|late| kube::Error::Service(late.into()))??;
    }
    Ok(Action::requeue(match obstacle {
        Some(Obstacle::Refused(..)) => REFUSED_INTERVAL,
        None if check.status.is_ready(generation) => READY_INTERVAL,
        Some(Obstacle::Unreachable(_) | Obstacle::Busy(_)) | None => PROGRESS_INTERVAL,
    }))
}

fn retry(object: Arc<Object>, error: &kube::Error, _: Arc<Context>) -> Action {
    warn!(namespace = object.namespace(), name = object.name_any(), %error, "could not write the status");
    Action::requeue(PROGRESS_INTERVAL)
}

impl Check<'_> {
    async fn run(&mut self) -> Result<(), Obstacle> {
        let spec = Option::<Spec>::deserialize(&self.object.spec)
            .map_err(invalid)?
            .unwrap_or_default();
        let deletes = spec.deletion_policy == DeletionPolicy::Delete;
        if self.object.metadata.deletion_timestamp.is_some() {
            if self.has_finalizer() {
                self.delete_cluster(deletes).await?;
            }
            return self.set_finalizer(false).await;
        }
        if !self.namespace.starts_with(char::is_alphabetic) {
            let message = "the name of a tenant begins with a letter, so this namespace can have no clusters";
            return Err(Obstacle::refused("InvalidNamespace", message));
        }
        self.cluster = self.find_cluster().await?;
        let is_new = self
            .cluster
            .as_ref()
            .is_some_and(|cluster| cluster.state == ClusterState::Creating);
        self.set_finalizer(deletes || is_new).await?;
        self.status.check(self.cluster.as_ref())?;
        if let Some(cluster) = self.cluster.as_ref().filter(|cluster| has_failed(cluster)) {
            return Err(self.failed_creation(cluster).await?);
        }
        // 1. Store the password. 2. Change the cluster. 3. Store its URL. After a crash, the next check finds the same password.
        let service = self.own::<Service>().await?;
        let (secret, password) = self.secret_with_password().await?;
        let applied = self.apply(&spec, &secret, &password).await;
        let is_usable = |cluster: &&Cluster| applied.is_ok() || cluster.state == ClusterState::Active;
        let Some(cluster) = self.cluster.as_ref().filter(is_usable) else {
            return applied;
        };
        // Applications need these also while a change is refused.
        let endpoint = Endpoint::of(cluster, self.context.domain.as_deref())?;
        (self.status.cluster_id, self.status.url) = (Some(cluster.id.clone()), Some(endpoint.url(None)));
        let url = secret.data.as_ref().and_then(|data| data.get("url"));
        if applied.is_err() && url != Some(&ByteString(endpoint.url(Some(&password)).into())) {
            let change = ChangePassword {
                action: PasswordAction::Replace,
                password: Some(password.clone()),
            };
            let change = calls::change_password(&self.namespace, &self.name, &change);
            self.ask(change).await?;
        }
        self.write_service(service, &endpoint).await?;
        self.complete_secret(secret, &endpoint, &password, cluster.ca_pem.clone())
            .await?;
        applied?;
        match self.status.awaited(cluster, self.object.metadata.generation) {
            Some(operation) => Err(self.progress(operation).await?),
            None => Ok(()),
        }
    }

    /// Describes the step at which an operation waits.
    async fn progress(&self, operation: &str) -> Result<Obstacle, Obstacle> {
        let operation = self.ask(calls::get_operation(operation, None)).await?;
        let step = operation
            .steps
            .into_iter()
            .find(|step| step.state == StepState::Running);
        let parts = [operation.kind]
            .into_iter()
            .chain(step.into_iter().flat_map(|step| [step.name, step.detail]));
        Ok(Obstacle::Busy(
            Vec::from_iter(parts.filter(|part| !part.is_empty())).join(": "),
        ))
    }

    /// Creates or changes the cluster, unless nothing has changed since it matched.
    async fn apply(&mut self, spec: &Spec, secret: &Secret, password: &str) -> Result<(), Obstacle> {
        let (generation, secret) = (
            self.object.metadata.generation.unwrap_or(0),
            secret.resource_version().unwrap_or_default(),
        );
        let versions = |cluster: &Cluster| Some(format!("{generation}/{secret}/{}", cluster.etag));
        let found = self.cluster.as_ref();
        if found.is_some_and(|cluster| versions(cluster) == self.status.applied) {
            return Ok(());
        }
        let request = spec.request(&self.name, password, found).map_err(invalid)?;
        let mut put = calls::put_cluster(&self.namespace, &request, Update::default());
        // The request must find the cluster that was checked.
        if let Some(cluster) = found {
            put = put.if_match(&cluster.etag);
        } else {
            put.headers.push(("If-None-Match", "*".to_owned()));
            self.create_tenant().await?;
        }
        let changed = self.ask(put).await?;
        self.status.applied = versions(self.cluster.insert(changed.cluster));
        Ok(())
    }

    /// Returns the reason why a cluster could not be created.
    async fn failed_creation(&self, cluster: &Cluster) -> Result<Obstacle, Obstacle> {
        let newest = calls::list_operations(Some(&self.namespace), &Page::default());
        let newest = self.ask(newest).await?.items.into_iter();
        let cause = newest
            .filter(|operation| operation.cluster.as_ref() == Some(&cluster.id))
            .find_map(|operation| operation.error);
        let cause = cause.map_or_else(|| "the creation has failed".to_owned(), |error| error.detail);
        Ok(Obstacle::refused(
            "CreationFailed",
            format!("{cause}. Delete this resource, and create it again"),
        ))
    }

    /// Sends a request to the control plane.
    async fn ask<T: DeserializeOwned>(&self, call: Call<T>) -> Result<T, Obstacle> {
        self.context.platform.send(call).await?.map_err(refusal)
    }

    async fn find_cluster(&self) -> Result<Option<Cluster>, Obstacle> {
        match self
            .context
            .platform
            .send(calls::get_cluster(&self.namespace, &self.name))
            .await?
        {
            Err(problem) if problem.status == 404 => Ok(None),
            found => found.map(Some).map_err(refusal),
        }
    }

    async fn create_tenant(&self) -> Result<(), Obstacle> {
        let (platform, name) = (&self.context.platform, self.namespace.clone());
        if platform.send(calls::get_tenant(&name)).await?.is_ok() {
            return Ok(());
        }
        match platform.send(calls::create_tenant(&CreateTenant { name })).await? {
            // For another resource of this namespace.
            Err(problem) if problem.code == "already-exists" => Ok(()),
            created => created.map(drop).map_err(refusal),
        }
    }

    /// Begins the deletion of the cluster, which the control plane completes by itself. Without `with_data`, only one that has never had a
    /// primary is deleted: nobody could use it or correct it.
    async fn delete_cluster(&self, with_data: bool) -> Result<(), Obstacle> {
        let is_own = |cluster: &Cluster| is_managed(cluster) && cluster.state != ClusterState::Deleting;
        let Some(cluster) = self.find_cluster().await?.filter(is_own) else {
            return Ok(());
        };
        let (tenant, name) = (&self.namespace, &self.name);
        let all = Page {
            size: Some(SHARDS_MAX),
            token: None,
        };
        let shards = self.ask(calls::list_shards(tenant, name, &all)).await?.items;
        let is_unused = cluster.state == ClusterState::Creating && shards.iter().all(|shard| shard.epoch == 0);
        if with_data || is_unused {
            let deletion = calls::delete_cluster(tenant, name, Deletion::default()).if_match(cluster.etag);
            self.ask(deletion).await?;
            info!(namespace = tenant, name, "deleting the cluster");
        }
        Ok(())
    }

    fn has_finalizer(&self) -> bool {
        self.object.finalizers().iter().any(|finalizer| finalizer == FINALIZER)
    }

    async fn set_finalizer(&self, is_wanted: bool) -> Result<(), Obstacle> {
        if self.has_finalizer() == is_wanted {
            return Ok(());
        }
        let others = self
            .object
            .finalizers()
            .iter()
            .map(String::as_str)
            .filter(|other| *other != FINALIZER);
        let finalizers = Vec::from_iter(others.chain(is_wanted.then_some(FINALIZER)));
        // The version makes it fail if somebody else has changed the list.
        let metadata = json!({ "finalizers": finalizers, "resourceVersion": self.object.resource_version() });
        let patch = Patch::Merge(json!({ "metadata": metadata }));
        self.resources()
            .patch(&self.name, &PatchParams::default(), &patch)
            .await?;
        Ok(())
    }

    /// Returns the Secret and its password. Generates one if there is none.
    async fn secret_with_password(&self) -> Result<(Secret, String), Obstacle> {
        let found = self.own::<Secret>().await?;
        let stored = found.as_ref().and_then(|secret| secret.data.as_ref()?.get("password"));
        let password = match stored {
            Some(ByteString(bytes)) => String::from_utf8_lossy(bytes).into_owned(),
            None => Alphanumeric.sample_string(&mut rand::rng(), PASSWORD_LENGTH),
        };
        let mut secret = found.clone().unwrap_or_else(|| self.new_object());
        let data = secret.data.get_or_insert_default();
        data.entry("password".to_owned())
            .or_insert_with(|| ByteString(password.clone().into()));
        Ok((self.write(found, secret).await?, password))
    }

    async fn complete_secret(
        &self,
        found: Secret,
        endpoint: &Endpoint,
        password: &str,
        ca_pem: Option<String>,
    ) -> Result<(), Obstacle> {
        let values = BTreeMap::from([
            ("url", endpoint.url(Some(password))),
            ("host", endpoint.host.clone()),
            ("port", endpoint.port.to_string()),
            ("username", "default".to_owned()),
        ]);
        let reader = endpoint
            .reader()
            .map(|reader| ("reader-url", reader.url(Some(password))));
        let values = values
            .into_iter()
            .chain(reader)
            .chain(ca_pem.map(|pem| ("ca.crt", pem)));
        let mut secret = found.clone();
        let data = secret.data.get_or_insert_default();
        data.remove("reader-url");
        data.extend(values.map(|(key, value)| (key.to_owned(), ByteString(value.into()))));
        self.write(Some(found), secret).await.map(drop)
    }

    async fn write_service(&self, found: Option<Service>, endpoint: &Endpoint) -> Result<(), Obstacle> {
        let mut service = found.clone().unwrap_or_else(|| self.new_object());
        let spec: &mut ServiceSpec = service.spec.get_or_insert_default();
        (spec.type_, spec.external_name) = (Some("ExternalName".to_owned()), Some(self.context.service.clone()));
        let (port, ports) = (i32::from(endpoint.port), spec.ports.get_or_insert_default());
        if ports.first().is_none_or(|known| known.port != port) {
            *ports = vec![ServicePort {
                name: Some("redis".to_owned()),
                port,
                ..ServicePort::default()
            }];
        }
        self.write(found, service).await.map(drop)
    }

    /// Returns the object with the name of the resource. Fails if it belongs to somebody else.
    async fn own<K: Owned>(&self) -> Result<Option<K>, Obstacle> {
        let (name, kind) = (&self.name, K::kind(&()));
        let found = self.objects::<K>().get_opt(name).await;
        let found = found.with_context(|| format!("could not read the {kind} {name}"))?;
        let Some(owners) = found.as_ref().map(ResourceExt::owner_references) else {
            return Ok(None);
        };
        match owners
            .iter()
            .find(|owner| owner.kind == "TenureCluster" && owner.name == *name)
        {
            Some(owner) if Some(&owner.uid) == self.object.metadata.uid.as_ref() => Ok(found),
            Some(_) => Err(Obstacle::Busy(format!(
                "the {kind} of an earlier resource is being deleted"
            ))),
            None if self.status.cluster_id.is_some() => Err(Obstacle::refused(
                "NameTaken",
                format!(
                    "the {kind} {name} has lost its owner reference: delete it, and it is created again, a Secret with a new password"
                ),
            )),
            None => Err(Obstacle::refused(
                "NameTaken",
                format!(
                    "the {kind} {name} belongs to somebody else: give this resource another name, such as {name}-redis"
                ),
            )),
        }
    }

    /// Returns an empty object that Kubernetes deletes with the resource.
    fn new_object<K: Owned>(&self) -> K {
        let mut object = K::default();
        *object.meta_mut() = ObjectMeta {
            name: Some(self.name.clone()),
            labels: Some([("app.kubernetes.io/managed-by".to_owned(), MANAGER.to_owned())].into()),
            owner_references: self.object.controller_owner_ref(&kind()).map(|owner| vec![owner]),
            ..ObjectMeta::default()
        };
        object
    }

    /// Creates or replaces an object, unless it is as wanted. Fails if it has changed since it was found.
    async fn write<K: Owned>(&self, found: Option<K>, wanted: K) -> Result<K, Obstacle> {
        let (objects, options) = (self.objects::<K>(), PostParams::default());
        let written = match found {
            Some(found) if found == wanted => return Ok(found),
            Some(_) => objects.replace(&self.name, &options, &wanted).await,
            None => objects.create(&options, &wanted).await,
        };
        Ok(written.with_context(|| format!("could not write the {} {}", K::kind(&()), self.name))?)
    }

    fn objects<K: Owned>(&self) -> Api<K> {
        Api::namespaced(self.context.client.clone(), &self.namespace)
    }

    fn resources(&self) -> Api<Object> {
        Api::namespaced_with(self.context.client.clone(), &self.namespace, &kind())
    }
}

/// Kind of object that a resource owns.
trait Owned:
    Resource<DynamicType = (), Scope = NamespaceResourceScope>
    + Clone
    + Debug
    + Default
    + PartialEq
    + DeserializeOwned
    + serde::Serialize
{
}

impl Owned for Secret {}
impl Owned for Service {}

fn invalid(error: impl Into<anyhow::Error>) -> Obstacle {
    Obstacle::refused("InvalidSpec", format!("{:#}", error.into()))
}

/// Converts a refusal of the control plane: `quota-exceeded` becomes the reason `QuotaExceeded`.
#[allow(clippy::boxed_local, reason = "answers have it in a box")]
fn refusal(problem: Box<Problem>) -> Obstacle {
    if problem.code == "precondition-failed" {
        return Obstacle::Busy("the cluster has just changed, and is read again".to_owned());
    }
    if problem.operation.is_some() {
        return Obstacle::Busy(problem.detail);
    }
    Obstacle::Refused(
        problem.code.split('-').map(capitalized).collect(),
        in_own_terms(&problem),
    )
}
