// Slow commands and hot keys of a shard's primary. Both contain data, so they need a login.

import { latency, percent, shell, size } from "../format.js";
import { checked, logOutButton, pairs, run, text } from "../redis.js";
import { local } from "../state.js";
import { attempt, card, empty, failure, html, loaded, meter, nothing, table, when } from "../ui.js";
import { select, withShards } from "./data.js";

const TRACKING_SECONDS = 5;
const SLOW = ["SLOWLOG", "GET", "25"];
const TRACK = ["HOTKEYS", "START", "METRICS", "2", "CPU", "NET", "COUNT", "15", "DURATION", String(TRACKING_SECONDS)];
const RESULT = ["HOTKEYS", "GET"];

export const insightsTab = (cluster) => withShards(cluster, (shards) => {
  const shown = local("insights");
  const choose = (shard) => {
    Object.assign(shown, { where: { shard }, slow: {}, hot: {} });
    loadSlow(cluster, shown);
  };
  if (!shards.some(({ name }) => name === shown.where?.shard)) choose(shards[0].name);
  const shardChoice = select("Shard", shards.map(({ name }) => name), shown.where.shard, choose);
  const prompt = shards.length > 1 ? "a client of this shard" : html`<code>${shell("tenure", "cluster", "connect", cluster.name, "--tenant", cluster.tenant)}</code>`;
  const same = (commands) => html`<small>The same in ${prompt}: <code>${commands.map((command) => command.join(" ")).join(", then ")}</code></small>`;
  const action = (label, { isBusy }, click) => html`<button type="button" aria-busy=${isBusy === true} @click=${click}>${label}</button>`;
  return html`${card("Hot keys", html`${hotKeys(shown.hot)}${same([TRACK, RESULT])}`,
      shards.length > 1 ? shardChoice : nothing, logOutButton(cluster), action(`Track for ${TRACKING_SECONDS} seconds`, shown.hot, () => track(cluster, shown)))}
    ${card("Slow commands", html`${loaded(shown.slow, slowCommands)}${same([SLOW])}`, action("Refresh", shown.slow, () => loadSlow(cluster, shown)))}`;
});

const loadSlow = (cluster, { where, slow }) => attempt(slow, async () => {
  slow.data = checked((await run(cluster, [SLOW], where))[0]);
});

const track = (cluster, { where, hot }) => attempt(hot, async () => {
  checked((await run(cluster, [TRACK], where))[0]);
  await new Promise((resolve) => setTimeout(resolve, 1000 * TRACKING_SECONDS));
  const reply = checked((await run(cluster, [RESULT], where))[0]);
  if (!reply) throw new Error("The primary has changed meanwhile. Track again.");
  hot.data = Object.fromEntries(pairs(reply[0]));
});

function slowCommands(entries) {
  if (!entries.length) return empty("No slow commands", "The primary keeps those that run longer than slowlog-log-slower-than, by default 10 ms.");
  return table("Slow commands", {
    When: ([, seconds]) => when(new Date(1000 * seconds).toISOString()),
    Command: ([, , , command]) => html`<code>${command.map((word) => text(word)).join(" ").slice(0, 300)}</code>`,
    Client: ([, , , , address, name]) => `${address} ${text(name)}`,
    "#Duration": ([, , micros]) => latency(micros),
  }, entries);
}

function hotKeys({ data, error, isBusy }) {
  if (isBusy) return empty("Tracking…", `The result is here in ${TRACKING_SECONDS} seconds.`);
  if (error) return failure(error);
  if (!data) return empty("Not tracked yet", "Tracking finds the keys whose commands take the most time on the primary.");
  const [keys, total] = [pairs(data["by-cpu-time-us"]), Math.max(data["all-commands-all-slots-us"], 1)];
  if (!keys.length) return empty("No key was used", "Track again while the application runs.");
  const traffic = new Map(pairs(data["by-net-bytes"]).map(([key, bytes]) => [text(key), size(bytes)]));
  return table("Hot keys", {
    Key: ([key]) => html`<code>${text(key)}</code>`,
    "Share of the time": ([, micros]) => meter("Share of the time", micros, total, percent(micros / total), ""),
    "#Time": ([, micros]) => latency(micros),
    "#Traffic": ([key]) => traffic.get(text(key)) ?? "–",
  }, keys);
}
