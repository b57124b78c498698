// Actions: every change is a dialog that shows the command line which does the same. Operations that it starts are followed to their end.

import { path, refresh, watch } from "./api.js";
import { sentence, shell, words } from "./format.js";
import { redraw, update } from "./state.js";
import { attempt, copyable, failure, html, nothing, submitting } from "./ui.js";

// Time for which a successful operation is shown. It does not pass behind a dialog.
const SUCCESS_MILLIS = 5000;

export const NAME = {
  label: "Name",
  required: true,
  pattern: "[a-z]([a-z0-9\\-]{0,61}[a-z0-9])?",
  hint: "Lowercase letters, digits and dashes. It can't be changed later.",
};

let open;
// Operations that this tab has started.
const followed = new Map();
// Those that have succeeded, and whose time is running.
const fading = new Set();

// Opens the dialog of an action:
// - `title`, `text`, and `label` of its button;
// - `fields` by name, each with `label`, and optionally `value`, `options`, `hint`, `required` and `pattern`;
// - `confirm`: name that the user has to type, for what can't be undone;
// - `command(values)`: arguments of `tenure`;
// - `submit(values)`: sends the request, and returns its response;
// - `done(response, values)`: may return a result to show, such as a secret.
export function act(action) {
  const values = Object.fromEntries(Object.entries(action.fields ?? {}).map(([name, field]) => [name, String(field.value ?? "")]));
  open = { ...action, values };
  redraw();
}

// Returns 24 random letters and digits, which need no escapes in a URL.
export function newPassword() {
  const letters = btoa(String.fromCharCode(...crypto.getRandomValues(new Uint8Array(96))));
  return letters.replace(/[^a-z0-9]/gi, "").slice(0, 24);
}

export const shownOnce = (label, secret) => html`<p>Copy the ${label} now. It is shown only once.</p>${copyable(label, secret)}`;

export function dialog() {
  if (!open) return nothing;
  queueMicrotask(() => document.querySelector("dialog:not([open])")?.showModal());
  const cancel = (event) => open.isBusy && event.preventDefault();
  return html`<dialog aria-labelledby="dialog-title" @close=${close} @cancel=${cancel}>
    <article>
      <h2 id="dialog-title">${open.title}</h2>
      ${open.result ? result(open) : form(open)}
    </article>
  </dialog>`;
}

// A second Escape closes any dialog. It opens again while its request runs, because the response may have a secret.
function close() {
  if (!open?.isBusy) open = undefined;
  redraw();
}

addEventListener("popstate", () => open && !open.result && dismiss());

function dismiss() {
  document.querySelector("dialog")?.close();
  close();
}

function result(action) {
  queueMicrotask(() => document.activeElement.closest("dialog") || document.querySelector("dialog button")?.focus());
  return html`${action.result}<footer class="actions"><button type="button" class="primary" @click=${dismiss}>Done</button></footer>`;
}

function form(action) {
  const { text, fields = {}, confirm, values, isBusy } = action;
  const type = (event) => update(action, { values: Object.fromEntries(new FormData(event.currentTarget)) });
  const isConfirmed = confirm === undefined || values.confirm === confirm;
  return html`<form @submit=${submitting(() => attempt(action, () => submit(action)))} @input=${type}>
    ${text ? html`<p>${text}</p>` : nothing}
    <div class="fields">${Object.entries(fields).map(field)}</div>
    ${confirm === undefined ? nothing : field(["confirm", { label: html`Type <code>${confirm}</code> to confirm` }])}
    <small>The same on the command line</small>
    ${copyable("command line", shell("tenure", action.command(values)))}
    ${failure(action.error)}
    <footer class="actions">
      <button type="button" ?disabled=${isBusy} @click=${dismiss}>Cancel</button>
      <button class=${confirm === undefined ? "primary" : "danger solid"} ?disabled=${!isConfirmed} aria-busy=${isBusy === true}>${action.label}</button>
    </footer>
  </form>`;
}

function field([name, { label, value = "", options, hint, required, pattern, isWide }]) {
  const [id, hintId] = [`field-${name}`, hint ? `hint-${name}` : nothing];
  const option = (text) => html`<option ?selected=${String(text) === String(value)}>${text}</option>`;
  const control = options
    ? html`<select id=${id} name=${name} aria-describedby=${hintId}>${options.map(option)}</select>`
    : html`<input id=${id} name=${name} value=${value} aria-describedby=${hintId} ?required=${required} pattern=${pattern ?? nothing}
        autocomplete="off" autocapitalize="off" spellcheck="false">`;
  const isName = name === "name";
  return html`<div class=${isWide || isName ? "wide" : ""}>
    <label for=${id}>${label}</label>${control}${hint ? html`<small id=${hintId}>${hint}</small>` : nothing}
  </div>`;
}

async function submit(action) {
  const response = await action.submit(action.values);
  const operation = response?.steps ? response : response?.operation;
  if (operation?.id) followed.set(operation.id, operation);
  action.result = action.done?.(response, action.values);
  if (!action.result) setTimeout(dismiss);
  refresh();
}

// Returns the step that an operation is at, or why it has failed.
export function progressText({ steps, error }) {
  const step = steps.find((step) => step.state === "RUNNING");
  return sentence(error?.detail ?? (step ? [step.name, step.detail].filter(Boolean).join(": ") : ""));
}

// Returns a tone and a word for the state of an operation.
export function outcomeOf({ state, error }) {
  if (error?.code === "cancelled") return ["plain", "cancelled"];
  return { SUCCEEDED: ["good", "done"], FAILED: ["bad", "failed"] }[state] ?? ["busy", "running"];
}

export const toasts = () => html`<div class="toasts" role="status">${[...followed.values()].map(toast)}</div>`;

function toast(known) {
  const forget = () => {
    fading.delete(known.id);
    if (followed.delete(known.id)) redraw();
  };
  const operation = (!known.finished_at && watch(path`/v1/operations/${known.id}`, 500).data) || known;
  followed.set(known.id, operation);
  if (operation.finished_at && !known.finished_at) refresh();
  if (operation.state === "SUCCEEDED" && !open && !fading.has(known.id)) {
    fading.add(known.id);
    setTimeout(forget, SUCCESS_MILLIS);
  }
  const [tone, outcome] = outcomeOf(operation);
  return html`<div class="toast ${tone}">
    <strong>${words(operation.kind)} ${operation.target}: ${outcome}</strong>
    <button type="button" class="quiet" aria-label="Dismiss" @click=${forget}>×</button>
    <small>${progressText(operation)}</small>
    ${operation.finished_at ? nothing : html`<progress aria-label="Progress" value=${operation.progress_percent} max="100"></progress>`}
  </div>`;
}
