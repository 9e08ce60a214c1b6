// Runs the test files named on the command line (`topics` for topics.test.js), or all, in one process.

import { readdirSync } from "node:fs";
import { runTests } from "./harness.js";

const all = readdirSync(new URL(".", import.meta.url)).filter((file) => file.endsWith(".test.js"));
const named = process.argv.slice(2).map((subject) => `${subject}.test.js`);
await runTests(named.length > 0 ? named : all.sort());
