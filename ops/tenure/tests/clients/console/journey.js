// The first ten minutes of a user, with nothing but the browser and a Redis client.

const assert = require("node:assert/strict");
const { button, connect, createCluster, follow, logIn, main, prompt, rest, signedIn, tenure, until } = require("./browser.js");

main(async () => {
  const page = await signedIn();
  const dialog = page.getByRole("dialog");
  const done = (operation) => page.getByText(new RegExp(`^${operation}.*: done$`)).waitFor();
  const copy = async (within, name) => {
    await button(within, `Copy ${name}`).click();
    await button(within, `Copy ${name}`).getByText("Copied").waitFor();
    return page.evaluate(() => navigator.clipboard.readText());
  };

  // Create a cluster, by keyboard.
  await button(page, "Create cluster").first().press("Enter");
  await dialog.waitFor();
  await page.keyboard.type("journey");
  await page.keyboard.press("Tab");
  await page.keyboard.type("64MiB");
  await page.keyboard.press("Tab");
  await page.keyboard.type("1GiB");
  await dialog.getByText("tenure cluster create journey --memory 64MiB --memory-max 1GiB --replicas 1 --tenant demo").waitFor();
  await page.keyboard.press("Enter");
  const url = await copy(dialog, "URL with password");
  await button(dialog, "Done").click();
  await done("Create cluster demo/journey");
  assert.equal(await copy(page, "URL"), url);
  assert.ok(!(await page.innerText("body")).includes(new URL(url).password), "the password is shown only once");

  // Write through the URL, and see the chart move.
  const redis = connect(url);
  await redis.set("greeting", "first");
  await follow(page, "Overview");
  const chart = page.locator(".chart", { hasText: "Requests per second" });
  const picture = () => chart.locator("canvas").evaluate((canvas) => canvas.toDataURL());
  const before = await picture();
  await until("the chart shows requests", async () => {
    await Promise.all(Array.from({ length: 20 }, () => redis.incr("visits")));
    return parseFloat(await chart.locator("dd").first().innerText()) > 0 && (await picture()) !== before;
  });

  // Find the key.
  await follow(page, "Data");
  await page.getByLabel("Pattern").fill("greet*");
  await button(page, "Search").click();
  await page.getByText("1 key", { exact: true }).waitFor();
  await button(page, "greeting string").click();
  await page.getByRole("group", { name: "Value" }).getByText("first").waitFor();
  assert.equal(await prompt(page, "INCRBY large 9007199254740993"), "(integer) 9007199254740993");
  assert.equal(await prompt(page, 'ECHO "a b\\xff"'), '"a b\\xff"');

  // The database stays when the page is left.
  await page.getByLabel("Database").selectOption("3");
  assert.equal(await prompt(page, "SET greeting third"), "OK");
  await follow(page, "Users");
  await page.goBack();
  assert.equal(await prompt(page, "GET greeting"), '"third"');

  // Change the memory. The command line that the dialog shows is a real one.
  await follow(page, "Settings");
  await button(page, "Change Memory").click();
  await dialog.getByLabel("Memory").fill("128MiB");
  await dialog.getByText("--memory 128MiB").waitFor();
  tenure([...(await copy(dialog, "command line")).split(" ").slice(1), "--dry-run"]);
  await button(dialog, "Save").click();
  await done("Update cluster");
  assert.deepEqual(await redis.config("GET", "maxmemory"), ["maxmemory", String(128 << 20)]);
  await page.getByText("1 shard of 128 MiB (128 MiB to 1 GiB)").waitFor();

  // Fail over.
  await follow(page, "Overview");
  const primary = async () => /data-\d+/.exec(await page.getByRole("row", { name: /zone.*Primary/ }).first().innerText())[0];
  const first = await primary();
  await button(page, "Fail over").click();
  await button(dialog, "Fail over").click();
  await done("Failover");
  await until("the page shows another primary", async () => (await primary()) !== first);
  assert.equal(await redis.get("greeting"), "first");

  // Restore to a whole second between two writes.
  await follow(page, "Back in time");
  await button(page, "Make a snapshot").click();
  await button(dialog, "Make a snapshot").click();
  await done("Create snapshots");
  const second = Math.ceil(Date.now() / 1000);
  await until("that second is over", () => Date.now() > 1000 * second + 100);
  await redis.set("greeting", "second");
  const slider = page.getByRole("slider");
  await until("the time line has that second", async () => Number(await slider.getAttribute("max")) > second);
  await slider.fill(String(second));
  await button(page, "Restore to this moment").click();
  await button(dialog, "Restore").click();
  const restored = connect(await copy(dialog, "URL with password"));
  await button(dialog, "Done").click();
  await done("Create cluster demo/journey-restored");
  assert.deepEqual([await restored.get("greeting"), await redis.get("greeting")], ["first", "second"]);

  // Deleting asks for the name.
  await follow(page, "Settings");
  await button(page, "Delete").click();
  assert.ok(await button(dialog, "Delete").isDisabled());
  await dialog.getByLabel("to confirm").fill("journey-restored");
  await button(dialog, "Delete").click();
  await done("Delete cluster");

  // Keys are found and used on any shard.
  await createCluster("demo", "sharded", { shards: 3, replicas: 0 });
  await follow(page, "sharded");
  await follow(page, "Data");
  await logIn(page);
  for (const key of ["a", "b", "c"]) assert.equal(await prompt(page, `SET ${key} 1`), "OK");
  await button(page, "Search").click();
  await page.getByText("3 keys", { exact: true }).waitFor();

  // And after a resharding.
  await follow(page, "Settings");
  await button(page, "Change Shards").click();
  await dialog.getByLabel("Shards").fill("2");
  await button(dialog, "Save").click();
  await done("Reshard");
  await page.getByText("2 shards of 64 MiB · 0 replicas · noeviction", { exact: true }).waitFor();
  await follow(page, "Data");
  await page.getByText("3 keys", { exact: true }).waitFor();
  assert.equal(await prompt(page, "GET a"), '"1"');

  // The cluster sleeps, and a command wakes it.
  await follow(page, "Settings");
  await button(page, "Change Sleep after").click();
  await dialog.getByLabel("Sleep after").fill("1s");
  await button(dialog, "Save").click();
  await page.getByText("The cluster is asleep").waitFor();
  await follow(page, "Overview");
  await page.getByRole("row", { name: /zone.*Asleep/ }).first().waitFor();
  await follow(page, "Data");
  assert.equal(await prompt(page, "GET b"), '"1"');

  // All of that is in the audit log, and no password is stored.
  const audited = (await rest("GET", "/audit-log")).items.map(({ method, path }) => `${method} ${path.split("/").at(-1)}`);
  for (const request of ["POST sign-in-links", "POST session", "POST clusters", "POST commands", "PATCH journey", "POST failover"]) assert.ok(audited.includes(request), request);
  const stored = await page.evaluate(() => JSON.stringify([localStorage, sessionStorage]));
  assert.ok(!stored.includes(new URL(url).password));
  assert.equal(await page.evaluate(() => document.cookie), "");

  // No request follows the end of the session, even if the answer takes longer than the interval of the page's reads.
  await page.route("**/console/session", async (route) => {
    const response = await route.fetch();
    setTimeout(() => route.fulfill({ response }), 3000);
  });
  await button(page, "Sign out").click();
  await page.getByLabel("API key").waitFor();
});
