// Regenerates docs/guides/console.png, the README's screenshot: a live chart of a query on `leat demo --live`.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { closeBrowser, Pages } from "./harness/browser.js";
import { BINARY, ENVIRONMENT } from "./harness/cluster.js";

const OUTPUT = fileURLToPath(new URL("../../docs/guides/console.png", import.meta.url));
/** Long enough for the windows to fill the chart. */
const DURATION_MS = 60_000;
const SQL = `SELECT window_start, window_end, category, SUM(amount) AS revenue
FROM orders
WINDOW TUMBLING (SIZE 5 SECONDS)
GROUP BY window_start, window_end, category
EMIT CHANGES;`;

async function httpAddress(output) {
  for await (const line of createInterface(output)) {
    if (line.startsWith("http=")) return line.slice("http=".length);
  }
  throw new Error("the demo has exited without printing its address");
}

const demo = spawn(BINARY, ["demo", "--live", "--port", "0"], {
  env: ENVIRONMENT,
  stdio: ["ignore", "pipe", "inherit"],
});
const exited = once(demo, "exit");
try {
  const pages = new Pages({ nodes: [{ http: await httpAddress(demo.stdout) }] });
  demo.stdout.resume();
  const page = await pages.open(`#/sql?${new URLSearchParams({ sql: SQL })}`);
  await page.locator("textarea").press("Control+Enter");
  await setTimeout(DURATION_MS);
  await page.locator(".sql-window").first().waitFor();
  await page.screenshot({ path: OUTPUT, caret: "initial" });
  pages.assertNoErrors();
} finally {
  await closeBrowser();
  demo.kill("SIGINT");
  await exited;
}
