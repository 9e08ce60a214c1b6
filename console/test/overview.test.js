import assert from "node:assert/strict";
import { eventually, screenshot, test, testWithBrokerDown } from "./harness.js";

test("shows the brokers, and the groups with the largest lag", async ({ cluster, open }) => {
  await cluster.cli(["topic", "create", "overview-orders"]);
  await cluster.cli(["produce", "overview-orders"], { input: "record\n".repeat(54_321) });
  await cluster.cli(["group", "reset", "overview-idle", "--topic", "overview-orders", "--to", "earliest", "--execute"]);
  const page = await open("#/");
  await page.getByText("3 of 3", { exact: true }).waitFor();
  const brokers = page.getByRole("table", { name: "Brokers" });
  await eventually(async () => (await brokers.getByRole("meter").count()) === 3);
  await brokers.getByText("Controller").waitFor();
  await page.getByRole("row", { name: /overview-idle 54,321/ }).waitFor();
  assert.equal(await page.getByRole("heading", { name: "Get started" }).count(), 0);
  await screenshot(page, "overview");
  await page.getByRole("link", { name: "overview-idle" }).click();
  await page.getByRole("heading", { name: "overview-idle", level: 1 }).waitFor();
  await cluster.api("DELETE", "/v1/groups/overview-idle");
});

test(
  "guides the user of an empty cluster, and draws a sum that lacks a broker apart",
  async ({ cluster, open }) => {
    const description = await cluster.api("GET", "/v1/cluster");
    const rates = { bytes_in: 2048, records_in: 20, bytes_out: 0, records_out: 0 };
    const samples = [
      { timestamp: 10_000, total: rates, partial: null, missing_brokers: [] },
      { timestamp: 20_000, total: null, partial: rates, missing_brokers: [2] },
    ];
    const page = await open("#/groups");
    const empty = { ...description, problems: [], counts: { ...description.counts, topics: 0 } };
    await page.route("**/v1/cluster", (route) => route.fulfill({ json: empty }));
    await page.route("**/v1/cluster/history", (route) => route.fulfill({ json: { interval_ms: 10_000, samples } }));
    await page.getByRole("link", { name: "Overview" }).click();
    await page.getByRole("heading", { name: "Get started" }).waitFor();
    await page.getByText("Healthy", { exact: true }).waitFor();
    await page.getByText("≥ 2 KiB/s").waitFor();
    await page.getByText("Some samples of broker 2 are missing").waitFor();
    await screenshot(page, "overview-empty");
  },
  { only: "open" },
);

test(
  "explains what a user without permission on the cluster cannot see",
  async ({ cluster, open }) => {
    const page = await open("#/", { user: "reader" });
    await page.getByText("need the Describe permission on the cluster").waitFor();
    await page.getByRole("heading", { name: "Lag" }).waitFor();
    await screenshot(page, "overview-reader");
    for (const path of ["/v1/cluster", "/v1/cluster/history"]) {
      assert.equal((await cluster.fetch("GET", path, undefined, { user: "reader" })).status, 403);
    }
  },
  { only: "secured" },
);

testWithBrokerDown(
  "names the broker that is down and the partitions that it affects",
  async ({ open }) => {
    const page = await open("#/");
    const problems = page.getByRole("list", { name: "Problems" });
    await problems.getByText("Broker 3 is down", { exact: true }).waitFor();
    await problems.getByText("under-replicated").waitFor();
    await page
      .getByRole("table", { name: "Brokers" })
      .getByRole("row", { name: /^3 Down/ })
      .waitFor();
    await screenshot(page, "overview-down");
  },
  { prepare: ({ cluster }) => cluster.cli(["topic", "create", "overview-down", "--replication-factor", "3"]) },
);
