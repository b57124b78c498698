// Operations, events and the audit log, of one tenant or of all.

import { act, outcomeOf, progressText } from "../action.js";
import { path, send } from "../api.js";
import { duration, printable, sentence, words } from "../format.js";
import { may } from "../state.js";
import { badge, button, empty, forbidden, heading, html, meter, nothing, paged, table, tabs, when } from "../ui.js";

export function activityPage({ tenant, tab = "operations" }) {
  const base = tenant ? path`/console/tenants/${tenant}/activity` : "/console/activity";
  const content = {
    operations: () => paged("/v1/operations", { tenant }, operationTable),
    events: () => paged("/v1/events", { tenant }, eventTable),
    audit: () => (may("admin") ? paged("/v1/audit-log", { tenant }, auditTable, 4000) : forbidden("admin")),
  }[tab]();
  return html`${heading(tenant ? "Activity" : "All activity")}
    ${tabs("Activity", { [base]: "Operations", [`${base}/events`]: "Events", [`${base}/audit`]: "Audit log" })}
    <div class="card">${content}</div>`;
}

export function operationTable(operations) {
  if (!operations.length) return empty("No operations yet", "Creations, changes and failovers appear here with their progress.");
  const state = (operation) => {
    const [[tone, word], done] = [outcomeOf(operation), operation.progress_percent];
    return operation.finished_at ? badge(tone, words(word)) : meter("Progress", done, 100, `Running, ${done}%`, tone);
  };
  return table("Operations", {
    Operation: ({ kind, target }) => html`<strong>${words(kind)}</strong> ${printable(target)}`,
    State: (operation) => html`${state(operation)}<small>${progressText(operation)}</small>`,
    Started: ({ created_at }) => when(created_at),
    "#Took": ({ created_at, finished_at }) => took(new Date(finished_at ?? Date.now()) - new Date(created_at)),
    Actions: (operation) => (operation.finished_at ? nothing : button("Cancel", "operator", () => cancel(operation))),
  }, operations);
}

const took = (millis) => (millis < 10_000 ? `${(Math.max(millis, 0) / 1000).toFixed(1)} s` : duration(millis / 1000));

export function eventTable(events) {
  if (!events.length) return empty("No events", "Failovers, lost nodes and other changes appear here for 30 days.");
  return table("Events", {
    When: ({ at }) => when(at),
    Event: ({ kind }) => badge("plain", words(kind)),
    Message: ({ message }) => sentence(printable(message)),
  }, events);
}

function auditTable(entries) {
  if (!entries.length) return empty("No requests yet", "Every request for a change appears here for 30 days, also if it was refused.");
  const outcome = ({ status, problem }) => (problem ? badge("bad", words(problem)) : status ? badge("good", "Accepted") : badge("plain", "Unknown"));
  return table("Audit log", {
    When: ({ started_at }) => when(started_at),
    Who: ({ key, key_name, source }) => html`${key_name ?? (key ? "the platform" : "a client")}<small>${printable(source)}</small>`,
    Request: ({ method, path }) => html`<code>${method} ${printable(path)}</code>`,
    Outcome: outcome,
  }, entries);
}

export function cancel({ id, kind, target }) {
  act({
    title: `Cancel: ${words(kind)} ${printable(target)}`,
    text: "Steps that are complete may stay.",
    label: "Cancel the operation",
    command: () => ["operation", "cancel", id],
    submit: () => send("POST", path`/v1/operations/${id}/cancel`),
  });
}
