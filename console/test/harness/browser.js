// The shared headless Chromium, and the pages of one test.

import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { fileURLToPath } from "node:url";
import { chromium } from "playwright-core";
import { eventually, TIMEOUT_MS } from "./eventually.js";

const VIEWPORT = { width: 1440, height: 900 };
const CONSOLE = fileURLToPath(new URL("../..", import.meta.url));

let launched;

function executablePath() {
  const names = ["chromium", "chromium-browser", "google-chrome"];
  const candidates = names.flatMap((name) => process.env.PATH.split(delimiter).map((it) => join(it, name)));
  return process.env.CHROMIUM ?? candidates.find(existsSync) ?? assert.fail("chromium is not on PATH: set CHROMIUM");
}

/** Chromium exits when its pipe to this process closes, so it cannot outlive the tests. */
function browser() {
  const flags = ["gpu", "quic", "background-networking", "component-update", "sync"].map((it) => `--disable-${it}`);
  launched ??= chromium.launch({ executablePath: executablePath(), args: ["--no-first-run", ...flags] });
  return launched;
}

export async function closeBrowser() {
  await (await launched)?.close();
}

/** Serves `/ui/` from the source directory, with the policy that the broker sends. */
function serveFromDisk(context) {
  const source = readFileSync(join(CONSOLE, "src/lib.rs"), "utf8");
  const policy = source.match(/CONTENT_SECURITY_POLICY: &str =\s*"([^"]*)"/)[1].replace(/\\\s*/g, "");
  return context.route(/^http:\/\/[^/]*\/ui\//, (route) => {
    const path = join(CONSOLE, new URL(route.request().url()).pathname.replace(/\/$/, "/index.html"));
    if (!existsSync(path)) return route.fulfill({ status: 404 });
    return route.fulfill({ path, headers: { "Content-Security-Policy": policy } });
  });
}

export class Pages {
  #cluster;
  #pages = [];
  #errors = [];

  constructor(cluster) {
    this.#cluster = cluster;
  }

  /** Opens the console at `hash` in a new profile, logged in as `user` unless that is null. */
  async open(hash = "#/", { user = "admin", node = 1, timezoneId = "UTC" } = {}) {
    const options = { viewport: VIEWPORT, locale: "en-US", timezoneId };
    const origin = `http://${this.#cluster.nodes[node - 1].http}`;
    const storageState = await this.#loggedIn(origin, user, node);
    const context = await (await browser()).newContext({ ...options, storageState });
    context.setDefaultTimeout(TIMEOUT_MS);
    await context.grantPermissions(["clipboard-read", "clipboard-write"]);
    if (process.env.CONSOLE_FROM_DISK) await serveFromDisk(context);
    context.on("weberror", (error) => this.#errors.push(error.error().stack ?? error.error().message));
    context.on("console", (message) => {
      // Chromium logs every error status, which is a normal response of the API.
      const isResponse =
        message.text().startsWith("Failed to load resource") && !message.location().url.includes("/ui/");
      if (message.type() === "error" && !isResponse) this.#errors.push(`${message.text()} ${message.location().url}`);
    });
    await context.addInitScript(() => {
      addEventListener("securitypolicyviolation", (event) => console.error(`CSP: ${event.violatedDirective}`));
    });
    const page = await context.newPage();
    this.#pages.push(page);
    await page.goto(`${origin}/ui/${hash}`);
    return page;
  }

  /** The storage of a browser after a login. */
  async #loggedIn(origin, user, node) {
    if (!this.#cluster.secured || user === null) return undefined;
    // A new user may not have reached this broker yet.
    const { token } = await eventually(() => this.#cluster.api("POST", "/v1/session", undefined, { user, node }));
    const localStorage = [{ name: "leat.session:/ui/", value: JSON.stringify(token) }];
    return { cookies: [], origins: [{ origin, localStorage }] };
  }

  assertNoErrors() {
    assert.deepEqual(this.#errors, [], "the page reported errors");
  }

  /** What the pages show, for the report of a failed test. */
  async describe(name) {
    const parts = [`--- ${name}`, ...this.#errors];
    for (const page of this.#pages.filter((it) => !it.isClosed())) {
      const text = await page.innerText("body", { timeout: 5000 }).catch(String);
      parts.push(page.url(), text.replace(/\s*\n\s*/g, " | ").slice(0, 3000));
      if (process.env.CONSOLE_SCREENSHOTS) await capture(page, `failed-${name.replace(/\W+/g, "-")}`).catch(() => {});
    }
    return parts.join("\n");
  }

  async close() {
    await Promise.all(this.#pages.map((page) => page.context().close()));
  }
}

function capture(page, name) {
  // Hiding the caret would inject a style, which the policy forbids.
  return page.screenshot({
    path: join(process.env.CONSOLE_SCREENSHOTS, `${name}.png`),
    fullPage: true,
    caret: "initial",
  });
}

/** With CONSOLE_SCREENSHOTS, saves NAME-light.png, NAME-dark.png and NAME-1024.png in that directory. */
export async function screenshot(page, name) {
  if (!process.env.CONSOLE_SCREENSHOTS) return;
  await capture(page, `${name}-light`);
  await page.emulateMedia({ colorScheme: "dark" });
  await capture(page, `${name}-dark`);
  await page.emulateMedia({ colorScheme: "light" });
  await page.setViewportSize({ width: 1024, height: 768 });
  await capture(page, `${name}-1024`);
  await page.setViewportSize(VIEWPORT);
}
