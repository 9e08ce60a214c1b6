// How all JavaScript tests wait for a condition, including those of tests/compat.

import { setTimeout as sleep } from "node:timers/promises";

/** How long a test waits for a condition. */
export const TIMEOUT_MS = Number(process.env.CONSOLE_TIMEOUT_MS ?? 45_000);

/** Calls `check` until it neither throws nor returns `false`, and returns its result. */
export async function eventually(check, { description = check, retryErrors = true } = {}) {
  const deadline = Date.now() + TIMEOUT_MS;
  for (;;) {
    let failure;
    try {
      const result = await check();
      if (result !== false) return result;
    } catch (error) {
      if (!retryErrors) throw error;
      failure = error;
    }
    if (Date.now() > deadline) throw failure ?? new Error(`still false: ${description}`);
    await sleep(50);
  }
}
