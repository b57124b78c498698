//! Standalone redis-server, for comparisons of files and data.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::{env, fs};

use redis::aio::{ConnectionLike, MultiplexedConnection};
use redis::{AsyncConnectionConfig, cmd, pipe};
use tempfile::TempDir;
use tenure_devcluster::Port;

use super::skip;
use super::wait::{TIMEOUT, until};

/// Keys with their values and expiry times, in a form that is the same for every server.
pub(crate) type Data = BTreeMap<String, KeyData>;

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum KeyData {
    String(Vec<u8>, i64),
    Hash(BTreeMap<String, String>, i64),
    SortedSet(Vec<(String, f64)>, i64),
    List(Vec<String>, i64),
    Set(BTreeSet<String>, i64),
}

/// Returns the path in an environment variable. Without it, the test is skipped, and fails in CI.
pub(crate) fn program(variable: &str, name: &str) -> Option<PathBuf> {
    let path = env::var_os(variable).map(PathBuf::from);
    path.or_else(|| skip(&format!("set {variable} to the path of {name}")))
}

pub(crate) fn redis_8() -> Option<PathBuf> {
    program("TENURE_REDIS_8_SERVER", "redis-server 8.8")
}

pub(crate) fn valkey_9() -> Option<PathBuf> {
    program("TENURE_VALKEY_SERVER", "valkey-server 9.1")
}

/// Running redis-server. It ends when this value is dropped.
pub(crate) struct RedisServer {
    child: Child,
    port: Port,
    folder: TempDir,
}

impl RedisServer {
    /// Starts a server without data.
    pub(crate) async fn empty() -> Self {
        Self::start("redis-server".as_ref(), None).await
    }

    /// Starts a server that loads this file.
    pub(crate) async fn with(file: &Path) -> Self {
        Self::start("redis-server".as_ref(), Some(file)).await
    }

    /// Starts any server of Redis or Valkey, with the data of a file.
    pub(crate) async fn start(program: &Path, file: Option<&Path>) -> Self {
        let folder = tempfile::tempdir().unwrap();
        if let Some(file) = file {
            fs::copy(file, folder.path().join("dump.rdb")).unwrap();
        }
        let port = Port::claim().unwrap();
        let child = Command::new(program)
            .args([
                "--port",
                &port.number().to_string(),
                "--bind",
                "127.0.0.1",
                "--save",
                "",
            ])
            .arg("--dir")
            .arg(folder.path())
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let server = Self { child, port, folder };
        until("redis-server has loaded", async || {
            let mut connection = server.try_connect().await?;
            cmd("DBSIZE").query_async::<u64>(&mut connection).await.ok()
        })
        .await;
        server
    }

    async fn try_connect(&self) -> Option<MultiplexedConnection> {
        let client = redis::Client::open(format!("redis://{}", self.port.address())).ok()?;
        // The default of 500 ms is too short for large scripts on a busy machine.
        let config = AsyncConnectionConfig::new().set_response_timeout(Some(TIMEOUT));
        client.get_multiplexed_async_connection_with_config(&config).await.ok()
    }

    pub(crate) async fn connection(&self) -> MultiplexedConnection {
        self.try_connect().await.unwrap()
    }

    /// Returns all data of the server.
    pub(crate) async fn data(&self) -> Data {
        let mut connection = self.connection().await;
        let keys: BTreeSet<String> = cmd("KEYS").arg("*").query_async(&mut connection).await.unwrap();
        data_of(&connection, keys).await
    }

    /// Writes data of every type that Tenure supports, small and large.
    pub(crate) async fn fill(&self, keys: usize) {
        let mut connection = self.connection().await;
        for number in 0..keys {
            let key = format!("redis:{number}");
            let mut request = pipe();
            match number % 9 {
                0 => request.set(&key, format!("value {number}")),
                1 => request.set(&key, number),
                2 => request.set(&key, "compressible ".repeat(200)),
                3 => request.hset_multiple(&key, &[("a", number), ("b", 2)]),
                4 => request.zadd_multiple(&key, &[(0.1, "tenth"), (-5.0, "minus")]),
                5 => request.rpush(&key, &["again", "", "again"]),
                6 => request.sadd(&key, &["a", "b"]),
                7 => request.sadd(&key, &[number, 1_000_000]),
                _ => {
                    let fields: Vec<_> = (0..300).map(|field| (format!("f{field}"), number)).collect();
                    request.hset_multiple(&key, &fields)
                }
            };
            if number % 8 == 0 {
                request.cmd("PEXPIREAT").arg(&key).arg(4_102_444_800_000_u64);
            }
            request.query_async::<()>(&mut connection).await.unwrap();
        }
    }

    /// Saves the data to an RDB file, and returns its path.
    pub(crate) async fn save(&self) -> PathBuf {
        let mut connection = self.connection().await;
        let () = cmd("SAVE").query_async(&mut connection).await.unwrap();
        self.folder.path().join("dump.rdb")
    }
}

impl Drop for RedisServer {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the data of these keys. Keys that do not exist are left out.
pub(crate) async fn data_of<C>(client: &C, keys: impl IntoIterator<Item = String>) -> Data
where
    C: ConnectionLike + Clone,
{
    let mut client = client.clone();
    let mut data = Data::new();
    for key in keys {
        let request = pipe().cmd("TYPE").arg(&key).cmd("PEXPIRETIME").arg(&key).to_owned();
        let (kind, expires_at): (String, i64) = request.query_async(&mut client).await.unwrap();
        let value = match kind.as_str() {
            "string" => KeyData::String(cmd("GET").arg(&key).query_async(&mut client).await.unwrap(), expires_at),
            "hash" => KeyData::Hash(
                cmd("HGETALL").arg(&key).query_async(&mut client).await.unwrap(),
                expires_at,
            ),
            "zset" => {
                let request = cmd("ZRANGE").arg(&key).arg(0).arg(-1).arg("WITHSCORES").to_owned();
                KeyData::SortedSet(request.query_async(&mut client).await.unwrap(), expires_at)
            }
            "list" => {
                let request = cmd("LRANGE").arg(&key).arg(0).arg(-1).to_owned();
                KeyData::List(request.query_async(&mut client).await.unwrap(), expires_at)
            }
            "set" => KeyData::Set(
                cmd("SMEMBERS").arg(&key).query_async(&mut client).await.unwrap(),
                expires_at,
            ),
            "none" => continue,
            other => unreachable!("{key} is a {other}"),
        };
        data.insert(key, value);
    }
    data
}
