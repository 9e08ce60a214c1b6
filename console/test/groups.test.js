import assert from "node:assert/strict";
import { eventually, screenshot, test, testWithBrokerDown } from "./harness.js";

/** Creates a topic with 100 records in partition 0, and commits `offset` there for each group. */
async function seed(cluster, topic, groups, offset) {
  await cluster.cli(["topic", "create", topic, "--partitions", "2"]);
  await cluster.cli(["produce", topic, "--partition", "0"], { input: "record\n".repeat(100) });
  const reset = ["--topic", topic, "--to", `${offset}`, "--execute"];
  await Promise.all(groups.map((group) => cluster.cli(["group", "reset", group, ...reset])));
}

/** Waits until the rows of a table have these cells. */
function expectRows(page, name, expected) {
  const rows = page.getByRole("table", { name }).locator("tbody tr");
  const cells = (all) => all.map((row) => [...row.cells].map((cell) => cell.textContent));
  return eventually(async () => assert.deepEqual(await rows.evaluateAll(cells), expected));
}

test("lists a group, applies exactly the preview of a reset, and deletes the group", async ({ cluster, open }) => {
  const name = "groups-<b>a/b?</b>";
  await seed(cluster, "groups-orders", [name, "groups-other"], 40);
  const page = await open("#/groups?topic=groups-orders");
  await page.getByRole("link", { name: "groups-other" }).waitFor();
  await screenshot(page, "groups");
  await page.getByRole("searchbox", { name: "Search groups" }).fill("<B>");
  await expectRows(page, "Groups", [[name, "Empty", "classic", "groups-orders", "0", "60"]]);
  await page.getByRole("link", { name }).click();
  const untouched = ["groups-orders", "1", "–", "0", "0", "0"];
  await expectRows(page, "Partitions", [["groups-orders", "0", "–", "40", "100", "60"], untouched]);
  await page.getByRole("img", { name: "Lag in records" }).locator(".chart-line").waitFor({ state: "attached" });

  await page.getByRole("button", { name: "Reset offsets" }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByText("The group will read 40 records again.").waitFor();
  await dialog.getByLabel("Reset to").selectOption("shift");
  await dialog.getByLabel("Records", { exact: true }).fill("ten");
  await dialog.getByText("Enter a whole number").waitFor();
  assert(await dialog.getByRole("button", { name: "Apply reset" }).isDisabled());
  await dialog.getByLabel("Reset to").selectOption("latest");
  await dialog.getByLabel("Topic", { exact: true }).selectOption("groups-orders");
  await dialog.getByLabel("Partitions").fill("0");
  await expectRows(page, "Preview", [["groups-orders", "0", "40", "100", "+60", "0"]]);
  await screenshot(page, "group-reset");
  await cluster.cli(["produce", "groups-orders", "--partition", "0"], { input: "after the preview\n" });
  await dialog.getByRole("button", { name: "Apply reset" }).click();
  await expectRows(page, "Partitions", [["groups-orders", "0", "–", "100", "101", "1"], untouched]);

  await page.getByRole("button", { name: "Delete" }).click();
  await dialog.getByRole("button", { name: "Delete group" }).click();
  await page.getByRole("heading", { name: "Groups", exact: true, level: 1 }).waitFor();
  assert.equal((await cluster.fetch("GET", `/v1/groups/${encodeURIComponent(name)}`)).status, 404);
});

test("shows the members of an active group, and refuses to change it", async ({ cluster, open }) => {
  await seed(cluster, "groups-live", [], 0);
  const consumer = cluster.spawn(["consume", "groups-live", "--group", "groups-active"]);
  try {
    await eventually(() => cluster.api("GET", "/v1/groups/groups-active"));
    const page = await open("#/groups/groups-active", { node: 2 });
    await page.getByRole("table", { name: "Members" }).getByText("groups-live 0–1").waitFor();
    await screenshot(page, "group");
    await page.getByRole("button", { name: "Delete" }).click();
    await page.getByRole("button", { name: "Delete group" }).click();
    await page.getByRole("dialog").getByText("has 1 member: stop its consumers").waitFor();
  } finally {
    consumer.kill("SIGKILL");
  }
});

test(
  "shows only the groups and topics that the user may describe",
  async ({ cluster, open }) => {
    await seed(cluster, "public-groups", ["public-report", "private-report"], 90);
    await seed(cluster, "private-groups", ["public-report"], 0);
    const page = await open("#/groups?search=-report", { user: "reader" });
    await expectRows(page, "Groups", [["public-report", "Empty", "classic", "public-groups", "0", "10"]]);
    const asReader = (method, path, body) => cluster.fetch(method, `/v1/groups${path}`, body, { user: "reader" });
    const read = async (path) => (await asReader("GET", path)).text();
    assert.doesNotMatch(await read("/public-report"), /private/);
    assert.equal(JSON.parse(await read("/public-report/lag")).samples.at(-1).lag, 10);
    const denied = [
      asReader("GET", "/private-report/lag"),
      asReader("GET", "?topic=private-groups"),
      asReader("DELETE", "/public-report"),
      asReader("POST", "/public-report/reset", { to: "latest", topic: "private-groups", dry_run: true }),
    ];
    for (const response of await Promise.all(denied)) assert.equal(response.status, 403, response.url);
    await page.goto(page.url().replace(/\?.*/, "/private-report"));
    await page.getByText("Permission denied").waitFor();
  },
  { only: "secured" },
);

const SURVIVORS = ["groups-down-a", "groups-down-b", "groups-down-c"];

testWithBrokerDown(
  "lists every group with its lag",
  async ({ open }) => {
    const page = await open("#/groups?search=groups-down");
    const rows = SURVIVORS.map((group) => [group, "Empty", "classic", "groups-down", "0", "75"]);
    await expectRows(page, "Groups", rows);
  },
  { prepare: ({ cluster }) => seed(cluster, "groups-down", SURVIVORS, 25) },
);

test(
  "names the commands for a group that a browser cannot address",
  async ({ open }) => {
    const page = await open("#/groups/..");
    await page.getByText("leat group delete ..").waitFor();
    assert.equal(await page.getByRole("button", { name: /Reset|Delete/ }).count(), 0);
  },
  { only: "secured" },
);
