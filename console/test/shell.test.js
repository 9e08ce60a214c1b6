import assert from "node:assert/strict";
import { eventually, test } from "./harness.js";

test("navigates by keyboard, remembers the theme and reports a lost connection", async ({ open }) => {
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
});
