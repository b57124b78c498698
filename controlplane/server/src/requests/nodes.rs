//! Reads for operators of the platform: data nodes, log groups and leases.

use tenure_admin as api;
use tenure_control_model::Role;
use tenure_types::StreamId;

use crate::service::{
    Answer, ApiError, Argument, Call, Code, Form, PAGE_SIZE, PAGE_TOKEN, PAGED, Paging, Reply, Request, Scope,
};
use crate::show;
use crate::text::{data_node, data_node_of};

pub(crate) const GET: Request = Request {
    name: "get_node",
    doc: "Gets a data node.",
    replies: &[Reply::current::<api::Node>()],
    run: |call| Box::pin(get(call)),
    ..Request::read(Role::Viewer, Scope::Platform)
};

async fn get(call: &Call) -> Result<Answer, ApiError> {
    Answer::ok(&show::node(&call.view, call.node(&call.view)?, None))
}

const REPLICAS_MAX: Argument = Argument(
    "replicas_max",
    Form::Count(0, Some(1000)),
    "Lists only this many replicas of each node, those that don't serve first. Default: all.",
);

pub(crate) const LIST: Request = Request {
    name: "list_nodes",
    doc: "Lists data nodes, ordered by number.",
    options: &[PAGE_SIZE, PAGE_TOKEN, REPLICAS_MAX],
    replies: &[Reply::page::<api::Node>()],
    run: |call| Box::pin(list(call)),
    ..Request::read(Role::Viewer, Scope::Platform)
};

async fn list(call: &Call) -> Result<Answer, ApiError> {
    let paging = Paging::read(call, |key| data_node_of(key).is_some())?;
    let after = data_node_of(paging.after());
    let nodes = call.view.nodes.iter().filter(|node| Some(node.id) > after);
    let invalid = || ApiError::invalid_field(REPLICAS_MAX.0, "a whole number from 0 to 1000");
    let replicas_max = |text: &str| text.parse().ok().filter(|max| *max <= 1000).ok_or_else(invalid);
    let replicas_max = call.get(REPLICAS_MAX.0).map(replicas_max).transpose()?;
    paging.answer(
        nodes,
        |node| data_node(node.id),
        |node| show::node(&call.view, node, replicas_max),
    )
}

pub(crate) const GET_LOG_GROUPS: Request = Request {
    name: "get_log_groups",
    doc: "Gets the state of all log groups.",
    replies: &[Reply::of::<api::LogGroups>(200, "All log groups.")],
    run: |call| Box::pin(get_log_groups(call)),
    ..Request::read(Role::Viewer, Scope::Platform)
};

async fn get_log_groups(call: &Call) -> Result<Answer, ApiError> {
    let detail = "the log does not answer the control plane: check that the log nodes are running";
    let log = call.view.observed.log.as_ref();
    Answer::ok(&show::log_groups(
        &call.view,
        log.ok_or_else(|| ApiError::new(Code::LogUnavailable, detail))?,
    ))
}

pub(crate) const LIST_LEASES: Request = Request {
    name: "list_leases",
    doc: "Lists the owner and lease of every shard, ordered by stream.",
    options: PAGED,
    replies: &[Reply::page::<api::Lease>()],
    run: |call| Box::pin(list_leases(call)),
    ..Request::read(Role::Viewer, Scope::Platform)
};

async fn list_leases(call: &Call) -> Result<Answer, ApiError> {
    let paging = Paging::read(call, |key| key.parse::<StreamId>().is_ok())?;
    let shards = call
        .view
        .shards_from(paging.after().parse().unwrap_or(StreamId::from_bits(0)));
    let leases = shards.filter_map(|shard| show::lease(&call.view, shard));
    paging.answer(leases, |lease| lease.stream.clone(), |lease| lease)
}
