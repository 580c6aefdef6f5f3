// Tests the Batches panel with batches from gdask submit.
import assert from "node:assert/strict";
import { test } from "node:test";
import { launch, rowsOf, seriousFindings, Visitor, visit } from "./browser";
import { eventually, Machine } from "./cluster";

test("the status page lists batches once there are any", async (t) => {
  const machine = new Machine();
  t.after(() => machine.close());
  const browser = await launch();
  t.after(() => browser.close());
  const size = ["--no-processes", "--n-workers=1", "--threads-per-worker=2"];
  const { address, root } = await machine.startCluster([...size, "--dashboard-address=127.0.0.1:0"]);
  const visitor = await Visitor.of(browser);
  const page = await visitor.open(`${root}status`);
  assert.equal(await page.locator("#batches").count(), 0);

  const script = "[ {} -le 8 ] || sleep 600; [ {} -le 6 ]";
  await machine.run("submit", address, "--name=scans", "--array=1-20", "--shell", "--", script);
  await machine.run("submit", address, "--name=merge", "--after=scans", "--", "true");
  await eventually(async () =>
    assert.deepEqual(
      (await rowsOf(page, "batches")).map((r) => [r.Batch, r.Name, r.State, r.Progress, r.Failed, r.Running, r.Reason]),
      [
        ["1", "scans", "running", "6 of 20", "2", "2", ""],
        ["2", "merge", "waiting", "0 of 1", "", "", "after scans"],
      ],
    ),
  );
  assert.equal((await rowsOf(page, "kinds"))[0]?.Progress, "6 of 20");
  for (const colorScheme of ["light", "dark"] as const) {
    await page.emulateMedia({ colorScheme });
    assert.deepEqual(await seriousFindings(page), []);
  }
  await visit(page, root + (await page.locator("#batches").getByRole("link", { name: "scans" }).getAttribute("href")));
  await page.getByText("batch 1 (scans): running").waitFor();
  await visitor.leave();
});
