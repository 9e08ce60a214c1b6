import assert from "node:assert/strict";
import { eventually, screenshot, test, testWithBrokerDown } from "./harness.js";

const click = (scope, name) => scope.getByRole("button", { name, exact: true }).click();

/** Submits the open dialog, and waits until it has closed. */
async function submit(page, label) {
  await click(page.getByRole("dialog"), label);
  await page.getByRole("dialog").waitFor({ state: "detached" });
}

test(
  "creates a user, changes the password and deletes the user",
  async ({ cluster, open }) => {
    const user = "<b>ann/1";
    const status = async (password) => {
      cluster.passwords[user] = password;
      return (await cluster.fetch("GET", "/v1/session", undefined, { user })).status;
    };
    const page = await open("#/security");
    const dialog = page.getByRole("dialog");
    const password = dialog.getByLabel("Password", { exact: true });
    await click(page, "Create user");
    await dialog.getByLabel("Name").fill("reader");
    await click(dialog, "Generate");
    await click(dialog, "Create");
    await dialog.getByText("User reader already exists").waitFor();
    await screenshot(page, "security-create-user");
    await dialog.getByLabel("Name").fill(user);
    const generated = await password.inputValue();
    await submit(page, "Create");
    await page.getByRole("row", { name: user }).getByText("SCRAM-SHA-512").waitFor();
    await screenshot(page, "security-users");
    assert.equal(await status(generated), 200);

    await click(page, `Change the password of ${user}`);
    await password.fill("another password");
    await submit(page, "Change password");
    assert.deepEqual([await status("another password"), await status(generated)], [200, 401]);

    await click(page, "Delete admin");
    await dialog.getByText("Deleting it locks you out").waitFor();
    await submit(page, "Cancel");
    await click(page, `Delete ${user}`);
    await submit(page, "Delete");
    await page.getByRole("row", { name: user }).waitFor({ state: "detached" });
    assert.equal(await status("another password"), 401);
  },
  { only: "secured" },
);

test(
  "creates ACLs from presets, filters and deletes them, and warns of a lockout",
  async ({ cluster, open }) => {
    const stored = async () => {
      const { acls } = await cluster.api("GET", "/v1/acls?principal=User:billing");
      return acls
        .map((it) => `${it.permission} ${it.operation} ${it.resource_type} ${it.pattern_type} ${it.resource_name}`)
        .sort();
    };
    const page = await open("#/security?tab=acls&principal=User:billing");
    const dialog = page.getByRole("dialog");
    await page.getByText("No ACLs match the filter").waitFor();
    await click(page, "Create ACLs");
    await dialog.getByLabel("Topic").fill("invoices");
    await submit(page, "Create");
    await click(page, "Create ACLs");
    await dialog.getByRole("radio", { name: "Consumer" }).click();
    await dialog.getByLabel("Topic").fill("orders*");
    await dialog.getByLabel("Group").fill("*");
    await dialog.getByText("Allow User:billing read on every topic that starts with orders").waitFor();
    await submit(page, "Create");
    const topics = ["allow read topic prefixed orders", "allow write topic literal invoices"];
    assert.deepEqual(await stored(), ["allow read group literal *", ...topics]);

    await click(page, "Only User:billing");
    await page.getByRole("cell", { name: "User:reader", exact: true }).first().waitFor();
    await screenshot(page, "security-acls");
    await page.getByLabel("Filter by resource type").selectOption("group");
    await page.getByLabel("Search principals").fill("billing");
    await eventually(async () => (await page.locator("tbody tr").count()) === 1);
    await click(page, "Delete: Allow User:billing read on every group");
    await submit(page, "Delete");
    assert.deepEqual(await stored(), topics);

    await click(page, "Create ACLs");
    await dialog.getByLabel("Principal").fill("*");
    await dialog.getByRole("radio", { name: "Custom" }).click();
    await dialog.getByLabel("Permission").selectOption("deny");
    await dialog.getByLabel("Resource type").selectOption("cluster");
    await dialog.getByLabel("alter", { exact: true }).check();
    await dialog.getByText("you may lock yourself out").waitFor();
    await screenshot(page, "security-create-acls");
  },
  { only: "secured" },
);

test(
  "creates, changes and deletes a quota",
  async ({ cluster, open }) => {
    const stored = async () => (await cluster.api("GET", "/v1/quotas?search=throttled")).quotas;
    const name = "user throttled, default client id";
    const page = await open("#/security?tab=quotas");
    const dialog = page.getByRole("dialog");
    await click(page, "Create quota");
    await dialog.getByLabel("Applies to").selectOption("User and client id");
    await dialog.getByLabel("Name of the user").fill("throttled");
    await dialog.getByLabel("Produce rate").fill("1048576");
    await dialog.getByLabel("Fetch rate").fill("2048");
    await screenshot(page, "security-create-quota");
    await submit(page, "Save");
    await page.getByRole("row", { name: `${name} 1 MiB/s 2 KiB/s` }).waitFor();
    await screenshot(page, "security-quotas");

    await click(page, `Edit the quota of ${name}`);
    await dialog.getByLabel("Fetch rate").fill("");
    await dialog.getByLabel("Request time").fill("12.5");
    await submit(page, "Save");
    await page.getByRole("row", { name: `${name} 1 MiB/s – 12.5%` }).waitFor();
    const entity = { user: { name: "throttled" }, client_id: { name: null } };
    assert.deepEqual(await stored(), [{ entity, values: { producer_byte_rate: 1048576, request_percentage: 12.5 } }]);

    await click(page, `Delete the quota of ${name}`);
    await submit(page, "Delete");
    assert.deepEqual(await stored(), []);
  },
  { only: "open" },
);

test("explains why there is nothing to manage", async ({ cluster, open }) => {
  const page = await open("#/security?tab=acls", { user: "reader" });
  if (!cluster.secured) {
    await page.getByText("This broker does not authenticate clients").waitFor();
    await page.getByRole("heading", { name: "ACLs are disabled" }).waitFor();
    return screenshot(page, "security-open");
  }
  for (const name of ["ACLs", "Users", "Quotas"]) {
    await page.getByRole("tab", { name }).click();
    await page.getByRole("tabpanel", { name }).getByRole("heading", { name: "Permission denied" }).waitFor();
  }
  await screenshot(page, "security-forbidden");
});

testWithBrokerDown(
  "lists users and their ACLs",
  async ({ open }) => {
    const page = await open("#/security");
    await page.getByLabel("Search users").fill("reader");
    await page
      .getByRole("row", { name: /^reader / })
      .getByRole("link", { name: "ACLs" })
      .click();
    await page.getByRole("row", { name: "User:reader allow read Group public prefix" }).waitFor();
  },
  { only: "secured" },
);
