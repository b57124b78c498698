// Shared by the scripts of the console: the REST API, Redis clients, and a Chromium whose errors fail the script.
// Arguments of a script: URL of the API, and file of its CA. Variables: TENURE_TOKEN, TENURE_PROGRAM and TENURE_CHROMIUM.

const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const fs = require("node:fs");
const Redis = require("ioredis");
const { chromium } = require("playwright-core");

const [api, caFile] = process.argv.slice(2);
const origin = api.replace("https:", "http:");
const PASSWORD = "correct-horse-battery";
const TIMEOUT_MILLIS = 120_000;

const errors = [];
let browser;

// Runs the steps of a script, and ends the process.
async function main(steps) {
  const args = ["--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update"];
  browser = await chromium.launch({ executablePath: process.env.TENURE_CHROMIUM, args });
  try {
    await steps();
    assert.deepEqual(errors, [], "the browser has logged errors");
  } catch (error) {
    console.error(error, errors);
    for (const page of browser.contexts().flatMap((context) => context.pages())) console.error(page.url(), await page.innerText("body"));
    process.exitCode = 1;
  }
  await browser.close();
  process.exit();
}

// Returns a page with cookies of its own. Chromium logs every response with an error, so a test that causes one sets `page.expected`.
async function newPage(options) {
  const context = await browser.newContext({ viewport: { width: 1440, height: 900 }, permissions: ["clipboard-read", "clipboard-write"], ...options });
  context.setDefaultTimeout(TIMEOUT_MILLIS);
  const page = await context.newPage();
  page.on("console", (message) => ["error", "warning"].includes(message.type()) && !page.expected?.test(message.text()) && errors.push(`${message.text()} ${message.location().url}`));
  page.on("pageerror", (error) => errors.push(error.stack));
  page.on("dialog", (dialog) => errors.push(`a script has opened a dialog: ${dialog.message()}`));
  page.on("request", (request) => /^(data:|https?:\/\/127\.0\.0\.1:)/.test(request.url()) || errors.push(`request to ${request.url()}`));
  return page;
}

// Runs `tenure`, and returns its output.
function tenure(args, token = process.env.TENURE_TOKEN) {
  const env = { ...process.env, TENURE_API: api, TENURE_CA: caFile, TENURE_TOKEN: token };
  return execFileSync(process.env.TENURE_PROGRAM, args, { env, encoding: "utf8", stdio: "pipe" }).trim();
}

// Returns a page that the link of `tenure console` has signed in.
async function signedIn(token, options) {
  const page = await newPage(options);
  await page.goto(tenure(["console"], token));
  await page.getByRole("button", { name: "Sign out" }).waitFor();
  return page;
}

// Sends a request as the operator, and waits for the operation that it starts.
async function rest(method, path, body) {
  const headers = { authorization: `Bearer ${process.env.TENURE_TOKEN}`, "content-type": "application/json", connection: "close" };
  const response = await fetch(`${origin}/v1${path}`, { method, headers, body: JSON.stringify(body) });
  const answer = await response.json();
  assert.ok(response.ok, answer.detail);
  const operation = method !== "GET" && (answer.steps ? answer : answer.operation);
  if (operation) assert.equal((await rest("GET", `/operations/${operation.id}?wait=60s`)).state, "SUCCEEDED");
  return answer;
}

// Creates a cluster, and returns its URL with the password.
async function createCluster(tenant, name, settings) {
  const { cluster } = await rest("POST", `/tenants/${tenant}/clusters`, { name, password: PASSWORD, memory_bytes: 64 << 20, ...settings });
  return cluster.url.replace("://", `://default:${PASSWORD}@`);
}

const connect = (url) => new Redis(url, { tls: { ca: fs.readFileSync(caFile) }, maxRetriesPerRequest: null }).on("error", () => {});

// Waits until a function returns something.
async function until(what, check) {
  for (const deadline = Date.now() + TIMEOUT_MILLIS; ; await new Promise((resolve) => setTimeout(resolve, 100))) {
    const found = await check();
    if (found) return found;
    assert.ok(Date.now() < deadline, `never happened: ${what}`);
  }
}

const button = (within, name) => within.getByRole("button", { name, exact: true });
const follow = (page, name) => page.getByRole("link", { name, exact: true }).click();

// Waits until the page has all its data.
async function settled(page) {
  await page.locator("h1").waitFor();
  const isSettled = () => new Promise((resolve) => setTimeout(() => resolve(!document.querySelector('[aria-busy="true"]')), 20));
  await until("the page has loaded", () => page.evaluate(isSettled));
}

async function logIn(page, password = PASSWORD) {
  await page.getByLabel("Password").fill(password);
  await button(page, "Log in").click();
}

// Runs a command at the prompt, and returns its reply.
async function prompt(page, line) {
  await page.getByLabel("Command", { exact: true }).fill(line);
  await page.keyboard.press("Enter");
  return page.locator(".exchanges pre:last-child", { hasText: line }).locator("span", { hasNotText: /^…$/ }).innerText();
}

module.exports = { api, button, connect, createCluster, follow, logIn, main, newPage, origin, prompt, rest, settled, signedIn, tenure, until };
