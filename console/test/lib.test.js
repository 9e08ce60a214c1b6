import assert from "node:assert/strict";
import { timeTicks, valueTicks } from "../ui/components/scale.js";
import { api, path } from "../ui/lib/api.js";
import { csvLine, toCsv } from "../ui/lib/csv.js";
import { formatBytes, formatCount, formatDuration, formatTimestamp } from "../ui/lib/format.js";
import { ExactNumber, indentJson, parseJson, printJson } from "../ui/lib/json.js";
import { href, matchPath } from "../ui/lib/router.js";
import { unitTest } from "./harness.js";

unitTest("JSON keeps every number that a double would change", () => {
  const inexact = ["9007199254740993", "-9223372036854775808", "0.10000000000000000001", "1e999", "1E-999"];
  for (const text of [...inexact, "1000000000000000000000", "12345678.123456789012"]) {
    assert.deepEqual(parseJson(text), new ExactNumber(text));
    const document = `{"a":[1.5,${text},"${text}\\"\\\\",-2],"__proto__":{"b":null}}`;
    assert.equal(printJson(parseJson(document)), document);
  }
  for (const text of ["9007199254740991", "0.30000000000000004", "1.500000000000000000", "1e100", "-0"]) {
    assert.equal(parseJson(text), Number(text));
  }
  for (const text of ["", "[09007199254740993]", "{9007199254740993:1}", "[1,]"]) {
    assert.throws(() => parseJson(text), SyntaxError);
  }
  assert.equal(printJson({ a: 2n ** 63n, b: undefined }), '{"a":9223372036854775808}');
});

unitTest("indenting JSON changes only white space", () => {
  const value = { a: [1, [], {}, { b: 'x, {"y": [ ]}' }], c: null };
  assert.equal(indentJson(JSON.stringify(value)), JSON.stringify(value, null, 2));
  assert.equal(indentJson('{"2":1.0,"1":[ ],"2":1e3}'), '{\n  "2": 1.0,\n  "1": [],\n  "2": 1e3\n}');
  assert.equal(indentJson("{not json"), "{not json");
  assert.ok(indentJson("[".repeat(2000) + "]".repeat(2000)).length < 400_000);
});

unitTest("CSV quotes separators and defuses formulas", () => {
  const rows = [['a,"b"\n', null, "", -1.5, parseJson("-9007199254740993"), { a: 1 }]];
  assert.equal(toCsv(["=h"], rows), `'=h\r\n"a,""b""\n",,"",-1.5,-9007199254740993,"{""a"":1}"\r\n`);
  for (const text of ["=1+1", "+1", "-1+2", "@SUM(A1)", " =1", "\tx", "\rx"]) assert.match(csvLine([text]), /^"?'/);
  assert.equal(csvLine(["a;=1"]), '"a;=1"\r\n');
});

unitTest("formatters, links and axes handle extreme values", () => {
  assert.equal(formatCount(parseJson("9223372036854775807")), "9,223,372,036,854,775,807");
  assert.deepEqual([null, 0, 1023, 1536].map(formatBytes), ["–", "0 B", "1,023 B", "1.5 KiB"]);
  const durations = ["0 ms", "1.5 s", "1 min", "1 h 1 min", "7 d"];
  assert.deepEqual([0, 1500, 59_900, 3_660_000, 604_800_000].map(formatDuration), durations);
  assert.equal(formatTimestamp(9e18), "9000000000000000000");
  assert.deepEqual(matchPath("/groups/:group", href(["groups", "a/b?c#%"]).slice(1)), { group: "a/b?c#%" });
  assert.deepEqual(valueTicks(0, 0, { integer: true }), [0, 1]);
  assert.deepEqual(valueTicks(-0.1, 0.3, {}), [-0.1, 0, 0.1, 0.2, 0.3]);
  assert.ok(timeTicks(0, 9e18, 5).length <= 6);
});

unitTest("sends no request for a name that a browser would resolve", async () => {
  for (const name of [".", ".."]) {
    for (const target of [path`/v1/groups/${name}`, path`/v1/groups/${name}/lag`, path`/subjects/${name}?a=b`]) {
      await assert.rejects(api.get(target), /cannot address/);
    }
  }
  assert.equal(path`/v1/groups/${"%2e%2e"}/${"../a"}`, "/v1/groups/%252e%252e/..%2Fa");
});
