// Clusters of a tenant, and the creation of one.

import { NAME, act, newPassword } from "../action.js";
import { path, send, watch, withQuery } from "../api.js";
import { count, moment, parseDuration, parseSize, plural, rate, sentence, size, words } from "../format.js";
import { logins } from "../redis.js";
import { local, navigate, update } from "../state.js";
import { badge, button, card, copyable, empty, heading, html, meter, nothing, paged, table, when } from "../ui.js";

export const POLICIES = [
  "noeviction",
  ...["allkeys", "volatile"].flatMap((keys) => ["lru", "lfu", "s3fifo", "sieve", "gdsf", "random"].map((order) => `${keys}-${order}`)),
  "volatile-ttl",
];

export const parseMemoryMax = (text) => (text.trim() === "off" ? 0 : parseSize(text));
export const parseSleep = (text) => (text.trim() === "never" ? 0 : parseDuration(text));

export const apiOf = ({ tenant, name }) => path`/v1/tenants/${tenant}/clusters/${name}`;
export const pageOf = ({ tenant, name }) => path`/console/tenants/${tenant}/clusters/${name}`;

// Returns the conditions of a cluster that need attention. A single copy is a choice, and no problem.
export function problemsOf({ state, conditions, spec }) {
  const isChosen = ({ type }) => type === "ZoneRedundant" && spec.replicas === 0;
  return state === "ACTIVE" ? conditions.filter((condition) => condition.status === "False" && !isChosen(condition)) : [];
}

export const isOutage = ({ type }) => ["Available", "Durable"].includes(type);

export function stateBadge(cluster) {
  const problems = problemsOf(cluster);
  if (cluster.state !== "ACTIVE") return cluster.operation ? badge("busy", words(cluster.state)) : badge("bad", "Failed");
  if (cluster.operation) return badge("busy", "Changing");
  if (problems.some(isOutage)) return badge("bad", "Down");
  if (problems.length) return badge("warn", "Degraded");
  return cluster.asleep ? badge("plain", "Asleep") : badge("good", "Healthy");
}

export function urlOf(cluster, login) {
  return login ? cluster.url.replace("://", () => `://${encodeURIComponent(login.user)}:${encodeURIComponent(login.password)}@`) : cluster.url;
}

export function clustersPage({ tenant }) {
  const filter = local("filter", { search: "" });
  const create = button("Create cluster", "admin", () => createCluster(tenant), "primary");
  const search = ({ target }) => {
    clearTimeout(filter.timer);
    filter.timer = setTimeout(() => update(filter, { search: target.value.trim().toLowerCase() }), 200);
  };
  const none = filter.search
    ? empty("No cluster has such a name", "Check the spelling, and the tenant.")
    : empty("No clusters yet", "A cluster is a Redis database with its own URL. It is ready in seconds.", create);
  const show = (clusters, query) => (clusters.length ? list(tenant, clusters, query) : none);
  return html`${heading("Clusters", html`<input type="search" aria-label="Search clusters" placeholder="Search" @input=${search}>`, create)}
    <div class="card">${paged(path`/v1/tenants/${tenant}/clusters`, { search: filter.search }, show)}</div>
    ${deletedClusters(tenant)}`;
}

function list(tenant, clusters, query) {
  const metrics = watch(withQuery(path`/v1/tenants/${tenant}/cluster-metrics`, query)).data?.items;
  const metric = (show) => (cluster) => {
    const point = metrics?.find((row) => row.cluster === cluster.name)?.point;
    return point ? show(point, cluster.spec.memory_bytes * cluster.spec.shards) : "–";
  };
  const growth = ({ memory_bytes_max, shards }) => (memory_bytes_max ? ` · grows up to ${size(memory_bytes_max * shards)}` : "");
  const problem = (cluster) => problemsOf(cluster).slice(0, 1).map(({ message }) => html`<small>${sentence(message)}</small>`);
  return table("Clusters", {
    Name: (cluster) => html`<a class="name" href=${pageOf(cluster)}>${cluster.name}</a>
      <small>${plural(cluster.spec.shards, "shard")} · ${plural(cluster.spec.replicas, "replica")}${growth(cluster.spec)}</small>`,
    State: (cluster) => html`${stateBadge(cluster)}${problem(cluster)}`,
    Memory: metric((point, max) => meter("Memory", point.memory_bytes, max, `${size(point.memory_bytes)} of ${size(max)}`)),
    "#Requests/s": metric((point) => rate(point.requests_per_second)),
    "#Keys": (cluster) => (cluster.asleep ? "–" : metric((point) => count(point.keys))(cluster)),
    "#Clients": metric((point) => count(point.clients)),
  }, clusters);
}

function deletedClusters(tenant) {
  const target = path`/v1/tenants/${tenant}/deleted-clusters`;
  if (!watch(`${target}?page_size=1`, 10_000).data?.items.length) return nothing;
  return card("Deleted clusters", paged(target, {}, (clusters) => table("Deleted clusters", {
    Name: (cluster) => cluster.name,
    Deleted: (cluster) => when(cluster.restorable.to),
    "Gone for good": (cluster) => when(cluster.expires_at),
    "#Size": (cluster) => size(cluster.stored_bytes),
    Actions: (cluster) => button("Restore", "admin", () => undelete(cluster)),
  }, clusters), 10_000));
}

function createCluster(tenant) {
  startCluster(tenant, {
    title: "Create a cluster",
    label: "Create",
    fields: {
      name: NAME,
      memory: { label: "Memory", value: "256MiB", required: true, hint: "For the keys of each shard." },
      max: { label: "Grows up to", value: "off", required: true, hint: "A size, such as 8GiB, to let it grow and shrink." },
      replicas: { label: "Replicas", value: 1, options: [0, 1, 2, 3, 4, 5], hint: "For fast failovers." },
      eviction: { label: "Eviction", value: "noeviction", options: POLICIES, hint: "For a cache, choose allkeys-lru." },
      shards: { label: "Shards", value: 1, required: true, pattern: "[0-9]+", hint: "Several need a client for Redis Cluster." },
      sleep: { label: "Sleep after", value: "never", required: true, hint: "Time without a data command, such as 10m." },
      port: { label: "Port", value: "own", options: ["own", "shared"], hint: "Shared needs clients that send the host name." },
    },
    command: ({ name, memory, max, replicas, eviction, shards, sleep, port }) => [
      "cluster", "create", name || "NAME", "--memory", memory.replace(" ", ""), ...(max === "off" ? [] : ["--memory-max", max.replace(" ", "")]),
      "--replicas", replicas,
      ...(eviction === "noeviction" ? [] : ["--eviction", eviction]), ...(shards === "1" ? [] : ["--shards", shards]),
      ...(sleep === "never" ? [] : ["--sleep-after", sleep]), port === "shared" && "--shared-port", "--tenant", tenant,
    ],
    body: ({ memory, max, replicas, eviction, shards, sleep, port }) => ({
      memory_bytes: parseSize(memory), replicas: Number(replicas), eviction_policy: eviction, shards: Number(shards),
      memory_bytes_max: parseMemoryMax(max), sleep_after_seconds: parseSleep(sleep), own_port: port === "shared" ? false : undefined,
    }),
  });
}

// Creates a cluster with the data that another one had at a moment, or else has now.
export function restoreCluster({ tenant, name }, at) {
  const text = `A new cluster gets the data that ${name} ${at ? `had at ${moment(at)}` : "has now"}, and its own URL and password.`;
  restore(tenant, { title: `Restore ${name}`, text }, `${name.slice(0, 54)}-restored`, { cluster: name, at: at && new Date(at).toISOString() });
}

function undelete({ tenant, name, id }) {
  const text = "A new cluster gets its last data, and a new password. With the same name, it has the same address if that is still free.";
  restore(tenant, { title: `Restore ${name}`, text }, name, { cluster: id });
}

function restore(tenant, texts, name, source) {
  startCluster(tenant, {
    ...texts,
    label: "Restore",
    fields: { name: { ...NAME, label: "Name of the new cluster", value: name } },
    command: (values) => ["cluster", "restore", values.name || "NAME", "--from", source.cluster, source.at && "--at", source.at, "--tenant", tenant],
    body: () => ({ restore: source }),
  });
}

function startCluster(tenant, action) {
  const login = { user: "default", password: newPassword() };
  act({
    ...action,
    submit: (values) => send("POST", path`/v1/tenants/${tenant}/clusters`, { name: values.name, password: login.password, ...action.body(values) }),
    done({ cluster }) {
      logins.set(cluster.id, login);
      navigate(`${pageOf(cluster)}/connect`);
      const secret = cluster.url ? copyable("URL with password", urlOf(cluster, login)) : copyable("password", login.password);
      return html`<p>Copy this now: it has the password, of which Tenure keeps only a hash. The cluster is ready in a moment.</p>${secret}`;
    },
  });
}
