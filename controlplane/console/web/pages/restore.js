// Restore window of a cluster as a time line, with its snapshots.

import { act } from "../action.js";
import { send, watch } from "../api.js";
import { count, duration, moment, relative, size } from "../format.js";
import { local, update } from "../state.js";
import { button, card, empty, html, paged, table } from "../ui.js";
import { apiOf, restoreCluster } from "./clusters.js";

export function restoreTab(cluster) {
  const snapshot = button("Make a snapshot", "operator", () => makeSnapshot(cluster));
  const notYet = empty("Nothing to restore yet", "The window opens with the first snapshot, which is made by itself. You can make it now.");
  const show = (snapshots) => (snapshots.length ? snapshotTable(snapshots) : empty("No snapshots yet", "Writes are durable without them, in the log."));
  return html`${card("Choose a moment", cluster.restorable ? timeLine(cluster) : notYet)}
    ${card("Snapshots", paged(`${apiOf(cluster)}/snapshots`, {}, show, 5000), snapshot)}`;
}

function timeLine(cluster) {
  // `at` is in seconds, and `undefined` for now.
  const chosen = local("moment");
  const from = Math.ceil(new Date(cluster.restorable.from) / 1000);
  const now = Math.max(Math.floor(Date.now() / 1000), from);
  const at = chosen.at ?? now;
  const snapshots = watch(`${apiOf(cluster)}/snapshots?page_size=200`, 5000).data?.items ?? [];
  const times = snapshots.map(({ begun_at }) => new Date(begun_at) / 1000).filter((time) => time >= from - 1);
  const mark = (time) => {
    const left = Math.min(Math.max((100 * (time - from)) / Math.max(now - from, 1), 0), 100);
    return html`<i title="Snapshot of ${moment(1000 * time)}" .style=${`left: ${left}%`}></i>`;
  };
  const slide = ({ target }) => update(chosen, { at: target.value < now ? Number(target.value) : undefined, isEmpty: false });
  const type = ({ target }) => update(chosen, target.value ? { at: new Date(target.value) / 1000, isEmpty: false } : { isEmpty: true });
  const field = (time) => moment(1000 * time).replace(" ", "T");
  const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
  const isWithin = !chosen.isEmpty && at >= from && at <= now;
  const restore = () => restoreCluster(cluster, chosen.at && 1000 * chosen.at);
  return html`<p>Any second of the last ${duration(now - from)} can become a new cluster. This one does not change. Dots are snapshots.</p>
    <div class="time-line">
      <div class="marks">${times.map(mark)}</div>
      <input type="range" aria-label="Moment" aria-valuetext=${moment(1000 * at)} min=${from} max=${now} .value=${String(at)} @input=${slide}>
      <small>${moment(1000 * from)}</small><small>now</small>
    </div>
    <div class="inline">
      <input type="datetime-local" step="1" aria-label="Date and time" .value=${field(at)} @input=${type} @focus=${() => update(chosen, { at })}>
      <small role="status">${zone}${chosen.at ? `, ${isWithin ? relative(1000 * at) : "outside of the window: choose another moment"}` : ""}</small>
      ${isWithin ? button("Restore to this moment", "admin", restore, "primary") : nothing}
    </div>`;
}

function snapshotTable(snapshots) {
  return table("Snapshots", {
    Made: ({ begun_at }) => html`${moment(begun_at)} <small class="inline">${relative(begun_at)}</small>`,
    Shard: ({ shard }) => shard,
    "#Keys": ({ keys }) => count(keys),
    "#Size": ({ bytes }) => size(bytes),
  }, snapshots);
}

function makeSnapshot(cluster) {
  act({
    title: "Make a snapshot",
    text: "It is made from the log, so the cluster notices nothing.",
    label: "Make a snapshot",
    command: () => ["snapshot", "create", cluster.name, "--tenant", cluster.tenant],
    submit: () => send("POST", `${apiOf(cluster)}/snapshots`),
  });
}
