// Map of the platform for its operators: zones, nodes and their replicas, log groups, and certificates.

import { act } from "../action.js";
import { path, send, watch } from "../api.js";
import { count, plural, sentence, size, withLocalTimes, words, zoneName } from "../format.js";
import { local, update } from "../state.js";
import { badge, button, card, empty, heading, html, loaded, meter, notice, nothing, paged, table, when } from "../ui.js";
import { operationTable } from "./activity.js";
import { pageOf } from "./clusters.js";
import { roleTone } from "./overview.js";

const REPLICAS_SHOWN_MAX = 16;
const HEALTH_TONES = { HEALTHY: "good", DEGRADED: "warn", DOWN: "bad" };

export function platformPage() {
  const status = watch("/v1/status");
  const nodes = watch(`/v1/admin/nodes?page_size=500&replicas_max=${REPLICAS_SHOWN_MAX}`, 1000);
  const running = watch("/v1/operations?page_size=10", 1000).data?.items.filter(({ finished_at }) => !finished_at) ?? [];
  return html`${heading("Map", button("Rebalance", "operator", rebalance))}
    ${loaded(status, health)}
    ${card("Data nodes", loaded(nodes, ({ items }) => zones(items)), room(nodes.data?.items ?? []))}
    ${running.length ? card("In progress", operationTable(running)) : nothing}
    ${card("Log quorum", loaded(watch("/v1/admin/log-groups", 1000), ({ groups }) => log(groups)))}
    ${card("Certificates", paged("/v1/admin/certificates", {}, certificates, 30_000))}`;
}

function health({ components }) {
  const finding = ({ health, subjects, count, message, hint }) => notice(health === "HEALTHY" ? "plain" : HEALTH_TONES[health], html`
    <strong>${subjects[0]}${count > 1 ? ` and ${count - 1} more` : ""}:</strong> ${withLocalTimes(message)}<small>${sentence(hint)}</small>`);
  const component = ({ name, health, summary }) => html`<li>
    ${badge(HEALTH_TONES[health], words(name) + (health === "HEALTHY" ? "" : `: ${health.toLowerCase()}`))}<small>${sentence(summary)}</small>
  </li>`;
  const shown = components.filter(({ name }) => name !== "operations");
  return html`<ul class="card health">${shown.map(component)}</ul>${components.flatMap(({ findings }) => findings).map(finding)}`;
}

function room(nodes) {
  const free = nodes.filter(({ alive, policy }) => alive && policy === "ACTIVE").map((node) => Math.max(node.memory_bytes - node.promised_bytes, 0));
  return html`<small>Room left: ${size(free.reduce((sum, bytes) => sum + bytes, 0))}, at most ${size(Math.max(0, ...free))} on one node</small>`;
}

function zones(nodes) {
  if (!nodes.length) return empty("No data nodes yet", html`Add a machine with <code>tenure join</code>.`);
  const zone = (name) => html`<div class="zone"><h3>${zoneName(name)}</h3>${nodes.filter((node) => node.zone === name).map(dataNode)}</div>`;
  return html`<div class="zones">${[...new Set(nodes.map((node) => node.zone))].sort().map(zone)}</div>
    <footer class="legend"><span class="chip good">primary</span><span class="chip plain">replica</span>
      <span class="chip busy">loading or leaving</span><span class="chip bad">not serving</span></footer>`;
}

function dataNode(node) {
  const { name, alive, policy, replicas, replica_count: all, primary_count: primaries } = node;
  const state = !alive ? badge("bad", "Lost") : policy === "ACTIVE" ? badge("good", "Alive") : badge(policy === "DRAINING" ? "busy" : "plain", words(policy));
  const action = policy === "ACTIVE" ? button("Drain", "operator", () => drain(name)) : button("Undrain", "operator", () => undrain(name));
  return html`<div class="node" role="group" aria-label=${name}>
    <header><h4>${name}</h4>${state}${policy === "DRAINING" ? nothing : action}</header>
    ${meter("Reserved memory", node.promised_bytes, node.memory_bytes, `${size(node.promised_bytes)} of ${size(node.memory_bytes)} reserved`)}
    <div class="chips">${replicas.map(chip)}${all > replicas.length ? html`<small>and ${count(all - replicas.length)} more</small>` : nothing}</div>
    <small>${node.host} · ${count(primaries)} ${primaries === 1 ? "primary" : "primaries"} · ${plural(all - primaries, "replica")}</small>
  </div>`;
}

// Pointing at a replica marks the others of its shard, and its log group.
function chip({ tenant, cluster, shard, role, log_group: group }) {
  const pointed = local("pointed");
  const id = `${tenant}/${cluster}/${shard}`;
  const [enter, leave] = [() => update(pointed, { id, group }), () => update(pointed, { id: undefined, group: undefined })];
  return html`<a class="chip ${roleTone(role)} ${pointed.id === id ? "pointed" : ""}" href=${pageOf({ tenant, name: cluster })}
    title="${id}: ${role.toLowerCase()}, log group ${group}" @pointerenter=${enter} @pointerleave=${leave} @focus=${enter} @blur=${leave}
    >${cluster}${shard === "0001" ? "" : `·${Number(shard)}`}<span class="hidden"> of ${tenant}, ${role.toLowerCase()}</span></a>`;
}

function log(groups) {
  const voters = [...new Set(groups.flatMap(({ voters }) => voters))];
  const voter = (name) => {
    const own = groups.filter(({ voters }) => voters.includes(name));
    const isSilent = own.some(({ silent = [] }) => silent.includes(name));
    const group = ({ id, leader, shards }) => html`<span class="chip ${isSilent || !leader ? "bad" : leader === name ? "good" : "plain"} ${local("pointed").group === id ? "pointed" : ""}"
      >group ${id}: ${leader === name ? `leads ${plural(shards, "shard")}` : leader ? "follows" : "no leader"}</span>`;
    return html`<div class="node" role="group" aria-label=${name}>
      <header><h3>${name}</h3>${isSilent ? badge("bad", "Silent") : badge("good", "Alive")}</header>
      <div class="chips">${own.map(group)}</div>
    </div>`;
  };
  return html`<div class="zones">${voters.map(voter)}</div>`;
}

function certificates(all) {
  const state = ({ revoked_at, expires_at }) =>
    (revoked_at ? badge("plain", "Revoked") : new Date(expires_at) < Date.now() ? badge("bad", "Expired") : badge("good", "Valid"));
  return table("Certificates", {
    Node: ({ node }) => node,
    State: state,
    Joined: ({ joined_at }) => when(joined_at),
    "Expires unless renewed": ({ expires_at }) => when(expires_at),
  }, all);
}

function drain(name) {
  const keeps = ({ replicas }) => replicas.startsWith("stay");
  act({
    title: `Drain ${name}`,
    text: "Its primaries hand over, and it gets no new replicas and no clients. No write is lost.",
    label: "Drain",
    fields: { replicas: { label: "Its replicas", value: "move to other nodes", options: ["move to other nodes", "stay, for a short maintenance"], isWide: true } },
    command: (values) => ["node", "drain", name, keeps(values) && "--keep-replicas"],
    submit: (values) => send("POST", path`/v1/admin/nodes/${name}/drain`, { keep_replicas: keeps(values) }),
  });
}

function undrain(name) {
  act({
    title: `Undrain ${name}`,
    text: "It gets new replicas and clients again. Rebalance to move existing ones to it.",
    label: "Undrain",
    command: () => ["node", "undrain", name],
    submit: () => send("DELETE", path`/v1/admin/nodes/${name}/drain`),
  });
}

function rebalance() {
  act({
    title: "Rebalance",
    text: "Replicas and primaries move until the nodes are about equally full. Clusters serve meanwhile.",
    label: "Rebalance",
    command: () => ["node", "rebalance"],
    submit: () => send("POST", "/v1/admin/rebalance", {}),
    done: ({ operation }) => (operation ? undefined : html`<p>The nodes are balanced already.</p>`),
  });
}
