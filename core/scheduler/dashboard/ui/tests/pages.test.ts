// Tests the dashboard on a cluster that runs examples/slow-job and then sits idle, holding the results.
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, test } from "node:test";
import type { Browser } from "playwright-core";
import { bytes, count } from "../src/format";
import type { Cluster, Prefix } from "../src/types";
import { getJSON, launch, pixelsOf, rowsOf, seriousFindings, Visitor, visit } from "./browser";
import { eventually, fourWorkers, Machine, type Part } from "./cluster";

const machine = new Machine();
let browser: Browser;
let root: string;
let job: Part;
let report: Part;

const status = (): Promise<Cluster> => getJSON(`${root}json/status.json`);

async function kind(name: string): Promise<Prefix> {
  return (await status()).prefixes.find((p) => p.name === name) ?? assert.fail(`no task prefix ${name}`);
}

before(async () => {
  const plugin = ["--worker-class=retry", `--plugin-dir=${machine.built("dashboard-test")}`];
  const cluster = await machine.startCluster([...fourWorkers, ...plugin]);
  root = cluster.root;
  report = machine.start(["report", cluster.address, "-o", "report.html"]);
  [browser] = await Promise.all([
    launch(),
    report.says(/recording/),
    eventually(async () => assert.equal((await status()).threads, 8)),
  ]);
  job = machine.startJob(cluster.address, ["-days=240", "-snapshots=4", "-training=2s"]);
});

after(async () => {
  await browser?.close();
  await machine.close();
});

test("focus and text selection survive updates", async () => {
  const visitor = await Visitor.of(browser);
  const page = await visitor.open(`${root}status`);
  const link = page.locator("#workers tbody a").first();
  await link.focus();
  const focused = await link.getAttribute("href");
  await page.locator("#kinds").getByRole("link", { name: "features" }).waitFor();
  const selected = await page.locator("#kinds tbody").evaluate((body) => {
    getSelection()?.selectAllChildren(body);
    return String(getSelection());
  });
  await link.focus();
  await job.says(/trained on/);
  await page.locator('[data-code="slow-worker"]').waitFor({ state: "attached" });
  assert.equal(await page.evaluate(() => document.activeElement?.getAttribute("href")), focused);
  assert.equal(await page.evaluate(() => String(getSelection())), selected);
  await page.evaluate(() => getSelection()?.empty());
  await page.locator("#kinds").getByText("1 of 1", { exact: true }).waitFor();
  await visitor.leave();
});

test("the status page matches the JSON status", async () => {
  const visitor = await Visitor.of(browser);
  const page = await visitor.open(`${root}status`);
  const timeless = (text: string): string => text.replace(/\w+ ago/, "").replace(/\.$/, "");
  await eventually(async () => {
    const s = await status();
    for (const panel of ["reasons", "failures"]) {
      const sentences = await page.locator(`#${panel} .sentence`).allTextContents();
      const expected = s.reasons.filter((r) => (r.code === "failures") === (panel === "failures"));
      assert.deepEqual(
        sentences.map(timeless),
        expected.map((r) => timeless(r.text)),
      );
    }
    for (const code of ["slow-worker", "deaths", "failures", "most-time", "most-memory", "ended"]) {
      assert.ok(
        s.reasons.some((r) => r.code === code),
        code,
      );
    }
    const kinds = await rowsOf(page, "kinds");
    assert.deepEqual(
      kinds.map((r) => [r["Task prefix"], r.Progress, r["Failed runs"]]).sort(),
      s.prefixes
        .map(({ name, runs, progress }) => [
          name,
          progress.tasks ? `${count(progress.done)} of ${count(progress.tasks)}` : "earlier work",
          runs.failed ? count(runs.failed) : "",
        ])
        .sort(),
    );
    assert.equal(kinds[0]?.["Task prefix"], "features");
    const workers = await rowsOf(page, "workers");
    assert.deepEqual(
      workers.map((r) => [r.Name, r.Managed, r["Tasks in memory"]]).sort(),
      s.workers.map((w) => [w.name, w.managed_bytes ? bytes(w.managed_bytes) : "", count(w.in_memory)]),
    );
    assert.match(`${workers[0]?.Name} ${workers[0]?.["Time per task"]}`, /^3 slow: /);
    assert.match(
      await page.locator("#summary").innerText(),
      new RegExp(`\\b${count(s.finished)}\\s+finished in total, with reruns`),
    );
  });
  assert.equal((await rowsOf(page, "kinds")).find((r) => r["Task prefix"] === "snapshot")?.Held, "64.0 MiB");
  assert.match(await page.locator("#events").innerText(), /program slow-job died on worker \d while running crash/);
  const { colour } = await kind("features");
  for (const panel of ["threads", "stream"])
    await eventually(async () => assert.ok((await pixelsOf(page, panel, colour)) > 1000, panel));
  await visitor.leave();
});

test("the other pages match the JSON status", async () => {
  const visitor = await Visitor.of(browser);
  const [s, validate] = [await status(), await kind("validate")];
  const page = await visitor.open(`${root}groups`);
  const top = async (name: string) =>
    (await page.locator("#graph li", { hasText: new RegExp(`^${name}`) }).boundingBox())?.y ?? Number.NaN;
  assert.ok((await top("load")) < (await top("features")) && (await top("features")) < (await top("train")));
  await page.locator("#graph").getByText(`${validate.progress.done} of 240`).waitFor();
  await visit(page, `${root}profile`);
  const features = page.locator(".calls > div > .call", { hasText: /^features/ });
  assert.match((await features.getAttribute("style")) ?? "", new RegExp(`kind-${(await kind("features")).colour}\\)`));
  await visit(page, `${root}tasks`);
  await page.getByText(`${count(s.prefixes.reduce((n, p) => n + p.runs.count, 0))} runs on 4 workers`).waitFor();
  await visit(page, `${root}workers`);
  assert.deepEqual(
    (await rowsOf(page, "workers")).map((r) => r.Name).sort(),
    s.workers.map((w) => w.name + w.address),
  );
  await visit(page, `${root}exceptions`);
  await page.getByRole("heading", { name: `validate: ${validate.runs.failed} failures (6 retried)` }).waitFor();
  await visit(page, `${root}info/kind/validate.html`);
  assert.match(
    await page.locator("tr.sum").innerText(),
    new RegExp(`^All\\s+${validate.runs.count}\\s+${validate.runs.failed}\\s`),
  );
  await page.getByRole("link", { name: "retry" }).click();
  await page.getByText("Retried 0 times").waitFor();
  await visitor.leave();
});

test("counts, search results and the task stream link to tasks", async () => {
  const visitor = await Visitor.of(browser);
  const page = await visitor.open(`${root}status`);
  await page.locator("#kinds").getByRole("link", { name: "6 erred" }).click();
  await page.getByRole("heading", { name: "Tasks with prefix validate in state erred" }).waitFor();
  const key = await page.locator("td a").first().innerText();
  await page.getByRole("searchbox").fill(key);
  await page.keyboard.press("Enter");
  await page.getByRole("heading", { name: "Failed attempts" }).waitFor();

  await visit(page, `${root}tasks`);
  const note = page.locator("#stream .heading span");
  await page.getByText(/^\d{3} runs/).waitFor();
  const all = await note.innerText();
  const box = (await page.locator("canvas").boundingBox()) ?? assert.fail("no canvas");
  await page.mouse.move(box.x + 0.4 * box.width, box.y + 8);
  await page.mouse.down();
  await page.mouse.move(box.x + 0.45 * box.width, box.y + 8, { steps: 3 });
  await page.mouse.up();
  await eventually(async () => assert.notEqual(await note.innerText(), all));
  await page.getByRole("button", { name: "Reset" }).click();
  await page.getByText(all).waitFor();
  await page.locator("canvas").focus();
  await page.keyboard.press("ArrowRight");
  await page.locator(".pointed", { hasText: / on 0 at / }).waitFor();
  const pointed = (await page.locator(".pointed").innerText()).split(" ")[0];
  await page.keyboard.press("Enter");
  await page.getByRole("heading", { name: `Task ${pointed}` }).waitFor();
  await visitor.leave();
});

for (const [name, options] of [
  ["in light mode", {}],
  [
    "in dark mode on a phone",
    { colorScheme: "dark", viewport: { width: 375, height: 700 }, isMobile: true, hasTouch: true },
  ],
] as const) {
  test(`all pages are accessible ${name}`, async () => {
    const visitor = await Visitor.of(browser, options);
    const page = await visitor.open(`${root}info/main/tasks.html?state=erred`);
    const worker = encodeURIComponent((await status()).workers[3]?.address ?? "");
    const task = (await page.locator("td a").first().getAttribute("href")) ?? "";
    const listed = (await getJSON<{ paths: string[] }>(`${root}sitemap.json`)).paths.filter((p) =>
      /^\/(status|tasks|profile|info\/.*|json\/index.html)$/.test(p),
    );
    const findings: string[] = [];
    for (const path of [
      ...listed,
      `/${task}`,
      `/info/worker/${worker}.html`,
      "/info/kind/validate.html",
      "/info/plugin/retry.html",
    ]) {
      await visit(page, root + path.slice(1) + (path.endsWith("main/tasks.html") ? "?kind=snapshot" : ""));
      findings.push(...(await seriousFindings(page)));
      const width = await page.evaluate(() => document.documentElement.scrollWidth);
      if (width > (page.viewportSize()?.width ?? 0)) findings.push(`${path} is ${width} pixels wide`);
      const cutOff = await page.locator(".wide").evaluateAll((all) => all.some((e) => e.scrollWidth > e.clientWidth));
      if (cutOff && !("isMobile" in options)) findings.push(`${path} has a table that is cut off`);
    }
    assert.deepEqual(findings, []);
    await visitor.leave();
  });
}

test("ten tabs receive updates concurrently", async () => {
  const visitor = await Visitor.of(browser);
  const pushed: Promise<unknown>[] = [];
  for (let i = 0; i < 10; i++) {
    const page = await visitor.context.newPage();
    pushed.push(page.waitForEvent("websocket").then((socket) => socket.waitForEvent("framereceived")));
    await visit(page, `${root}graph`);
  }
  await Promise.all(pushed);
  await visitor.leave();
});

test("the report opens offline with the same bottlenecks, charts and tables", async () => {
  report.signal("SIGINT");
  await report.says(/report\.html\n/);
  const visitor = await Visitor.of(browser, { offline: true });
  const page = await visitor.open(`file://${join(machine.home, "report.html")}`);
  const features = await kind("features");
  assert.match(await page.locator("#reasons").innerText(), /orker 3 takes \d\.\d times as long as the others/);
  assert.deepEqual((await rowsOf(page, "kinds")).map((r) => [r["Task prefix"], r.Runs])[0], [
    "features",
    count(features.runs.count),
  ]);
  for (const panel of ["threads", "stream"])
    await eventually(async () => assert.ok((await pixelsOf(page, panel, features.colour)) > 1000, panel));
  assert.equal(await page.locator("a").count(), 0);
  assert.deepEqual(await seriousFindings(page), []);
  await visitor.leave();
});
