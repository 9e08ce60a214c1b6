import assert from "node:assert/strict";
import { eventually, screenshot, test, testWithBrokerDown } from "./harness.js";

const button = (scope, name) => scope.getByRole("button", { name, exact: true });
const click = (scope, name) => button(scope, name).click();
const status = (cluster) => cluster.api("GET", "/v1/cluster/status");
const execute = (cluster, change) => cluster.api("POST", "/v1/cluster/changes/execute", change);
const firstPartition = async (cluster, topic) => (await cluster.api("GET", `/v1/topics/${topic}`)).partitions[0];

async function brokerAction(page, broker, name) {
  await click(page, `Actions of broker ${broker}`);
  await page.getByRole("menuitem", { name }).click();
}

/** Confirms the plan in the open dialog. */
async function submit(page, label) {
  await click(page.getByRole("dialog"), label);
  await page.getByRole("dialog").waitFor({ state: "detached" });
}

test(
  "plans before it changes a broker's mode or the balancer",
  async ({ cluster, open }) => {
    const page = await open("#/cluster");
    const dialog = page.getByRole("dialog");
    const mode = async () => (await status(cluster)).brokers[1].mode;
    try {
      await brokerAction(page, 2, "Check restart");
      // Other tests may have left a partition with one replica on the broker.
      const { outages } = await cluster.api("GET", "/v1/cluster/brokers/2/restart-check");
      await dialog.getByText(outages.length > 0 ? "causes an outage" : "Broker 2 can be restarted now").waitFor();
      await screenshot(page, "cluster-restart");
      await page.keyboard.press("Escape");

      // The focus has returned to the menu's button, and the second item starts the maintenance.
      for (const key of ["Enter", "ArrowDown", "Enter"]) await page.keyboard.press(key);
      await eventually(() => button(dialog, "Start maintenance").isEnabled());
      assert.equal(await mode(), "active");
      await screenshot(page, "cluster-maintenance");
      await submit(page, "Start maintenance");
      await page.getByRole("table", { name: "Brokers" }).getByText("In maintenance").waitFor();
      assert.equal(await mode(), "maintenance");
      await screenshot(page, "cluster");
      await brokerAction(page, 2, "End maintenance");
      await submit(page, "End maintenance");
      assert.equal(await mode(), "active");

      await click(page, "Turn off");
      await submit(page, "Turn off");
      await click(page, "Turn on");
      await submit(page, "Turn on");
      await button(page, "Turn off").waitFor();
    } finally {
      await execute(cluster, { action: "end_maintenance", broker: 2 });
      await execute(cluster, { action: "set_balancing", enabled: true });
    }
  },
  { only: "open" },
);

test(
  "moves and unpins a partition, and changes the replication factor",
  async ({ cluster, open }) => {
    const name = "cluster-placed";
    await cluster.api("POST", "/v1/topics", { name, partition_count: 1, replication_factor: 1 });
    await cluster.api("POST", `/v1/topics/${name}/records`, '{"value": "kept"}\n');
    const [from] = (await firstPartition(cluster, name)).replicas;
    const to = (from % 3) + 1;
    const page = await open(`#/topics/${name}?tab=partitions`);
    const dialog = page.getByRole("dialog");
    await click(page, "Move partition 0");
    await dialog.getByRole("checkbox", { name: `Broker ${from}` }).uncheck();
    await dialog.getByText("Choose at least one broker").waitFor();
    assert.ok(await button(dialog, "Move partition").isDisabled());
    await dialog.getByRole("checkbox", { name: `Broker ${to}` }).check();
    await dialog.getByRole("img", { name: `From ${from} to ${to}` }).waitFor();
    await screenshot(page, "cluster-move");
    assert.deepEqual((await firstPartition(cluster, name)).replicas, [from]);
    await submit(page, "Move partition");
    await eventually(async () => assert.deepEqual((await firstPartition(cluster, name)).replicas, [to]));

    await click(page, "Unpin partition 0");
    await submit(page, "Unpin");
    await button(page, "Pin partition 0").waitFor();

    await click(page, "Replication factor");
    await dialog.getByLabel("Replication factor").fill("4");
    await dialog.getByRole("alert").waitFor();
    await dialog.getByLabel("Replication factor").fill("3");
    await dialog.getByRole("table", { name: "Load of the brokers" }).waitFor();
    await submit(page, "Change replication factor");
    await eventually(async () => (await firstPartition(cluster, name)).in_sync.length === 3);
    await cluster.api("DELETE", `/v1/topics/${name}`);
  },
  { only: "open" },
);

test(
  "offers no change without the Alter permission, and nothing without Describe",
  async ({ cluster, open }) => {
    await cluster.addUser("cluster-viewer", ["--allow", "describe", "--cluster"]);
    const page = await open("#/cluster", { user: "cluster-viewer" });
    await click(page, "Actions of broker 1");
    assert.deepEqual(await page.getByRole("menuitem").allInnerTexts(), ["Check restart"]);
    await page.keyboard.press("Escape");
    assert.equal(await page.getByRole("button", { name: /Elect|Turn|plan/ }).count(), 0);
    for (const route of ["plan", "execute"]) {
      const request = ["POST", `/v1/cluster/changes/${route}`, { action: "elect_leaders" }];
      assert.equal((await cluster.fetch(...request, { user: "cluster-viewer" })).status, 403);
    }
    for (const route of ["health", "status", "brokers/1/restart-check"]) {
      assert.equal((await cluster.fetch("GET", `/v1/cluster/${route}`, undefined, { user: "reader" })).status, 403);
    }
    await page.close();
    const { acls } = await cluster.api("GET", "/v1/acls?search=cluster-viewer");
    await cluster.api("POST", "/v1/acls/delete", { acls });
    await cluster.api("DELETE", "/v1/users/cluster-viewer");
    await (await open("#/cluster", { user: "reader" })).getByText("Permission denied").waitFor();
  },
  { only: "secured" },
);

const reassign = (topic, replicas) => ({ action: "reassign", assignments: [{ topic, partition: 0, replicas }] });

testWithBrokerDown(
  "shows why a move and a restart have to wait, and cancels the move",
  async ({ cluster, open }) => {
    await execute(cluster, reassign("cluster-blocked", [3]));
    const page = await open("#/cluster");
    const dialog = page.getByRole("dialog");
    const problems = page.getByRole("list", { name: "Problems" }).getByRole("listitem");
    const down = problems.filter({ hasText: /^Broker 3 is down/ });
    await down.getByText(/^Since \d{4}-/).waitFor();
    await click(problems.filter({ hasText: /^1 move is stalled/ }), "Copy command");
    assert.equal(await page.evaluate(() => navigator.clipboard.readText()), "leat cluster cancel cluster-blocked");
    const move = page.getByRole("table", { name: "Moves in progress" }).getByRole("row", { name: /cluster-blocked/ });
    await move.getByText(/broker 3/i).waitFor();
    await screenshot(page, "cluster-down");

    await brokerAction(page, 2, "Check restart");
    await dialog.getByText("Do not restart broker 2 yet").waitFor();
    await click(dialog, "Close");
    await click(move, "Cancel the move of partition 0 of cluster-blocked");
    await submit(page, "Cancel move");
    await move.waitFor({ state: "detached" });
    assert.deepEqual((await firstPartition(cluster, "cluster-blocked")).replicas, [1]);
    await cluster.api("DELETE", "/v1/topics/cluster-blocked");
  },
  {
    only: "open",
    async prepare({ cluster }) {
      await cluster.api("POST", "/v1/topics", { name: "cluster-blocked", partition_count: 1, replication_factor: 1 });
      await execute(cluster, reassign("cluster-blocked", [1]));
      await eventually(async () => !(await firstPartition(cluster, "cluster-blocked")).moving);
    },
  },
);
