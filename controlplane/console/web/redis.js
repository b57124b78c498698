// Redis commands through the control plane. Passwords stay in the memory of this tab, and are gone when it is closed or loaded again.
// A string of Redis is text, or `{ base64 }` if it is not UTF-8.

import { path, send } from "./api.js";
import { escapedByte, printable } from "./format.js";
import { local, may, redraw } from "./state.js";
import { attempt, card, empty, failure, forbidden, html, submitting } from "./ui.js";

const ESCAPES = { n: "\n", r: "\r", t: "\t" };

// User and password by the id of the cluster.
export const logins = new Map();

// Sends commands, and returns their replies. `where`: `shard` and `database`.
export async function run(cluster, commands, where = {}, login = logins.get(cluster.id)) {
  try {
    const target = path`/v1/tenants/${cluster.tenant}/clusters/${cluster.name}/commands`;
    return (await send("POST", target, { ...login, ...where, commands })).replies;
  } catch (error) {
    if (error.code === "login-refused") logins.delete(cluster.id);
    throw error;
  }
}

// Returns a reply, unless it is an error.
export function checked(reply) {
  if (reply?.error) throw new Error(reply.error);
  return reply;
}

// Shows a page that needs a login, or else asks for one.
export function withLogin(cluster, show) {
  if (!may("operator")) return card("Log in to the cluster", forbidden("operator"));
  if (cluster.client_certificates?.required) {
    return card("Log in to the cluster", empty("This cluster requires client certificates", "The console has none. Use tenure cluster connect with --cert and --key."));
  }
  if (logins.has(cluster.id)) return show();
  const form = local("login");
  const logIn = (login) => attempt(form, async () => {
    await run(cluster, [["PING"]], {}, login);
    logins.set(cluster.id, login);
  });
  return card("Log in to the cluster", html`<form class="narrow" @submit=${submitting(logIn)}>
    <p>An API key gives no access to data. The password of a user does, with the permissions of that user. It stays in the memory of this tab.</p>
    <label>User <input name="user" value="default" required autocomplete="off" autocapitalize="off"></label>
    <label>Password <input name="password" type="password" required autocomplete="off"></label>
    ${failure(form.error)}
    <button class="primary" aria-busy=${form.isBusy === true}>Log in</button>
  </form>`);
}

export function logOutButton(cluster) {
  const logOut = () => logins.delete(cluster.id) && redraw();
  return html`<button type="button" class="quiet" @click=${logOut}>Log out ${printable(logins.get(cluster.id).user)}</button>`;
}

// Returns a string for people. Bytes that are not text are escaped, as by redis-cli.
export function text(string, keepsLines) {
  if (typeof string === "string") return printable(string, keepsLines);
  return atob(string.base64).replace(/[^ -[\]-~]/g, (byte) => escapedByte(byte.charCodeAt(0)));
}

// Returns the beginning of a value as text if only its last character is incomplete.
export function withoutCutCharacter(string) {
  try {
    const bytes = Uint8Array.from(atob(string.base64), (byte) => byte.charCodeAt(0));
    return new TextDecoder("utf-8", { fatal: true }).decode(bytes, { stream: true });
  } catch {
    return string;
  }
}

// Formats a reply like redis-cli. A text with lines, such as that of INFO, keeps them.
export function replyText(reply, isElement = false) {
  if (reply === null) return "(nil)";
  if (typeof reply === "number" || typeof reply === "bigint") return `(integer) ${reply}`;
  if (reply.status !== undefined) return printable(reply.status);
  if (reply.error !== undefined) return `(error) ${printable(reply.error)}`;
  if (!isElement && typeof reply === "string" && reply.endsWith("\n")) return text(reply.replaceAll("\r\n", "\n").trimEnd(), true);
  if (!Array.isArray(reply)) return `"${text(reply)}"`;
  const width = String(reply.length).length;
  const line = (element, index) => `${String(index + 1).padStart(width)}) ${replyText(element, true).replaceAll("\n", "\n".padEnd(width + 3))}`;
  return reply.map(line).join("\n") || "(empty array)";
}

// Splits a line into words, with the quotes and escapes of redis-cli.
export function parseCommand(line) {
  const found = [...line.trim().matchAll(/(?:"((?:\\.|[^"\\])*)"|'((?:\\'|[^'])*)'|([^\s"']+))(?:\s+|$)/gy)];
  if (found.map(([word]) => word).join("") !== line.trim()) throw new Error('unbalanced quotes: write a word with spaces or quotes like "it\'s \\"one\\" word"');
  return found.map(([, double, single, plain]) => plain ?? single?.replaceAll("\\'", "'") ?? unescaped(double));
}

function unescaped(word) {
  const bytes = Array.from(new TextEncoder().encode(word), (byte) => String.fromCharCode(byte)).join("");
  const byte = (_, hex, letter) => (hex ? String.fromCharCode(parseInt(hex, 16)) : (ESCAPES[letter] ?? letter));
  return { base64: btoa(bytes.replace(/\\x([0-9a-f]{2})|\\(.)/gi, byte)) };
}

// Groups a flat list, such as that of HGETALL, into pairs.
export const pairs = (list) => Array.from({ length: list.length / 2 }, (_, index) => list.slice(2 * index, 2 * index + 2));
