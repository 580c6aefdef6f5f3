// Takes the screenshots for the manual and saves them in the directory given as the first argument.
import assert from "node:assert/strict";
import { join } from "node:path";
import type { Cluster } from "../src/types";
import { getJSON, launch, Visitor, visit } from "./browser";
import { eventually, fourWorkers, Machine } from "./cluster";

const folder = process.argv[2] ?? ".";
const machine = new Machine();
const browser = await launch();
try {
  const { address, root } = await machine.startCluster([...fourWorkers, "--memory-limit=1GiB"]);
  await eventually(async () => assert.equal((await getJSON<Cluster>(`${root}json/status.json`)).threads, 8));
  machine.startJob(address, ["-training=60s", "-failures=false"]);
  const page = await (await Visitor.of(browser)).open(`${root}status`);
  // By then the job is in full swing, and the task stream is full.
  await eventually(async () => assert.ok((await getJSON<Cluster>(`${root}json/status.json`)).finished > 900));
  await page.locator('[data-code="slow-worker"]').waitFor({ state: "attached" });
  await page.screenshot({ path: join(folder, "status.png") });
  await page.locator('[data-code="few-tasks"]').waitFor({ state: "attached" });
  await visit(page, `${root}graph`);
  await page.locator("#graph").screenshot({ path: join(folder, "graph.png") });
} finally {
  await browser.close();
  await machine.close();
}
