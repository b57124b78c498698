// Settings of a cluster, and its deletion.

import { act } from "../action.js";
import { path, send } from "../api.js";
import { exactDuration, exactSize, moment, parseDuration, parseSize, printable } from "../format.js";
import { navigate } from "../state.js";
import { button, card, facts, html } from "../ui.js";
import { POLICIES, apiOf, parseMemoryMax, parseSleep } from "./clusters.js";

const SWITCH = { show: (isOn) => (isOn ? "on" : "off"), parse: (text) => text === "on", options: ["off", "on"] };

// Settings by their flags on the command line: the field of the API, and functions to and from text.
const SETTINGS = {
  shards: {
    label: "Shards", field: "shards", parse: Number,
    hint: "New shards replace the old ones while the cluster serves. Needs cluster mode, and room for both.",
  },
  memory: {
    label: "Memory", field: "memory_bytes", shown: "memory_bytes_min", show: exactSize, parse: parseSize,
    hint: "For the keys of each shard; the minimum if it grows. Less than they use needs an allkeys- policy, which evicts the rest.",
  },
  "memory-max": {
    label: "Grows up to", field: "memory_bytes_max", absent: 0, show: (bytes) => (bytes ? exactSize(bytes) : "off"), parse: parseMemoryMax,
    hint: "A size, or off. The memory grows before writes are refused, or when a full cache misses often. It shrinks slowly.",
  },
  replicas: { label: "Replicas", field: "replicas", parse: Number, options: [0, 1, 2, 3, 4, 5], hint: "Of each shard, in addition to its primary." },
  eviction: { label: "Eviction", field: "eviction_policy", options: POLICIES, hint: "For when the memory is full. tenure cluster advise finds the best policy for your traffic." },
  "request-max": { label: "Largest request", field: "request_bytes_max", show: exactSize, parse: parseSize, hint: "Also the largest value that a client can send." },
  mode: { label: "Mode", field: "mode", absent: "standalone", options: ["standalone", "cluster"], hint: "The kind of Redis server that clients see. Several shards need cluster." },
  "restore-window": {
    label: "Restore window", field: "restore_window_seconds", show: exactDuration, parse: parseWindow,
    hint: "Up to 35d. A shorter window removes the older moments for good.",
  },
  "sleep-after": {
    label: "Sleep after", field: "sleep_after_seconds", absent: 0,
    show: (seconds) => (seconds ? exactDuration(seconds) : "never"), parse: parseSleep,
    hint: "Time without a data command, such as 10m, or never. A sleeping cluster takes no memory, and wakes for the next one.",
  },
  reader: { ...SWITCH, label: "Reader URL", field: "reader", hint: "A second URL of a standalone cluster. It leads to a replica, and refuses writes." },
  "deletion-protection": { ...SWITCH, label: "Deletion protection", field: "deletion_protection", hint: "Refuses requests to delete the cluster." },
};

export function settingsTab(cluster) {
  const row = ([flag, setting]) => {
    const { label, field, shown, hint, show = String, absent } = setting;
    const value = show(cluster.spec[shown] ?? cluster.spec[field] ?? cluster[field] ?? absent);
    const text = html`Change<span class="hidden"> ${label}</span>`;
    return html`<li><div><strong>${label}</strong><small>${hint}</small></div><code>${value}</code>${button(text, "admin", () => change(cluster, flag, setting, value))}</li>`;
  };
  const tags = Object.entries(cluster.tags).map(([key, value]) => printable(`${key}=${value}`));
  const fixed = facts({
    Created: moment(cluster.created_at), TLS: cluster.spec.tls ? "on" : "off", Port: cluster.url === cluster.sni_url ? "shared" : "own",
    Tags: tags.join(", ") || "none", Id: html`<code>${cluster.id}</code>`,
  });
  const deletion = html`<p>Its URL stops working at once. The data can be restored for 7 days, or for the restore window if that is longer.</p>`;
  return html`${card("Settings", html`<ul class="settings">${Object.entries(SETTINGS).map(row)}</ul>`)}
    ${card("About", fixed)}
    ${cluster.deletion_protection
      ? card("Delete this cluster", html`<p>It is protected. Turn off the deletion protection first.</p>`)
      : card("Delete this cluster", deletion, button("Delete", "admin", () => remove(cluster), "danger"))}`;
}

function parseWindow(text) {
  if (parseDuration(text) > parseDuration("35d")) throw new Error("The longest window is 35d.");
  return parseDuration(text);
}

function change(cluster, flag, { label, field, hint, options, parse = String }, value) {
  act({
    title: `Change ${cluster.name}`,
    label: "Save",
    fields: { value: { label, hint, options, value, required: true, isWide: true } },
    command: ({ value }) => ["cluster", "update", cluster.name, `--${flag}`, value.replace(" ", ""), "--tenant", cluster.tenant],
    submit: ({ value }) => send("PATCH", apiOf(cluster), { [field]: parse(value) }),
  });
}

function remove(cluster) {
  act({
    title: `Delete ${cluster.name}`,
    text: "Its clients are disconnected, and its URL stops working.",
    label: "Delete",
    confirm: cluster.name,
    command: () => ["cluster", "delete", cluster.name, "--tenant", cluster.tenant],
    submit: () => send("DELETE", apiOf(cluster)),
    done: () => navigate(path`/console/tenants/${cluster.tenant}/clusters`),
  });
}
