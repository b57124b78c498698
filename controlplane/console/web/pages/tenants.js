// Tenants of the platform, and for one tenant its quotas, usage and API keys.

import { NAME, act, shownOnce } from "../action.js";
import { path, send, watch } from "../api.js";
import { count, duration, exactSize, parseSize, rate, size } from "../format.js";
import { local, may, navigate, state, update } from "../state.js";
import { badge, button, card, choice, empty, forbidden, heading, html, loaded, meter, nothing, paged, table, when } from "../ui.js";

// Label and flag by the name of a quota.
const QUOTAS = {
  clusters_max: ["Clusters", "--clusters-max"],
  replicas_max: ["Primaries and replicas", "--replicas-max"],
  memory_bytes_max: ["Reserved memory", "--memory-max"],
  connections_max: ["Connections", "--connections-max"],
  requests_per_second_max: ["Requests per second", "--requests-per-second-max"],
  log_bytes_per_second_max: ["Data written per second", "--log-per-second-max"],
  stored_bytes_max: ["Snapshots and archive", "--stored-max"],
  plugins_max: ["Versions of plugins", "--plugins-max"],
  ports_max: ["Ports, in use or resting", "--ports-max"],
};

const isBytes = ({ name }) => name.includes("bytes");
const unlimited = (quota) => (isBytes(quota) ? 2 ** 50 : 1e9);

function quotaMeter(quota) {
  const show = isBytes(quota) ? size : count;
  if (quota.max >= unlimited(quota)) return html`${show(quota.used)} <small class="inline">of unlimited</small>`;
  return meter(QUOTAS[quota.name][0], quota.used, quota.max, `${show(quota.used)} of ${show(quota.max)}`);
}

export function tenantsPage() {
  const create = button("Create tenant", "admin", createTenant, "primary");
  const quota = (name) => ({ quotas }) => quotaMeter(quotas.find((quota) => quota.name === name));
  const show = (tenants) => (tenants.length ? table("Tenants", {
    Name: ({ name }) => html`<a class="name" href=${path`/console/tenants/${name}`}>${name}</a>`,
    Clusters: quota("clusters_max"),
    "Reserved memory": quota("memory_bytes_max"),
    Connections: quota("connections_max"),
    Created: ({ created_at }) => when(created_at),
  }, tenants) : empty("No tenants yet", "A tenant is a team or a customer, with its own clusters, API keys and quotas.", create));
  return html`${heading("Tenants", create)}
    <div class="card">${paged("/v1/tenants", {}, show, 5000)}</div>
    ${keys("API keys of the platform", "/v1/api-keys", ["--platform"])}`;
}

export function tenantPage({ tenant }) {
  const isOperator = !state.key.tenant;
  const remove = button("Delete", "admin", () => deleteTenant(tenant), "danger");
  const one = (quota) => html`<div>
    <dt>${QUOTAS[quota.name][0]}</dt>
    <dd><div>${quotaMeter(quota)}</div>
      ${isOperator ? button(html`Change<span class="hidden"> ${QUOTAS[quota.name][0]}</span>`, "admin", () => changeQuota(tenant, quota), "quiet") : nothing}</dd>
  </div>`;
  return html`${heading(`Tenant ${tenant}`)}
    ${loaded(watch(path`/v1/tenants/${tenant}`, 5000), ({ quotas }) => html`
      ${card("Quotas", html`<dl class="facts quotas">${quotas.map(one)}</dl>`)}
      ${usage(tenant)}
      ${keys("API keys", path`/v1/tenants/${tenant}/api-keys`, ["--tenant", tenant])}
      ${isOperator ? card("Delete this tenant", html`<p>Its clusters have to be deleted first.</p>`, remove) : nothing}`)}`;
}

function usage(tenant) {
  const shown = local("usage", { days: "1", now: Date.now() });
  const from = new Date(shown.now - shown.days * 86_400_000).toISOString();
  const show = (rows) => (rows.length ? table("Usage", {
    Cluster: ({ cluster }) => cluster,
    "#Requests": ({ requests }) => rate(Number(requests)),
    "#Processor": ({ processor_seconds }) => duration(processor_seconds),
    "#Traffic": ({ input_bytes, output_bytes }) => size(Number(input_bytes) + Number(output_bytes)),
    "#Written": ({ log_bytes }) => size(log_bytes),
    "#Memory × hours": ({ memory_byte_hours }) => size(memory_byte_hours),
    "#Storage × hours": ({ stored_byte_hours }) => size(stored_byte_hours),
  }, rows) : empty("No usage in this time", "Usage of clusters appears within a minute."));
  const days = choice("Range of time", { 1: "24 hours", 7: "7 days", 30: "30 days" }, shown.days, (days) => update(shown, { days }));
  return card("Usage", paged("/v1/usage", { tenant, from }, show, 60_000), days);
}

// `scope`: flags that name the owner of the keys on the command line.
function keys(title, target, scope) {
  if (!may("admin")) return card(title, forbidden("admin"));
  const isValid = ({ revoked_at, expires_at }) => !revoked_at && !(new Date(expires_at) < Date.now());
  const revoke = (key) => act({
    title: `Revoke ${key.name}`,
    text: "The key stops working at once, and its sessions in the console end.",
    label: "Revoke",
    confirm: key.name,
    command: () => ["api-key", "revoke", key.id, ...scope],
    submit: () => send("DELETE", target + path`/${key.id}`),
  });
  const show = (all) => (all.length ? table(title, {
    Name: ({ name, id }) => html`<strong>${name}</strong> <small class="inline">${id === state.key.id ? "signed in" : ""}</small>`,
    Role: ({ role }) => role,
    State: (key) => (isValid(key) ? badge("good", "Valid") : badge("plain", key.revoked_at ? "Revoked" : "Expired")),
    Created: ({ created_at }) => when(created_at),
    Expires: ({ expires_at }) => (expires_at ? when(expires_at) : "never"),
    Actions: (key) => (isValid(key) && key.id !== state.key.id ? button("Revoke", "admin", () => revoke(key), "danger") : nothing),
  }, all) : empty("No API keys yet", "Create one for each person and each program, with the lowest role that it needs."));
  return card(title, paged(target, {}, show, 10_000), button("Create API key", "admin", () => createKey(target, scope)));
}

function createKey(target, scope) {
  act({
    title: "Create an API key",
    label: "Create",
    fields: {
      name: NAME,
      role: { label: "Role", value: "viewer", options: ["viewer", "operator", "admin", "owner"], hint: "A viewer reads, an operator also fails over, an admin changes all." },
      days: { label: "Expires in days", pattern: "[0-9]+", hint: "Empty: never." },
    },
    command: ({ name, role, days }) => ["api-key", "create", name || "NAME", "--role", role, ...(days ? ["--expires-in-days", days] : []), ...scope],
    submit: ({ name, role, days }) => send("POST", target, { name, role, expires_in_days: days ? Number(days) : undefined }),
    done: ({ token }) => shownOnce("token", token),
  });
}

function createTenant() {
  act({
    title: "Create a tenant",
    label: "Create",
    fields: { name: NAME },
    command: ({ name }) => ["tenant", "create", name || "NAME"],
    submit: ({ name }) => send("POST", "/v1/tenants", { name }),
    done: ({ name }) => navigate(path`/console/tenants/${name}`),
  });
}

function changeQuota(tenant, quota) {
  const [label, flag] = QUOTAS[quota.name];
  const value = quota.max >= unlimited(quota) ? "unlimited" : isBytes(quota) ? exactSize(quota.max) : quota.max;
  const parse = (text) => (text === "unlimited" ? unlimited(quota) : isBytes(quota) ? parseSize(text) : Number(text));
  act({
    title: `Change a quota of ${tenant}`,
    label: "Save",
    fields: { value: { label, value, required: true, isWide: true, pattern: `unlimited|[0-9]+${isBytes(quota) ? ".*" : ""}`, hint: `${isBytes(quota) ? "A size such as 8GiB" : "A number"}, or unlimited.` } },
    command: ({ value }) => ["tenant", "update", tenant, flag, value.replace(" ", "")],
    submit: ({ value }) => send("PATCH", path`/v1/tenants/${tenant}`, { [quota.name]: parse(value) }),
  });
}

function deleteTenant(tenant) {
  act({
    title: `Delete ${tenant}`,
    text: "Its API keys and plugins are deleted with it.",
    label: "Delete",
    confirm: tenant,
    command: () => ["tenant", "delete", tenant],
    submit: () => send("DELETE", path`/v1/tenants/${tenant}`),
    done: () => navigate("/console/tenants"),
  });
}
