// Tests the panels in a real JupyterLab with Dask's extension. Run it with `make jupyterlab-test`.
import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join, resolve } from "node:path";
import { after, before, type TestContext, test } from "node:test";
import type { Browser, FrameLocator, Page } from "playwright-core";
import { getJSON, launch, Visitor } from "./browser";
import { eventually, freePort, Machine } from "./cluster";

const machine = new Machine();
const token = "the-token-of-this-test";
const oneWorker = ["--n-workers=1", "--threads-per-worker=1", "--dashboard-address=127.0.0.1:0"];
let browser: Browser;
let lab: string;
let workspaces = 0;

const cells = [
  `import time, gdask
client = gdask.Client(n_workers=2, threads_per_worker=2, dashboard_address=":0")
def load(i):
    time.sleep(0.2)
    return bytes(1_000_000)
def broken(data):
    raise ValueError("no luck")
print("link:", client.dashboard_link)`,
  `data = client.map(load, range(40))
sizes, failure = client.map(len, data), client.submit(broken, data[0])`,
];

before(async () => {
  const notebook = {
    nbformat: 4,
    nbformat_minor: 4,
    metadata: { kernelspec: { name: "python3", display_name: "Python 3", language: "python" } },
    cells: cells.map((source) => ({ cell_type: "code", source, metadata: {}, outputs: [], execution_count: null })),
  };
  writeFileSync(join(machine.home, "job.ipynb"), JSON.stringify(notebook));
  const port = await freePort();
  lab = `http://localhost:${port}`;
  const flags = [
    `--port=${port}`,
    `--IdentityProvider.token=${token}`,
    "--no-browser",
    "--allow-root",
    "--expose-app-in-browser",
    "--LabApp.news_url=None",
    "--LabApp.extension_manager=readonly",
    "--LabApp.check_for_updates_class=jupyterlab.NeverCheckForUpdate",
  ];
  const env = {
    PYTHONPATH: resolve("../../../../sdk/python"),
    GDASK_BIN: machine.built("gdask"),
    DASK_LABEXTENSION__FACTORY__MODULE: "gdask",
    DASK_LABEXTENSION__FACTORY__KWARGS: "{'n_workers': 1, 'threads_per_worker': 1, 'dashboard_address': ':0'}",
  };
  const jupyter = machine.start(flags, env, `${process.env.JUPYTERLAB}/bin/jupyter-lab`);
  [browser] = await Promise.all([launch(), jupyter.says(/is running at/)]);
});

after(async () => {
  await browser?.close();
  await machine.close();
});

/** Opens an empty workspace with the extension's sidebar. */
async function openLab(t: TestContext): Promise<Page> {
  const { context } = await Visitor.of(browser);
  const page = await context.newPage();
  t.after(async () => {
    await screenshot(page, t.name);
    await context.close();
  });
  await page.goto(`${lab}/lab/workspaces/w${++workspaces}?token=${token}`);
  await page.locator(".jp-Launcher").waitFor();
  await page.locator('.lm-TabBar-tab[data-id="dask-dashboard-launcher"]').click();
  return page;
}

async function screenshot(page: Page, name: string): Promise<void> {
  await page.screenshot({ path: join(process.env.SCREENSHOTS ?? machine.home, `${name.replace(/\W+/g, "-")}.png`) });
}

async function command(page: Page, id: string, args = {}): Promise<void> {
  await page.evaluate(`jupyterapp.commands.execute("${id}", ${JSON.stringify(args)}).then(() => {})`);
}

async function paste(page: Page, link: string): Promise<void> {
  await page.getByPlaceholder("DASK DASHBOARD URL").fill(link);
  await page.keyboard.press("Enter");
}

const frameOf = (page: Page, name: string): FrameLocator => page.frameLocator(`iframe[src$="/individual-${name}"]`);

async function openPanel(page: Page, label: string): Promise<FrameLocator> {
  await page.locator(`.dask-DashboardListing-item button[value="${label}"]`).click();
  return frameOf(page, label.toLowerCase().replaceAll(" ", "-"));
}

/** Checks that a panel shows a worker that joins while it is open. */
async function followsNewWorker(panel: FrameLocator, address: string): Promise<void> {
  await panel.locator(".memory-bar").first().waitFor();
  const worker = machine.start(["worker", address, "--name=newcomer", "--nthreads=1"]);
  await panel.getByText("newcomer").waitFor();
  await worker.stop();
}

test("a notebook's cluster is detected and shown without configuration", async (t) => {
  const page = await openLab(t);
  await command(page, "docmanager:open", { path: "job.ipynb" });
  await page.getByText(/\| Idle/).waitFor();
  await command(page, "notebook:run-cell-and-select-next");
  const link = (await page.getByText(/link: http/).innerText()).replace("link:", "").trim();
  await page.getByTitle("Auto-detect dashboard URL").first().click();
  await page.locator(".dask-DashboardListing-item").first().waitFor();
  await command(page, "dask:launch-layout");
  await frameOf(page, "progress").getByText("No tasks yet.").waitFor();
  await command(page, "notebook:run-cell");
  await frameOf(page, "progress").locator("li", { hasText: "len" }).getByText("40 of 40").waitFor();
  await frameOf(page, "workers-memory").locator(".memory-bar").nth(1).waitFor();
  const stream = frameOf(page, "task-stream");
  await stream.locator(".legend").getByText("load").waitFor();
  const [canvas, body, frame] = await stream
    .locator("canvas")
    .evaluate((c): [number, number, number] => [c.clientHeight, document.body.scrollHeight, innerHeight]);
  assert.ok(
    canvas > 0.7 * frame && body <= frame,
    `a canvas of ${canvas} and a page of ${body} in a frame of ${frame}`,
  );
  await screenshot(page, "default layout");

  const expected: Record<string, RegExp> = {
    Exceptions: /no luck/,
    Profile: /load/,
    "Profile Server": /samples/,
    "Memory By Key": /load.*MiB/s,
    Graph: /depends on load/,
  };
  for (const title of Object.keys(await getJSON<object>(link.replace(/status$/, "individual-plots.json")))) {
    const label = title.replace("Individual ", "");
    const panel = await openPanel(page, label);
    await panel.locator("main", { hasText: expected[label] ?? /\d/ }).waitFor();
    assert.equal(await panel.locator("a, nav, form, .banner").count(), 0, label);
    await screenshot(page, label);
  }
});

test("the NEW button starts a cluster whose panels come through the extension's proxy", async (t) => {
  const page = await openLab(t);
  await page.getByText("NEW", { exact: true }).click();
  const address = /tcp:\S+/.exec(await page.getByText("Scheduler Address:").innerText())?.[0] ?? "";
  await followsNewWorker(await openPanel(page, "Workers Memory"), address);
  assert.match((await page.locator("iframe").getAttribute("src")) ?? "", /\/dask\/dashboard\//);
  await fetch(`${lab}/dask/clusters/${await page.locator("[data-cluster-id]").getAttribute("data-cluster-id")}`, {
    method: "DELETE",
    headers: { authorization: `token ${token}` },
  });
});

test("a cluster from outside Jupyter explains the refusal, and works through Jupyter's proxy", async (t) => {
  const { address, root } = await machine.startCluster(oneWorker);
  const page = await openLab(t);
  await paste(page, `${root}status`);
  const panel = await openPanel(page, "Workers");
  await panel.getByText("cluster.dashboard-frame-origins").waitFor();
  await paste(page, `/proxy/${new URL(root).port}${new URL(root).pathname}status`);
  await followsNewWorker(panel, address);
});

test("a configured origin may frame panels, and no other port may", async (t) => {
  const { address, root } = await machine.startCluster([...oneWorker, "--dashboard-prefix=/gdask"], {
    GDASK_CLUSTER__DASHBOARD_FRAME_ORIGINS: lab,
  });
  const page = await openLab(t);
  await paste(page, `${root}status`);
  await followsNewWorker(await openPanel(page, "Workers Memory"), address);
  const read = (url: string) => fetch(url).then(() => "read", String);
  assert.match(await page.evaluate(read, `${root}json/status.json`), /Failed to fetch/);

  const other = createServer((_, response) =>
    response.setHeader("content-type", "text/html").end(`<iframe src="${root}individual-workers"></iframe>`),
  );
  await once(other.listen(0, "127.0.0.1"), "listening");
  t.after(() => other.close().closeAllConnections());
  const visitor = await Visitor.of(browser);
  for (const host of ["localhost", "127.0.0.1", "other.test"]) {
    const foreign = await visitor.open(`http://${host}:${(other.address() as AddressInfo).port}/`);
    await eventually(async () => assert.match(foreign.frames()[1]?.url() ?? "", /^chrome-error:/, host));
  }
  await visitor.context.close();
});
