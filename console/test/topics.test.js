import assert from "node:assert/strict";
import { eventually, screenshot, test, testWithBrokerDown } from "./harness.js";

const row = (page, text) => page.getByRole("row").filter({ hasText: text });
const click = (scope, name) => scope.getByRole("button", { name, exact: true }).click();
const openTab = (page, name) => page.getByRole("tab", { name }).click();

async function config(cluster, topic, name) {
  const { configs } = await cluster.api("GET", `/v1/topics/${topic}/configs`);
  return configs.find((config) => config.name === name).value;
}

test("creates a topic, changes its settings and partitions, and deletes it", async ({ cluster, open }) => {
  const name = "topics-orders";
  const page = await open("#/topics");
  const dialog = page.getByRole("dialog").last();
  await click(page, "Create topic");
  await dialog.getByLabel("Name", { exact: true }).fill(name);
  await dialog.getByLabel("Partitions").fill("3");
  await dialog.getByLabel("Replication factor").fill("4");
  await dialog.getByLabel("Retention").selectOption("Unlimited");
  await dialog.getByLabel("Other settings").fill("segment.ms = 3600000");
  await click(dialog, "Create");
  await dialog.getByRole("alert").getByText("only 3 broker").waitFor();
  await screenshot(page, "topics-create");
  await dialog.getByLabel("Replication factor").fill("3");
  await click(dialog, "Create");
  await page.getByRole("heading", { name, level: 1 }).waitFor();
  assert.equal(await config(cluster, name, "segment.ms"), "3600000");
  assert.match(
    await page.getByRole("link", { name: "Query" }).getAttribute("href"),
    /^#\/sql\?sql=SELECT.*topics-orders/,
  );

  await openTab(page, "Settings");
  await row(page, "-1 (unlimited)").filter({ hasText: "Topic" }).first().waitFor();
  await screenshot(page, "topics-settings");
  await click(page, "Edit retention.ms");
  await dialog.getByLabel("Value (ms)").fill("soon");
  await click(dialog, "Save");
  await dialog.getByRole("alert").getByText("soon").waitFor();
  await dialog.getByLabel("Value (ms)").fill("86400000");
  await screenshot(page, "topics-edit");
  await click(dialog, "Save");
  await dialog.getByText("Records older than 1 d will be deleted").waitFor();
  assert.equal(await config(cluster, name, "retention.ms"), "-1");
  await click(dialog, "Change setting");
  await page.getByRole("cell", { name: "86400000 (1 d)" }).nth(1).waitFor();
  assert.equal(await config(cluster, name, "retention.ms"), "86400000");
  // The default is longer, so the reset asks nothing.
  await click(page, "Reset retention.ms to its default");
  await page.getByText("Reset retention.ms").waitFor();
  assert.equal(await config(cluster, name, "retention.ms"), "604800000");

  await cluster.cli(["produce", name, "--partition", "1"], { input: "a\nb\nc\nd\ne\n" });
  await openTab(page, "Partitions");
  await click(page, "Add partitions");
  await click(dialog, "Add partitions");
  await eventually(async () => (await page.getByRole("row").count()) === 5);
  await click(page, "Delete records of partition 1");
  await dialog.getByLabel("First offset to keep").fill("2");
  await click(dialog, "Delete records");
  const offsets = async () => (await page.getByRole("row").nth(2).getByRole("cell").allInnerTexts()).slice(5, 8);
  await eventually(async () => assert.deepEqual(await offsets(), ["2", "5", "3"]));
  await screenshot(page, "topics-partitions");
  await click(page, "Delete records");
  await dialog.getByLabel(`Type ${name} to confirm`).fill(name);
  await click(dialog, "Delete records");
  await eventually(async () => assert.deepEqual(await offsets(), ["5", "5", "0"]));

  await click(page, "Delete topic");
  assert.ok(await dialog.getByRole("button", { name: "Delete topic" }).isDisabled());
  await dialog.getByLabel(`Type ${name} to confirm`).fill(name);
  await click(dialog, "Delete topic");
  await page.getByRole("heading", { name: "Topics", exact: true, level: 1 }).waitFor();
  await page.goBack();
  await page.getByText(`There is no topic ${name}`).waitFor();
});

test(
  "searches and pages the list, and links a topic to its schema and consumers",
  async ({ cluster, open }) => {
    const names = Array.from({ length: 52 }, (_, index) => `topics-page-${String(index).padStart(2, "0")}`);
    const last = names.at(-1);
    await cluster.cli(["topic", "create", ...names, "--partitions", "1", "--replication-factor", "1"]);
    await cluster.cli(["produce", last], { input: "first\nsecond\n" });
    await cluster.cli(["consume", last, "--group", "topics-billing", "--from", "earliest", "--count", "1"]);
    await cluster.api("POST", `/subjects/${last}-value/versions`, { schema: '"string"' });
    await cluster.api("PATCH", `/v1/topics/${last}/configs`, { configs: { "cleanup.policy": "compact" } });

    const page = await open("#/topics");
    await page.getByLabel("Search topics").fill("TOPICS-page");
    // The search applies after a delay and returns to the first page. Without it, there may be 52 topics too.
    await page.waitForURL(/search=TOPICS-page/);
    await page.getByText("1–50 of 52").waitFor();
    await screenshot(page, "topics");
    await click(page, "Next page");
    await row(page, last).getByText("≤ 2").waitFor();
    await page.getByRole("link", { name: last }).click();
    await page.getByText("second", { exact: true }).waitFor();
    const schema = page.getByRole("link", { name: "Schema", exact: true });
    assert.equal(await schema.getAttribute("href"), `#/schemas/${last}-value`);
    await screenshot(page, "topics-records");
    await openTab(page, "Consumers");
    await page.getByRole("link", { name: "topics-billing" }).waitFor();
    await screenshot(page, "topics-consumers");
    await page.goBack();
    await page.getByText("51–52 of 52").waitFor();

    await page.getByLabel("Search topics").fill("__consumer_offsets");
    await page.getByText("No matches").waitFor();
    await page.getByLabel("Show internal topics (1)").check();
    await row(page, "__consumer_offsets").getByText("Internal").waitFor();
    await cluster.cli(["topic", "delete", "--force", ...names]);
  },
  { only: "open" },
);

test(
  "shows a reader only its topics, and no actions",
  async ({ cluster, open }) => {
    await cluster.cli(["topic", "create", "public-topics-news", "private-topics-news"]);
    const page = await open("#/topics?search=topics-news", { user: "reader" });
    await page.getByText("1 topic", { exact: true }).waitFor();
    await page.getByRole("link", { name: "public-topics-news" }).click();
    await openTab(page, "Partitions");
    await page.getByRole("table", { name: "Partitions" }).waitFor();
    assert.equal(await page.getByRole("button", { name: /Delete|Add partitions/ }).count(), 0);
    await openTab(page, "Settings");
    await page.getByRole("table", { name: "Settings" }).waitFor();
    assert.equal(await page.getByRole("button", { name: /^Edit/ }).count(), 0);
    await page.evaluate(() => location.assign("#/topics/private-topics-news"));
    await page.getByText("authorized for Describe on Topic 'private-topics-news'").waitFor();
  },
  { only: "secured" },
);

testWithBrokerDown(
  "marks partitions without a replica or a leader",
  async ({ open }) => {
    const page = await open("#/topics?search=topics-down");
    await row(page, "topics-down-3").getByText("Under-replicated").waitFor();
    await row(page, "topics-down-1").getByText("Offline").waitFor();
    await screenshot(page, "topics-down");
    await page.evaluate(() => location.assign("#/topics/topics-down-1?tab=partitions"));
    await page.getByText(/partitions? ha(s|ve) no leader/).waitFor();
    // A sum without that partition would be wrong.
    await page.getByText("Not reported by a leader").waitFor();
    await row(page, "3 offline").first().waitFor();
    await screenshot(page, "topics-offline");
  },
  {
    async prepare({ cluster }) {
      for (const factor of [1, 3]) {
        const topic = { name: `topics-down-${factor}`, partition_count: 3, replication_factor: factor };
        await cluster.api("POST", "/v1/topics", topic);
      }
    },
  },
);
