// Roles, other tenants, other sites, and text that wants to be HTML.

const assert = require("node:assert/strict");
const http = require("node:http");
const { api, button, connect, createCluster, follow, logIn, main, newPage, origin, prompt, rest, settled, signedIn, tenure } = require("./browser.js");

const IMAGE = "<img src=x onerror=alert(1)>";
const SHOP = "/tenants/demo/clusters/shop";

// Sends a request with the session of a page, as a script of its user could. Returns the status.
const statusOf = (page, method, path) => page.evaluate(
  async ([method, path]) => (await fetch(`/v1${path}`, { method, headers: { "x-tenure-session": localStorage.getItem("tenure-session") } })).status,
  [method, path],
);
const tokenOf = async (tenant, role) => (await rest("POST", `/tenants/${tenant}/api-keys`, { name: role, role })).token;

main(async () => {
  const redis = connect(await createCluster("demo", "shop"));
  await rest("POST", "/tenants", { name: "other" });
  await hostileText(redis);
  await viewer();
  await otherTenant();
  await otherSite();
});

async function hostileText(redis) {
  await redis.config("SET", "slowlog-log-slower-than", "0");
  await redis.hset(IMAGE, IMAGE, `</code><script>alert(2)</script>\u202e`);
  await redis.set(Buffer.from([0xff, 0x3c]), IMAGE);
  await redis.config("SET", "slowlog-log-slower-than", "10000");
  await rest("POST", `${SHOP}/users`, { name: "<img/src=x/onerror=alert(3)>", rules: "~<b>* +get" });
  await rest("PATCH", SHOP, { tags: { note: IMAGE } });
  const page = await signedIn(await tokenOf("demo", "admin"));
  const shows = async (text) => {
    await page.getByText(text).first().waitFor();
    assert.equal(await page.locator("main :is(img, script)").count(), 0);
  };
  await follow(page, "shop");
  await follow(page, "Data");
  page.expected = /status of (400|422)/;
  await logIn(page, "a wrong password");
  await shows("WRONGPASS");
  await logIn(page);
  await button(page, `${IMAGE} hash`).click();
  await shows("</code><script>alert(2)</script>\\xe2\\x80\\xae");
  await button(page, "\\xff< string").click();
  await page.getByRole("group", { name: "Value" }).getByText(IMAGE).waitFor();
  assert.equal(await prompt(page, `ECHO "${IMAGE}"`), `"${IMAGE}"`);
  assert.match(await prompt(page, "BLPOP jobs 0"), /BLPOP can wait/);
  assert.match(await prompt(page, `EVAL "return string.rep('x', 2e6)" 0`), /more than 1 MiB/);
  await shows(IMAGE);
  for (const [tab, text] of [["Slow and hot", IMAGE], ["Users", "<img/src=x/onerror=alert(3)>"], ["Settings", IMAGE]]) {
    await follow(page, tab);
    await shows(text);
  }
  // Even a bug of ours could not turn text into elements.
  page.expected = /TrustedHTML/;
  await assert.rejects(page.evaluate((text) => (document.body.innerHTML = text), IMAGE), /TrustedHTML/);
  await page.context().close();
}

// Signs in by API key, and with TLS.
async function viewer() {
  const page = await newPage({ ignoreHTTPSErrors: true });
  await page.goto(api);
  await page.getByLabel("API key").fill(await tokenOf("demo", "viewer"));
  await button(page, "Sign in").click();
  await follow(page, "shop");
  const harmless = ["5 minutes", "1 hour", "24 hours", "7 days", "30 days", "Copy", "redis-cli", "Python", "Node.js", "Go", "Java"];
  for (const name of ["Overview", "Connect", "Data", "Slow and hot", "Back in time", "Users", "Plugins", "Settings", "Activity", "Usage and keys", "Clusters"]) {
    await follow(page, name);
    await settled(page);
    const enabled = await page.locator("main button:enabled").allInnerTexts();
    assert.deepEqual(enabled.filter((label) => !harmless.includes(label)), [], name);
  }
  page.expected = /status of 403/;
  for (const [method, path] of [["DELETE", SHOP], ["PATCH", SHOP], ["POST", `${SHOP}/commands`], ["POST", `${SHOP}/shards/0001/failover`]]) {
    assert.equal(await statusOf(page, method, path), 403);
  }
  await page.context().close();
}

async function otherTenant() {
  const page = await signedIn(await tokenOf("other", "owner"));
  for (const name of ["Clusters", "Activity", "Events", "Audit log", "Usage and keys"]) {
    await follow(page, name);
    await settled(page);
    assert.doesNotMatch(await page.innerText("body"), /demo|shop|Platform/, name);
  }
  page.expected = /status of 40[34]/;
  for (const path of ["/tenants/demo", "/tenants/demo/clusters", SHOP, `${SHOP}/data`, "/tenants/demo/activity/events"]) {
    await page.goto(`${origin}/console${path}`);
    await page.getByText('There is no tenant "demo"').waitFor();
  }
  assert.equal(await statusOf(page, "GET", "/admin/nodes"), 403);
  assert.equal(await statusOf(page, "GET", `${SHOP}/metrics`), 404);
  await page.context().close();
}

// A page on another port of the same host is the worst case: it gets the cookie, and the browser adds that to its requests.
async function otherSite() {
  const page = await signedIn();
  await page.goto(tenure(["console"], await tokenOf("other", "admin")));
  await button(page.getByRole("dialog", { name: "Sign in with this link?" }), "Cancel").click();
  await page.getByText("operator · owner").waitFor();
  let stolen;
  const site = http.createServer((request, response) => {
    stolen = request.headers.cookie;
    response.setHeader("content-type", "text/html").end(`<iframe src="${origin}/console/"></iframe>`);
  });
  await new Promise((resolve) => site.listen(0, "127.0.0.1", resolve));
  page.expected = /./;
  await page.goto(`http://127.0.0.1:${site.address().port}/`);
  assert.notEqual(await page.frames()[1].title(), "Tenure");
  const target = `${origin}/v1${SHOP}/snapshots`;
  await page.evaluate((target) => fetch(target, { method: "POST", mode: "no-cors", credentials: "include" }).catch(() => {}), target);
  assert.equal((await fetch(target, { method: "POST", headers: { cookie: stolen } })).status, 401);
  assert.ok((await rest("GET", "/audit-log")).items.every(({ path }) => !path.endsWith("/snapshots")));
}
