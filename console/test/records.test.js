import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { mock } from "node:test";
import { gzipSync } from "node:zlib";
import { members } from "../ui/pages/records/members.js";
import { offsetPager } from "../ui/pages/records/pager.js";
import { lineBreakOf, restoreLineBreaks } from "../ui/pages/records/produce/line-breaks.js";
import { eventually, screenshot, test, testWithBrokerDown, unitTest } from "./harness.js";

const OPEN = { only: "open" };
const HOUR_AGO = Math.floor(Date.now() / 1000) * 1000 - 3_600_000;

const range = (from, until) => Array.from({ length: until - from }, (_, index) => from + index);
const button = (scope, name) => scope.getByRole("button", { name, exact: true });
const column = (page, name) => page.locator(`td.record-${name}`).allTextContents();
const showsKeys = (page, keys) => eventually(async () => assert.deepEqual(await column(page, "key"), keys.map(String)));

async function produce(cluster, topic, records) {
  const body = records.map((record) => (typeof record === "string" ? record : JSON.stringify(record))).join("\n");
  const results = await (await cluster.fetch("POST", `/v1/topics/${topic}/records`, body)).text();
  assert.doesNotMatch(results, /error_code/);
}

async function consume(cluster, topic) {
  const text = await (await cluster.fetch("GET", `/v1/topics/${topic}/records?format=text`)).text();
  const lines = text.trim().split("\n").map(JSON.parse);
  return lines.filter((line) => !line.event).sort((a, b) => a.partition - b.partition || a.offset - b.offset);
}

async function createTopic(cluster, topic, partitions, records = []) {
  await cluster.cli(["topic", "create", topic, "--partitions", `${partitions}`]);
  if (records.length > 0) await produce(cluster, topic, records);
}

/** Most orders are in partition 0, so a page is not an equal share of each partition. */
function order(id) {
  const value = { id, item: ["tea", "coffee", "cocoa"][id % 3], price: id / 4, customer: { country: "DE" } };
  return { partition: id % 10 < 8 ? 0 : (id % 2) + 1, timestamp: HOUR_AGO + id * 1000, key: `${id}`, value };
}

async function filter(page, condition) {
  await page.getByLabel("SQL filter").fill(condition);
  await page.getByLabel("SQL filter").press("Enter");
}

async function exported(page, scope, format) {
  await button(page, "Export").click();
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Records").selectOption(scope);
  await dialog.getByLabel("Format").selectOption(format);
  const [download] = await Promise.all([page.waitForEvent("download"), button(dialog, "Export").click()]);
  await page.keyboard.press("Escape");
  return readFileSync(await download.path(), "utf8");
}

function choose(page, name, content) {
  const file = { name, mimeType: "application/octet-stream", buffer: Buffer.from(content) };
  return page.getByLabel("File to import").setInputFiles(file);
}

unitTest("takes JSON apart without changing digits, and restores line breaks", () => {
  assert.deepEqual([...members('{"a" : {"b":1}, "c":"},", "d":1.0}')].flat(), [
    "a",
    '{"b":1}',
    "c",
    '"},"',
    "d",
    "1.0",
  ]);
  assert.deepEqual(
    ["", "a\r\nb", "a\rb"].map((it) => restoreLineBreaks("c\nd", it)),
    ["c\nd", "c\r\nd", "c\rd"],
  );
  assert.equal(lineBreakOf("a\r\nb\n"), null);
});

test(
  "names time zones, keeps the line breaks of an edited copy, and imports CSV by a schema",
  async ({ cluster, open }) => {
    const topic = "records-edited";
    await createTopic(cluster, topic, 1, [{ key: "k\r\n\n", value: "a\r\nb", timestamp: HOUR_AGO }]);
    const fields = [
      { name: "id", type: "long" },
      { name: "note", type: ["null", "string"] },
    ];
    const schema = JSON.stringify({ type: "record", name: "Note", fields });
    await cluster.api("POST", `/subjects/${topic}-value/versions`, { schema });
    const page = await open(`#/topics/${topic}?time=0`, { timezoneId: "America/New_York" });
    await page.getByRole("columnheader", { name: "Time (America/New_York)" }).waitFor();
    for (const text of ["America/New_York", "SQL times are UTC"]) await page.getByText(text, { exact: true }).waitFor();
    await screenshot(page, "records-zone");
    await page.locator("td.record-value").click();
    await button(page, "Produce a copy").click();
    const dialog = page.getByRole("dialog");
    await dialog.getByLabel("Value", { exact: true }).fill("a\nbc");
    await dialog.getByLabel("Key", { exact: true }).fill("copy");
    await dialog.getByText("The key mixes kinds of line break").waitFor();
    await button(dialog, "Produce").click();
    await button(page, "Details of partition 0, offset 1").waitFor();
    assert.equal((await consume(cluster, topic))[1].value, "a\r\nbc");
    await choose(page, "notes.csv", "id,note\n2,456\n");
    await button(dialog, "Import 1 record").click();
    await eventually(async () => assert.match((await column(page, "value"))[2], /"id":2,"note":.*"456"/));
  },
  OPEN,
);

unitTest("pages over the gaps of compacted partitions, and repeats a page that has failed", async () => {
  const logs = [[], [5, 6, 900_000], [...range(0, 300), ...range(50_000, 50_003)], range(0, 200).map((it) => it * 37)];
  const record = (partition, offset) => ({ partition, offset, timestamp: offset * 4 + partition });
  const all = logs.flatMap((log, partition) => log.map((offset) => record(partition, offset)));
  let requests = 0;
  const fetch = mock.method(globalThis, "fetch", async ({ searchParams }) => {
    if (++requests % 5 === 0) return new Response("unavailable", { status: 503 });
    const [from, until] = ["from", "until"].map((name) => {
      return Object.fromEntries((searchParams.get(name) ?? "").split(",").map((pair) => pair.split(":")));
    });
    const partitions = logs.map((_, partition) => ({ partition, earliest: 0, latest: 1_000_000 }));
    const records = all.filter(({ partition, offset }) => offset >= from[partition] && offset < until[partition]);
    const lines = [{ event: "start", partitions }, ...records, { event: "end" }];
    return new Response(lines.map((line) => JSON.stringify(line)).join("\n"));
  });
  try {
    const times = all.map(({ timestamp }) => timestamp).sort((a, b) => a - b);
    for (const mode of ["oldest", "newest"]) {
      const [pager, seen] = [offsetPager("compacted", { mode, partition: null }), []];
      for (let hasMore = true; hasMore; assert.ok(requests < 400)) {
        const page = await pager.next(50, new AbortController().signal).catch((it) => assert.equal(it.status, 503));
        seen.push(...(page?.records ?? []).map(({ timestamp }) => timestamp));
        hasMore = page?.hasMore ?? true;
      }
      assert.deepEqual(seen, mode === "oldest" ? times : times.toReversed());
    }
  } finally {
    fetch.mock.restore();
  }
});

test(
  "pages in both directions, filters by SQL and exports the selection",
  async ({ cluster, open }) => {
    const topic = "public-records.orders";
    await createTopic(cluster, topic, 3, range(0, 120).map(order));
    const page = await open(`#/topics/${topic}`, { user: "reader" });
    await showsKeys(page, range(70, 120).reverse());
    await produce(cluster, topic, [order(120)]);
    await button(page, "Load more").click();
    await showsKeys(page, range(20, 120).reverse());
    await button(page, "Load more").click();
    await showsKeys(page, range(0, 120).reverse());
    assert.equal(await button(page, "Load more").isVisible(), false);

    await page.getByRole("radio", { name: "Oldest" }).click();
    await showsKeys(page, range(0, 50));
    await page.getByRole("radio", { name: "Time" }).click();
    const time = new Date(HOUR_AGO + 115_000).toISOString().slice(0, 19);
    await page.getByLabel("From time").fill(time.replace(/:00$/, ""));
    await showsKeys(page, range(115, 121));
    await page.getByRole("radio", { name: "Offset" }).click();
    await page.getByLabel("From offset").fill("10");
    await page.getByLabel("From offset").press("Enter");
    await page.getByLabel("Partition", { exact: true }).selectOption("1");
    await showsKeys(page, [108, 118]);
    await page.reload();
    await showsKeys(page, [108, 118]);
    await filter(page, "id > 110");
    await showsKeys(page, [118]);

    await page.getByLabel("Partition", { exact: true }).selectOption("");
    await page.getByRole("radio", { name: "Newest" }).click();
    await filter(page, "itme = 'tea'");
    await page.getByText(/no column 'itme'; did you mean 'item'/).waitFor();
    await screenshot(page, "records-invalid");
    await filter(page, "item <> 'tea' -- not tea");
    const matches = range(0, 121).filter((id) => id % 3 > 0);
    await showsKeys(page, matches.toReversed().slice(0, 50));
    const lines = (await exported(page, "all", "ndjson")).trim().split("\n").map(JSON.parse);
    assert.deepEqual(lines.map(({ value }) => value.id).sort(), matches.toSorted());
    await button(page, "Load more").click();
    await showsKeys(page, matches.toReversed());

    await filter(page, "price = 1");
    await button(page, "Save filter").click();
    await button(page.getByRole("dialog"), "Save").click();
    await filter(page, "id < 0");
    await page.getByText("No matches").waitFor();
    await button(page, "price = 1").click();
    await showsKeys(page, [4]);
    await screenshot(page, "records-filter");
    await button(page, "Open in SQL").click();
    await page.waitForURL(/#\/sql\?sql=SELECT.*price/);
  },
  { only: "secured" },
);

test(
  "shows hostile records exactly, and copies, exports and imports them unchanged",
  async ({ cluster, open }) => {
    const headers = [
      { key: "trace", value: "a\nb" },
      { key: "raw", value: null, value_base64: "/w==" },
    ];
    await createTopic(cluster, "records-hostile", 1, [
      { key: "=1+1", value: "<img src=x>\r\n\u202egnp.exe\u0000", headers },
      { key_base64: "//4=", value_base64: "AP8Q" },
      { key: "gone", value: null },
      { key: "", value: "x".repeat(200_000) },
      '{"key":"big","value":{"id":9223372036854775807,"2":1.10}}',
    ]);
    const originals = await consume(cluster, "records-hostile");
    await createTopic(cluster, "records-restored", 1);
    const page = await open("#/topics/records-hostile?from=oldest");
    await showsKeys(page, ["=1+1", "binary ff fe", "gone", "empty", "big"]);
    assert.deepEqual(await column(page, "value"), [
      "<img src=x>\\r \\n U+202Egnp.exeU+0000",
      "binary 00 ff 10",
      "tombstone",
      `${"x".repeat(240)}…`,
      '{"id":9223372036854775807,"2":1.10}',
    ]);
    for (const offset of [0, 1, 4]) await button(page, `Details of partition 0, offset ${offset}`).press("Enter");
    await page.getByText('"id": 9223372036854775807,').waitFor();
    await screenshot(page, "records-detail");
    assert.match(await exported(page, "shown", "csv"), /\r\n0,0,[\d:.TZ-]+,'=1\+1,"<img/);
    const file = await exported(page, "all", "ndjson");

    await button(page, "Refresh").click();
    for (const offset of range(0, 4)) {
      await button(page, `Details of partition 0, offset ${offset}`).click();
      await button(page, "Produce a copy").click();
      if (offset === 0) await screenshot(page, "records-produce");
      await button(page.getByRole("dialog"), "Produce").click();
      await button(page, `Details of partition 0, offset ${5 + offset}`).waitFor();
    }
    const content = (record) => ({ ...record, topic: "", offset: 0, timestamp: 0 });
    const copies = (await consume(cluster, "records-hostile")).slice(5);
    assert.deepEqual(copies.map(content), originals.slice(0, 4).map(content));

    const restored = await open("#/topics/records-restored");
    await restored.getByText("This topic is empty").waitFor();
    await choose(restored, "export.ndjson", file);
    await button(restored, "Import 5 records").click();
    await restored.getByText("Imported 5 records.").waitFor();
    const expected = originals.map((record) => ({ ...record, topic: "records-restored" }));
    assert.deepEqual(await consume(cluster, "records-restored"), expected);
  },
  OPEN,
);

test(
  "produces with a chosen schema version, and decodes and filters the result",
  async ({ cluster, open }) => {
    await createTopic(cluster, "records-avro", 1);
    const fields = [
      { name: "id", type: "long" },
      { name: "note", type: "string", default: "" },
    ];
    const ids = [];
    for (const count of [1, 2]) {
      const schema = JSON.stringify({ type: "record", name: "Payment", fields: fields.slice(0, count) });
      ids.push((await cluster.api("POST", "/subjects/records-avro-value/versions", { schema })).id);
    }
    const page = await open("#/topics/records-avro");
    await button(page, "Produce").click();
    const dialog = page.getByRole("dialog");
    await dialog.getByLabel("Value version").selectOption("1");
    await dialog.getByLabel("Key", { exact: true }).fill("k");
    await dialog.getByLabel("Value", { exact: true }).fill('{"id": "one"}');
    await button(dialog, "Produce").click();
    await dialog.getByRole("alert").filter({ hasText: "id" }).waitFor();
    await screenshot(page, "records-schema");
    await dialog.getByLabel("Value", { exact: true }).fill('{\n"id": 9007199254740993}');
    await button(dialog, "Produce").click();
    await showsKeys(page, ["k"]);
    assert.deepEqual(await column(page, "value"), ['{"id":9007199254740993}']);
    await page.locator("td.record-value").click();
    await page.getByText(`Schema ${ids[0]}`).waitFor();
    await button(page, "Produce a copy").click();
    await dialog.getByLabel("Key", { exact: true }).fill("copy");
    await dialog.getByLabel("Value", { exact: true }).fill('{"id": 2}');
    await button(dialog, "Produce").click();
    await showsKeys(page, ["copy", "k"]);
    await filter(page, "id = 2");
    await showsKeys(page, ["copy"]);
    await choose(page, "payments.json", '[{"id": 3, "note": "a"},\n{"id": 2, "note": "b"}]');
    await dialog.getByLabel("Key field").selectOption("note");
    await button(dialog, "Import 2 records").click();
    await showsKeys(page, ["b", "copy"]);
  },
  OPEN,
);

test(
  "imports a dropped CSV file, and lists the failed lines",
  async ({ cluster, open }) => {
    await createTopic(cluster, "records-import", 1);
    const page = await open("#/topics/records-import");
    await page.getByText("This topic is empty").waitFor();
    const rows = range(0, 5200).map((id) => `${id},${id === 5199 ? "00123" : id},"Zoë, ""${id}"""`);
    const text = `\ufeffid,zip,name\r\nshort\r\n${rows.join("\r\n")}\r\n0,0,${"x".repeat(2 << 20)}`;
    await page.evaluate((text) => {
      const dataTransfer = new DataTransfer();
      dataTransfer.items.add(new File([text], "people.csv"));
      document.body.dispatchEvent(new DragEvent("drop", { dataTransfer, bubbles: true }));
    }, text);
    await page.getByText("1 row cannot be read").waitFor();
    await page.getByLabel("Key field").selectOption("id");
    await screenshot(page, "records-import");
    await button(page, "Import 5,201 records").click();
    await page.getByText("Imported 5,200 records. 2 rows failed.").waitFor();
    const failed = page.getByRole("table", { name: "Failed lines" }).locator("td:first-child");
    assert.deepEqual(await failed.allTextContents(), ["2", "5,203"]);
    await screenshot(page, "records-imported");
    await button(page, "Close").click();
    const records = await consume(cluster, "records-import");
    assert.equal(records.map(({ key }) => key).join(), range(0, 5200).join());
    assert.equal(records[1].value, String.raw`{"id":1,"zip":"1","name":"Zoë, \"1\""}`);

    await choose(page, "lines.txt", "line\n".repeat(5001));
    await button(page, "Import 5,001 records").waitFor();
    await page.route("**/import?*", () => button(page, "Stop").click());
    await button(page, "Import 5,001 records").click();
    await page.getByText("Imported 0 records. The import was stopped.").waitFor();
  },
  OPEN,
);

test("imports compressed text and workbooks with the types and options of leat load", async ({ cluster, open }) => {
  const topic = "records-files";
  await cluster.cli(["topic", "create", topic, "--partitions", "1", "--config", "retention.ms=-1"]);
  const page = await open(`#/topics/${topic}`);
  await page.getByText("This topic is empty").waitFor();
  await choose(page, "days.csv.gz", gzipSync("id,day\n1,1/11/99\n"));
  await page.getByRole("alert").filter({ hasText: "--time-format" }).waitFor();
  await screenshot(page, "records-import-options");
  await page.getByLabel("Time format").fill("mdy");
  await page.getByLabel("Time format").press("Enter");
  await page.getByText("id BIGINT, day DATE").waitFor();
  await page.getByLabel("Column types").fill("id = varchar; ");
  await page.getByLabel("Column types").press("Enter");
  await page.getByText("id VARCHAR, day DATE").waitFor();
  await page.getByLabel("Time field").selectOption("day");
  await button(page, "Import 1 record").click();
  await page.getByText("Imported 1 record.").waitFor();
  await button(page, "Close").click();

  await choose(page, "sales.xlsx", readFileSync(new URL("../../cli/fixtures/sales-1904.xlsx", import.meta.url)));
  await button(page, "Import 3 records").waitFor();
  await screenshot(page, "records-import-workbook");
  await page.getByLabel("Sheet").selectOption("Sparse");
  await button(page, "Import 2 records").click();
  await page.getByText("Imported 2 records.").waitFor();
  const [day, cell] = await consume(cluster, topic);
  assert.deepEqual([day.timestamp, cell.value], [Date.UTC(1999, 0, 11), '{"text":"1/2/2013"}']);
});

test(
  "runs no statement that a link hides in its condition",
  async ({ cluster, open }) => {
    await createTopic(cluster, "records-link", 1, [{ value: { id: 1 } }]);
    const where = `true) LIMIT 0; CREATE STREAM records_injected (id INT) WITH (kafka_topic='records-link', value_format='JSON'); SELECT 1 FROM "records-link" WHERE (true`;
    const page = await open(`#/topics/records-link?${new URLSearchParams({ where })}`);
    await page.getByText("The filter must be a single condition").waitFor();
    assert.doesNotMatch((await cluster.sql("SHOW STREAMS")).join(), /records_injected/);
    const [request] = await Promise.all([page.waitForRequest(/v1\/sql/), filter(page, "where id = 1")]);
    assert.equal(request.postDataJSON().read_only, true);
    await showsKeys(page, ["null"]);
    await screenshot(page, "records-link");
  },
  OPEN,
);

test(
  "reports missing permissions",
  async ({ cluster, open }) => {
    await createTopic(cluster, "public-records-denied", 1, [{ value: "a" }]);
    const page = await open("#/topics/public-records-denied", { user: "reader" });
    await page.locator("td.record-value").click();
    await button(page, "Copy record").waitFor();
    assert.equal(await page.getByRole("button", { name: /^(Produce|Import)/ }).count(), 0);
    assert.equal(await page.getByLabel("File to import").count(), 0);
    await cluster.cli(["acl", "add", "reader", "--deny", "read", "--topic", "public-records-denied"]);
    await eventually(async () => {
      await button(page, "Refresh").click();
      await page.getByText("Permission denied").or(page.locator("td.record-value")).waitFor();
      return page.getByText("Permission denied").isVisible();
    });
  },
  { only: "secured" },
);

testWithBrokerDown(
  "tails without a gap or a repeat across a pause and an error, with and without a filter",
  async ({ cluster, open }) => {
    const topic = "records-tail";
    await eventually(() => consume(cluster, topic).then((records) => records.length === 10));
    const page = await open(`#/topics/${topic}?from=live`);
    const state = (name) => page.getByRole("status").getByText(name, { exact: true }).waitFor();
    // Partitions arrive in any order.
    const hasKeys = (keys) =>
      eventually(async () => assert.equal((await column(page, "key")).sort().join(), keys.join()));
    await state("Live");
    await produce(cluster, topic, range(10, 20).map(order));
    await hasKeys(range(10, 20));
    await button(page, "Pause").click();
    await produce(cluster, topic, [order(20)]);
    await page.route("**/records?*", (route) => route.fulfill({ status: 503, body: "unavailable" }));
    await button(page, "Resume").click();
    await state("Reconnecting");
    await page.unroute("**/records?*");
    await hasKeys(range(10, 21));
    await produce(cluster, topic, range(21, 1010).map(order));
    await page.getByText(/1,000 new · [1-9]\d* skipped/).waitFor();
    assert.ok((await column(page, "key")).length <= 100);
    await screenshot(page, "records-live");

    await filter(page, "item = 'tea'");
    await state("Live");
    await produce(cluster, topic, range(1010, 1020).map(order));
    await page.getByText("3 matched").waitFor();
    await hasKeys([1011, 1014, 1017]);
  },
  { prepare: ({ cluster }) => createTopic(cluster, "records-tail", 3, range(0, 10).map(order)) },
);
