// Tests the memory panels and the table of workers with snapshots that the test controls.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import type { WebSocketRoute } from "playwright-core";
import type { Snapshot, Worker } from "../src/types";
import { getJSON, launch, seriousFindings, Visitor, visit } from "./browser";
import { eventually, Machine } from "./cluster";

const MiB = 1 << 20;

/** Returns a snapshot after a job that spilled, with 300 workers of which the last is nearly full. */
function afterSpill(real: Snapshot, limit: number): Snapshot {
  const cause = "killed by SIGKILL, probably out of memory: last measured at 498 MiB of 500 MiB while running a task";
  const workers = Array.from({ length: 300 }, (_, i) => ({
    ...(real.cluster.workers[0] as Worker),
    name: `gdask_analytics_production_highmem_workers_7d9f8b6c5d_${i}`,
    address: `tls://gdask-worker-${i}.gdask-workers.analytics.svc.cluster.local:40123`,
    status: "closing_gracefully",
    unresponsive: true,
    silent_seconds: 104,
    slow: true,
    slowdown: 12.5,
    in_memory: 123_456,
    memory_limit_bytes: limit,
    memory_bytes: (i === 299 ? 375 : 100) * MiB,
    managed_bytes: (i === 299 ? 300 : 50) * MiB,
    unmanaged_bytes: (i === 299 ? 75 : 50) * MiB,
    spilled_bytes: (i === 299 ? 500 : 11) * MiB,
    restarts: 12,
    last_exit: { worker: "", address: "", time: "", seconds_ago: 1, reason: "", cause },
  }));
  const sizes = (...values: number[]) => values.map((n) => n * MiB);
  const memory = {
    start: 1_700_000_000,
    end: 1_700_000_040,
    step: 10,
    process: sizes(100, 750, 600, 100),
    managed: sizes(0, 500, 500, 0),
    spilled: sizes(0, 200, 1536, 0),
    limit: [limit, 2 * limit, 2 * limit, limit],
  };
  return { ...real, memory, cluster: { ...real.cluster, workers } };
}

test("memory is shown against its limit, by worker and over time", async (t) => {
  const machine = new Machine();
  t.after(() => machine.close());
  const size = ["--no-processes", "--n-workers=1", "--memory-limit=2GiB", "--dashboard-address=127.0.0.1:0"];
  const [browser, { address, root }] = await Promise.all([launch(), machine.startCluster(size)]);
  t.after(() => browser.close());
  await machine.run("submit", address, "--wait", "--", "true");
  const visitor = await Visitor.of(browser);
  const page = await visitor.open(`${root}individual-memory-over-time`);
  const measured = page.getByText(/^Peak [\d.]+ MiB of 2\.00 GiB \(\d+%\); no spill measured$/);
  await measured.waitFor();
  const report = join(machine.home, "report.html");
  await machine.run("report", address, "--last=10m", "-o", report);
  await page.goto(`file://${report}`);
  await measured.waitFor();

  const real = await getJSON<Snapshot>(`${root}json/snapshot.json`);
  let current = afterSpill(real, 500 * MiB);
  const sockets: WebSocketRoute[] = [];
  await visitor.context.routeWebSocket(/json\/live/, (socket) => sockets.push(socket));
  await visitor.context.route(/json\/snapshot/, (route) => route.fulfill({ json: current }));
  const timer = setInterval(() => sockets.at(-1)?.send(JSON.stringify(current)), 300);
  t.after(() => clearInterval(timer));
  const screenshot = async (name: string) =>
    process.env.SCREENSHOTS && page.screenshot({ path: `${process.env.SCREENSHOTS}/memory-${name}.png` });
  const overflowing = () =>
    page.evaluate(() =>
      [...document.querySelectorAll("#memory, #memory-chart, #workers .wide")]
        .filter((e) => e.scrollWidth > e.clientWidth || e.scrollHeight > e.clientHeight)
        .map((e) => e.closest("section")?.id),
    );
  await visit(page, `${root}workers`);
  await page.getByText("probably out of memory").first().waitFor();
  await screenshot("workers");
  assert.deepEqual(await overflowing(), []);

  await visit(page, `${root}status`);
  await page.getByText("Peak 750 MiB of 0.98 GiB (75%); up to 1.50 GiB spilled").waitFor();
  await page.getByText("fullest 8 of 300 workers").waitFor();
  const rows = page.locator("#memory .worker-bars li");
  assert.match((await rows.last().textContent()) ?? "", /_299375 MiB of 500 MiB\+500 MiB$/);
  const edges = () =>
    rows.last().evaluate((row) => {
      const bar = row.querySelector(".memory-bar")?.getBoundingClientRect() ?? new DOMRect();
      const parts = [...row.querySelectorAll("i")];
      return parts.map((i) => Math.round((40 * (i.getBoundingClientRect().right - bar.left)) / bar.width) * 25);
    });
  for (const [name, colorScheme, width] of [
    ["light", "light", 1440],
    ["dark", "dark", 1440],
    ["phone", "light", 375],
  ] as const) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 900 });
    await page.locator("#memory-chart").scrollIntoViewIfNeeded();
    await eventually(async () => assert.deepEqual(await overflowing(), width < 1440 ? ["workers"] : []));
    await screenshot(name);
    assert.deepEqual(await edges(), [300, 375, 500, 1000, 500], "managed, unmanaged, free, spilled and the mark");
    const colours = await rows.locator(".managed").evaluateAll((all) => all.map((i) => getComputedStyle(i).background));
    assert.equal(colours.filter((c) => c === colours.at(-1)).length, 1, "only the full worker has the warning color");
    if (width === 1440) assert.deepEqual(await seriousFindings(page), []);
  }

  current = afterSpill(real, 0);
  await page.getByText("Peak 750 MiB; up to 1.50 GiB spilled").waitFor();
  await page.getByText("29.6 GiB, no limit").waitFor();
  assert.equal(await page.locator("#memory .limit, #memory .high").count(), 0);

  // A chart that reaches the present includes the workers' latest values.
  current = { ...current, cluster: { ...current.cluster, time_seconds: current.memory.end } };
  await page.getByText("Peak 29.6 GiB; up to 3.70 GiB spilled").waitFor();

  // The table has an environment column only once a worker has a sent one.
  assert.equal(await page.locator("#workers th", { hasText: "Environment" }).count(), 0);
  const sent = { environment: "1f9a04c2d7e3aa", environment_name: "sales" };
  const cluster = { ...current.cluster, workers: current.cluster.workers.map((w) => ({ ...w, ...sent })) };
  current = { ...current, cluster };
  await page.locator("#workers").getByText("sales (1f9a04c2d7e3)").first().waitFor();
  await visitor.leave();
});
