import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { freePort } from "./harness/ports.js";
import { eventually, screenshot, test } from "./harness.js";

test("shows why a connector has failed, and resumes and pauses it", async ({ cluster, open }) => {
  let status = 401;
  const port = await freePort();
  const webhook = createServer((_, response) => response.writeHead(status).end()).listen(port, "127.0.0.1");
  await once(webhook, "listening");
  const names = ["public_alerts", "private_alerts"];
  try {
    for (const name of names) {
      await cluster.sql(
        `CREATE TABLE ${name} (n INT) WITH ('connector'='http', 'url'='http://127.0.0.1:${port}/t0ken');`,
      );
    }
    await cluster.sql("INSERT INTO public_alerts VALUES (1);");
    const page = await open("#/connectors");
    const row = page.getByRole("row").filter({ hasText: "public_alerts" });
    await row.getByText("Failed").waitFor();
    await page.getByRole("alert").filter({ hasText: "401" }).waitFor();
    assert.doesNotMatch(await page.content(), /t0ken/);
    await screenshot(page, "connectors");

    status = 400;
    await row.getByRole("button", { name: "Resume" }).click();
    await row.getByRole("link", { name: "1", exact: true }).waitFor();
    await row.getByRole("button", { name: "Pause" }).click();
    await row.getByText("Paused").waitFor();
    for (const node of [1, 2, 3]) {
      await eventually(async () => {
        const { connectors } = await cluster.api("GET", "/v1/connectors", undefined, { node });
        return connectors.map((it) => it.state).join() === "running,paused";
      });
    }
    if (cluster.secured) await checkReader(cluster, await open("#/connectors", { user: "reader" }));
  } finally {
    webhook.close().closeAllConnections();
    for (const name of names) await cluster.sql(`DROP TABLE IF EXISTS ${name};`);
  }
});

test("shows the lag of mirrored topics, and why one has stopped", async ({ open }) => {
  const topics = [
    { name: "orders", state: "following", lag: 42, stop_reasons: {} },
    { name: "refunds", state: "stopped", lag: null, stop_reasons: { 0: "<b>truncated</b>", 1: "<b>truncated</b>" } },
  ];
  const mirrors = [{ name: "old", source: "kafka:9092", topics, errors: [], warnings: [] }];
  const page = await open("#/connectors");
  await page.route("**/v1/mirrors", (route) => route.fulfill({ json: { mirrors } }));
  await page.route("**/v1/connectors", (route) =>
    route.fulfill({ json: { connectors: [], timestamp: 0, has_mirrors: true } }),
  );
  await page.reload();
  const row = (name) => page.getByRole("row").filter({ hasText: name });
  await row("orders").getByText("42", { exact: true }).waitFor();
  await row("refunds").getByText("Stopped").waitFor();
  assert.equal(await page.getByRole("alert").filter({ hasText: "refunds: <b>truncated</b>" }).count(), 1);
});

async function checkReader(cluster, page) {
  await page.getByRole("link", { name: "public_alerts" }).waitFor();
  assert.equal(await page.getByText("private_alerts").count(), 0);
  assert.equal(await page.getByRole("button", { name: "Resume" }).count(), 0);
  const resume = async (name) =>
    (await cluster.fetch("POST", `/v1/connectors/${name}/resume`, {}, { user: "reader" })).status;
  assert.deepEqual([await resume("public_alerts"), await resume("private_alerts")], [403, 404]);
  assert.deepEqual(
    (await cluster.sql("SHOW CONNECTORS;", { user: "reader" })).map(([name]) => name),
    ["public_alerts"],
  );
}
