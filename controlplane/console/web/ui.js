// Parts that pages share. Values in templates become text, never elements.

import { html, nothing } from "./vendor/lit-html.js";
import { watch, withQuery } from "./api.js";
import { moment, relative, sentence } from "./format.js";
import { local, may, update } from "./state.js";

export { html, nothing };

const PAGE_SIZE = 20;

// `tone`: good, warn, bad, busy or plain.
export const badge = (tone, text) => html`<span class="badge ${tone}">${text}</span>`;

export const notice = (tone, text) => html`<div class="notice ${tone}" role=${tone === "bad" ? "alert" : "status"}>${text}</div>`;

export const failure = (error) => (error ? notice("bad", sentence(error.message)) : nothing);

export const when = (time) => html`<time datetime=${time} title=${moment(time)}>${relative(time)}</time>`;

export const empty = (title, advice, action) => html`<div class="empty"><strong>${title}</strong><p>${advice}</p>${action}</div>`;

export const forbidden = (role) => empty(`This needs the role ${role}`, "Sign in with another API key, or ask its owner for one.");

export function heading(title, ...actions) {
  return html`<header class="heading"><h1>${title}</h1><div class="actions">${actions}</div></header>`;
}

export function card(title, content, ...actions) {
  return html`<section class="card">
    <header><h2>${title}</h2><div class="actions">${actions}</div></header>
    ${content}
  </section>`;
}

// Returns a button that needs a role. `kind`: primary, danger or quiet.
export function button(label, role, click, kind = "") {
  const title = may(role) ? nothing : `Needs the role ${role}`;
  return html`<button type="button" class=${kind} ?disabled=${!may(role)} title=${title} @click=${click}>${label}</button>`;
}

// Returns buttons of which one is pressed. `options`: labels by value.
export function choice(label, options, chosen, choose) {
  const one = ([value, text]) => html`<button type="button" aria-pressed=${value === chosen} @click=${() => choose(value)}>${text}</button>`;
  return html`<div class="choice" role="group" aria-label=${label}>${Object.entries(options).map(one)}</div>`;
}

// `links`: labels by address.
export function tabs(label, links) {
  const one = ([href, text]) => html`<a href=${href} aria-current=${href === location.pathname ? "page" : nothing}>${text}</a>`;
  return html`<nav class="tabs" aria-label=${label}>${Object.entries(links).map(one)}</nav>`;
}

export function meter(label, used, max, text, tone = used > 0.9 * max ? "warn" : "") {
  return html`<div class="meter ${tone}"><span>${text}</span><progress aria-label=${label} value=${used} max=${max}></progress></div>`;
}

// `pairs`: values by their names.
export function facts(pairs) {
  return html`<dl class="facts">${Object.entries(pairs).map(([name, value]) => html`<div><dt>${name}</dt><dd>${value}</dd></div>`)}</dl>`;
}

// `columns`: functions from a row to a cell, by heading. A heading that begins with `#` has numbers, and `Actions` is not shown.
export function table(label, columns, rows) {
  const kind = (name) => (name.startsWith("#") ? "number" : name === "Actions" ? "row-actions" : "");
  const head = (name) => html`<th scope="col" class=${kind(name)}><span>${name.replace("#", "")}</span></th>`;
  const cell = (row, [name, show]) => html`<td class=${kind(name)} data-label=${name.replace("#", "")}><div>${show(row)}</div></td>`;
  return html`<div class="scroll" role="group" aria-label=${label} tabindex="0">
    <table>
      <thead><tr>${Object.keys(columns).map(head)}</tr></thead>
      <tbody>${rows.map((row) => html`<tr>${Object.entries(columns).map((column) => cell(row, column))}</tr>`)}</tbody>
    </table>
  </div>`;
}

// Returns text with a button that copies it. `shown` may hide a secret.
export function copyable(label, text, shown = text) {
  async function copy({ currentTarget }) {
    await navigator.clipboard.writeText(text);
    currentTarget.textContent = "Copied";
    setTimeout(() => (currentTarget.textContent = "Copy"), 1500);
  }
  // A browser would break a line within a flag.
  const parts = shown.split(/(?<= )(--[\w-]+)/).map((part, index) => (index % 2 ? html`<span>${part}</span>` : part));
  return html`<div class="copyable ${shown.includes("\n") ? "lines" : ""}">
    <pre tabindex="0" role="group" aria-label=${label}><code>${parts}</code></pre>
    <button type="button" class="quiet" aria-label="Copy ${label}" @click=${copy}>Copy</button>
  </div>`;
}

// Shows a resource, or that it is loading, or why it can't be read.
export function loaded({ data, error }, show) {
  // The frame reports a silent control plane, once for all resources.
  const failed = error?.isSilence ? empty("Not loaded", "The page keeps trying.") : nothing;
  const waiting = error ? failed : html`<p class="loading" role="status" aria-busy="true">Loading…</p>`;
  return html`${failure(!error?.isSilence && error)}${data ? show(data) : waiting}`;
}

// Shows one page of a list, and buttons to the others. `show` gets the rows, and the query that has selected them.
export function paged(target, options, show, intervalMillis) {
  const paging = local(withQuery(target, options), { tokens: [] });
  const query = { ...options, page_size: PAGE_SIZE, page_token: paging.tokens.at(-1) };
  return loaded(watch(withQuery(target, query), intervalMillis), ({ items, next_page_token: next }) => {
    const go = (tokens) => () => update(paging, { tokens });
    const buttons = html`<footer class="actions">
      <button type="button" ?disabled=${!paging.tokens.length} @click=${go(paging.tokens.slice(0, -1))}>Previous</button>
      <button type="button" ?disabled=${!next} @click=${go([...paging.tokens, next])}>Next</button>
    </footer>`;
    return html`${show(items, query)}${next || paging.tokens.length ? buttons : nothing}`;
  });
}

// Returns a handler for a form, which gets the values of its fields.
export const submitting = (handle) => (event) => {
  event.preventDefault();
  handle(Object.fromEntries(new FormData(event.target)), event.target);
};

// Runs a task, and keeps `isBusy` and `error` of an object current.
export async function attempt(object, task) {
  if (object.isBusy) return;
  update(object, { isBusy: true, error: undefined });
  try {
    await task();
  } catch (error) {
    object.error = error;
  }
  update(object, { isBusy: false });
}
