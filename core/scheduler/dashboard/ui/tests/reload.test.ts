// Tests the dashboard of a cluster that is reloaded while a task runs.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { launch, Visitor } from "./browser";
import { eventually, Machine } from "./cluster";

test("the pages show an edited file, a waiting reload and a failed one", async (t) => {
  const machine = new Machine();
  const browser = await launch();
  t.after(async () => {
    await browser.close();
    await machine.close();
  });

  const configure = (prefix: string): void =>
    writeFileSync(join(machine.home, "cluster.yaml"), `{worker-class: wrap, worker-config: {prefix: [${prefix}]}}`);
  configure("env, V=1");
  const flags = ["--n-workers=1", "--threads-per-worker=1", "--dashboard-address=127.0.0.1:0"];
  const { address, root } = await machine.startCluster(["--config=cluster.yaml", ...flags]);
  await machine.run("submit", address, "--", "sh", "-c", "until [ -e release ]; do sleep 0.1; done");

  const visitor = await Visitor.of(browser);
  const status = await visitor.open(`${root}status`);
  const finding = (code: string) => status.locator(`[data-code="${code}"]`).first().textContent();

  configure("env, V=2");
  assert.match((await finding("configuration-drift")) ?? "", /worker-config\.prefix; run gdask reload to/);

  const reload = machine.start(["reload", address, "--no-surge"]);
  await eventually(async () => assert.match((await finding("reloading")) ?? "", /waiting for worker 0 to finish/));
  assert.match(await (await fetch(`${root}metrics`)).text(), /gdask_scheduler_reasons\{code="reloading"/);

  await status.goto(`${root}workers`);
  const row = status.locator("#workers tbody tr").first();
  await eventually(async () => assert.match((await row.textContent()) ?? "", /draining for a reload.*wrap/));

  writeFileSync(join(machine.home, "release"), "");
  await reload.says(/Reloaded/);

  configure("'false'");
  await assert.rejects(machine.run("reload", address));
  await status.goto(`${root}status`);
  assert.match((await finding("reload-failed")) ?? "", /^Reload.*keeps its previous configuration/);
  assert.match((await finding("untested-version")) ?? "", /^Untested.*runtimes: command/);
  await visitor.leave();
});
