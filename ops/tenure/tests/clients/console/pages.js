// Every page, light and dark, wide and narrow: axe-core finds no serious fault, and nothing is wider than the screen.
// With TENURE_SCREENSHOTS, that folder gets a picture of each.

const assert = require("node:assert/strict");
const axe = require("axe-core");
const { button, connect, createCluster, follow, logIn, main, newPage, origin, prompt, rest, settled, signedIn } = require("./browser.js");

const SHOP = "/tenants/demo/clusters/shop";
const SCREENS = { wide: { width: 1440, height: 900 }, narrow: { width: 375, height: 740 } };

const faults = [];

main(async () => {
  const first = await newPage();
  await first.goto(origin);
  await check(first, "sign-in");
  await first.context().close();

  const page = await signedIn();
  await check(page, "no-clusters");
  const redis = connect(await createCluster("demo", "shop"));
  await redis.hset("user:1", { name: "Ada", city: "London" });
  await redis.eval("local sum = 0 for i = 1, 3e6 do sum = sum + i end", 0);
  setInterval(() => redis.pipeline().hgetall("user:1").get("none").incr("visits").exec(), 20);
  await rest("PUT", `${SHOP}/plugins/throttle`, { version: (await rest("GET", "/tenants/demo/plugins?built_in=true&name=throttle")).items[0].version });
  await rest("POST", `${SHOP}/snapshots`);
  await rest("POST", "/tenants/demo/api-keys", { name: "ci", role: "viewer" });

  const steps = {
    async Clusters() {
      await page.getByRole("link", { name: "shop" }).waitFor();
      await button(page, "Create cluster").click();
      await check(page, "dialog");
      await page.keyboard.press("Escape");
    },
    shop() {},
    Connect: () => button(page, "Python").click(),
    async Data() {
      await check(page, "log-in");
      await logIn(page);
      await button(page, "user:1 hash").click();
      await prompt(page, "HGETALL user:1");
    },
    async "Slow and hot"() {
      await button(page, "Track for 5 seconds").click();
      await page.getByRole("group", { name: "Hot keys" }).waitFor();
    },
  };
  const plain = ["Back in time", "Users", "Plugins", "Settings", "Activity", "Events", "Audit log", "Usage and keys", "Map", "Tenants"];
  for (const name of [...Object.keys(steps), ...plain]) {
    await follow(page, name);
    await steps[name]?.();
    await check(page, name.toLowerCase().replaceAll(" ", "-"));
  }

  page.expected = /ERR_FAILED/;
  await page.route("**/v1/**", (route) => route.abort());
  await follow(page, "Clusters");
  await page.getByText("The control plane does not answer").waitFor();
  await check(page, "failed");
  assert.deepEqual(faults, []);
});

async function check(page, name) {
  await settled(page);
  if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(axe.source);
  for (const [screen, size] of Object.entries(SCREENS)) {
    await page.setViewportSize(size);
    for (const colorScheme of ["light", "dark"]) {
      const variant = `${name}-${screen}-${colorScheme}`;
      await page.emulateMedia({ colorScheme, reducedMotion: "reduce" });
      await page.locator(`html[data-theme=${colorScheme}]`).waitFor();
      const { violations } = await page.evaluate(() => window.axe.run({ resultTypes: ["violations"], preload: false }));
      const serious = violations.filter(({ impact }) => ["serious", "critical"].includes(impact));
      faults.push(...serious.map(({ id, nodes: [node] }) => `${variant}: ${id}: ${node.html.slice(0, 120)} ${node.failureSummary}`));
      if ((await page.evaluate(() => document.documentElement.scrollWidth)) > size.width) faults.push(`${variant}: wider than the screen`);
      if (process.env.TENURE_SCREENSHOTS) await page.screenshot({ path: `${process.env.TENURE_SCREENSHOTS}/${variant}.png`, fullPage: true });
    }
  }
  await page.setViewportSize(SCREENS.wide);
}
