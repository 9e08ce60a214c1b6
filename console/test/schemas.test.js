import assert from "node:assert/strict";
import { diffLines } from "../ui/pages/schemas/diff.js";
import { eventually, screenshot, test, testWithBrokerDown, unitTest } from "./harness.js";

const ID = { name: "id", type: "long" };
const record = (name, ...fields) => JSON.stringify({ type: "record", name, fields });
const subjectPath = (subject) => `/subjects/${encodeURIComponent(subject)}`;
const register = (cluster, subject, body) => cluster.api("POST", `${subjectPath(subject)}/versions`, body);
const click = (scope, name) => scope.getByRole("button", { name, exact: true }).click();

function longestCommonSubsequence(a, b) {
  let row = new Array(b.length + 1).fill(0);
  for (const line of a) {
    const next = [0];
    for (const [j, other] of b.entries()) next.push(line === other ? row[j] + 1 : Math.max(row[j + 1], next[j]));
    row = next;
  }
  return row[b.length];
}

unitTest("a diff has both texts, and is minimal unless that costs too much", () => {
  function compare(a, b) {
    const { lines, isMinimal } = diffLines(a.join("\n"), b.join("\n"));
    const side = (name) => lines.filter((it) => it[name] !== null).map((it) => `${it[name]} ${it.text}`);
    const numbered = (texts) => texts.map((text, index) => `${index + 1} ${text}`);
    assert.deepEqual([side("before"), side("after")], [numbered(a), numbered(b)]);
    return isMinimal && lines.filter((it) => it.kind === "same").length;
  }
  let seed = 1;
  const random = (limit) => {
    seed = (seed * 48271) % 2147483647;
    return seed % limit;
  };
  const text = (length) => Array.from({ length }, () => "abc"[random(3)]);
  for (let round = 0; round < 500; round++) {
    const [a, b] = [text(1 + random(12)), text(1 + random(12))];
    assert.equal(compare(a, b), longestCommonSubsequence(a, b), `${a} ${b}`);
  }
  assert.equal(compare(text(50_000), text(50_000)), false);
});

test(
  "registers, checks, compares and deletes the versions of a subject",
  async ({ cluster, open }) => {
    const subject = "shop/<img src=x>?#%2F-value";
    const page = await open("#/schemas");
    const dialog = page.getByRole("dialog");
    const schema = dialog.getByLabel("Schema", { exact: true });
    await click(page, "Register schema");
    await dialog.getByLabel("Subject").fill(subject);
    await schema.fill("{");
    await click(dialog, "Register");
    await dialog.getByRole("alert").waitFor();
    await schema.fill(record("Order", ID).replace('"long"', '"long","default":9007199254740993'));
    await click(dialog, "Register");
    await page.getByRole("heading", { name: subject }).waitFor();
    await page.getByRole("tabpanel").getByText("9007199254740993").waitFor();

    await click(page, "New version");
    await schema.fill(record("Order", ID, { name: "item", type: "string" }));
    await click(dialog, "Check compatibility");
    await dialog.getByRole("listitem").filter({ hasText: "item" }).first().waitFor();
    await screenshot(page, "schemas-register");
    await schema.fill(record("Order", ID, { name: "item", type: "string", default: "" }));
    await click(dialog, "Check compatibility");
    await dialog.getByText("The schema is compatible.").waitFor();
    await click(dialog, "Register");
    await page.getByText("2 versions · Compatibility BACKWARD (the registry's default)").waitFor();

    await page.getByRole("tab", { name: "Compare versions" }).click();
    await page.locator("tr.added", { hasText: '"name": "item"' }).waitFor();
    await page.locator("tr.removed", { hasText: "9007199254740993" }).waitFor();
    await screenshot(page, "schemas-compare");
    await page.getByLabel("Compare from").selectOption("2");
    await page.getByText("The texts are the same").waitFor();

    for (const [value, shown] of [
      ["FULL", /Compatibility FULL$/],
      ["", "BACKWARD (the registry's default)"],
    ]) {
      await click(page, "Compatibility");
      await dialog.getByLabel("Level").selectOption(value);
      await click(dialog, "Save");
      await page.getByText(shown).waitFor();
    }

    const versions = (query = "") => cluster.api("GET", `${subjectPath(subject)}/versions${query}`);
    await page.getByRole("tab", { name: "Schema" }).click();
    await page.getByLabel("Version", { exact: true }).selectOption("1");
    await click(page, "Delete version 1");
    await click(dialog, "Delete");
    await click(page, "Delete version 1 permanently");
    assert.deepEqual([await versions(), await versions("?deleted=true")], [[2], [1, 2]]);
    await dialog.getByRole("textbox").fill("delete");
    await click(dialog, "Delete permanently");
    await page.getByRole("button", { name: "Delete version 2" }).waitFor();
    assert.deepEqual(await versions("?deleted=true"), [2]);

    await click(page, "Delete subject");
    await click(dialog, "Delete");
    await page.getByText("0 versions").waitFor();
    await page.getByLabel("Breadcrumbs").getByRole("link").click();
    await page.getByLabel("Show deleted").check();
    await page.getByRole("link", { name: `${subject} deleted` }).click();
    await click(page, "Delete subject permanently");
    await dialog.getByRole("textbox").fill("delete");
    await click(dialog, "Delete permanently");
    await page.getByRole("heading", { name: "Schemas", exact: true }).waitFor();
    await assert.rejects(versions("?deleted=true"), /40401/);
  },
  { only: "secured" },
);

test(
  "pages and searches subjects, and follows references",
  async ({ cluster, open }) => {
    const names = Array.from({ length: 21 }, (_, index) => `paged-${10 + index}`);
    await Promise.all(names.map((name) => register(cluster, name, { schema: record("Paged", ID) })));
    const proto = (text) => ({ schemaType: "PROTOBUF", schema: `syntax = "proto3"; ${text}` });
    await register(cluster, "geo/point", proto("message Point { double x = 1; double y = 2; }"));
    const references = [{ name: "point.proto", subject: "geo/point", version: 1 }];
    await register(cluster, "geo-value", {
      ...proto('import "point.proto"; message Stop { Point at = 1; }'),
      references,
    });
    await cluster.api("PUT", "/config/geo-value", { compatibility: "FULL" });

    const page = await open("#/schemas?search=PAGED-");
    await page.getByText("1–20 of 21").waitFor();
    await screenshot(page, "schemas-list");
    await click(page, "Next page");
    await page.getByRole("row", { name: /^paged-30 Avro BACKWARD 1 \d+$/ }).waitFor();
    await page.getByLabel("Search subjects").fill("geo-");
    await page
      .getByRole("row", { name: /^geo-value Protobuf FULL 1/ })
      .getByRole("link")
      .click();
    await page.getByRole("link", { name: "geo/point, version 1" }).waitFor();
    await screenshot(page, "schemas-version");
    await page.getByRole("link", { name: "geo/point, version 1" }).click();
    await page.getByRole("link", { name: "geo-value, version 1" }).waitFor();
    await click(page, "Delete subject");
    await click(page.getByRole("dialog"), "Delete");
    await page
      .getByRole("alert")
      .getByText(/reference/i)
      .waitFor();
  },
  { only: "open" },
);

test(
  "shows a user only the subjects of their topics",
  async ({ cluster, open }) => {
    for (const name of ["public-seen-value", "hidden-value"]) await register(cluster, name, { schema: '"string"' });
    const page = await open("#/schemas", { user: "reader" });
    await page.getByRole("link", { name: "public-seen-value" }).waitFor();
    assert.equal(await page.getByText("hidden-value").count(), 0);
    await page.goto(`${page.url().split("#")[0]}#/schemas/hidden-value`);
    await page.getByRole("heading", { name: "Permission denied" }).waitFor();
  },
  { only: "secured" },
);

testWithBrokerDown("registers and shows a schema", async ({ cluster, open }) => {
  await eventually(() => register(cluster, "degraded-value", { schema: record("Degraded", ID) }));
  const page = await open("#/schemas?search=degraded");
  await page.getByRole("link", { name: "degraded-value" }).click();
  await page.getByRole("tabpanel").getByText('"Degraded"').waitFor();
});
