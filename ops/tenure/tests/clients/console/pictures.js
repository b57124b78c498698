// Makes the pictures of the console and of the dashboards, in the current folder, which is the book. `cargo xtask pictures` runs it.
// Further arguments: URL of Prometheus, and the program that draws dashboards.
// One failover is planned during five minutes of load. For the map, a data node is killed at the end.

const { execFileSync, spawn } = require("node:child_process");
const fs = require("node:fs");
const path = require("node:path");
const { setTimeout: sleep } = require("node:timers/promises");
const { button, connect, createCluster, follow, logIn, main, prompt, rest, settled, signedIn, tenure } = require("./browser.js");

const SHOP = "/tenants/demo/clusters/shop";
const [caFile, prometheus, draw] = process.argv.slice(3);

// Sends requests at a fixed rate, as a small application does.
function trickle(url, perSecond, request) {
  const redis = connect(url);
  const send = () => redis.call(...request(Math.floor(Math.random() * 10_000))).catch(() => {});
  setInterval(() => Array.from({ length: perSecond / 10 }, send), 100);
}

// Sends requests as fast as they are answered.
function load(url, clients, pipeline, ...command) {
  const { port, password } = new URL(url);
  const options = ["-p", port, "-a", password, "--tls", "--cacert", caFile, "-c", clients, "-P", pipeline, "-r", 100_000, "-n", 2e9];
  // redis-benchmark ends when its connection does.
  const start = () => {
    const child = spawn("redis-benchmark", [...options, ...command].map(String), { stdio: "ignore" });
    const stop = () => child.kill();
    process.once("exit", stop);
    child.on("exit", () => process.off("exit", stop) && setTimeout(start, 100));
  };
  start();
}

main(async () => {
  const url = await createCluster("demo", "shop", { memory_bytes: 256 << 20, eviction_policy: "allkeys-lru" });
  const sessions = await createCluster("demo", "sessions");
  await createCluster("demo", "jobs", { replicas: 2 });
  for (const plugin of ["bloom", "lock", "throttle"]) tenure(["plugin", "attach", "sessions", plugin, "--tenant", "demo", "--wait"]);
  trickle(sessions, 500, (number) => ["CL.THROTTLE", `visitor:${number}`, 15, 30, 60]);
  trickle(sessions, 300, (number) => ["BF.EXISTS", "seen", number]);
  trickle(sessions, 100, (number) => ["LOCK.INFO", `order:${number}`]);
  for (const [name, cluster, perSecond] of [["search", "results", 600], ["billing", "invoices", 300], ["games", "scores", 100]]) {
    await rest("POST", "/tenants", { name });
    trickle(await createCluster(name, cluster), perSecond, (number) => (number % 5 ? ["GET", number + 1] : ["SET", number, "x", "EX", 60]));
  }
  await createCluster("demo", "catalog", { shards: 2 });
  const redis = connect(url);
  await redis.hset("user:1042", { name: "Ada Lovelace", email: "ada@example.com", plan: "pro", visits: 317 });
  await redis.zadd("user:1042:scores", 920, "chess", 1310, "go").then(() => redis.rpush("user:1042:cart", "tea", "kettle"));
  await redis.sadd("user:1042:tags", "beta").then(() => redis.xadd("user:1042:events", "*", "type", "login"));
  await redis.set("user:1042:session", "9f2c", "EX", 3600);
  // With few connections, throughput would depend on how many of them happen to reach the node of the primary.
  load(url, 24, 4, "GET", "product:__rand_int__");
  load(url, 12, 2, "SET", "product:__rand_int__", "x".repeat(20));
  for (const change of ["snapshots", "shards/0001/failover", "snapshots"]) await sleep(110_000).then(() => rest("POST", `${SHOP}/${change}`));

  // Before the browser takes its share of the processors.
  const shop = ["--tenant", "demo", "--cluster", "shop"];
  for (const [name, variables] of Object.entries({ platform: [], cluster: shop, log: [], node: [], plugins: [] })) {
    const flags = ["--prometheus", prometheus, "--minutes", "5", "--__rate_interval", "20s", ...variables];
    execFileSync(draw, [...flags, "--dashboard", `tenure-${name}`, "--out", `operate/monitoring/tenure-${name}.svg`]);
  }

  const page = await signedIn(undefined, { viewport: { width: 1360, height: 800 } });
  async function picture(name, colorScheme, height) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width: 1360, height });
    await page.mouse.move(0, 0);
    await settled(page);
    await page.waitForTimeout(500);
    await page.screenshot({ path: `start/console/${name}.png` });
  }
  await page.goto(new URL(`/console${SHOP}`, page.url()).href);
  await picture("overview", "dark", 815);
  await follow(page, "Back in time");
  await page.getByRole("slider").fill(String(Math.floor(Date.now() / 1000) - 70));
  await picture("restore", "light", 620);
  await follow(page, "Data");
  await logIn(page);
  await page.getByLabel("Pattern").fill("user:*");
  await button(page, "Search").click();
  await settled(page);
  await button(page, "user:1042 hash").click();
  await prompt(page, "HINCRBY user:1042 visits 1");
  await picture("data", "light", 760);

  const { processes } = JSON.parse(fs.readFileSync(path.join(path.dirname(caFile), "dev.json")));
  process.kill(processes.find(({ name }) => name === "data-3").pid, "SIGKILL");
  await follow(page, "Map");
  await page.getByText("Lost", { exact: true }).waitFor();
  await sleep(4000);
  await picture("map", "light", 900);
});
