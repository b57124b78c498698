// Keys of a cluster, their values, and a prompt. They are not read at intervals, because every request is in the audit log.

import { watch } from "../api.js";
import { count, duration, plural, shell, size } from "../format.js";
import { checked, logOutButton, logins, pairs, parseCommand, replyText, run, text, withLogin, withoutCutCharacter } from "../redis.js";
import { local, update } from "../state.js";
import { attempt, badge, card, empty, facts, failure, html, loaded, nothing, submitting, table } from "../ui.js";
import { apiOf } from "./clusters.js";

const KEYS_PER_PAGE = 50;
const SCANS_PER_PAGE_MAX = 25;
const SCAN_COUNT_MAX = 20_000;
const STRING_BYTES_MAX = 64 << 10;
const EXCHANGES_MAX = 50;

// Numbers of elements that are read of a value: fewer while the reply is too large.
const ELEMENT_COUNTS = [100, 10, 1];

// By type: the command for the length and its unit, the command for the first elements, and the columns and rows of its reply.
const TYPES = {
  string: { length: "STRLEN", unit: "byte", read: () => ["GETRANGE", 0, STRING_BYTES_MAX - 1] },
  hash: { length: "HLEN", unit: "field", read: (count) => ["HSCAN", 0, "COUNT", count], columns: ["Field", "Value"], rows: ([, flat]) => pairs(flat) },
  list: {
    length: "LLEN", unit: "element", read: (count) => ["LRANGE", 0, count - 1], columns: ["Index", "Element"],
    rows: (all) => all.map((one, index) => [String(index), one]),
  },
  set: { length: "SCARD", unit: "member", read: (count) => ["SSCAN", 0, "COUNT", count], columns: ["Member"], rows: ([, all]) => all.map((one) => [one]) },
  zset: { length: "ZCARD", unit: "member", read: (count) => ["ZRANGE", 0, count - 1, "WITHSCORES"], columns: ["Member", "Score"], rows: pairs },
  stream: {
    length: "XLEN", unit: "record", read: (count) => ["XREVRANGE", "+", "-", "COUNT", count], columns: ["Id, newest first", "Fields"],
    rows: (all) => all.map(([id, flat]) => [id, pairs(flat).map(([field, value]) => `${text(field)}=${text(value)}`).join(" ")]),
  },
};

// Pattern, database and commands of each login. They outlast the page, so that a command never goes to another database than the last one.
const workspaces = new WeakMap();

export const dataTab = (cluster) => withShards(cluster, (shards) => {
  const login = logins.get(cluster.id);
  if (!workspaces.has(login)) workspaces.set(login, { pattern: "", database: 0, shard: shards[0].name, exchanges: [], recalled: 0 });
  const browser = Object.assign(local("browser"), { cluster, shards, workspace: workspaces.get(login) });
  const isGone = !shards.some(({ name }) => name === browser.workspace.shard);
  if (isGone) browser.workspace.shard = shards[0].name;
  if (!browser.scan || isGone) search(browser);
  return html`<div class="split">
      ${card("Keys", html`${filterForm(browser)}${keyList(browser)}`, logOutButton(cluster))}
      ${card("Value", browser.value ? valueView(browser.value) : empty("No key is chosen", "Choose one in the list to see its value."))}
    </div>
    ${card("Run a command", prompt(browser))}`;
});

// Shows a page that needs a login and all shards.
export function withShards(cluster, show) {
  // The size is part of the address, so the list is read again after a resharding.
  return withLogin(cluster, () => loaded(watch(`${apiOf(cluster)}/shards?page_size=${cluster.spec.shards}`, 60_000), ({ items }) => show(items)));
}

export function select(label, values, chosen, choose) {
  const option = (value) => html`<option value=${value} ?selected=${value === chosen}>${label} ${value}</option>`;
  return html`<select aria-label=${label} @change=${({ target }) => choose(values[target.selectedIndex])}>${values.map(option)}</select>`;
}

function filterForm(browser) {
  const { shards, workspace } = browser;
  const searchWith = (fields) => {
    Object.assign(workspace, fields);
    browser.value = undefined;
    search(browser);
  };
  return html`<form class="inline" @submit=${submitting(searchWith)}>
    <input name="pattern" value=${workspace.pattern} aria-label="Pattern" placeholder="Pattern, such as user:*" autocomplete="off" autocapitalize="off" spellcheck="false">
    ${shards.length > 1 ? nothing : select("Database", [...Array(16).keys()], workspace.database, (database) => searchWith({ database }))}
    <button>Search</button>
  </form>`;
}

// Begins a search of all shards, one after the other.
function search(browser) {
  const { pattern, database } = browser.workspace;
  const left = browser.shards.map(({ name }) => ({ shard: name, database }));
  update(browser, { scan: { pattern: pattern || "*", left, cursor: "0", steps: 0, found: [], keys: [] } });
  loadKeys(browser, browser.scan);
}

const loadKeys = (browser, scan) => attempt(scan, async () => {
  // A name needs no search.
  if (!/[*?[\\]/.test(scan.pattern)) {
    const { reply, where } = await execute(browser, ["TYPE", scan.pattern]);
    const type = checked(reply).status;
    return Object.assign(scan, { left: [], keys: type === "none" ? [] : [{ name: scan.pattern, where, type }] });
  }
  for (let round = 0, step = 100; round < SCANS_PER_PAGE_MAX && scan.left.length && scan.found.length < KEYS_PER_PAGE; round++) {
    const [where] = scan.left;
    const [cursor, names] = checked((await run(browser.cluster, [["SCAN", scan.cursor, "MATCH", scan.pattern, "COUNT", String(step)]], where))[0]);
    scan.found.push(...names.map((name) => ({ name, where })));
    Object.assign(scan, { cursor, steps: scan.steps + 1, left: scan.left.slice(cursor === "0" ? 1 : 0) });
    // The fewer keys match, the more are looked at in one request.
    step = cursor === "0" ? 100 : Math.min(10 * step, SCAN_COUNT_MAX);
  }
  const keys = scan.found.splice(0, KEYS_PER_PAGE).sort((one, other) => text(one.name).localeCompare(text(other.name), "en", { numeric: true }));
  // A request has at most 64 KiB.
  for (const [where, short] of Map.groupBy(keys.filter(({ name }) => JSON.stringify(name).length < 1000), (key) => key.where)) {
    const types = await run(browser.cluster, short.map(({ name }) => ["TYPE", name]), where);
    short.forEach((key, index) => (key.type = types[index].status));
  }
  scan.keys.push(...keys);
});

function keyList(browser) {
  const { scan } = browser;
  const hasMore = scan.left.length + scan.found.length > 0;
  const item = (key) => html`<li><button type="button" aria-pressed=${browser.value?.name === key.name} @click=${() => loadValue(browser, key)}>
    <code>${text(key.name).slice(0, 400) || '""'}</code>${key.type ? badge("plain", key.type) : nothing}
  </button></li>`;
  const none = scan.pattern === "*"
    ? empty("No keys here", "Write one below, such as with SET greeting hello.")
    : empty("No key matches", "A pattern has to match the whole name: * stands for any text.");
  return html`${failure(scan.error)}
    ${scan.keys.length ? html`<ul class="keys">${scan.keys.map(item)}</ul>` : hasMore || scan.isBusy || scan.error ? nothing : none}
    <footer class="actions">
      <small>${scan.keys.length || hasMore ? `${plural(scan.keys.length, "key")}${hasMore ? " so far" : ""}` : ""}</small>
      ${hasMore || scan.isBusy ? html`<button type="button" aria-busy=${scan.isBusy} @click=${() => loadKeys(browser, scan)}>Find more</button>` : nothing}
    </footer>`;
}

function loadValue(browser, { name, where }) {
  const value = (browser.value = { name, where });
  const ask = (...commands) => run(browser.cluster, commands, where);
  attempt(value, async () => {
    const [type, ttl, bytes] = await ask(["TYPE", name], ["PTTL", name], ["MEMORY", "USAGE", name]);
    Object.assign(value, { type: checked(type).status, ttl, bytes });
    if (!Object.hasOwn(TYPES, value.type)) return;
    const { length, read } = TYPES[value.type];
    for (const count of ELEMENT_COUNTS) {
      const [command, ...rest] = read(count).map(String);
      const replies = await ask([length, name], [command, name, ...rest]).catch((error) => (error.code === "no-reply" ? undefined : Promise.reject(error)));
      if (replies) return ([value.length, value.content] = replies.map(checked));
    }
    throw new Error("Its elements are too large for the console. Read it with tenure cluster connect.");
  });
}

function valueView({ name, type, ttl, bytes, length, content, error, isBusy }) {
  const title = html`<p class="key-name"><code>${text(name).slice(0, 2000) || '""'}</code></p>`;
  if (isBusy) return html`${title}${loaded({})}`;
  if (type === "none") return html`${title}${empty("This key is gone", "It was deleted, or has expired.")}`;
  const { unit, columns, rows } = TYPES[type] ?? {};
  const summary = facts({
    Type: type ?? "–",
    Length: length === undefined ? "–" : plural(length, unit),
    Memory: typeof bytes === "number" ? size(bytes) : "–",
    Expires: ttl >= 0 ? `in ${duration(ttl / 1000)}` : ttl === -1 ? "never" : "–",
  });
  if (content === undefined) return html`${title}${summary}${failure(error)}`;
  const shown = rows?.(content);
  const shownLength = shown?.length ?? Math.min(length, STRING_BYTES_MAX);
  const cells = columns?.map((column, index) => [column, (row) => html`<code>${text(row[index]).slice(0, 2000)}</code>`]);
  const body = shown ? table("Value", Object.fromEntries(cells), shown) : html`<pre class="value" tabindex="0" role="group" aria-label="Value">${text(shownLength < length ? withoutCutCharacter(content) : content, true)}</pre>`;
  return html`${title}${summary}${body}${shownLength < length ? html`<small>Only ${count(shownLength)} of ${plural(length, unit)} are shown.</small>` : nothing}`;
}

function prompt(browser) {
  const { cluster, shards, workspace: session } = browser;
  async function submit({ line }, form) {
    form.reset();
    const exchange = { line, where: { shard: session.shard, database: session.database } };
    update(session, { exchanges: [...session.exchanges, exchange].slice(-EXCHANGES_MAX), recalled: 0 });
    await attempt(exchange, async () => Object.assign(exchange, await execute(browser, parseCommand(line))));
    setTimeout(() => document.querySelector(".exchanges")?.scrollTo(0, 1e9), 20);
    // Most writes have such a reply. A long search is not repeated.
    if (!exchange.reply?.status && typeof exchange.reply !== "number") return;
    if (browser.value) loadValue(browser, browser.value);
    if (!browser.scan.left.length && browser.scan.steps <= shards.length) search(browser);
  }
  function recall(event) {
    const step = { ArrowUp: 1, ArrowDown: -1 }[event.key];
    if (!step) return;
    event.preventDefault();
    session.recalled = Math.min(Math.max(session.recalled + step, 0), session.exchanges.length);
    event.target.value = session.recalled ? session.exchanges.at(-session.recalled).line : "";
  }
  const place = ({ shard, database }) => cluster.name + (shards.length > 1 ? `/${shard}` : "") + (database ? `[${database}]` : "");
  const exchange = ({ line, where, reply, error, isBusy }) => html`<pre><b>${place(where)}> ${line}</b>
<span class=${error || reply?.error ? "failed" : ""}>${isBusy ? "…" : error ? `(error) ${error.message.replace("/commands: ", "")}` : replyText(reply)}</span></pre>`;
  const { user } = logins.get(cluster.id);
  const same = shell("tenure", "cluster", "connect", cluster.name, user === "default" ? [] : ["--user", user], "--tenant", cluster.tenant);
  return html`${session.exchanges.length ? html`<div class="exchanges" role="log" aria-label="Replies" tabindex="0">${session.exchanges.map(exchange)}</div>` : nothing}
    <form class="inline" @submit=${submitting(submit)}>
      <input name="line" class="mono" aria-label="Command" placeholder="SET greeting hello" required pattern=".*\\S.*" @keydown=${recall}
        autocomplete="off" autocapitalize="off" spellcheck="false">
      ${shards.length > 1 ? select("Shard", shards.map(({ name }) => name), session.shard, (shard) => update(session, { shard })) : nothing}
      <button class="primary">${session.database ? `Run in database ${session.database}` : "Run"}</button>
    </form>
    ${shards.length > 1 ? html`<small>A command goes to the shard of its keys. One without keys, such as DBSIZE or FLUSHALL, goes only to the chosen shard.</small>` : nothing}
    <small>Each command has a connection of its own. For transactions and commands that wait: <code>${same}</code></small>`;
}

// Runs a command on the shard that has its keys. Returns `{ reply, where }`.
async function execute({ cluster, shards, workspace: { shard, database } }, command) {
  // After MULTI, a user would take the next commands for queued.
  const [name] = command;
  if (/^(multi|watch|select)$/i.test(name)) throw new Error(`${name.toUpperCase()} would end with its connection. Choose a database above the keys, or use a client.`);
  const [reply] = await run(cluster, [command], { shard, database });
  const slot = Number(/^MOVED (\d+) /.exec(reply?.error ?? "")?.[1]);
  const hasSlot = (range) => slot >= Number(range.split("-")[0]) && slot <= Number(range.split("-").at(-1));
  const where = { shard: shards.find(({ slots }) => slots.some(hasSlot))?.name ?? shard, database };
  return { where, reply: where.shard === shard ? reply : (await run(cluster, [command], where))[0] };
}
