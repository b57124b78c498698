// Plugins of a cluster, those that it could have, and their output.

import { act } from "../action.js";
import { path, send, watch } from "../api.js";
import { printable, sentence, words } from "../format.js";
import { may } from "../state.js";
import { badge, button, card, empty, forbidden, html, loaded, paged, table, when } from "../ui.js";
import { apiOf } from "./clusters.js";

const STATE_TONES = { ACTIVE: "good", ATTACHING: "busy", DEGRADED: "warn" };
const LEVEL_TONES = { warn: "warn", error: "bad", fault: "bad" };

export function pluginsTab(cluster) {
  const target = path`/v1/tenants/${cluster.tenant}/plugins`;
  const none = empty("No plugins of your own", html`Write a command or an eviction policy in Rust, C or Go: <code>tenure plugin new</code>`);
  const builtIn = watch(`${target}?built_in=true`, 60_000);
  const own = paged(target, {}, (all) => {
    const plugins = all.filter(({ sha256 }) => !builtIn.data?.items.some((plugin) => plugin.sha256 === sha256));
    return plugins.length ? available(cluster, "Your plugins", plugins) : none;
  }, 10_000);
  return html`${card("Attached", attached(cluster))}
    ${card("Built in", loaded(builtIn, ({ items }) => available(cluster, "Built-in plugins", items)))}
    ${card("Your plugins", own)}
    ${card("Output and faults", may("admin") ? paged(`${apiOf(cluster)}/plugin-logs`, {}, output, 4000) : forbidden("admin"))}`;
}

const nameOf = ({ name, version }) => html`<strong>${name}</strong> <small class="inline">${version}</small>`;

function attached(cluster) {
  if (!cluster.plugins) return empty("No plugins are attached", "Plugins add commands and eviction policies. Attach one below.");
  const problem = ({ node, reason }) => html`<small>${node}: ${printable(reason)}</small>`;
  return table("Attached plugins", {
    Plugin: nameOf,
    Adds: ({ evicts }) => (evicts ? "the eviction policy" : "commands"),
    State: ({ state, problems = [] }) => html`${badge(STATE_TONES[state], words(state))}${problems.map(problem)}`,
    Actions: (plugin) => button("Detach", "admin", () => detach(cluster, plugin), "danger"),
  }, cluster.plugins);
}

function available(cluster, label, plugins) {
  const isAttached = ({ name, version }) => cluster.plugins?.some((plugin) => plugin.name === name && plugin.version === version);
  return table(label, {
    Plugin: nameOf,
    Description: ({ description, commands }) => html`${sentence(printable(description))}<small>${printable(commands.join(", ").toUpperCase())}</small>`,
    Actions: (plugin) => (isAttached(plugin) ? badge("plain", "Attached") : button("Attach", "admin", () => attach(cluster, plugin))),
  }, plugins);
}

function output(lines) {
  if (!lines.length) return empty("No output", "Lines that plugins print appear here, and their faults.");
  return table("Output", {
    When: ({ at }) => when(at),
    Plugin: ({ plugin, version }) => nameOf({ name: plugin, version }),
    Level: ({ level }) => badge(LEVEL_TONES[level] ?? "plain", level),
    Text: ({ text }) => html`<code>${printable(text)}</code>`,
  }, lines);
}

function attach(cluster, { name, version, evicts }) {
  act({
    title: `Attach ${name} ${version}`,
    text: evicts ? `It becomes the eviction policy of ${cluster.name}.` : `Clients of ${cluster.name} can then use its commands.`,
    label: "Attach",
    command: () => ["plugin", "attach", cluster.name, `${name}@${version}`, "--tenant", cluster.tenant],
    submit: () => send("PUT", apiOf(cluster) + path`/plugins/${name}`, { version }),
  });
}

function detach(cluster, { name }) {
  act({
    title: `Detach ${name}`,
    text: "Its commands stop working. The keys that it has written stay.",
    label: "Detach",
    confirm: name,
    command: () => ["plugin", "detach", cluster.name, name, "--tenant", cluster.tenant],
    submit: () => send("DELETE", apiOf(cluster) + path`/plugins/${name}`),
  });
}
