// Tests the layout of the status page with snapshots that the test controls.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { WebSocketRoute } from "playwright-core";
import type { Snapshot } from "../src/types";
import { getJSON, launch, seriousFindings, Visitor } from "./browser";
import { Machine } from "./cluster";

const times = <T>(n: number, make: (i: number) => T): T[] => Array.from({ length: n }, (_, i) => make(i));

/** Returns a snapshot with 9 reasons, 40 task prefixes and 200 workers. */
function crowded(small: Snapshot): Snapshot {
  const [prefix, worker] = [small.cluster.prefixes[0], small.cluster.workers[0]];
  assert.ok(prefix && worker);
  const parts = [
    { text: "worker ", page: "" },
    { text: "oslo", page: "workers" },
    { text: " takes 2.5 times as long as the others", page: "" },
  ];
  const reasons = times(9, (i) => ({
    code: `c${i}`,
    level: i < 3 ? "problem" : "note",
    text: "",
    parts,
    advice: "Check its machine.",
  }));
  const prefixes = times(40, (i) => ({
    ...prefix,
    finished: 12_345,
    tasks: { processing: 200, waiting: 54_321 },
    seconds_left: 754,
    guess: false,
    runs: { ...prefix.runs, count: 12_345, bytes: 5e8 },
    name: `a-long-name-of-a-task-prefix-${i}`,
    colour: i % 8,
  }));
  const workers = times(200, (i) => ({ ...worker, name: `worker-${i}`, address: `tcp://worker-${i}` }));
  return { ...small, cluster: { ...small.cluster, reasons, prefixes, workers } };
}

test("the first screen holds the essentials, whatever the size of the cluster", async (t) => {
  const machine = new Machine();
  t.after(() => machine.close());
  const size = ["--no-processes", "--n-workers=1", "--threads-per-worker=2", "--dashboard-address=127.0.0.1:0"];
  const [browser, { address, root }] = await Promise.all([launch(), machine.startCluster(size)]);
  t.after(() => browser.close());
  await machine.run("submit", address, "--wait", "--array=1-8", "--", "true");
  const small = await getJSON<Snapshot>(`${root}json/snapshot.json`);
  const large = crowded(small);
  const visitor = await Visitor.of(browser);
  let current = small;
  const sockets: WebSocketRoute[] = [];
  await visitor.context.routeWebSocket(/json\/live/, (socket) => sockets.push(socket));
  await visitor.context.route(/json\/snapshot/, (route) => route.fulfill({ json: current }));
  const timer = setInterval(() => sockets.at(-1)?.send(JSON.stringify(current)), 500);
  t.after(() => clearInterval(timer));
  const page = await visitor.open(`${root}status`);
  const boxes = () =>
    Promise.all(
      ["reasons", "job", "summary", "stream", "kinds", "memory", "memory-chart"].map((id) =>
        page.locator(`#${id}`).boundingBox(),
      ),
    );
  const before = await boxes();
  current = large;
  const fold = page.locator("#reasons summary", { hasText: "2 more problems 6 notes" });
  await fold.waitFor();
  assert.deepEqual(await boxes(), before);
  for (const box of before)
    assert.ok(box && box.y + box.height <= 900 && box.x + box.width <= 1440, JSON.stringify(box));
  const cutOff = () =>
    [...document.querySelectorAll("html, .wide")]
      .filter((e) => e.scrollWidth > e.clientWidth)
      .map((e) => e.parentElement?.id);
  for (const colorScheme of ["light", "dark"] as const) {
    await page.emulateMedia({ colorScheme });
    if (process.env.SCREENSHOTS)
      await page.screenshot({ path: `${process.env.SCREENSHOTS}/layout-${colorScheme}.png` });
    assert.deepEqual(await page.evaluate(cutOff), []);
    assert.deepEqual(await seriousFindings(page), []);
  }

  await page.setViewportSize({ width: 375, height: 700 });
  await page.waitForFunction(() => document.documentElement.scrollWidth <= 375);
  if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/layout-phone.png` });
  assert.ok(((await page.locator("#reasons").boundingBox())?.height ?? 700) < 250);
  assert.equal(await page.locator("#reasons li:visible").count(), 1);
  await fold.click();
  current = { ...large, cluster: { ...large.cluster, reasons: large.cluster.reasons.slice(1) } };
  await page.getByText("1 more problem").waitFor();
  assert.equal(await page.locator("#reasons li:visible").count(), 8);

  // Past events must not read as the current state.
  const prefixes = small.cluster.prefixes.map((p) => ({ ...p, progress: { ...p.progress, tasks: 0, done: 0 } }));
  current = { ...small, cluster: { ...small.cluster, prefixes } };
  await page.locator("#kinds td", { hasText: "earlier work" }).waitFor();
  await page.goto(`${root}info/main/workers.html`);
  await page.locator("#pools td", { hasText: /^0 to 1 at [\d:]+ \(cluster is starting\)$/ }).waitFor();
  await visitor.leave();
});
