// Registers and runs browser tests. All tests share one browser, an open cluster and a secured one.
// README.md describes the interface and the environment variables.

import { test as nodeTest } from "node:test";
import { closeBrowser, Pages } from "./harness/browser.js";
import { Cluster } from "./harness/cluster.js";

export { screenshot } from "./harness/browser.js";
export { eventually } from "./harness/eventually.js";
export { freePort } from "./harness/ports.js";

const TEST_TIMEOUT_MS = 180_000;

const tests = [];
let subject = "";

/** Registers a test that needs neither a cluster nor a browser. */
export function unitTest(name, run) {
  tests.push({ name: `${subject}: ${name}`, run, phase: "unit" });
}

/** Registers `run({ cluster, open })` for both clusters, or with `{ only: "open" | "secured" }` for one. */
export function test(name, run, { only } = {}) {
  tests.push({ name: `${subject}: ${name}`, run, only, phase: "healthy" });
}

/**
 * Like `test`, but `run` is called after broker 3 has been killed, which happens once, after all other tests.
 * `prepare` is called before that, and its result is passed to `run` as `prepared`.
 */
export function testWithBrokerDown(name, run, { only, prepare } = {}) {
  tests.push({ name: `${subject}: ${name}`, run, only, prepare, phase: "down" });
}

/** Calls `action` with a context whose pages are checked for errors and closed afterwards. */
async function withContext(cluster, name, action, prepared) {
  const pages = new Pages(cluster);
  try {
    const result = await action({ cluster, prepared, open: (hash, options) => pages.open(hash, options) });
    pages.assertNoErrors();
    return result;
  } catch (error) {
    console.error(await pages.describe(name));
    throw error;
  } finally {
    await pages.close();
  }
}

async function runOnCluster(parent, kind, selected) {
  const inPhase = (phase) => selected.filter((it) => it.phase === phase && (it.only ?? kind) === kind);
  const [healthy, down] = [inPhase("healthy"), inPhase("down")];
  if (healthy.length + down.length === 0) return;
  const options = { timeout: TEST_TIMEOUT_MS };
  const cluster = await Cluster.start(kind);
  try {
    for (const { name, run } of healthy) {
      await parent.test(`[${kind}] ${name}`, options, () => withContext(cluster, name, run));
    }
    const preparations = [];
    for (const { name, prepare } of down) {
      preparations.push(...(await Promise.allSettled([prepare && withContext(cluster, name, prepare)])));
    }
    if (down.length > 0) await cluster.killBroker();
    for (const [index, { name, run }] of down.entries()) {
      await parent.test(`[${kind}, broker down] ${name}`, options, () => {
        const { status, reason, value } = preparations[index];
        if (status === "rejected") throw reason;
        return withContext(cluster, name, run, value);
      });
    }
  } finally {
    await cluster.stop();
  }
}

export async function runTests(files) {
  for (const file of files) {
    subject = file.replace(".test.js", "");
    await import(`./${file}`);
  }
  const selected = tests.filter(({ name }) => new RegExp(process.env.CONSOLE_GREP ?? "").test(name));
  if (selected.length === 0) throw new Error("no test is selected");
  // One parent keeps the runner from finishing while a cluster starts.
  await nodeTest("console", async (parent) => {
    for (const { name, run } of selected.filter((it) => it.phase === "unit")) await parent.test(name, run);
    try {
      for (const kind of process.env.CONSOLE_CLUSTER?.split(",") ?? ["open", "secured"]) {
        await runOnCluster(parent, kind, selected);
      }
    } finally {
      await closeBrowser();
    }
  });
}
