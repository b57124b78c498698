//! Redis commands for the console: the only client traffic that passes through the control plane.
//! The control plane is an ordinary client, with the caller's password, so the cluster decides what is allowed. A connection serves one request.
//! Time, size and number are limited for each tenant. The audit log has the request, but neither the password nor the commands.

mod resp;

use std::sync::LazyLock;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use tenure_admin::{Replies, RunCommands, Word, reason};
use tenure_control_model::{Cluster, Role};
use tenure_identity::{Certificate, client_config};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use self::resp::Connection;
use crate::service::rate::{Caller, too_many};
use crate::service::{Answer, ApiError, Body, Call, Code, Reply, Request, Scope, Shape};
use crate::show;
use crate::view::View;

/// Timeout for connecting and the login, and again for all replies.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of connections for one tenant.
const CONNECTIONS_OF_TENANT_MAX: usize = 4;

pub(crate) const RUN: Request = Request {
    name: "run_commands",
    doc: "Runs Redis commands as a user of the cluster. For the console; applications use the URL.\n\n\
          Commands that can wait, such as `BLPOP` and `SUBSCRIBE`, are refused. All replies together may take 5 seconds and 1 MiB, and a \
          tenant may have 4 such requests at a time. An `Idempotency-Key` is refused, because replies are not stored.",
    body: Body::Json(Shape::of::<RunCommands>()),
    replies: &[Reply::of::<Replies>(200, "The replies, which may be errors.")],
    waits_for_cluster: true,
    run: |call| Box::pin(run(call)),
    // A viewer can change nothing, even with a password.
    ..Request::change(Role::Operator, Scope::Tenant)
};

async fn run(call: &Call) -> Result<Answer, ApiError> {
    let (view, service) = (&call.view, &call.service);
    let cluster = call.cluster(view)?;
    let asked: RunCommands = call.read()?;
    let commands = commands_of(call, &asked)?;
    let address = primary(view, cluster, asked.shard.as_deref())?;
    let busy = || too_many(Duration::ZERO, "other commands are still running");
    let of_tenant = service
        .connecting_callers
        .acquire(Caller::Tenant(cluster.tenant), CONNECTIONS_OF_TENANT_MAX);
    let _permits = of_tenant.zip(service.connections.try_acquire().ok()).ok_or_else(busy)?;

    let logged_in = timeout(TIMEOUT, log_in(view, cluster, &address, &asked)).await;
    let mut connection = logged_in.map_err(|_| unreachable(&address, &"it has not answered in time"))??;
    let replies = timeout(TIMEOUT, connection.ask(&commands)).await;
    let no_reply = |why: String| ApiError::new(Code::NoReply, format!("{why}; the commands may have run"));
    let replies = replies.map_err(|_| no_reply(format!("there was no reply within {TIMEOUT:?}")))?;
    let replies = replies.map_err(|error| no_reply(error.to_string()))?;
    Answer::ok(&Replies { replies })
}

/// Returns the words of the commands, if all of them may be sent.
fn commands_of(call: &Call, asked: &RunCommands) -> Result<Vec<Vec<Vec<u8>>>, ApiError> {
    if call.input.idempotency.is_some() {
        return Err(ApiError::invalid_field(
            "Idempotency-Key",
            "not for commands, whose replies are not stored",
        ));
    }
    let bytes = |word: &Word| match word {
        Word::Text(text) => Some(text.clone().into_bytes()),
        Word::Bytes { base64 } => BASE64_STANDARD.decode(base64).ok(),
    };
    let commands: Option<Vec<Vec<_>>> = asked
        .commands
        .iter()
        .map(|words| words.first().and_then(|_| words.iter().map(bytes).collect()))
        .collect();
    let rule = "lists of words, such as [[\"GET\", \"key\"]]; a word is a string, or {\"base64\": \"…\"}";
    let commands = commands.ok_or_else(|| ApiError::invalid_field("/commands", rule))?;
    let mut names = commands.iter().filter_map(|words| words.first());
    if let Some(name) = names.find(|name| (call.service.shared.waits)(name)) {
        let name = String::from_utf8_lossy(name).to_uppercase();
        let rule = format!("{name} can wait, so it needs a client of its own: tenure cluster connect");
        return Err(ApiError::invalid_field("/commands", rule));
    }
    Ok(commands)
}

/// Returns the address of a shard's primary. The URL would lead to the first shard only, and may not be reachable from here.
fn primary(view: &View, cluster: &Cluster, name: Option<&str>) -> Result<String, ApiError> {
    let shard = view
        .shards_of(cluster.id)
        .find(|shard| name.is_none_or(|name| shard.name == name));
    let shard =
        shard.ok_or_else(|| ApiError::not_found("shard", name.unwrap_or_default()).because(reason::NO_SHARD))?;
    let owner = view.owned(shard).map(|(_, owner)| owner.node);
    let primary = view.replicas_of(shard.id).find(|replica| Some(replica.node) == owner);
    let address = primary.and_then(|primary| {
        let address = view.address_of(primary)?;
        // The port of the cluster leads to the replica without a name.
        let port = cluster.port.filter(|_| primary.shares_port).unwrap_or(address.port);
        Some(address.host.at(port).to_string())
    });
    address.ok_or_else(|| ApiError::new(Code::ClusterUnreachable, "the shard has no primary yet"))
}

async fn log_in(view: &View, cluster: &Cluster, address: &str, asked: &RunCommands) -> Result<Connection, ApiError> {
    let failed = |error: std::io::Error| unreachable(address, &error);
    let socket = TcpStream::connect(address).await.map_err(failed)?;
    socket.set_nodelay(true).map_err(failed)?;
    let mut connection = match cluster.spec.tls {
        true => {
            let (connector, name) =
                tls(view, cluster).ok_or_else(|| unreachable(address, &"no authority is known for it"))?;
            Connection::new(connector.connect(name, socket).await.map_err(failed)?)
        }
        false => Connection::new(socket),
    };
    let user = asked.user.as_deref().unwrap_or(tenure_types::User::DEFAULT);
    let mut commands = vec![vec!["AUTH".into(), user.into(), asked.password.as_str().into()]];
    let database = asked.database.filter(|number| *number > 0);
    commands.extend(database.map(|number| vec!["SELECT".into(), number.to_string().into()]));
    let replies = connection.ask(&commands).await.map_err(failed)?;
    if let Some(error) = replies.iter().find_map(|reply| reply["error"].as_str()) {
        return Err(ApiError::new(Code::LoginRefused, error));
    }
    // The primary may just have changed, and a replica would answer reads. Every user may send HELLO.
    let hello = connection.ask(&[vec!["HELLO".into()]]).await.map_err(failed)?;
    let mut words = hello.iter().filter_map(|reply| reply.as_array()).flatten();
    match words.any(|word| word == "replica") {
        true => Err(unreachable(address, &"it is a replica now, try again")),
        false => Ok(connection),
    }
}

/// Returns what applications trust, and the name that they expect.
fn tls(view: &View, cluster: &Cluster) -> Option<(TlsConnector, rustls::pki_types::ServerName<'static>)> {
    static PUBLIC: LazyLock<Vec<Certificate>> = LazyLock::new(|| {
        let found = rustls_native_certs::load_native_certs().certs;
        found.iter().flat_map(Certificate::from_der).collect()
    });
    let config = match show::trusted_by_clients(view) {
        Some(pem) => client_config(&Certificate::all_in(&pem).ok()?),
        None => client_config(&PUBLIC),
    };
    let clients = &view.options.clients;
    let name = match cluster.port {
        Some(_) => clients.host(view)?,
        None => clients
            .shared()?
            .server_name(&view.tenant_name(cluster.tenant), cluster)?,
    };
    Some((config.ok()?.into(), name.try_into().ok()?))
}

fn unreachable(address: &str, why: &dyn std::fmt::Display) -> ApiError {
    ApiError::new(
        Code::ClusterUnreachable,
        format!("could not connect to the primary at {address}: {why}"),
    )
}
