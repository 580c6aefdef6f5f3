// Unit tests that do not need a browser.
import assert from "node:assert/strict";
import { test } from "node:test";
import { bytes, duration } from "../src/format";
import { arrange, layOutGraph, nodeWidth } from "../src/graphlayout";
import { StreamBuffer } from "../src/streambuffer";
import { readableOn } from "../src/streamcanvas";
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
    marks: [],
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

test("lanes fill the height with few or many threads, and a marked worker keeps its lane", () => {
  for (const threads of [2, 500]) {
    const { workers } = layOut(Array(threads).fill(run("a", 0, 1)), [], 700, ["dead"]);
    assert.equal(workers[1]?.name, "dead");
    assert.equal(Math.round(workers[1].y + workers[1].height), 700);
  }
  const death = { type: "death", worker: "a", period: [8, 8] as [number, number], text: "" };
  assert.deepEqual(latestPeriod([run("a", 0, 5)], 60, [death]), [0, 8]);
});

test("names contrast with their bars", () => {
  assert.equal(readableOn("#008e8d", "#fff", 1), "#fff");
  assert.equal(readableOn("#008e8d", "#fff", 0.6), "#000");
  assert.equal(readableOn("#a7d7ff", "#1a202a", 1), "#000");
});

test("random graphs have sources on top, exactly their edges, and no edge behind a box", () => {
  let seed = 1;
  const random = (n: number): number => {
    seed = (seed * 48271) % 2147483647;
    return seed % n;
  };
  for (let round = 0; round < 200; round++) {
    const acyclic = round % 2 === 0;
    const groups = Array.from({ length: 20 }, (_, id) => ({
      id,
      inputs: [...new Set(Array.from({ length: random(3) }, () => random(acyclic ? id + 1 : 20)))],
    }));
    const { placed } = arrange(layOutGraph(groups), 1400, 700);
    const drawn: string[] = [];
    for (const part of placed) {
      const ids = new Map([...part.nodes].map(([id, at]) => [at, id]));
      for (const [at, id] of ids)
        if (groups[id]?.inputs.length === 0) assert.ok([...ids.keys()].every((n) => n.y >= at.y));
      for (const { points, upward } of part.edges) {
        assert.ok(!(acyclic && upward));
        const ends = points.map((p) => ids.get(p)).filter((id) => id !== undefined);
        drawn.push((upward ? ends.reverse() : ends).join(">"));
        for (const p of points.slice(1, -1))
          assert.ok([...ids.keys()].every((n) => n.y !== p.y || Math.abs(n.x - p.x) > nodeWidth / 2));
      }
      for (const o of placed.filter((o) => o !== part))
        assert.ok(
          o.x > part.x + part.width || part.x > o.x + o.width || o.y > part.y + part.height || part.y > o.y + o.height,
        );
    }
    const edges = groups.flatMap((g) => g.inputs.filter((i) => i !== g.id).map((i) => `${i}>${g.id}`));
    assert.deepEqual(drawn.sort(), edges.sort());
  }
});

test("unconnected groups are separate parts, and a small graph grows", () => {
  const parts = layOutGraph([[], [0, 1], []].map((inputs, id) => ({ id, inputs })));
  assert.deepEqual(
    parts.map((p) => [...p.nodes.keys()]),
    [[0, 1], [2]],
  );
  assert.ok(arrange(parts, 1400, 700).scale > 1);
});
