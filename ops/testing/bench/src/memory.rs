//! Memory usage per key, for several types and sizes of values.
//! Each measurement uses a new server that holds nothing else. Reports both the growth of the process and the memory
//! that the server itself accounts for.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::Serialize;

use crate::channel::Channel;
use crate::compare::print_progress;
use crate::fill::fill;
use crate::peer::{Peers, Shape};
use crate::platform;
use crate::server::{Kind, Server};
use crate::usage::resident_bytes;

/// Number of requests. All types but streams and HyperLogLogs need one for each key.
const REQUESTS: u32 = 500_000;
const REQUESTS_QUICK: u32 = 50_000;
/// Number of elements per collection.
const MEMBERS: u32 = 10;

/// Type and size of the values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Of {
    String { bytes: usize },
    Hash,
    ExpiringHash,
    SortedSet,
    List,
    Set,
    Stream { entries: u32 },
    HyperLogLog { elements: u32 },
}

const SHAPES: [Of; 14] = [
    Of::String { bytes: 8 },
    Of::String { bytes: 32 },
    Of::String { bytes: 100 },
    Of::String { bytes: 512 },
    Of::Hash,
    Of::ExpiringHash,
    Of::SortedSet,
    Of::List,
    Of::Set,
    Of::Stream { entries: MEMBERS },
    Of::Stream { entries: 1000 },
    Of::HyperLogLog { elements: MEMBERS },
    Of::HyperLogLog { elements: 500 },
    Of::HyperLogLog { elements: 2500 },
];

/// Memory usage of one server for one type of value.
#[derive(Debug, Serialize)]
pub(crate) struct BytesPerKey {
    pub(crate) kind: Kind,
    pub(crate) shape: String,
    pub(crate) keys: u32,
    /// Growth of the process per key.
    pub(crate) resident: f64,
    /// Growth of the server's own accounting (`used_memory`) per key.
    pub(crate) accounted: f64,
}

/// Measures all types of values on all servers. Other servers run in cluster mode.
pub(crate) async fn compare(peers: &Peers, binary: &Path, within: &Path, quick: bool) -> Result<Vec<BytesPerKey>> {
    let kinds = [Kind::Tenure, peers.in_memory()];
    let mut compared = Vec::new();
    for of in SHAPES {
        print_progress(&format!("bytes per key: {}", of.name()));
        for kind in &kinds {
            let server = start(*kind, peers, binary, within).await?;
            if !of.is_known_to(&server)? {
                print_progress(&format!("{kind} does not support {}", of.name()));
                continue;
            }
            compared.push(measure(&server, of, if quick { REQUESTS_QUICK } else { REQUESTS })?);
        }
    }
    Ok(compared)
}

async fn start(kind: Kind, peers: &Peers, binary: &Path, within: &Path) -> Result<Server> {
    if kind == Kind::Tenure {
        let [server, _] = platform::start(binary, kind, Channel::Plain, within, false).await?;
        return Ok(server);
    }
    let shape = Shape {
        kind,
        channel: Channel::Plain,
        in_cluster_mode: true,
    };
    peers.start(shape, within).await
}

fn measure(server: &Server, of: Of, requests: u32) -> Result<BytesPerKey> {
    let keys = requests / of.requests_per_key();
    let pid = server.processes.first().context("a server has a process")?.pid;
    let before = (resident_bytes(pid)?, server.info_number("used_memory")?);
    fill(&server.endpoint, (0..requests).map(|number| of.request(number)))
        .with_context(|| format!("{} of {}", of.name(), server.kind))?;
    let stored = server.ask(&["DBSIZE"])?;
    ensure!(
        stored == keys.to_string(),
        "{} holds {stored} keys instead of {keys}",
        server.kind
    );
    let after = (resident_bytes(pid)?, server.info_number("used_memory")?);
    #[allow(clippy::cast_precision_loss, reason = "bytes of memory are far below 2^52")]
    let each = |before: u64, after: u64| after.saturating_sub(before) as f64 / f64::from(keys);
    Ok(BytesPerKey {
        kind: server.kind,
        shape: of.name(),
        keys,
        resident: each(before.0, after.0),
        accounted: each(before.1, after.1),
    })
}

impl Of {
    fn name(self) -> String {
        match self {
            Self::String { bytes } => format!("string of {bytes} B"),
            Self::Hash => format!("hash of {MEMBERS} fields"),
            Self::ExpiringHash => format!("hash of {MEMBERS} expiring fields"),
            Self::SortedSet => format!("sorted set of {MEMBERS} members"),
            Self::List => format!("list of {MEMBERS} elements"),
            Self::Set => format!("set of {MEMBERS} members"),
            Self::Stream { entries } => format!("stream of {entries} entries"),
            Self::HyperLogLog { elements } => format!("HyperLogLog of {elements} elements"),
        }
    }

    fn is_known_to(self, server: &Server) -> Result<bool> {
        let command = match self {
            Self::String { .. } => "SET",
            Self::Hash => "HSET",
            Self::ExpiringHash => "HSETEX",
            Self::SortedSet => "ZADD",
            Self::List => "RPUSH",
            Self::Set => "SADD",
            Self::Stream { .. } => "XADD",
            Self::HyperLogLog { .. } => "PFADD",
        };
        Ok(!server.ask(&["COMMAND", "INFO", command])?.is_empty())
    }

    fn requests_per_key(self) -> u32 {
        match self {
            Self::Stream { entries } => entries,
            Self::HyperLogLog { elements } => elements / MEMBERS,
            Self::String { .. } | Self::Hash | Self::ExpiringHash | Self::SortedSet | Self::List | Self::Set => 1,
        }
    }

    fn request(self, number: u32) -> Vec<Vec<u8>> {
        let key = number / self.requests_per_key();
        let name = format!("key:{key:012}").into_bytes();
        let mut words = match self {
            Self::String { bytes } => return vec![b"SET".to_vec(), name, vec![b'x'; bytes]],
            Self::Hash => vec![b"HSET".to_vec(), name],
            Self::ExpiringHash => {
                let line = format!("HSETEX key:{key:012} EX 3600 FIELDS {MEMBERS}");
                line.split(' ').map(Vec::from).collect()
            }
            Self::SortedSet => vec![b"ZADD".to_vec(), name],
            Self::List => vec![b"RPUSH".to_vec(), name],
            Self::Set => vec![b"SADD".to_vec(), name],
            Self::HyperLogLog { .. } => {
                let elements = (0..MEMBERS).map(|member| format!("{number}-{member}").into_bytes());
                return [b"PFADD".to_vec(), name].into_iter().chain(elements).collect();
            }
            Self::Stream { .. } => {
                let line = format!("XADD key:{key:012} * event completed job {number}");
                return line.split(' ').map(Vec::from).collect();
            }
        };
        for member in 0..MEMBERS {
            let (text, number) = (
                format!("member-{member}").into_bytes(),
                (key % 1000 + member).to_string().into_bytes(),
            );
            match self {
                Self::SortedSet => words.extend([number, text]),
                Self::List | Self::Set => words.push(text),
                Self::Hash
                | Self::ExpiringHash
                | Self::String { .. }
                | Self::Stream { .. }
                | Self::HyperLogLog { .. } => words.extend([text, number]),
            }
        }
        words
    }
}
