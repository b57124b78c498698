//! Reads of clusters, their shards, snapshots and metrics, and of deleted clusters.

use tenure_admin as api;
use tenure_control_model::{Cluster, ClusterId, Name, Role};

use crate::history::Range;
use crate::service::{
    Answer, ApiError, Argument, Call, Form, PAGE_SIZE, PAGE_TOKEN, PAGED, Paging, Reply, Request, Scope,
};
use crate::show;

pub(crate) const GET: Request = Request {
    name: "get_cluster",
    doc: "Gets a cluster.",
    replies: &[Reply::current::<api::Cluster>()],
    run: |call| Box::pin(get(call)),
    ..Request::read(Role::Viewer, Scope::Tenant)
};

async fn get(call: &Call) -> Result<Answer, ApiError> {
    let cluster = call.cluster(&call.view)?;
    Ok(Answer::ok(&show::cluster(&call.view, cluster))?.with_etag(cluster.revision))
}

const FILTERS: &[Argument] = &[
    PAGE_SIZE,
    PAGE_TOKEN,
    Argument("tag", Form::Text, "Only clusters with this tag: `KEY`, or `KEY=VALUE`."),
    Argument("search", Form::Text, "Only clusters whose name contains this text."),
];

pub(crate) const LIST: Request = Request {
    name: "list_clusters",
    doc: "Lists the clusters of a tenant, ordered by name.",
    options: FILTERS,
    replies: &[Reply::page::<api::Cluster>()],
    run: |call| Box::pin(list(call, |cluster| show::cluster(&call.view, cluster))),
    ..Request::read(Role::Viewer, Scope::Tenant)
};

async fn list<T: serde::Serialize>(call: &Call, show: impl Fn(&Cluster) -> T) -> Result<Answer, ApiError> {
    let (view, paging) = (&call.view, Paging::read(call, |key| key.parse::<Name>().is_ok())?);
    let has_tag = |cluster: &&Cluster| match call.get("tag").map(|tag| tag.split_once('=').ok_or(tag)) {
        Some(Ok((key, value))) => cluster.tags.get(key).is_some_and(|own| own == value),
        Some(Err(key)) => cluster.tags.contains_key(key),
        None => true,
    };
    let clusters = view
        .clusters_from(call.tenant(view)?.id, paging.after())
        .filter(|cluster| cluster.name.as_str().contains(call.get("search").unwrap_or_default()))
        .filter(has_tag);
    paging.answer(clusters, |row| row.name.to_string(), show)
}

pub(crate) const LIST_METRICS: Request = Request {
    name: "list_cluster_metrics",
    doc: "Lists the current metrics of a tenant's clusters, ordered by name.",
    replies: &[Reply::page::<api::ClusterMetrics>()],
    run: |call| {
        Box::pin(list(call, |cluster| api::ClusterMetrics {
            cluster: cluster.name.to_string(),
            point: call.service.shared.history.newest(cluster.id, call.view.now),
        }))
    },
    ..LIST
};

pub(crate) const GET_METRICS: Request = Request {
    name: "get_cluster_metrics",
    doc: "Gets the recent metrics of a cluster.",
    options: &[Argument(
        "range",
        Form::Pattern("^(5m|1h)$"),
        "`5m` in steps of 2 seconds, which is the default, or `1h` in steps of 20.",
    )],
    replies: &[Reply::current::<api::MetricsHistory>()],
    run: |call| Box::pin(get_metrics(call)),
    ..Request::read(Role::Viewer, Scope::Tenant)
};

async fn get_metrics(call: &Call) -> Result<Answer, ApiError> {
    let range = match call.get("range") {
        None | Some("5m") => Range::FiveMinutes,
        Some("1h") => Range::Hour,
        Some(_) => return Err(ApiError::invalid_field("range", "5m or 1h")),
    };
    let cluster = call.cluster(&call.view)?.id;
    Answer::ok(&call.service.shared.history.of(cluster, range, call.view.now))
}

pub(crate) const LIST_DELETED: Request = Request {
    name: "list_deleted_clusters",
    doc: "Lists the deleted clusters of a tenant that can be restored, ordered by id.",
    options: PAGED,
    replies: &[Reply::page::<api::DeletedCluster>()],
    run: |call| Box::pin(list_deleted(call)),
    ..Request::read(Role::Viewer, Scope::Tenant)
};

async fn list_deleted(call: &Call) -> Result<Answer, ApiError> {
    let (view, paging) = (&call.view, Paging::read(call, |key| key.parse::<ClusterId>().is_ok())?);
    let tenant = call.tenant(view)?;
    let deleted = view.deleted_clusters(tenant.number, view.now);
    let following = deleted
        .iter()
        .map(|cluster| show::deleted_cluster(tenant.name.as_str(), cluster))
        .filter(|cluster| cluster.id.as_str() > paging.after());
    paging.answer(following, |cluster| cluster.id.clone(), |cluster| cluster)
}

pub(crate) const LIST_SHARDS: Request = Request {
    name: "list_shards",
    doc: "Lists the shards of a cluster with their replicas, ordered by name.",
    options: PAGED,
    replies: &[Reply::page::<api::Shard>()],
    run: |call| Box::pin(list_shards(call)),
    ..Request::read(Role::Viewer, Scope::Tenant)
};

async fn list_shards(call: &Call) -> Result<Answer, ApiError> {
    let paging = Paging::read(call, |key| {
        key.len() == 4 && key.bytes().all(|byte| byte.is_ascii_digit())
    })?;
    let shards = show::shards(&call.view, call.cluster(&call.view)?).into_iter();
    let following = shards.filter(|shard| shard.name.as_str() > paging.after());
    paging.answer(following, |shard| shard.name.clone(), |shard| shard)
}

pub(crate) const LIST_SNAPSHOTS: Request = Request {
    name: "list_snapshots",
    doc: "Lists the snapshots of a cluster's shards, newest first.",
    options: PAGED,
    replies: &[Reply::page::<api::Snapshot>()],
    run: |call| Box::pin(list_snapshots(call)),
    ..Request::read(Role::Viewer, Scope::Tenant)
};

async fn list_snapshots(call: &Call) -> Result<Answer, ApiError> {
    // The id of a snapshot in the store consists of hexadecimal numbers with dashes.
    let is_id = |key: &str| !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-');
    let paging = Paging::read(call, is_id)?;
    let snapshots = call
        .store()
        .snapshots(call.cluster(&call.view)?.id, &paging.page())
        .await?;
    paging.answer(snapshots, |listed| listed.id.clone(), show::snapshot)
}
