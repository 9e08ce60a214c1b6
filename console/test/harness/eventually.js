// Waiting for a condition.

import { setTimeout as sleep } from "node:timers/promises";

/** How long a test waits for a condition. */
export const TIMEOUT_MS = Number(process.env.CONSOLE_TIMEOUT_MS ?? 45_000);

/** Calls `check` until it neither throws nor returns `false`, and returns its result. */
export async function eventually(check) {
  const deadline = Date.now() + TIMEOUT_MS;
  for (;;) {
    try {
      const result = await check();
      if (result !== false) return result;
      throw new Error(`still false: ${check}`);
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
    await sleep(50);
  }
}
