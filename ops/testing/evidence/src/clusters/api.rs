//! Requests to the REST API for many clusters. They share their connections, as those of a program that provisions clusters would.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tenure_devcluster::ControlNode;
use tenure_probe::Dial;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use ureq::Agent;
use ureq::tls::{Certificate, RootCerts, TlsConfig};

use super::PARALLEL;
use super::load::KEY;
use crate::platform::TIMEOUT;

pub(super) const CLUSTERS_OF_TENANT: u32 = 5;
const MEMORY_BYTES: u64 = 16 << 20;
const SLEEP_AFTER_SECONDS: u64 = 5;
const PASSWORD: &str = "password-of-all-clusters";

/// Minimum interval between two looks at a state. The interval grows to a tenth of the time waited.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(10);

/// Client with the operator's token.
pub(super) struct Api {
    agent: Agent,
    url: String,
    token: String,
}

impl Api {
    pub(super) fn of(control: &ControlNode) -> Result<Self> {
        let pem = std::fs::read(control.authority())?;
        let roots = ureq::tls::parse_pem(&pem).filter_map(|item| {
            let Ok(ureq::tls::PemItem::Certificate(certificate)) = item else {
                return None;
            };
            Some(Certificate::to_owned(&certificate))
        });
        let tls = TlsConfig::builder()
            .unversioned_rustls_crypto_provider(Arc::new(tenure_identity::crypto_provider()))
            .root_certs(RootCerts::from(roots));
        let config = Agent::config_builder()
            .tls_config(tls.build())
            .proxy(None)
            .http_status_as_error(false)
            .max_idle_connections(PARALLEL)
            .max_idle_connections_per_host(PARALLEL)
            .max_idle_age(Duration::from_secs(2))
            .timeout_global(Some(TIMEOUT));
        Ok(Self {
            agent: config.build().into(),
            url: format!("https://{}/v1", control.api()),
            token: format!("Bearer {}", control.token()?),
        })
    }

    /// Creates tenants whose quotas allow their clusters, and waits for the data nodes.
    pub(super) async fn create_tenants(&self, count: u32) -> Result<()> {
        let clusters = u64::from(CLUSTERS_OF_TENANT);
        let quotas = json!({"clusters_max": clusters, "replicas_max": clusters * 2, "memory_bytes_max": clusters * MEMORY_BYTES * 8});
        for number in 0..count {
            self.send("POST", "tenants", json!({"name": format!("t{number}")}))
                .await?;
            self.send("PATCH", &format!("tenants/t{number}"), quotas.clone())
                .await?;
        }
        let are_alive = async || Ok(self.nodes().await?.iter().filter(|node| node["alive"] == true).count() == 3);
        until("the data nodes are alive", are_alive).await
    }

    /// Creates a cluster, and writes its key as soon as it is active. Any error ends the measurement: nothing is tried again.
    pub(super) async fn create_cluster(&self, number: u32) -> Result<Dial> {
        let body = json!({
            "name": format!("c{number}"), "password": PASSWORD, "memory_bytes": MEMORY_BYTES, "sleep_after_seconds": SLEEP_AFTER_SECONDS,
        });
        let created = self
            .send(
                "POST",
                &format!("tenants/t{}/clusters", number / CLUSTERS_OF_TENANT),
                body,
            )
            .await?;
        let operation = format!("operations/{}", text(&created["operation"]["id"])?);
        let has_ended = async || Ok(self.get(&operation).await?["state"] == "SUCCEEDED");
        until(&format!("cluster c{number} is active"), has_ended).await?;
        let url = text(&created["cluster"]["url"])?;
        let address = url
            .trim_start_matches("rediss://")
            .trim_end_matches("/0")
            .rsplit_once(':');
        let (host, port) = address.with_context(|| format!("{url} has no port"))?;
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port.parse()?));
        let dial = Dial::tls(address, text(&created["cluster"]["ca_pem"])?, PASSWORD)?.named(host)?;
        let reply = dial.connect(TIMEOUT).await?.ask(&["INCR", KEY]).await?;
        ensure!(reply == tenure_resp::Value::Integer(1), "{url} answered {reply:?}");
        Ok(dial)
    }

    pub(super) async fn until_all_asleep(&self) -> Result<()> {
        let are_asleep = async || Ok(self.primaries().await?.iter().all(|count| *count == 0));
        until("all clusters are asleep", are_asleep).await
    }

    /// Waits until the control plane has handed primaries back. Returns their number on each node.
    pub(super) async fn until_spread(&self) -> Result<Vec<u64>> {
        let is_done = async || Ok(self.count_events("nodes-rebalanced").await? > 0);
        // With few primaries there may be nothing to hand over.
        let _ = until("the primaries are spread", is_done).await;
        self.primaries().await
    }

    /// Returns the number of events of a kind.
    pub(super) async fn count_events(&self, kind: &str) -> Result<usize> {
        let (mut count, mut query) = (0, String::new());
        loop {
            let page = self.get(&format!("events?page_size=500{query}")).await?;
            count += items(&page).iter().filter(|event| event["kind"] == kind).count();
            let Some(token) = page["next_page_token"].as_str() else {
                return Ok(count);
            };
            query = format!("&page_token={token}");
        }
    }

    async fn primaries(&self) -> Result<Vec<u64>> {
        let count = |node: &Value| {
            node["primary_count"]
                .as_u64()
                .context("a node has no number of primaries")
        };
        self.nodes().await?.iter().map(count).collect()
    }

    async fn nodes(&self) -> Result<Vec<Value>> {
        Ok(items(&self.get("admin/nodes?replicas_max=1").await?).to_vec())
    }

    async fn get(&self, path: &str) -> Result<Value> {
        self.send("GET", path, Value::Null).await
    }

    async fn send(&self, method: &str, path: &str, body: Value) -> Result<Value> {
        let request = ureq::http::Request::builder()
            .method(method)
            .uri(format!("{}/{path}", self.url))
            .header("Authorization", &self.token)
            .header("Content-Type", "application/json")
            .body(if body.is_null() {
                String::new()
            } else {
                body.to_string()
            })?;
        let agent = self.agent.clone();
        let response = spawn_blocking(move || {
            let mut response = agent.run(request)?;
            anyhow::Ok((response.status(), response.body_mut().read_to_string()?))
        });
        let (status, text) = response.await?.with_context(|| format!("{method} {path} failed"))?;
        ensure!(status.is_success(), "{method} {path}: {status}: {text}");
        Ok(serde_json::from_str(&text)?)
    }
}

/// Polls until a condition holds, ever less often.
async fn until(what: &str, holds: impl AsyncFn() -> Result<bool>) -> Result<()> {
    let began = tokio::time::Instant::now();
    let polling = async {
        while !holds().await? {
            sleep((began.elapsed() / 10).max(POLL_INTERVAL_MIN)).await;
        }
        Ok(())
    };
    let held = timeout(TIMEOUT, polling).await;
    held.with_context(|| format!("timed out after {TIMEOUT:?} while waiting until {what}"))?
}

fn text(value: &Value) -> Result<&str> {
    value.as_str().with_context(|| format!("{value} is no text"))
}

fn items(list: &Value) -> &[Value] {
    list["items"].as_array().map_or(&[], Vec::as_slice)
}
