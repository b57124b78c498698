// Client of the REST API. Pages declare what they show, and it is read again as long as they do.
// The session has two secrets: a cookie that no script can read, and a header that is kept here.

import { redraw, state, update } from "./state.js";

const SESSION = "tenure-session";
const READ_TIMEOUT_MILLIS = 8000;
const CHANGE_TIMEOUT_MILLIS = 30_000;

// Resources by their paths.
const watched = new Map();
const inFlight = new Set();
// Promise for which new requests wait, once the session is ending.
let ending;

// Tag for paths: encodes each value as one segment.
export const path = (parts, ...values) => String.raw(parts, ...values.map(encodeURIComponent));

// Adds the options that have a value.
export function withQuery(target, options) {
  const query = new URLSearchParams(Object.entries(options).filter(([, value]) => value !== undefined && value !== ""));
  return query.size ? `${target}?${query}` : target;
}

export const hasSession = () => localStorage.getItem(SESSION) !== null;

// Sends a request, and returns its body. Throws an error with the fields of the problem.
export async function send(...request) {
  if (ending) await ending;
  const sent = exchange(...request).finally(() => inFlight.delete(sent));
  inFlight.add(sent);
  return sent;
}

async function exchange(method, target, body, token) {
  const headers = token ? { authorization: `Bearer ${token}` } : { "x-tenure-session": localStorage.getItem(SESSION) ?? "" };
  if (body) headers["content-type"] = "application/json";
  let response, text;
  try {
    const signal = AbortSignal.timeout(method === "GET" ? READ_TIMEOUT_MILLIS : CHANGE_TIMEOUT_MILLIS);
    response = await fetch(target, { method, headers, body: body && JSON.stringify(body), signal });
    text = await response.text();
  } catch {
    const outcome = method === "GET" ? "" : " The request may have been carried out.";
    const message = `The control plane does not answer. Clusters serve their clients without it. Check that it runs, and your network.${outcome}`;
    throw Object.assign(new Error(message), { isSilence: method === "GET" });
  }
  const answer = response.headers.get("content-type")?.includes("json") ? JSON.parse(text, exactIntegers) : undefined;
  if (response.ok) return answer;
  if (response.status === 401 && !token && !body?.link) forgetSession("ended");
  throw Object.assign(new Error(answer?.detail ?? `The server has answered with status ${response.status}.`), answer);
}

// Returns `{ data, error }` of a resource, and reads it again at this interval. After an error, `data` is the last known state.
export function watch(target, intervalMillis = 2000) {
  if (!watched.has(target)) watched.set(target, { dueAt: 0 });
  return Object.assign(watched.get(target), { intervalMillis, isShown: true });
}

// Runs a function that draws, and drops the resources that it no longer watches.
export function tracking(draw) {
  watched.forEach((resource) => (resource.isShown = false));
  draw();
  watched.forEach((resource, target) => resource.isShown || watched.delete(target));
  readDue();
}

// Returns the error if the control plane doesn't answer, and the time of the oldest data that is still shown.
export function silence() {
  const silent = [...watched.values()].filter(({ error }) => error?.isSilence);
  return { error: silent[0]?.error, readAt: silent.map(({ readAt }) => readAt).filter(Boolean).sort()[0] };
}

// Reads all resources again, after a change.
export function refresh() {
  watched.forEach((resource) => (resource.dueAt = 0));
  redraw();
}

// Exchanges the secret of a link for a session, which replaces the current one.
export async function signIn(link) {
  const { header } = await send("POST", "/console/session", { link });
  if (state.key) await endSession();
  localStorage.setItem(SESSION, header);
}

export async function signOut() {
  await endSession();
  forgetSession();
}

// Ends the session after its last request: a later one would be refused, as if the session had expired. The caller loads a new page.
async function endSession() {
  let resume;
  ending = new Promise((resolve) => (resume = resolve));
  await Promise.allSettled(inFlight);
  await exchange("DELETE", "/console/session").catch((error) => {
    resume();
    throw error;
  });
}

// Loads the page again, which also drops all passwords from memory. The query tells the user why.
function forgetSession(query = "") {
  localStorage.removeItem(SESSION);
  if (state.key) location.replace(location.pathname + (query && `?${query}`));
}

function readDue() {
  for (const [target, resource] of watched) {
    const isWanted = resource.dueAt === 0 || (resource.dueAt <= Date.now() && !document.hidden);
    if (isWanted && !resource.isReading) read(target, resource);
  }
}

async function read(target, resource) {
  Object.assign(resource, { isReading: true, dueAt: Date.now() + resource.intervalMillis });
  try {
    update(resource, { data: await send("GET", target), error: undefined, readAt: Date.now() });
  } catch (error) {
    resource.dueAt = Date.now() + 1000 * (error.retry_after ?? 3);
    update(resource, { error, data: error.status === 404 ? undefined : resource.data });
  }
  resource.isReading = false;
}

// Integers of Redis have 64 bits, and numbers of JavaScript 53.
function exactIntegers(_, value, context) {
  return Number.isInteger(value) && !Number.isSafeInteger(value) && /^-?\d+$/.test(context?.source) ? BigInt(context.source) : value;
}

setInterval(readDue, 250);
// Another tab has signed in or out.
addEventListener("storage", (event) => event.key === SESSION && location.reload());
