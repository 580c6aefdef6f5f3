// Tests the pages that fill the window.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Snapshot } from "../src/types";
import { getJSON, launch, seriousFindings, Visitor, visit } from "./browser";
import { eventually, Machine } from "./cluster";

test("the task stream and the graph fill the window in light, in dark and on a phone", async (t) => {
  const machine = new Machine();
  t.after(() => machine.close());
  const size = ["--no-processes", "--n-workers=1", "--threads-per-worker=2", "--dashboard-address=127.0.0.1:0"];
  const [browser, { address, root }] = await Promise.all([launch(), machine.startCluster(size)]);
  t.after(() => browser.close());
  await machine.run("submit", address, "--wait", "--array=1-8", "--", "true");
  const snapshot = await getJSON<Snapshot>(`${root}json/snapshot.json`);
  const { worker, compute } = snapshot.stream.runs.at(-1) ?? assert.fail("no runs");
  snapshot.stream.marks = [
    { type: "death", worker, period: [compute[1], compute[1]], text: "it was killed" },
    { type: "pause", worker: "other", period: compute, text: "it paused" },
    { type: "restart", worker: "", period: [compute[0] - 1, compute[0] - 1], text: "it restarted" },
  ];
  const groups = [[], [0], [1], [0, 2], [1, 3], [], [5, 7], [6]].map((inputs, id) => {
    return { ...snapshot.cluster.prefixes[0], id, prefix: `step-${id}`, inputs };
  });
  const visitor = await Visitor.of(browser);
  await visitor.context.routeWebSocket(/json\/live/, (socket) => socket.send(JSON.stringify(snapshot)));
  await visitor.context.route(/json\/snapshot/, (route) => route.fulfill({ json: snapshot }));
  await visitor.context.route(/json\/graph/, (route) => route.fulfill({ json: { groups, total: groups.length } }));
  const page = await visitor.context.newPage();
  for (const [path, drawing, marks, count] of [
    ["graph", "#graph .wide", ".arrow", 9],
    ["tasks", "#stream canvas", ".event", 3],
  ] as const) {
    await visit(page, root + path);
    for (const [width, height, colorScheme] of [
      [1440, 1100, "light"],
      [375, 900, "light"],
      [1440, 700, "dark"],
    ] as const) {
      await page.setViewportSize({ width, height });
      await page.emulateMedia({ colorScheme });
      await eventually(async () => {
        assert.ok(
          ((await page.locator(drawing).boundingBox())?.height ?? 0) > height / (width < 500 ? 3 : 2),
          `${path} ${width}`,
        );
        assert.deepEqual(await page.locator("html").evaluate((e) => [e.scrollWidth, e.scrollHeight]), [width, height]);
      });
      assert.equal(await page.locator(`${marks}:visible`).count(), count);
      assert.deepEqual(await page.evaluate(boxesOnLines), []);
      assert.deepEqual(await seriousFindings(page), []);
    }
  }
  await page.locator(".legend", { hasText: "process died" }).waitFor();
  await page.locator(".event.event-death").hover({ force: true });
  await page.locator('canvas[title$="it was killed"]').waitFor();
  await visitor.leave();
});

/** Returns the boxes of the graph that a line passes through. It runs in the browser. */
function boxesOnLines(): string[] {
  const points = [...document.querySelectorAll<SVGPathElement>(".graph path")].flatMap((path) =>
    Array.from({ length: path.getTotalLength() / 4 }, (_, i) =>
      path.getPointAtLength(4 * i).matrixTransform(path.getScreenCTM() ?? undefined),
    ),
  );
  return [...document.querySelectorAll(".graph li")].flatMap((li) => {
    const b = li.getBoundingClientRect();
    return points.some(({ x, y }) => x > b.left && x < b.right && y > b.top + 1 && y < b.bottom - 1)
      ? li.textContent
      : [];
  });
}
