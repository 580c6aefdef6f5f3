import assert from "node:assert/strict";
import { test } from "node:test";
import { limitLine } from "../src/limitline";

test("the memory chart leaves out a limit that would flatten it", () => {
  const chart = { start: 0, end: 3, step: 1, process: [10, 30, 20], managed: [0, 0, 0], spilled: [0, 0, 0] };
  assert.deepEqual(limitLine({ ...chart, limit: [0, 100, 1000] }), [null, 100, null]);
});
