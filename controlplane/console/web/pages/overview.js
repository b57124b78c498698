// Charts of a cluster, its shards with their failovers, and its newest events.

import { act } from "../action.js";
import { path, send, watch, withQuery } from "../api.js";
import { BINARY_STEPS, chart } from "../chart.js";
import { count, latency, percent, plural, rate, sentence, size, words, zoneName } from "../format.js";
import { local, update } from "../state.js";
import { badge, button, card, choice, html, loaded, nothing, paged, table } from "../ui.js";
import { eventTable } from "./activity.js";
import { apiOf } from "./clusters.js";

const ROLE_TONES = { PRIMARY: "good", REPLICA: "plain", ASLEEP: "plain", WAKING: "busy", PENDING: "busy", LOADING: "busy", LEAVING: "busy" };

export const roleTone = (role) => ROLE_TONES[role] ?? "bad";

export function overviewTab(cluster) {
  const shown = local("charts", { range: "5m" });
  const events = watch(withQuery("/v1/events", { tenant: cluster.tenant, cluster: cluster.name, page_size: 20 }), 4000);
  const changes = events.data?.items.filter(({ kind }) => ["primary-changed", "failover"].includes(kind)) ?? [];
  const isLater = ({ at }) => new Date(at) - new Date(cluster.created_at) > 10_000;
  const marks = changes.filter(isLater).map(({ at }) => new Date(at) / 1000);
  const ranges = choice("Range of time", { "5m": "5 minutes", "1h": "1 hour" }, shown.range, (range) => update(shown, { range }));
  return html`<header class="toolbar"><h2>Metrics</h2><small>${marks.length ? "Dashed lines: a new primary" : ""}</small>${ranges}</header>
    ${loaded(watch(`${apiOf(cluster)}/metrics?range=${shown.range}`), (history) => charts(cluster, history, marks))}
    ${card("Shards", paged(`${apiOf(cluster)}/shards`, {}, (shards) => shardTable(cluster, shards)))}
    ${card("Events", loaded(events, ({ items }) => eventTable(items.slice(0, 5))))}`;
}

function charts({ spec }, history, marks) {
  const one = (title, format, top, lines, more) => chart(title, history, { format, top, lines, marks, ...more });
  const quantiles = (kind) => ({ p50: (point) => point[kind]?.p50_micros, p99: (point) => point[kind]?.p99_micros });
  const hitRatio = ({ hits_per_second: hits, misses_per_second: misses }) => (hits + misses > 0 ? hits / (hits + misses) : undefined);
  return html`<div class="charts">
    ${one("Requests per second", rate, 4, { all: (point) => point.requests_per_second, errors: (point) => point.errors_per_second })}
    ${one("Read latency, in the node", latency, 100, quantiles("reads"))}
    ${one("Write latency, with commit", latency, 1000, quantiles("writes"))}
    ${one("Hit ratio", percent, 1, { "of reads": hitRatio }, { steps: [0.25] })}
    ${one("Memory", size, 1024, { [`of ${size(spec.memory_bytes * spec.shards)}`]: (point) => point.memory_bytes }, { steps: BINARY_STEPS })}
    ${one("Clients", count, 4, { connected: (point) => point.clients })}
  </div>`;
}

function shardTable(cluster, shards) {
  const primaryFirst = (shard) => shard.replicas.toSorted((one, other) => (other.node === shard.owner) - (one.node === shard.owner));
  const rows = shards.flatMap((shard) => primaryFirst(shard).map((replica, index) => ({ shard, ...replica, isFirst: index === 0 })));
  const loading = ({ loading }) => (loading ? ` ${percent(loading.loaded_bytes / Math.max(loading.total_bytes, 1))}` : "");
  return table("Shards", {
    Shard: ({ shard, isFirst }) => (isFirst ? html`${shard.name} <small class="inline">slots ${shard.slots.join(", ")}</small>` : nothing),
    Node: ({ node, zone }) => html`${node} <small class="inline">${zoneName(zone)}</small>`,
    Role: (row) => html`${badge(roleTone(row.role), words(row.role) + loading(row))}${row.problem ? html`<small>${sentence(row.problem)}</small>` : nothing}`,
    "#Behind": ({ role, lag_records }) => (role === "REPLICA" ? plural(lag_records, "record") : nothing),
    "#Keys": ({ role, keys }) => (role === "ASLEEP" ? nothing : count(keys)),
    "#Memory": ({ memory_bytes }) => size(memory_bytes),
    Actions: ({ shard, node, role }) => (role === "REPLICA" ? button("Fail over", "operator", () => failOver(cluster, shard, node)) : nothing),
  }, rows);
}

function failOver(cluster, shard, to) {
  act({
    title: `Fail over to ${to}`,
    text: `${to} becomes the primary of shard ${shard.name}. Commands wait for about a second, no write is lost, and the URL stays the same.`,
    label: "Fail over",
    command: () => ["cluster", "failover", cluster.name, "--shard", shard.name, "--to", to, "--tenant", cluster.tenant],
    submit: () => send("POST", apiOf(cluster) + path`/shards/${shard.name}/failover`, { to }),
  });
}
