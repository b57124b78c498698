// Entry point: signs in, finds the page of the address, and draws it within the frame.

import { render } from "./vendor/lit-html.js";
import { act, dialog, toasts } from "./action.js";
import { hasSession, path, send, signIn, signOut, silence, tracking, watch } from "./api.js";
import { clock } from "./format.js";
import { activityPage } from "./pages/activity.js";
import { clusterPage } from "./pages/cluster.js";
import { clustersPage } from "./pages/clusters.js";
import { platformPage } from "./pages/platform.js";
import { signInPage } from "./pages/sign-in.js";
import { tenantPage, tenantsPage } from "./pages/tenants.js";
import { arrive, drawWith, local, navigate, redraw, state } from "./state.js";
import { attempt, empty, failure, heading, html, loaded, notice, nothing } from "./ui.js";

// Pages by their paths below `/console`. A page gets the named groups.
const PAGES = [
  [/^\/?$/, homePage],
  [/^\/platform$/, forOperators(platformPage)],
  [/^\/tenants$/, forOperators(tenantsPage)],
  [/^\/tenants\/(?<tenant>[a-z0-9-]+)$/, tenantPage],
  [/^\/tenants\/(?<tenant>[a-z0-9-]+)\/clusters$/, clustersPage],
  [/^\/tenants\/(?<tenant>[a-z0-9-]+)\/clusters\/(?<name>[a-z0-9-]+)(\/(?<tab>[a-z]+))?$/, clusterPage],
  [/^(\/tenants\/(?<tenant>[a-z0-9-]+))?\/activity(\/(?<tab>events|audit))?$/, activityPage],
  [/^/, () => html`${heading("Not found")}${empty("There is no such page", "Check the address, or choose a page in the menu.")}`],
];

const starting = {};
let drawnVisit = 0;

const start = () => attempt(starting, async () => {
  const link = new URLSearchParams(location.hash.slice(1)).get("sign-in");
  const whoAmI = async () => (await send("GET", "/v1/whoami")).key;
  if (link) history.replaceState(null, "", location.pathname);
  if (hasSession()) state.key = await whoAmI().catch((error) => (link && error.status === 401 ? undefined : Promise.reject(error)));
  if (!link) return;
  if (state.key) return confirmLink(link);
  await signIn(link);
  state.key = await whoAmI();
});

// Any site can open a link, and so would have the user work in a stranger's tenant.
function confirmLink(link) {
  act({
    title: "Sign in with this link?",
    text: `You are signed in with the key ${state.key.name} of ${state.key.tenant ?? "the platform"}. Replace it only if you know where the link comes from.`,
    label: "Sign in",
    command: () => ["console"],
    submit: () => signIn(link).then(() => location.assign("/console/")),
  });
}

function draw() {
  document.documentElement.dataset.theme = isDark() ? "dark" : "light";
  if (!state.key) return render(starting.isBusy ? nothing : signInPage(starting, start), document.body);
  const address = location.pathname.slice("/console".length);
  const [pattern, page] = PAGES.find(([pattern]) => pattern.test(address));
  const names = pattern.exec(address).groups ?? {};
  const isNew = drawnVisit !== state.visit;
  drawnVisit = state.visit;
  render(frame(names.tenant), document.body);
  const main = document.querySelector("main");
  if (isNew) render(nothing, main);
  const content = page(names);
  const { error, readAt } = silence();
  main.classList.toggle("stale", Boolean(readAt));
  render(html`${error ? notice("bad", error.message + (readAt ? ` You see the state of ${clock(readAt)}.` : "")) : nothing}${content}`, main);
  document.title = [...[".tabs [aria-current]", "h1"].map((part) => main.querySelector(part)?.textContent), "Tenure"].filter(Boolean).join(" · ");
  const hasLostFocus = document.activeElement === document.body;
  if ((isNew || hasLostFocus) && !document.querySelector("dialog")) main.focus({ preventScroll: !isNew });
}

// Returns the tenants that the key may see.
function watchTenants() {
  return state.key.tenant ? { data: { items: [{ name: state.key.tenant }] } } : watch("/v1/tenants?page_size=100", 30_000);
}

// Returns the tenant of the last page that had one, or else the first.
function lastTenant(tenants) {
  return (tenants.find(({ name }) => name === localStorage.getItem("tenure-tenant")) ?? tenants[0])?.name;
}

function forOperators(page) {
  return () => (state.key.tenant ? html`${heading("Not for tenants")}${empty("This needs a key of the platform", "Choose a page in the menu.")}` : page());
}

function homePage() {
  return loaded(watchTenants(), ({ items }) => {
    navigate(items.length ? path`/console/tenants/${lastTenant(items)}/clusters` : "/console/tenants", { replace: true });
  });
}

function frame(named) {
  const tenants = watchTenants().data?.items ?? [];
  const tenant = state.key.tenant ?? named ?? lastTenant(tenants);
  if (named) localStorage.setItem("tenure-tenant", named);
  const base = path`/console/tenants/${tenant}`;
  const choose = ({ target }) => navigate(path`/console/tenants/${target.value}/clusters`);
  const option = (name) => html`<option .selected=${name === tenant}>${name}</option>`;
  const names = [...new Set([...tenants.map(({ name }) => name), tenant])];
  const leaving = local("sign-out");
  return html`<button type="button" class="skip" @click=${() => document.querySelector("main").focus()}>Skip to the content</button>
    <header class="side">
      <a class="brand" href="/console/"><img src="/console/icon.svg" alt="" width="26" height="26">Tenure</a>
      <nav aria-label="Main">
        ${tenant ? html`
          ${state.key.tenant ? html`<span class="group">Tenant ${tenant}</span>` : html`<label class="group">Tenant <select @change=${choose}>${names.map(option)}</select></label>`}
          ${link(`${base}/clusters`, "Clusters", true)} ${link(`${base}/activity`, "Activity", true)} ${link(base, "Usage and keys")}` : nothing}
        ${state.key.tenant ? nothing : html`<span class="group">Platform</span>
          ${link("/console/platform", "Map")} ${link("/console/tenants", "Tenants")} ${link("/console/activity", "All activity", true)}`}
      </nav>
      <div class="account">
        <small>${state.key.name} · ${state.key.role}</small>
        <button type="button" class="quiet" @click=${switchTheme}>${isDark() ? "Light" : "Dark"}</button>
        <button type="button" class="quiet" @click=${() => attempt(leaving, signOut)}>Sign out</button>
        ${failure(leaving.error)}
      </div>
    </header>
    <main tabindex="-1"></main>
    ${dialog()} ${toasts()}`;
}

function link(href, label, hasChildren) {
  const isCurrent = location.pathname === href || (hasChildren && location.pathname.startsWith(`${href}/`));
  return html`<a href=${href} aria-current=${isCurrent ? "page" : nothing}>${label}</a>`;
}

const darkSystem = matchMedia("(prefers-color-scheme: dark)");
const isDark = () => (localStorage.getItem("tenure-theme") ?? (darkSystem.matches ? "dark" : "light")) === "dark";

function switchTheme() {
  localStorage.setItem("tenure-theme", isDark() ? "light" : "dark");
  redraw();
}

addEventListener("click", (event) => {
  const href = event.target.closest("a")?.getAttribute("href");
  if (!href?.startsWith("/console/") || event.ctrlKey || event.metaKey || event.shiftKey) return;
  event.preventDefault();
  navigate(href);
});
addEventListener("popstate", arrive);
// A link that is pasted into an open tab doesn't load the page by itself.
addEventListener("hashchange", () => location.hash && location.reload());
darkSystem.addEventListener("change", redraw);
drawWith(() => tracking(draw));
start();
