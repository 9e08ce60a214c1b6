import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, request } from "node:http";
import { eventually, freePort, test } from "./harness.js";

test(
  "navigates by keyboard, remembers the theme and reports a lost connection",
  async ({ open }) => {
    const page = await open("#/no/such/page");
    await page.getByText("Page not found").waitFor();
    await page.keyboard.press("Tab");
    assert.equal(await page.locator(":focus").innerText(), "Skip to content");
    const topics = page.getByRole("navigation", { name: "Main" }).getByRole("link", { name: "Topics" });
    await topics.press("Enter");
    await page.getByRole("heading", { name: "Topics", level: 1 }).waitFor();
    assert.equal(await page.title(), "Topics · Leat");
    assert.equal(await topics.getAttribute("aria-current"), "page");

    await page.getByRole("radio", { name: "Dark theme" }).click();
    await page.reload();
    await page.getByRole("heading", { name: "Topics", level: 1 }).waitFor();
    assert.equal(await page.evaluate(() => getComputedStyle(document.documentElement).colorScheme), "dark");

    await page.route("**/v1/**", (route) => route.abort());
    await page.evaluate(async () => (await import("/ui/lib/api.js")).api.get("/v1/session").catch(() => {}));
    const banner = page.getByText("Connection to the broker lost");
    await banner.waitFor();
    await page.unroute("**/v1/**");
    await eventually(() => banner.isHidden());
  },
  { only: "open" },
);

test(
  "works below the path prefix of a proxy",
  async ({ cluster, open }) => {
    const outside = [];
    const proxy = createServer((incoming, outgoing) => {
      const { url, method, headers } = incoming;
      if (!url.startsWith("/leat/")) outside.push(url);
      const forwarded = request(cluster.url + url.replace("/leat", ""), { method, headers }, (response) => {
        response.pipe(outgoing.writeHead(response.statusCode, response.headers));
      });
      incoming.pipe(forwarded.on("error", () => outgoing.destroy()));
    });
    await once(proxy.listen(await freePort(), "127.0.0.1"), "listening");
    try {
      const page = await open("#/", { user: null });
      await page.getByLabel("User").waitFor();
      await page.goto(`http://127.0.0.1:${proxy.address().port}/leat/#/topics`);
      await page.getByLabel("User").fill("admin");
      await page.getByLabel("Password").fill(cluster.passwords.admin);
      await page.keyboard.press("Enter");
      await page.getByRole("heading", { name: "Topics", level: 1 }).waitFor();
      assert.match(page.url(), /\/leat\/ui\/#\/topics/);
      assert.deepEqual(outside, []);
      await page.close();
    } finally {
      proxy.close().closeAllConnections();
    }
  },
  { only: "secured" },
);
