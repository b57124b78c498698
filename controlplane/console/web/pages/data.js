// Keys of a cluster, their values, and a prompt. They are not read at intervals, because every request is in the audit log.

import { watch } from "../api.js";
import { count, duration, plural, shell, size } from "../format.js";
import { checked, logOutButton, logins, pairs, parseCommand, replyText, run, text, withLogin } from "../redis.js";
import { local, update } from "../state.js";
import { attempt, badge, card, empty, facts, failure, html, loaded, nothing, submitting, table } from "../ui.js";
import { apiOf } from "./clusters.js";

const KEYS_PER_PAGE = 50;
const SCANS_PER_PAGE_MAX = 25;
const SCAN_COUNT_MAX = 20_000;
const STRING_BYTES_MAX = 64 << 10;
const EXCHANGES_MAX = 50;

// By type: the commands for the length and for the first elements, what the length counts, and the rows and columns of the second reply.
const TYPES = {
  string: { length: "STRLEN", read: ["GETRANGE", "0", String(STRING_BYTES_MAX - 1)], unit: "byte" },
  hash: { length: "HLEN", read: ["HSCAN", "0", "COUNT", "100"], unit: "field", columns: ["Field", "Value"], rows: ([, flat]) => pairs(flat) },
  list: { length: "LLEN", read: ["LRANGE", "0", "99"], unit: "element", columns: ["Index", "Element"], rows: (all) => all.map((one, at) => [String(at), one]) },
  set: { length: "SCARD", read: ["SSCAN", "0", "COUNT", "100"], unit: "member", columns: ["Member"], rows: ([, all]) => all.map((one) => [one]) },
  zset: { length: "ZCARD", read: ["ZRANGE", "0", "99", "WITHSCORES"], unit: "member", columns: ["Member", "Score"], rows: pairs },
  stream: {
    length: "XLEN", read: ["XREVRANGE", "+", "-", "COUNT", "100"], unit: "record", columns: ["Id, newest first", "Fields"],
    rows: (all) => all.map(([id, flat]) => [id, pairs(flat).map(([field, value]) => `${text(field)}=${text(value)}`).join(" ")]),
  },
};

export const dataTab = (cluster) => withShards(cluster, (shards) => {
  const browser = local("browser", { where: { shard: shards[0].name } });
  if (!browser.scan) search(cluster, browser, { pattern: "*" });
  return html`<div class="split">
      ${card("Keys", html`${filterForm(cluster, shards, browser)}${keyList(cluster, browser)}`, logOutButton(cluster))}
      ${card("Value", browser.value ? valueView(browser.value) : empty("No key is chosen", "Choose one in the list to see its value."))}
    </div>
    ${card("Run a command", prompt(cluster, shards, browser))}`;
});

// Shows a page that needs a login and all shards.
export function withShards(cluster, show) {
  return withLogin(cluster, () => loaded(watch(`${apiOf(cluster)}/shards?page_size=500`, 60_000), ({ items }) => show(items)));
}

export function select(label, name, values) {
  const submit = ({ target }) => target.form.requestSubmit();
  return html`<select name=${name} aria-label=${label} @change=${submit}>${values.map((value) => html`<option value=${value}>${label} ${value}</option>`)}</select>`;
}

function filterForm(cluster, shards, browser) {
  return html`<form class="inline" @submit=${submitting((values) => search(cluster, browser, values))}>
    <input name="pattern" aria-label="Pattern" placeholder="Pattern, such as user:*" autocomplete="off" autocapitalize="off" spellcheck="false">
    ${shards.length > 1 ? select("Shard", "shard", shards.map(({ name }) => name)) : select("Database", "database", [...Array(16).keys()])}
    <button>Search</button>
  </form>`;
}

function search(cluster, browser, { pattern, shard = browser.where.shard, database = 0 }) {
  const where = { shard, database: Number(database) };
  const scan = { where, pattern: pattern || "*", cursor: "0", steps: 0, isComplete: false, found: [], keys: [] };
  // A name needs no search.
  if (!/[*?[\\]/.test(scan.pattern)) Object.assign(scan, { isComplete: true, found: [scan.pattern] });
  update(browser, { where, scan });
  loadKeys(cluster, scan);
}

const loadKeys = (cluster, scan) => attempt(scan, async () => {
  for (let round = 0; round < SCANS_PER_PAGE_MAX && !scan.isComplete && scan.found.length < KEYS_PER_PAGE; round++) {
    // The fewer keys match, the more are looked at in one request.
    const step = Math.min(100 * 10 ** round, SCAN_COUNT_MAX);
    const [reply] = await run(cluster, [["SCAN", scan.cursor, "MATCH", scan.pattern, "COUNT", String(step)]], scan.where);
    const [cursor, names] = checked(reply);
    Object.assign(scan, { cursor, steps: scan.steps + 1, isComplete: cursor === "0", found: scan.found.concat(names).sort() });
  }
  const keys = scan.found.splice(0, KEYS_PER_PAGE).map((name) => ({ name }));
  // A request has at most 64 KiB.
  const short = keys.filter(({ name }) => JSON.stringify(name).length < 400);
  const types = short.length ? await run(cluster, short.map(({ name }) => ["TYPE", name]), scan.where) : [];
  short.forEach((key, index) => (key.type = types[index].status ?? (types[index].error.startsWith("MOVED") ? "none" : undefined)));
  scan.keys.push(...keys.filter(({ type }) => type !== "none"));
});

function keyList(cluster, browser) {
  const { scan } = browser;
  const hasMore = !scan.isComplete || scan.found.length > 0;
  const item = ({ name, type }) => html`<li><button type="button" aria-pressed=${browser.value?.name === name} @click=${() => loadValue(cluster, browser, name)}>
    <code>${text(name).slice(0, 400) || '""'}</code>${type ? badge("plain", type) : nothing}
  </button></li>`;
  const none = scan.pattern === "*"
    ? empty("No keys here", "Write one below, such as with SET greeting hello.")
    : empty("No key matches", "A pattern has to match the whole name: * stands for any text.");
  return html`${failure(scan.error)}
    ${scan.keys.length ? html`<ul class="keys">${scan.keys.map(item)}</ul>` : hasMore || scan.isBusy || scan.error ? nothing : none}
    <footer class="actions">
      <small>${scan.keys.length || hasMore ? `${plural(scan.keys.length, "key")}${hasMore ? " so far" : ""}` : ""}</small>
      ${hasMore ? html`<button type="button" aria-busy=${scan.isBusy} @click=${() => loadKeys(cluster, scan)}>Find more</button>` : nothing}
    </footer>`;
}

function loadValue(cluster, browser, name, where = browser.where) {
  const value = (browser.value = { name, where });
  attempt(value, async () => {
    const [type, ttl, bytes] = await run(cluster, [["TYPE", name], ["PTTL", name], ["MEMORY", "USAGE", name]], where);
    Object.assign(value, { type: checked(type).status, ttl, bytes });
    if (!Object.hasOwn(TYPES, value.type)) return;
    const { length, read: [command, ...rest] } = TYPES[value.type];
    [value.length, value.content] = (await run(cluster, [[length, name], [command, name, ...rest]], where)).map(checked);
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
  const body = shown ? table("Value", Object.fromEntries(cells), shown) : html`<pre class="value" tabindex="0" role="group" aria-label="Value">${text(content, true)}</pre>`;
  return html`${title}${summary}${body}${shownLength < length ? html`<small>Only ${count(shownLength)} of ${plural(length, unit)} are shown.</small>` : nothing}`;
}

function prompt(cluster, shards, browser) {
  const session = local("prompt", { exchanges: [], recalled: 0 });
  async function submit({ line }, form) {
    form.reset();
    const exchange = { line };
    update(session, { exchanges: [...session.exchanges, exchange].slice(-EXCHANGES_MAX), recalled: 0 });
    await attempt(exchange, async () => (exchange.reply = await execute(cluster, shards, browser.where, parseCommand(line))));
    setTimeout(() => document.querySelector(".exchanges")?.scrollTo(0, 1e9), 20);
    // The command may have changed what is shown. A long search is not repeated.
    const { value, scan } = browser;
    if (value) loadValue(cluster, browser, value.name, value.where);
    if (scan.isComplete && scan.steps <= 1) search(cluster, browser, { pattern: scan.pattern, ...scan.where });
  }
  function recall(event) {
    const step = { ArrowUp: 1, ArrowDown: -1 }[event.key];
    if (!step) return;
    event.preventDefault();
    session.recalled = Math.min(Math.max(session.recalled + step, 0), session.exchanges.length);
    event.target.value = session.recalled ? session.exchanges.at(-session.recalled).line : "";
  }
  const exchange = ({ line, reply, error, isBusy }) => html`<pre><b>${cluster.name}> ${line}</b>
<span class=${error || reply?.error ? "failed" : ""}>${isBusy ? "…" : error ? `(error) ${error.message.replace("/commands: ", "")}` : replyText(reply)}</span></pre>`;
  const { user } = logins.get(cluster.id);
  const same = shell("tenure", "cluster", "connect", cluster.name, user === "default" ? [] : ["--user", user], "--tenant", cluster.tenant);
  return html`${session.exchanges.length ? html`<div class="exchanges" role="log" aria-label="Replies" tabindex="0">${session.exchanges.map(exchange)}</div>` : nothing}
    <form class="inline" @submit=${submitting(submit)}>
      <input name="line" class="mono" aria-label="Command" placeholder="SET greeting hello" required pattern=".*\\S.*" @keydown=${recall}
        autocomplete="off" autocapitalize="off" spellcheck="false">
      <button class="primary">Run</button>
    </form>
    <small>Each command has a connection of its own. For transactions and commands that wait: <code>${same}</code></small>`;
}

// Runs a command, on the shard that has its keys.
async function execute(cluster, shards, where, command) {
  // After MULTI, a user would take the next commands for queued.
  const [name] = command;
  if (/^(multi|watch|select)$/i.test(name)) throw new Error(`${name.toUpperCase()} would end with its connection. Choose a database above the keys, or use a client.`);
  const [reply] = await run(cluster, [command], where);
  const slot = Number(/^MOVED (\d+) /.exec(reply?.error ?? "")?.[1]);
  const hasSlot = (range) => slot >= Number(range.split("-")[0]) && slot <= Number(range.split("-").at(-1));
  const other = shards.find(({ name, slots }) => name !== where.shard && slots.some(hasSlot));
  return other ? (await run(cluster, [command], { shard: other.name }))[0] : reply;
}
