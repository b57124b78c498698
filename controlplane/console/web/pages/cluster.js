// Frame of the pages of one cluster: name, problems and tabs.

import { progressText } from "../action.js";
import { path, watch } from "../api.js";
import { plural, sentence, size } from "../format.js";
import { button, empty, html, loaded, notice, nothing, tabs } from "../ui.js";
import { cancel } from "./activity.js";
import { apiOf, isOutage, pageOf, problemsOf, stateBadge } from "./clusters.js";
import { connectTab } from "./connect.js";
import { dataTab } from "./data.js";
import { insightsTab } from "./insights.js";
import { overviewTab } from "./overview.js";
import { pluginsTab } from "./plugins.js";
import { restoreTab } from "./restore.js";
import { settingsTab } from "./settings.js";
import { usersTab } from "./users.js";

const TABS = new Map([
  ["", ["Overview", overviewTab]],
  ["connect", ["Connect", connectTab]],
  ["data", ["Data", dataTab]],
  ["insights", ["Slow and hot", insightsTab]],
  ["restore", ["Back in time", restoreTab]],
  ["users", ["Users", usersTab]],
  ["plugins", ["Plugins", pluginsTab]],
  ["settings", ["Settings", settingsTab]],
]);

export function clusterPage({ tenant, name, tab = "" }) {
  const resource = watch(apiOf({ tenant, name }));
  const cluster = resource.data;
  const links = [...TABS].map(([tab, [label]]) => [[pageOf({ tenant, name }), tab].filter(Boolean).join("/"), label]);
  const show = TABS.get(tab)?.[1] ?? (() => empty("There is no such page", "Choose one of the tabs."));
  const problem = (condition) => notice(isOutage(condition) ? "bad" : "warn", sentence(condition.message));
  return html`<header class="heading">
      <h1>${name}</h1>
      ${cluster ? html`${stateBadge(cluster)}<small>${summary(cluster.spec)}</small>` : nothing}
    </header>
    ${tabs("Cluster", Object.fromEntries(links))}
    ${loaded(resource, () => html`${cluster.operation ? nothing : problemsOf(cluster).map(problem)}${resharding(cluster)}${sleep(cluster)}${show(cluster)}`)}`;
}

function resharding({ resharding, operation: id }) {
  if (!resharding || !id) return nothing;
  const operation = watch(path`/v1/operations/${id}`).data;
  const cancelButton = operation && resharding.phase === "loading" ? button("Cancel the resharding", "operator", () => cancel(operation)) : nothing;
  return notice("warn", html`Resharding to ${summary(resharding.spec)}. ${operation ? progressText(operation) : ""} ${cancelButton}`);
}

function sleep({ asleep }) {
  return asleep ? notice("plain", "The cluster is asleep: its keys are stored, and take no memory. The next data command wakes it.") : nothing;
}

function summary({ shards, replicas, memory_bytes, memory_bytes_min, memory_bytes_max, eviction_policy }) {
  const bounds = memory_bytes_max ? ` (${size(memory_bytes_min)} to ${size(memory_bytes_max)})` : "";
  return [`${plural(shards, "shard")} of ${size(memory_bytes)}${bounds}`, plural(replicas, "replica"), eviction_policy].join(" · ");
}
