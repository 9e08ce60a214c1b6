import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { eventually, test, unitTest } from "./harness.js";

const HOSTILE = '<img src="x" onerror="alert(1)">';

/** Runs in the page: a live table of 10,000 rows, whose loads the test controls through `fixture`. */
async function showLiveTable(hostile) {
  const modules = ["components/table", "components/states", "components/button", "lib/dom", "lib/json"];
  const loaded = await Promise.all(modules.map((name) => import(`/ui/${name}.js`)));
  const { table, liveView, button, replace, parseJson } = Object.assign({}, ...loaded);
  const rows = Array.from({ length: 9998 }, (_, index) => ({ name: `row-${index}`, size: index }));
  rows.push(
    { name: "large", size: parseJson("9007199254740992") },
    { name: hostile, size: parseJson("9007199254740993") },
  );
  const fixture = { version: 0, isFailing: false, clicked: null };
  const pick = (row) => button("Pick", { onClick: () => Object.assign(fixture, { clicked: row.version }) });
  const columns = [
    { id: "name", label: "Name" },
    { id: "size", label: "Size", numeric: true },
    { id: "actions", label: "", render: pick },
  ];
  const list = table({ label: "Rows", columns, key: (row) => row.name, search: "Search rows" });
  const view = liveView({
    signal: new AbortController().signal,
    interval: 0,
    async load() {
      if (fixture.isFailing) throw new Error("no leader");
      return rows.map((row) => ({ ...row, version: fixture.version }));
    },
    render: list.update,
  });
  replace(document.querySelector("main"), view.element);
  Object.assign(window, { fixture, reload: (changes) => Object.assign(fixture, changes) && view.refresh() });
}

test(
  "a live table pages, sorts exactly, searches, and keeps focus and data",
  async ({ open }) => {
    const page = await open("#/no-page");
    await page.getByText("Page not found").waitFor();
    await page.evaluate(showLiveTable, HOSTILE);
    await page.getByRole("button", { name: "Next page" }).click();
    await page.getByText("51–100 of 10,000").waitFor();
    await page.getByRole("button", { name: "Size" }).click();
    const first = page.locator("tbody tr").first();
    assert.deepEqual(await first.locator("td").allInnerTexts(), [HOSTILE, "9,007,199,254,740,993", "Pick"]);

    await first.getByRole("button").focus();
    await page.evaluate(() => reload({ version: 1 }));
    await page.evaluate(() => reload({ isFailing: true }));
    await page.getByText("Showing earlier data. No leader").waitFor();
    await page.keyboard.press("Enter");
    assert.equal(await page.evaluate(() => fixture.clicked), 1);

    await page.getByRole("searchbox").fill("ROW-999");
    await eventually(async () => (await page.locator("tbody tr").count()) === 9);
  },
  { only: "open" },
);

function luminance(color) {
  const channels = color.match(/\w\w/g).map((hex) => Number.parseInt(hex, 16) / 255);
  const [red, green, blue] = channels.map((it) => (it <= 0.04045 ? it / 12.92 : ((it + 0.055) / 1.055) ** 2.4));
  return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
}

unitTest("both themes have the contrast of WCAG AA", () => {
  const css = readFileSync(new URL("../ui/styles/tokens.css", import.meta.url), "utf8");
  const matches = [...css.matchAll(/--([\w-]+): light-dark\(#(\w{6}), #(\w{6})\)/g)];
  const colors = Object.fromEntries(matches.map(([, name, ...themes]) => [name, themes.map(luminance)]));
  const tones = ["accent", "info", "success", "warning", "danger"];
  const surfaces = ["background", "surface", "surface-muted", "surface-hover"];
  const graphics = ["border-control", ...Object.keys(colors).filter((name) => name.startsWith("series"))];
  const pairs = [
    ...["text", "text-muted", ...tones].flatMap((text) => surfaces.map((surface) => [text, surface, 4.5])),
    ...tones.flatMap((tone) => [tone, "text", "text-muted"].map((text) => [text, `${tone}-soft`, 4.5])),
    ...["accent", "accent-hover", "danger"].map((fill) => ["on-accent", fill, 4.5]),
    ...graphics.map((name) => [name, "surface", 3]),
  ];
  for (const [front, back, minimum] of pairs) {
    for (const theme of [0, 1]) {
      const ratio = (colors[front][theme] + 0.05) / (colors[back][theme] + 0.05);
      assert.ok(Math.max(ratio, 1 / ratio) >= minimum, `${front} on ${back} in theme ${theme}`);
    }
  }
});
