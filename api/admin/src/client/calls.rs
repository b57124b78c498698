//! Functions that build the requests, one for each endpoint.

use std::time::Duration;

use super::target::Target;
use super::{Call, Method, Nothing};
use crate::{
    ApiKey, AttachPlugin, AuditEntry, Authorities, ChangePassword, ClientCertificates, Cluster, ClusterChange,
    ClusterSettings, CreateApiKey, CreateCluster, CreateJoinToken, CreateTenant, CreateUser, DeletedCluster, DrainNode,
    Event, Failover, FreePorts, FreedPorts, JoinToken, Lease, List, LogGroups, Moves, NewApiKey, NewJoinToken, Node,
    NodeCertificate, Operation, Plugin, PluginLogLine, PluginModule, PrepareAuthority, Process, Rebalance, Restarts,
    RestingPort, RotateAuthority, ScrapeTarget, Shard, Snapshot, Status, Tenant, UpdateTenant, UpdateUser, Upgrade,
    Usage, UsageOptions, User, WhoAmI,
};

/// Position and size of a page of a list.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Page {
    /// Maximum number of elements, 1 to 500. Default 100.
    pub size: Option<u16>,
    /// [`List::next_page_token`] of the previous page. `None` for the first page.
    pub token: Option<String>,
}

/// Options of a change of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Update {
    /// Whether to check the request and show its result only.
    pub dry_run: bool,
    /// Whether to switch to cluster mode although the application has used keys of different slots together.
    pub force: bool,
}

/// Options of the deletion of a cluster. `None` stands for the default.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Deletion {
    /// Whether to make a final snapshot.
    pub final_snapshot: Option<bool>,
    /// Time for which it is kept, in seconds.
    pub retain_seconds: Option<u64>,
}

/// Owner of API keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyScope<'a> {
    /// Keys of the whole platform.
    Platform,
    /// Keys of the tenant with this name.
    Tenant(&'a str),
}

/// `GET /v1/whoami`
#[must_use]
pub fn whoami() -> Call<WhoAmI> {
    get(Target::path(&["whoami"]))
}

/// `POST /v1/sign-in-links`
#[must_use]
pub fn create_sign_in_link() -> Call<crate::SignInLink> {
    post(Target::path(&["sign-in-links"]))
}

/// `GET /v1/status`. Describes the platform, or the clusters of one tenant.
#[must_use]
pub fn status(tenant: Option<&str>) -> Call<Status> {
    get(Target::path(&["status"]).with_some("tenant", tenant))
}

/// `GET /v1/sd/prometheus`
#[must_use]
pub fn scrape_targets() -> Call<Vec<ScrapeTarget>> {
    get(Target::path(&["sd", "prometheus"]))
}

/// `POST /v1/tenants`
#[must_use]
pub fn create_tenant(body: &CreateTenant) -> Call<Tenant> {
    post(Target::path(&["tenants"])).with_body(body)
}

/// `GET /v1/tenants`
#[must_use]
pub fn list_tenants(page: &Page) -> Call<List<Tenant>> {
    list(Target::path(&["tenants"]), page)
}

/// `GET /v1/tenants/{tenant}`
#[must_use]
pub fn get_tenant(tenant: &str) -> Call<Tenant> {
    get(Target::path(&["tenants", tenant]))
}

/// `PATCH /v1/tenants/{tenant}`
#[must_use]
pub fn update_tenant(tenant: &str, body: &UpdateTenant) -> Call<Tenant> {
    Call::new(Method::Patch, Target::path(&["tenants", tenant]).into_text()).with_body(body)
}

/// `DELETE /v1/tenants/{tenant}`
#[must_use]
pub fn delete_tenant(tenant: &str) -> Call<Nothing> {
    delete(Target::path(&["tenants", tenant]))
}

/// `POST /v1/tenants/{tenant}/clusters`. A dry run validates the request and plans the placement without changing anything.
#[must_use]
pub fn create_cluster(tenant: &str, body: &CreateCluster, dry_run: bool) -> Call<ClusterChange> {
    let target = Target::path(&["tenants", tenant, "clusters"]);
    post(target.with_flag("dry_run", dry_run)).with_body(body)
}

/// `GET /v1/tenants/{tenant}/clusters`. Optionally only clusters with a tag: `KEY`, or `KEY=VALUE`.
#[must_use]
pub fn list_clusters(tenant: &str, tag: Option<&str>, page: &Page) -> Call<List<Cluster>> {
    list(
        Target::path(&["tenants", tenant, "clusters"]).with_some("tag", tag),
        page,
    )
}

/// `GET /v1/tenants/{tenant}/deleted-clusters`
#[must_use]
pub fn list_deleted_clusters(tenant: &str, page: &Page) -> Call<List<DeletedCluster>> {
    list(Target::path(&["tenants", tenant, "deleted-clusters"]), page)
}

/// `GET /v1/tenants/{tenant}/clusters/{cluster}`
#[must_use]
pub fn get_cluster(tenant: &str, cluster: &str) -> Call<Cluster> {
    get(Target::path(&["tenants", tenant, "clusters", cluster]))
}

/// `PUT /v1/tenants/{tenant}/clusters/{cluster}`. Creates the cluster, or changes it to match.
#[must_use]
pub fn put_cluster(tenant: &str, body: &CreateCluster, options: Update) -> Call<ClusterChange> {
    update(Method::Put, tenant, &body.name, options).with_body(body)
}

/// `PATCH /v1/tenants/{tenant}/clusters/{cluster}`
#[must_use]
pub fn update_cluster(tenant: &str, cluster: &str, body: &ClusterSettings, options: Update) -> Call<ClusterChange> {
    update(Method::Patch, tenant, cluster, options).with_body(body)
}

/// `POST /v1/tenants/{tenant}/clusters/{cluster}/password`
#[must_use]
pub fn change_password(tenant: &str, cluster: &str, body: &ChangePassword) -> Call<ClusterChange> {
    post(Target::path(&["tenants", tenant, "clusters", cluster, "password"])).with_body(body)
}

/// `POST /v1/tenants/{tenant}/clusters/{cluster}/users`
#[must_use]
pub fn create_user(tenant: &str, cluster: &str, body: &CreateUser) -> Call<User> {
    post(Target::path(&["tenants", tenant, "clusters", cluster, "users"])).with_body(body)
}

/// `GET /v1/tenants/{tenant}/clusters/{cluster}/users`
#[must_use]
pub fn list_users(tenant: &str, cluster: &str, page: &Page) -> Call<List<User>> {
    list(Target::path(&["tenants", tenant, "clusters", cluster, "users"]), page)
}

/// `GET /v1/tenants/{tenant}/clusters/{cluster}/users/{user}`
#[must_use]
pub fn get_user(tenant: &str, cluster: &str, user: &str) -> Call<User> {
    get(Target::path(&["tenants", tenant, "clusters", cluster, "users", user]))
}

/// `PATCH /v1/tenants/{tenant}/clusters/{cluster}/users/{user}`
#[must_use]
pub fn update_user(tenant: &str, cluster: &str, user: &str, body: &UpdateUser) -> Call<User> {
    let target = Target::path(&["tenants", tenant, "clusters", cluster, "users", user]);
    Call::new(Method::Patch, target.into_text()).with_body(body)
}

/// `DELETE /v1/tenants/{tenant}/clusters/{cluster}/users/{user}`
#[must_use]
pub fn delete_user(tenant: &str, cluster: &str, user: &str) -> Call<Nothing> {
    delete(Target::path(&["tenants", tenant, "clusters", cluster, "users", user]))
}

/// `PUT /v1/tenants/{tenant}/clusters/{cluster}/client-certificates`
#[must_use]
pub fn put_client_certificates(tenant: &str, cluster: &str, body: &ClientCertificates) -> Call<ClientCertificates> {
    let target = Target::path(&["tenants", tenant, "clusters", cluster, "client-certificates"]);
    Call::new(Method::Put, target.into_text()).with_body(body)
}

/// `DELETE /v1/tenants/{tenant}/clusters/{cluster}/client-certificates`
#[must_use]
pub fn delete_client_certificates(tenant: &str, cluster: &str) -> Call<Nothing> {
    delete(Target::path(&[
        "tenants",
        tenant,
        "clusters",
        cluster,
        "client-certificates",
    ]))
}

/// `DELETE /v1/tenants/{tenant}/clusters/{cluster}`
#[must_use]
pub fn delete_cluster(tenant: &str, cluster: &str, options: Deletion) -> Call<ClusterChange> {
    let snapshot = options.final_snapshot.map(|is_made| is_made.to_string());
    let seconds = options.retain_seconds.map(|seconds| seconds.to_string());
    let target =
        Target::path(&["tenants", tenant, "clusters", cluster]).with_some("final_snapshot", snapshot.as_deref());
    delete(target.with_some("retain_seconds", seconds.as_deref()))
}

/// `GET /v1/tenants/{tenant}/clusters/{cluster}/shards`
#[must_use]
pub fn list_shards(tenant: &str, cluster: &str, page: &Page) -> Call<List<Shard>> {
    list(Target::path(&["tenants", tenant, "clusters", cluster, "shards"]), page)
}

/// `POST /v1/tenants/{tenant}/clusters/{cluster}/shards/{shard}/failover`
#[must_use]
pub fn failover(tenant: &str, cluster: &str, shard: &str, body: &Failover) -> Call<ClusterChange> {
    let target = Target::path(&["tenants", tenant, "clusters", cluster, "shards", shard, "failover"]);
    post(target).with_body(body)
}

/// `GET /v1/tenants/{tenant}/clusters/{cluster}/snapshots`. Returns the newest snapshots first.
#[must_use]
pub fn list_snapshots(tenant: &str, cluster: &str, page: &Page) -> Call<List<Snapshot>> {
    list(
        Target::path(&["tenants", tenant, "clusters", cluster, "snapshots"]),
        page,
    )
}

/// `POST /v1/tenants/{tenant}/clusters/{cluster}/snapshots`. Takes a snapshot of every shard.
#[must_use]
pub fn create_snapshots(tenant: &str, cluster: &str) -> Call<ClusterChange> {
    post(Target::path(&["tenants", tenant, "clusters", cluster, "snapshots"]))
}

/// `POST /v1/tenants/{tenant}/plugins`. A dry run checks the module without storing it.
#[must_use]
pub fn push_plugin(tenant: &str, module: Vec<u8>, dry_run: bool) -> Call<Plugin> {
    let target = Target::path(&["tenants", tenant, "plugins"]);
    post(target.with_flag("dry_run", dry_run)).with_module(module)
}

/// `GET /v1/tenants/{tenant}/plugins`. Returns all versions of all plugins, or of the plugin `name`.
#[must_use]
pub fn list_plugins(tenant: &str, name: Option<&str>, page: &Page) -> Call<List<Plugin>> {
    list(
        Target::path(&["tenants", tenant, "plugins"]).with_some("name", name),
        page,
    )
}

/// `GET /v1/tenants/{tenant}/plugins?built_in=true`. Returns all plugins that come with Tenure, or the plugin `name`.
#[must_use]
pub fn list_built_in_plugins(tenant: &str, name: Option<&str>, page: &Page) -> Call<List<Plugin>> {
    let target = Target::path(&["tenants", tenant, "plugins"]).with_some("name", name);
    list(target.with_flag("built_in", true), page)
}

/// `GET /v1/tenants/{tenant}/plugins/{name}/versions/{version}`
#[must_use]
pub fn get_plugin(tenant: &str, name: &str, version: &str) -> Call<Plugin> {
    get(Target::path(&["tenants", tenant, "plugins", name, "versions", version]))
}

/// `GET /v1/tenants/{tenant}/plugins/{name}/versions/{version}/module`
#[must_use]
pub fn get_plugin_module(tenant: &str, name: &str, version: &str) -> Call<PluginModule> {
    get(Target::path(&[
        "tenants", tenant, "plugins", name, "versions", version, "module",
    ]))
}

/// `DELETE /v1/tenants/{tenant}/plugins/{name}/versions/{version}`
#[must_use]
pub fn delete_plugin(tenant: &str, name: &str, version: &str) -> Call<Nothing> {
    delete(Target::path(&["tenants", tenant, "plugins", name, "versions", version]))
}

/// `GET /v1/tenants/{tenant}/clusters/{cluster}/plugin-logs`
#[must_use]
pub fn list_plugin_logs(tenant: &str, cluster: &str, page: &Page) -> Call<List<PluginLogLine>> {
    list(
        Target::path(&["tenants", tenant, "clusters", cluster, "plugin-logs"]),
        page,
    )
}

/// `PUT /v1/tenants/{tenant}/clusters/{cluster}/plugins/{name}`
#[must_use]
pub fn attach_plugin(tenant: &str, cluster: &str, name: &str, body: &AttachPlugin) -> Call<ClusterChange> {
    let target = Target::path(&["tenants", tenant, "clusters", cluster, "plugins", name]);
    Call::new(Method::Put, target.into_text()).with_body(body)
}

/// `DELETE /v1/tenants/{tenant}/clusters/{cluster}/plugins/{name}`
#[must_use]
pub fn detach_plugin(tenant: &str, cluster: &str, name: &str) -> Call<ClusterChange> {
    delete(Target::path(&["tenants", tenant, "clusters", cluster, "plugins", name]))
}

/// `POST /v1/api-keys` or `POST /v1/tenants/{tenant}/api-keys`
#[must_use]
pub fn create_api_key(scope: KeyScope<'_>, body: &CreateApiKey) -> Call<NewApiKey> {
    post(Target::path(&key_path(scope))).with_body(body)
}

/// `GET /v1/api-keys` or `GET /v1/tenants/{tenant}/api-keys`
#[must_use]
pub fn list_api_keys(scope: KeyScope<'_>, page: &Page) -> Call<List<ApiKey>> {
    list(Target::path(&key_path(scope)), page)
}

/// `DELETE /v1/api-keys/{id}` or `DELETE /v1/tenants/{tenant}/api-keys/{id}`
#[must_use]
pub fn revoke_api_key(scope: KeyScope<'_>, id: &str) -> Call<Nothing> {
    let mut path = key_path(scope);
    path.push(id);
    delete(Target::path(&path))
}

/// `GET /v1/operations`. Returns the operations of all tenants, or of one.
#[must_use]
pub fn list_operations(tenant: Option<&str>, page: &Page) -> Call<List<Operation>> {
    list(Target::path(&["operations"]).with_some("tenant", tenant), page)
}

/// `GET /v1/operations/{id}`. With `wait`, the response is delayed until the operation has ended, at most by this time. Whole seconds, at
/// most 60.
#[must_use]
pub fn get_operation(id: &str, wait: Option<Duration>) -> Call<Operation> {
    let wait = wait.map(|wait| format!("{}s", wait.as_secs()));
    get(Target::path(&["operations", id]).with_some("wait", wait.as_deref()))
}

/// `POST /v1/operations/{id}/cancel`. Returns the operation after its end.
#[must_use]
pub fn cancel_operation(id: &str) -> Call<Operation> {
    post(Target::path(&["operations", id, "cancel"]))
}

/// `GET /v1/events`. Optionally only events of one tenant, or of one of its clusters.
#[must_use]
pub fn list_events(tenant: Option<&str>, cluster: Option<&str>, page: &Page) -> Call<List<Event>> {
    let target = Target::path(&["events"]).with_some("tenant", tenant);
    list(target.with_some("cluster", cluster), page)
}

/// `GET /v1/audit-log`. Optionally only entries of one tenant.
#[must_use]
pub fn list_audit_log(tenant: Option<&str>, page: &Page) -> Call<List<AuditEntry>> {
    list(Target::path(&["audit-log"]).with_some("tenant", tenant), page)
}

/// `GET /v1/usage`
#[must_use]
pub fn list_usage(options: &UsageOptions<'_>, page: &Page) -> Call<List<Usage>> {
    let target = Target::path(&["usage"])
        .with_some("from", Some(options.from))
        .with_some("to", options.to)
        .with_some("per", options.per)
        .with_some("by", options.by)
        .with_some("tenant", options.tenant)
        .with_some("cluster", options.cluster);
    list(target, page)
}

/// `GET /v1/admin/nodes`
#[must_use]
pub fn list_nodes(page: &Page) -> Call<List<Node>> {
    list(Target::path(&["admin", "nodes"]), page)
}

/// `GET /v1/admin/nodes/{name}`
#[must_use]
pub fn get_node(name: &str) -> Call<Node> {
    get(Target::path(&["admin", "nodes", name]))
}

/// `DELETE /v1/admin/nodes/{name}`
#[must_use]
pub fn remove_node(name: &str, dry_run: bool) -> Call<Moves> {
    delete(Target::path(&["admin", "nodes", name]).with_flag("dry_run", dry_run))
}

/// `POST /v1/admin/nodes/{name}/drain`
#[must_use]
pub fn drain_node(name: &str, body: &DrainNode, dry_run: bool) -> Call<Moves> {
    post(Target::path(&["admin", "nodes", name, "drain"]).with_flag("dry_run", dry_run)).with_body(body)
}

/// `DELETE /v1/admin/nodes/{name}/drain`
#[must_use]
pub fn undrain_node(name: &str) -> Call<Node> {
    delete(Target::path(&["admin", "nodes", name, "drain"]))
}

/// `POST /v1/admin/rebalance`
#[must_use]
pub fn rebalance_nodes(body: &Rebalance, dry_run: bool) -> Call<Moves> {
    post(Target::path(&["admin", "rebalance"]).with_flag("dry_run", dry_run)).with_body(body)
}

/// `GET /v1/admin/processes`
#[must_use]
pub fn list_processes(page: &Page) -> Call<List<Process>> {
    list(Target::path(&["admin", "processes"]), page)
}

/// `POST /v1/admin/upgrade`
#[must_use]
pub fn upgrade(body: &Upgrade, dry_run: bool) -> Call<Restarts> {
    post(Target::path(&["admin", "upgrade"]).with_flag("dry_run", dry_run)).with_body(body)
}

/// `GET /v1/admin/log-groups`
#[must_use]
pub fn log_groups() -> Call<LogGroups> {
    get(Target::path(&["admin", "log-groups"]))
}

/// `POST /v1/admin/log-groups/verify`
#[must_use]
pub fn verify_log() -> Call<Operation> {
    post(Target::path(&["admin", "log-groups", "verify"]))
}

/// `GET /v1/admin/leases`
#[must_use]
pub fn list_leases(page: &Page) -> Call<List<Lease>> {
    list(Target::path(&["admin", "leases"]), page)
}

/// `GET /v1/admin/resting-ports`. Optionally only those of one tenant.
#[must_use]
pub fn list_resting_ports(tenant: Option<&str>, page: &Page) -> Call<List<RestingPort>> {
    list(
        Target::path(&["admin", "resting-ports"]).with_some("tenant", tenant),
        page,
    )
}

/// `POST /v1/admin/resting-ports/free`
#[must_use]
pub fn free_resting_ports(body: &FreePorts, dry_run: bool) -> Call<FreedPorts> {
    post(Target::path(&["admin", "resting-ports", "free"]).with_flag("dry_run", dry_run)).with_body(body)
}

/// `POST /v1/admin/join-tokens`
#[must_use]
pub fn create_join_token(body: &CreateJoinToken) -> Call<NewJoinToken> {
    post(Target::path(&["admin", "join-tokens"])).with_body(body)
}

/// `GET /v1/admin/join-tokens`
#[must_use]
pub fn list_join_tokens(page: &Page) -> Call<List<JoinToken>> {
    list(Target::path(&["admin", "join-tokens"]), page)
}

/// `DELETE /v1/admin/join-tokens/{id}`
#[must_use]
pub fn revoke_join_token(id: &str) -> Call<Nothing> {
    delete(Target::path(&["admin", "join-tokens", id]))
}

/// `GET /v1/admin/certificates`
#[must_use]
pub fn list_certificates(page: &Page) -> Call<List<NodeCertificate>> {
    list(Target::path(&["admin", "certificates"]), page)
}

/// `DELETE /v1/admin/certificates/{name}`
#[must_use]
pub fn revoke_certificate(name: &str) -> Call<Nothing> {
    delete(Target::path(&["admin", "certificates", name]))
}

/// `GET /v1/admin/authorities`
#[must_use]
pub fn get_authorities() -> Call<Authorities> {
    get(Target::path(&["admin", "authorities"]))
}

/// `POST /v1/admin/authorities/prepare`
#[must_use]
pub fn prepare_authority(body: &PrepareAuthority) -> Call<Authorities> {
    post(Target::path(&["admin", "authorities", "prepare"])).with_body(body)
}

/// `POST /v1/admin/authorities/rotate`
#[must_use]
pub fn rotate_authority(body: &RotateAuthority) -> Call<Operation> {
    post(Target::path(&["admin", "authorities", "rotate"])).with_body(body)
}

fn get<T>(target: Target) -> Call<T> {
    Call::new(Method::Get, target.into_text())
}

fn post<T>(target: Target) -> Call<T> {
    Call::new(Method::Post, target.into_text())
}

fn update(method: Method, tenant: &str, cluster: &str, options: Update) -> Call<ClusterChange> {
    let target = Target::path(&["tenants", tenant, "clusters", cluster]).with_flag("dry_run", options.dry_run);
    Call::new(method, target.with_flag("force", options.force).into_text())
}

fn delete<T>(target: Target) -> Call<T> {
    Call::new(Method::Delete, target.into_text())
}

fn list<T>(target: Target, page: &Page) -> Call<List<T>> {
    let size = page.size.map(|size| size.to_string());
    let target = target.with_some("page_size", size.as_deref());
    get(target.with_some("page_token", page.token.as_deref()))
}

fn key_path(scope: KeyScope<'_>) -> Vec<&str> {
    match scope {
        KeyScope::Platform => vec!["api-keys"],
        KeyScope::Tenant(tenant) => vec!["tenants", tenant, "api-keys"],
    }
}
