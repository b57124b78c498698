//! Client with one connection, which knows all nodes and follows redirections as a client of a cluster does.
//! No request is sent twice. A connection with a missing reply is dropped, so that no reply is attributed to another
//! request. An answer that no node may give is an error.

use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use redis::aio::{ConnectionLike, MultiplexedConnection};
use redis::{AsyncConnectionConfig, Pipeline, RedisError, Value, pipe};
use tenure_histories::Outcome;
use tenure_types::NodeId;

use super::redis_model::number;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause after a refusal.
const PAUSE: Duration = Duration::from_millis(20);

/// Replicas of the shard.
pub(super) struct Endpoints(pub(super) Vec<Endpoint>);

/// Replica of the shard, as clients access it.
#[derive(Debug, Clone)]
pub struct Endpoint {
    /// Node of the replica.
    pub node: NodeId,
    /// Address of the replica, as named by `MOVED`.
    pub address: SocketAddr,
    /// Client that opens connections to the replica.
    pub client: redis::Client,
}

/// Reaction of a client to a node that refuses requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NodeChoice {
    /// Asks the same node again, also after a disconnection. An old primary keeps such clients.
    Sticky,
    /// Asks the next node.
    NextNode,
    /// Always asks the same node, even if it redirects to another one.
    Pinned,
}

/// Client with one connection.
pub(super) struct Client {
    endpoints: Rc<Endpoints>,
    choice: NodeChoice,
    /// Index of the current endpoint.
    at: usize,
    connection: Option<MultiplexedConnection>,
    pause: bool,
}

impl Endpoints {
    fn position(&self, wanted: impl Fn(&Endpoint) -> bool) -> Option<usize> {
        self.0.iter().position(wanted)
    }
}

impl Client {
    /// Creates a client that starts with the first node.
    pub(super) fn new(endpoints: &Rc<Endpoints>, choice: NodeChoice) -> Self {
        Self {
            endpoints: Rc::clone(endpoints),
            choice,
            at: 0,
            connection: None,
            pause: false,
        }
    }

    /// Creates a client that only asks this node. Returns `None` if the node has no replica of the shard.
    pub(super) fn pinned_to(endpoints: &Rc<Endpoints>, node: NodeId) -> Option<Self> {
        Some(Self {
            at: endpoints.position(|endpoint| endpoint.node == node)?,
            ..Self::new(endpoints, NodeChoice::Pinned)
        })
    }

    /// Connects if necessary. Returns whether the client is ready to send a request.
    pub(super) async fn is_ready(&mut self) -> bool {
        if std::mem::take(&mut self.pause) {
            tokio::time::sleep(PAUSE).await;
        }
        if self.connection.is_some() {
            return true;
        }
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(CONNECT_TIMEOUT))
            .set_response_timeout(Some(RESPONSE_TIMEOUT));
        let client = &self.endpoints.0[self.at].client;
        let connecting = async {
            let mut connection = client.get_multiplexed_async_connection_with_config(&config).await?;
            // Otherwise the replica of a standalone cluster would answer reads.
            let asked = redis::cmd("CLIENT")
                .arg(&["CAPA", "redirect"])
                .exec_async(&mut connection)
                .await;
            asked.map(|()| connection)
        };
        match connecting.await {
            Ok(connection) => self.connection = Some(connection),
            Err(_) => {
                self.pause = true;
                if self.choice != NodeChoice::Pinned {
                    self.next_node();
                }
            }
        }
        self.connection.is_some()
    }

    /// Sends requests at once and waits for all replies. The client must be ready. If any of them is refused, all are,
    /// because only transactions have more than one.
    pub(super) async fn ask(&mut self, requests: &Pipeline) -> Result<Outcome<Vec<Value>>> {
        // The connection is restored only if no reply is missing.
        let mut connection = self.connection.take().expect("a client that is ready");
        let replies = match connection.req_packed_commands(requests, 0, requests.len()).await {
            Ok(replies) => replies,
            Err(error) => {
                ensure!(error.is_io_error(), "invalid reply: {error}");
                if self.choice == NodeChoice::NextNode {
                    self.next_node();
                }
                return Ok(Outcome::Unknown);
            }
        };
        self.connection = Some(connection);
        let Some(refusal) = replies.iter().find_map(refusal_in) else {
            return Ok(Outcome::Ok(replies));
        };
        // The last reply is that of EXEC. It must confirm that nothing was executed, whichever command was refused.
        let is_refused = replies.last().is_some_and(|last| refusal_in(last).is_some());
        let is_valid = is_refused && self.follow(&refusal).is_some();
        ensure!(is_valid, "invalid reply: {replies:?}");
        Ok(Outcome::Refused)
    }

    /// Swaps a value with WATCH, MULTI and EXEC. Returns whether the value was replaced. Before EXEC is sent, the
    /// outcome is known: nothing has changed.
    pub(super) async fn swap_watched(&mut self, key: &str, old: u64, new: u64) -> Result<Outcome<bool>> {
        let swapped = self.watch_and_swap(key, old, new).await?;
        if swapped == Outcome::Refused {
            // The key may still be watched, which would affect the next transaction on this connection.
            self.connection = None;
        }
        Ok(swapped)
    }

    async fn watch_and_swap(&mut self, key: &str, old: u64, new: u64) -> Result<Outcome<bool>> {
        let single = |name: &str, key: Option<&str>| pipe().cmd(name).arg(key).to_owned();
        let Outcome::Ok(_) = self.ask(&single("WATCH", Some(key))).await? else {
            return Ok(Outcome::Refused);
        };
        let Outcome::Ok(found) = self.ask(&single("GET", Some(key))).await? else {
            return Ok(Outcome::Refused);
        };
        let value = found.first().and_then(number);
        if value.with_context(|| format!("invalid reply: {found:?}"))? != Some(old) {
            return Ok(match self.ask(&single("UNWATCH", None)).await? {
                Outcome::Ok(_) => Outcome::Ok(false),
                Outcome::Refused | Outcome::Unknown => Outcome::Refused,
            });
        }
        let mut swap = pipe();
        swap.cmd("MULTI").cmd("SET").arg(key).arg(new).cmd("EXEC");
        Ok(match self.ask(&swap).await? {
            Outcome::Ok(replies) => match replies.last() {
                // Another client wrote after WATCH. Since values are unique, the old value is gone.
                Some(Value::Nil) => Outcome::Ok(false),
                Some(Value::Array(done)) if *done == [Value::Okay] => Outcome::Ok(true),
                _ => bail!("invalid reply: {replies:?}"),
            },
            Outcome::Refused => Outcome::Refused,
            Outcome::Unknown => Outcome::Unknown,
        })
    }

    /// Follows a redirection, or pauses before the next request. Returns `None` for an error that no node may return.
    fn follow(&mut self, refusal: &RedisError) -> Option<()> {
        match refusal.code() {
            Some("MOVED" | "REDIRECT") => {
                let address: SocketAddr = refusal.detail()?.rsplit(' ').next()?.parse().ok()?;
                let at = self.endpoints.position(|endpoint| endpoint.address == address)?;
                if at == self.at || self.choice == NodeChoice::Pinned {
                    self.pause = true;
                } else {
                    self.go_to(at);
                }
            }
            // EXECABORT: the lease expired between MULTI and EXEC.
            Some("CLUSTERDOWN" | "LOADING" | "READONLY" | "TRYAGAIN" | "EXECABORT") => {
                self.pause = true;
                if self.choice == NodeChoice::NextNode {
                    self.next_node();
                }
            }
            _ => return None,
        }
        Some(())
    }

    fn next_node(&mut self) {
        self.go_to((self.at + 1) % self.endpoints.0.len());
    }

    fn go_to(&mut self, at: usize) {
        self.at = at;
        self.connection = None;
    }
}

fn refusal_in(reply: &Value) -> Option<RedisError> {
    if let Value::ServerError(error) = reply {
        Some(error.clone().into())
    } else {
        None
    }
}
