// Users of a cluster. The browser makes their passwords.

import { act, newPassword, shownOnce } from "../action.js";
import { path, send } from "../api.js";
import { printable } from "../format.js";
import { logins } from "../redis.js";
import { badge, button, card, html, nothing, paged, table, when } from "../ui.js";
import { apiOf } from "./clusters.js";

const RULES = { label: "Permissions", required: true, isWide: true, hint: "Rules of ACL SETUSER: ~ for keys, & for channels, + and - for commands." };

export function usersTab(cluster) {
  const show = (users) => table("Users", {
    Name: ({ name }) => html`<strong>${printable(name)}</strong>`,
    State: ({ enabled, expired }) => (expired ? badge("warn", "Expired") : enabled ? badge("good", "Enabled") : badge("plain", "Disabled")),
    Permissions: ({ rules }) => html`<code>${printable(rules)}</code>`,
    Expires: ({ expires_at }) => (expires_at ? when(expires_at) : "never"),
    Actions: (user) => [
      button("Edit", "admin", () => edit(cluster, user)),
      button("New password", "admin", () => replacePassword(cluster, user)),
      user.name === "default" ? nothing : button("Delete", "admin", () => remove(cluster, user), "danger"),
    ],
  }, users);
  return card("Users", paged(`${apiOf(cluster)}/users`, {}, show, 5000), button("Create user", "admin", () => create(cluster), "primary"));
}

const targetOf = (cluster, { name }) => apiOf(cluster) + path`/users/${name}`;

function create(cluster) {
  const password = newPassword();
  act({
    title: "Create a user",
    label: "Create",
    fields: { name: { label: "Name", required: true }, rules: { ...RULES, value: "~* +@read +@connection" } },
    command: ({ name, rules }) => ["user", "create", cluster.name, name || "NAME", `--rules=${rules}`, "--tenant", cluster.tenant],
    submit: ({ name, rules }) => send("POST", `${apiOf(cluster)}/users`, { name, rules, password }),
    done: () => shownOnce("password", password),
  });
}

// Sends only what was changed, so that it undoes no change that somebody else has made meanwhile.
function edit(cluster, user) {
  const before = { rules: user.rules, state: user.enabled ? "enabled" : "disabled" };
  const changes = ({ rules, state }) => ({ rules: rules === before.rules ? undefined : rules, enabled: state === before.state ? undefined : !user.enabled });
  const flags = ({ rules, enabled }) => [rules && `--rules=${rules}`, enabled !== undefined && (enabled ? "--enable" : "--disable")];
  act({
    title: `Edit ${printable(user.name)}`,
    label: "Save",
    fields: { rules: { ...RULES, value: before.rules }, state: { label: "State", value: before.state, options: ["enabled", "disabled"] } },
    command: (values) => ["user", "update", cluster.name, user.name, ...flags(changes(values)), "--tenant", cluster.tenant],
    submit: (values) => send("PATCH", targetOf(cluster, user), changes(values)),
  });
}

function replacePassword(cluster, user) {
  const password = newPassword();
  act({
    title: `Replace the password of ${printable(user.name)}`,
    text: "Applications can no longer log in with the old one. To have both work for a while, use --rotate-password on the command line.",
    label: "Replace",
    confirm: user.name,
    command: () => ["user", "update", cluster.name, user.name, "--replace-password", "--tenant", cluster.tenant],
    submit: () => send("PATCH", targetOf(cluster, user), { password }),
    done() {
      if ((logins.get(cluster.id)?.user ?? "default") === user.name) logins.set(cluster.id, { user: user.name, password });
      return shownOnce("password", password);
    },
  });
}

function remove(cluster, user) {
  act({
    title: `Delete ${printable(user.name)}`,
    text: "Its connections are closed.",
    label: "Delete",
    confirm: user.name,
    command: () => ["user", "delete", cluster.name, user.name, "--tenant", cluster.tenant],
    submit: () => send("DELETE", targetOf(cluster, user)),
  });
}
