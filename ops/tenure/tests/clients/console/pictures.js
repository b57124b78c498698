// Makes the pictures of `start/console.md` in TENURE_SCREENSHOTS, from a new `tenure dev` of a release build. Takes four minutes.
// The load comes from redis-benchmark. One failover is planned, and at the end a data node is killed.

const { spawn } = require("node:child_process");
const fs = require("node:fs");
const path = require("node:path");
const { setTimeout: sleep } = require("node:timers/promises");
const { button, connect, createCluster, follow, logIn, main, prompt, rest, settled, signedIn } = require("./browser.js");

const SHOP = "/tenants/demo/clusters/shop";
const caFile = process.argv[3];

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
  await createCluster("demo", "sessions");
  await createCluster("demo", "jobs", { replicas: 2 });
  await createCluster("demo", "catalog", { shards: 2 });
  const redis = connect(url);
  await redis.hset("user:1042", { name: "Ada Lovelace", email: "ada@example.com", plan: "pro", visits: 317 });
  await redis.zadd("user:1042:scores", 920, "chess", 1310, "go").then(() => redis.rpush("user:1042:cart", "tea", "kettle"));
  await redis.sadd("user:1042:tags", "beta").then(() => redis.xadd("user:1042:events", "*", "type", "login"));
  await redis.set("user:1042:session", "9f2c", "EX", 3600);
  load(url, 4, 8, "GET", "product:__rand_int__");
  load(url, 4, 2, "SET", "product:__rand_int__", "x".repeat(20));
  for (const change of ["snapshots", "shards/0001/failover", "snapshots"]) await sleep(50_000).then(() => rest("POST", `${SHOP}/${change}`));

  const page = await signedIn(undefined, { viewport: { width: 1360, height: 800 } });
  async function picture(name, colorScheme, height) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width: 1360, height });
    await page.mouse.move(0, 0);
    await settled(page);
    await page.waitForTimeout(500);
    await page.screenshot({ path: `${process.env.TENURE_SCREENSHOTS}/${name}.png` });
  }
  await follow(page, "shop");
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
