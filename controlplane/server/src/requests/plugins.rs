//! Requests about versions of plugins, and about their logs.
//! Every pushed module was compiled and started once, in another process. Pushing the same bytes again returns the same plugin. The
//! bytes of a version never change. A version that is attached cannot be deleted, because a node that starts fetches its module.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use sha2::{Digest, Sha256};
use tenure_admin as api;
use tenure_control_model::{
    Change, Event, LineId, PLUGIN_BYTES_OF_TENANT_MAX, Plugin, PluginId, Role, Write, quota_use,
};
use tenure_control_store::Limit;
use tenure_plugin_abi::{MODULE_BYTES_MAX, Manifest};
use tenure_types::{Quota, QuotaUse};
use tokio::time::timeout;
use tracing::{error, warn};

use crate::built_in::BuiltInPlugin;
use crate::plugin_check::PluginCheckError;
use crate::service::concurrency::acquire;
use crate::service::{
    Answer, ApiError, Argument, Body, Call, Code, DRY_RUN, Decision, Form, PAGE_SIZE, PAGE_TOKEN, Paging, Reply,
    Request, Scope, limit_reached,
};
use crate::show;
use crate::view::View;

/// Timeout for a permit to check a module.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout of a check. Longer than the check's own limits.
const CHECK_TIMEOUT: Duration = Duration::from_secs(25);

const NAME: Argument = Argument("name", Form::Text, "Limits the list to versions of this plugin.");
const BUILT_IN: Argument = Argument(
    "built_in",
    Form::Flag,
    "Lists the plugins that come with Tenure instead, in one page. They can be attached without a push. Until then, their ids and times are \
     placeholders.",
);

pub(crate) const GET: Request = Request {
    name: "get_plugin",
    doc: "Gets a version of a plugin, with its manifest.",
    replies: &[Reply::current::<api::Plugin>()],
    run: |call| Box::pin(get(call)),
    ..Request::read(Role::Viewer, Scope::Tenant)
};

async fn get(call: &Call) -> Result<Answer, ApiError> {
    let (plugin, _) = call
        .plugin_or_built_in(call.name("name")?, call.name("version")?)
        .await?;
    answer(&call.view, &plugin, 200)
}

pub(crate) const GET_MODULE: Request = Request {
    name: "get_plugin_module",
    doc: "Gets the module of a version that was pushed.",
    replies: &[Reply::of::<api::PluginModule>(200, "The module.")],
    run: |call| Box::pin(get_module(call)),
    // A module is the tenant's own code.
    ..Request::read(Role::Admin, Scope::Tenant)
};

async fn get_module(call: &Call) -> Result<Answer, ApiError> {
    let plugin = call.plugin(call.name("name")?, call.name("version")?).await?;
    let module = call.store().module(plugin.id).await?;
    let module = module.ok_or_else(|| ApiError::new(Code::NotFound, "the version was just deleted"))?;
    Answer::ok(&api::PluginModule {
        base64: BASE64_STANDARD.encode(module),
    })
}

pub(crate) const LIST: Request = Request {
    name: "list_plugins",
    doc: "Lists versions of a tenant's plugins, oldest first, without their manifests.",
    options: &[NAME, BUILT_IN, PAGE_SIZE, PAGE_TOKEN],
    replies: &[Reply::page::<api::Plugin>()],
    run: |call| Box::pin(list(call)),
    ..Request::read(Role::Viewer, Scope::Tenant)
};

async fn list(call: &Call) -> Result<Answer, ApiError> {
    let paging = Paging::read(call, |key| key.parse::<PluginId>().is_ok())?;
    let tenant = call.tenant(&call.view)?.id;
    if call.get(BUILT_IN.0) == Some("true") {
        return list_built_in(call).await;
    }
    let plugins = call.store().plugins(tenant, call.get(NAME.0), &paging.page()).await?;
    let bodies: Option<Vec<_>> = plugins.iter().map(|plugin| show::plugin(&call.view, plugin)).collect();
    paging.answer(
        bodies.ok_or_else(ApiError::internal)?,
        |body| body.id.clone(),
        without_manifest,
    )
}

async fn list_built_in(call: &Call) -> Result<Answer, ApiError> {
    let mut items = Vec::new();
    for BuiltInPlugin { manifest, .. } in (call.service.shared.built_in_plugins)() {
        if call.get(NAME.0).is_none_or(|name| name == manifest.name) {
            let (plugin, _) = call.plugin_or_built_in(&manifest.name, &manifest.version).await?;
            items.push(without_manifest(
                show::plugin(&call.view, &plugin).ok_or_else(ApiError::internal)?,
            ));
        }
    }
    let next_page_token = None;
    Answer::ok(&api::List { items, next_page_token })
}

pub(crate) const LIST_LOGS: Request = Request {
    name: "list_plugin_logs",
    doc: "Lists what the plugins of a cluster have printed, and their faults, newest first.\n\n\
          A cluster keeps its newest 400 lines and its newest 100 faults.",
    options: &[PAGE_SIZE, PAGE_TOKEN],
    replies: &[Reply::page::<api::PluginLogLine>()],
    run: |call| Box::pin(list_logs(call)),
    // A plugin can print data, which a viewer can't read.
    ..Request::read(Role::Admin, Scope::Tenant)
};

async fn list_logs(call: &Call) -> Result<Answer, ApiError> {
    let paging = Paging::read(call, |key| key.parse::<LineId>().is_ok())?;
    let cluster = call.cluster(&call.view)?.id;
    let lines = call.store().plugin_log(cluster, &paging.page()).await?;
    paging.answer(lines, |line| line.id.to_string(), show::plugin_log_line)
}

pub(crate) const DELETE: Request = Request {
    name: "delete_plugin",
    doc: "Deletes a version of a plugin that no cluster runs.",
    replies: &[Reply(204, "Deleted.", None)],
    run: |call| Box::pin(delete(call)),
    ..Request::change(Role::Admin, Scope::Tenant)
};

async fn delete(call: &Call) -> Result<Answer, ApiError> {
    let plugin = call.plugin(call.name("name")?, call.name("version")?).await?;
    let plan = |view: &View| {
        let mut clusters = Vec::from_iter(view.clusters_with(plugin.id).map(|cluster| cluster.name.as_str()));
        if !clusters.is_empty() {
            clusters.sort_unstable();
            let (name, version, clusters) = (&plugin.name, plugin.version, clusters.join(", "));
            let detail =
                format!("clusters run {name}@{version}: {clusters}; detach it there first, or attach another version");
            return Err(ApiError::new(Code::InUse, detail));
        }
        let change =
            Change::from(Write::DeletePlugin(plugin.id)).with(event(view, &plugin, "plugin-deleted", "was deleted"));
        Ok(Decision::new(change, Answer::no_content()))
    };
    call.decide(plan).await
}

pub(crate) const PUSH: Request = Request {
    name: "push_plugin",
    doc: "Pushes a plugin module.\n\n\
          The module is compiled and started once as a check. If it was pushed before, the response shows the existing \
          plugin. With `dry_run` the module is only checked.",
    options: &[DRY_RUN],
    body: Body::Module,
    replies: &[
        Reply::of::<api::Plugin>(201, "The plugin is stored."),
        Reply::of::<api::Plugin>(
            200,
            "The plugin already existed. With `dry_run`: its id is a placeholder.",
        ),
    ],
    run: |call| Box::pin(push(call)),
    ..Request::change(Role::Admin, Scope::Tenant)
};

async fn push(call: &Call) -> Result<Answer, ApiError> {
    let (tenant, module) = (call.tenant(&call.view)?.id, &call.input.body);
    if module.is_empty() {
        let detail = format!("send the bytes of a module, at most {MODULE_BYTES_MAX}");
        return Err(ApiError::new(Code::Malformed, detail));
    }
    let sha256 = Sha256::digest(module).into();
    if let Some(same) = call.store().plugin_of_module(tenant, sha256).await? {
        return answer(&call.view, &same, 200);
    }
    // Repeated when the plugin is written. Checked here to save the work of a plugin check, and for a dry run.
    check_quota(call)?;
    let plugin = call.new_plugin(module, &check(call).await?)?;
    let mut built_in = (call.service.shared.built_in_plugins)().iter();
    if built_in.any(|built_in| built_in.manifest.name == plugin.name) {
        let name = &plugin.name;
        let detail = format!("{name} is the name of a built-in plugin: choose another one, for example in Cargo.toml");
        return Err(ApiError::new(Code::Unfit, detail));
    }
    if let Some(answer) = existing(call, &plugin).await? {
        return Ok(answer);
    }
    let plan = |view: &View| {
        let change = Change::from(Write::AddPlugin(plugin.clone(), module.clone()));
        let change = change.with(event(view, &plugin, "plugin-pushed", "was pushed"));
        Ok(Decision::new(change, answer(view, &plugin, 201)?))
    };
    match call.decide(plan).await {
        // Another request pushed the same version concurrently.
        Err(error) if error.code == Code::Conflict => existing(call, &plugin).await?.ok_or(error),
        outcome => outcome,
    }
}

/// Returns the response if the tenant has this version with the same bytes, and an error if it has it with others.
async fn existing(call: &Call, plugin: &Plugin) -> Result<Option<Answer>, ApiError> {
    let (name, version) = (&plugin.name, plugin.version);
    match call.store().plugin(plugin.tenant, name, version).await? {
        None => Ok(None),
        Some(same) if same.sha256 == plugin.sha256 => answer(&call.view, &same, 200).map(Some),
        Some(_) => {
            let detail = format!(
                "the tenant has {name}@{version} with other bytes, and a version cannot change: push this module as a new version"
            );
            Err(ApiError::new(Code::AlreadyExists, detail))
        }
    }
}

fn check_quota(call: &Call) -> Result<(), ApiError> {
    let tenant = call.tenant(&call.view)?;
    let stored_bytes: u64 = call.view.pushed_by(tenant.id).map(|plugin| plugin.bytes).sum();
    let QuotaUse { used, max, .. } = quota_use(&call.view, &[], tenant, Quota::Plugins);
    if used >= max {
        return Err(limit_reached(Limit::PluginsOfTenant { used, max }));
    }
    if stored_bytes.saturating_add(call.input.body.len() as u64) > PLUGIN_BYTES_OF_TENANT_MAX {
        return Err(limit_reached(Limit::PluginBytesOfTenant));
    }
    Ok(())
}

async fn check(call: &Call) -> Result<Manifest, ApiError> {
    let _permit = acquire(&call.service.checks, PERMIT_TIMEOUT).await?;
    let unavailable = || {
        let detail = "the module could not be checked, which may not be its fault: push it again";
        ApiError::new(Code::CheckUnavailable, detail)
    };
    let checked = timeout(CHECK_TIMEOUT, call.service.shared.plugin_check.check(&call.input.body)).await;
    let checked = checked.map_err(|_| {
        warn!("the check of a module timed out");
        unavailable()
    })?;
    checked.map_err(|failed| match failed {
        PluginCheckError::Unfit { reason } => ApiError::new(Code::Unfit, reason),
        PluginCheckError::Unavailable { .. } => {
            error!(error = crate::error_chain(&failed), "a module could not be checked");
            unavailable()
        }
    })
}

fn answer(view: &View, plugin: &Plugin, status: u16) -> Result<Answer, ApiError> {
    let body = show::plugin(view, plugin).ok_or_else(ApiError::internal)?;
    // The manifest may be large, and is stored with the plugin.
    Answer::json(status, &body)?.remembered_as(&without_manifest(body))
}

fn without_manifest(body: api::Plugin) -> api::Plugin {
    api::Plugin { manifest: None, ..body }
}

fn event(view: &View, plugin: &Plugin, kind: &str, message: &str) -> Write {
    let tenant = view.tenant_name(plugin.tenant);
    let message = format!("plugin {tenant}/{}@{} {message}", plugin.name, plugin.version);
    Write::AddEvent(Event {
        tenant: Some(plugin.tenant),
        ..view.event(kind, None, message)
    })
}
