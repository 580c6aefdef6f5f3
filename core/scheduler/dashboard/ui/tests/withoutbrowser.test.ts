// Unit tests that do not need a browser.
import assert from "node:assert/strict";
import { test } from "node:test";
import { bytes, duration } from "../src/format";
import { layOutGraph } from "../src/graphlayout";
import { StreamBuffer } from "../src/streambuffer";
import { latestPeriod, layOut } from "../src/streamlayout";
import type { StreamRun, TaskStream } from "../src/types";

function run(worker: string, start: number, stop: number): StreamRun {
  return { key: `x-${start}`, kind: "x", colour: 0, worker, address: worker, compute: [start, stop] };
}

/** Returns a stream with runs numbered from first up to, but not including, total. */
function stream(first: number, total: number): TaskStream {
  return {
    total,
    runs: Array.from({ length: total - first }, (_, i) => run("a", first + i, first + i + 1)),
    running: [],
  };
}

test("number formats match the scheduler's", () => {
  assert.deepEqual([0, 0.00003249, 0.9996, 45.2, 59.7, 7300].map(duration), [
    "0s",
    "32.5µs",
    "1s",
    "45.2s",
    "1m0s",
    "2h1m",
  ]);
  assert.deepEqual([28, 1000, 64 << 20].map(bytes), ["28 B", "0.98 kiB", "64.0 MiB"]);
});

test("missed runs are fetched without duplicates", async () => {
  const buffer = new StreamBuffer(async () => stream(0, 12));
  const starts = () => buffer.runs.map((r) => r.compute[0]);
  await new Promise<void>((changed) => {
    buffer.add(1, stream(8, 10), changed);
    buffer.add(1, stream(10, 13), changed);
  });
  buffer.add(1, stream(10, 13), assert.fail);
  assert.deepEqual(starts(), [...Array(13).keys()]);
  buffer.add(2, stream(0, 2), assert.fail); // the scheduler restarted
  assert.deepEqual(starts(), [0, 1]);
});

test("overlapping runs get separate lanes, and many workers fit", () => {
  const { runs, workers } = layOut([run("w10", 1, 3), run("w10", 2, 4), run("w10", 3, 5), run("w9", 0, 9)], [], 400);
  assert.deepEqual(
    workers.map((w) => w.name),
    ["w9", "w10"],
  );
  assert.ok(runs[1]?.y === runs[3]?.y && runs[1]?.y !== runs[2]?.y);
  const many = Array.from({ length: 500 }, (_, i) => run(`w${i}`, 0, 1));
  assert.ok(layOut(many, [], 400).height < 400.1);
});

test("the stream initially shows the latest job", () => {
  assert.deepEqual(latestPeriod([run("a", 0, 5), run("a", 100, 110), run("a", 112, 120)], 900), [100, 120]);
  assert.deepEqual(latestPeriod([run("a", 0, 500)], 60), [440, 500]);
});

test("prefixes are placed below their dependencies despite cycles, and edges avoid other nodes", () => {
  const needs = { load: [], step: ["load", "update"], update: ["step"], save: ["update", "load", "gone"] };
  const { nodes, edges, loops } = layOutGraph(Object.entries(needs).map(([name, inputs]) => ({ name, inputs })));
  assert.deepEqual(
    [...nodes].sort((a, b) => a[1].y - b[1].y).map(([name]) => name),
    ["load", "step", "update", "save"],
  );
  assert.deepEqual(loops, [[nodes.get("update"), nodes.get("step")]]);
  const long = edges.find((e) => e.length === 4) ?? assert.fail("no edge from load to save");
  assert.notEqual(long[1]?.x, nodes.get("step")?.x);
});
