// Tests the dashboard with scheduler restarts, TLS, a reverse proxy and a large cluster.
import assert from "node:assert/strict";
import { once } from "node:events";
import { request } from "node:http";
import { createServer } from "node:https";
import type { AddressInfo } from "node:net";
import { after, before, type TestContext, test } from "node:test";
import type { Browser, Page } from "playwright-core";
import { launch, rowsOf, Visitor } from "./browser";
import { eventually, freePort, Machine } from "./cluster";

let browser: Browser;

before(async () => {
  browser = await launch();
});

after(() => browser?.close());

function newMachine(t: TestContext): Machine {
  const machine = new Machine();
  t.after(() => machine.close());
  return machine;
}

async function certificate(machine: Machine): Promise<{ cert: string; key: string }> {
  const { scheduler } = JSON.parse(await machine.run("certificates"));
  return { cert: scheduler.cert, key: scheduler.key };
}

const alone = ["scheduler", "--port=0", "--dashboard-address=127.0.0.1:0"];

/** Starts a worker, waits until the status page shows it, and follows the link to its page. */
async function followsNewWorker(page: Page, machine: Machine, address: string): Promise<void> {
  machine.start(["worker", address, "--name=late", "--nthreads=1", "--no-nanny"]);
  await page.locator("#workers").getByRole("link", { name: "late" }).click();
  await page.getByRole("heading", { name: "Worker late" }).waitFor();
  await page.getByRole("link", { name: "Status" }).click();
  await page.locator("#workers").waitFor();
}

test("bidirectional controls in a name are shown as escapes, and its link works", async (t) => {
  const machine = newMachine(t);
  const { address, root } = await machine.startCluster(alone);
  machine.start(["worker", address, "--name=a\u202eb", "--nthreads=1", "--no-nanny"]);
  const visitor = await Visitor.of(browser);
  const page = await visitor.open(`${root}status`);
  const link = page.locator("#workers").getByRole("link", { name: "a\\u202eb" });
  await link.waitFor();
  assert.doesNotMatch(await page.locator("main").innerText(), /\u202e/);
  await link.click();
  await page.getByRole("heading", { name: "Worker a\\u202eb" }).waitFor();
  await visitor.leave();
});

test("a page reports a frozen or stopped scheduler and reconnects after a restart", async (t) => {
  const machine = newMachine(t);
  const args = ["scheduler", `--port=${await freePort()}`, `--dashboard-address=127.0.0.1:${await freePort()}`];
  const { part, address, root } = await machine.startCluster(args);
  const visitor = await Visitor.of(browser);
  const page = await visitor.open(`${root}status`);
  const banner = page.getByText("The scheduler is not responding");
  part.signal("SIGSTOP");
  await banner.waitFor();
  part.signal("SIGCONT");
  await banner.waitFor({ state: "detached" });
  await part.stop();
  await banner.waitFor();
  await machine.startCluster(args);
  await banner.waitFor({ state: "detached" });
  await followsNewWorker(page, machine, address);
  await visitor.leave(/ERR_|WebSocket|503/);
});

test("pages work under a path prefix with TLS", async (t) => {
  const machine = newMachine(t);
  const { cert, key } = await certificate(machine);
  const tls = "DASK_DISTRIBUTED__SCHEDULER__DASHBOARD__TLS__";
  const { address, root } = await machine.startCluster([...alone, "--dashboard-prefix=/team/a"], {
    [`${tls}CERT`]: cert,
    [`${tls}KEY`]: key,
  });
  assert.match(root, /^https:.*\/team\/a\/$/);
  const visitor = await Visitor.of(browser, { ignoreHTTPSErrors: true });
  await followsNewWorker(await visitor.open(`${root}status`), machine, address);
  await visitor.leave();
});

test("pages work behind a proxy that changes the host and path, decodes URLs and blocks WebSockets", async (t) => {
  const machine = newMachine(t);
  const { address, root } = await machine.startCluster(alone);
  const context = "/user/ada/proxy/8787";
  const proxy = createServer(await certificate(machine), (from, to) => {
    if (!from.url?.startsWith(`${context}/`)) return void to.writeHead(404).end();
    const { upgrade: _, connection: __, ...headers } = from.headers;
    const path = from.url.slice(context.length).replaceAll("%2F", "/");
    request(root, { path, headers: { ...headers, "x-forwarded-context": context } }, (answer) => {
      answer.pipe(to.writeHead(answer.statusCode ?? 502, answer.headers));
    })
      .on("error", () => to.destroy())
      .end();
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  t.after(() => proxy.close().closeAllConnections());
  const visitor = await Visitor.of(browser, { ignoreHTTPSErrors: true });
  const page = await visitor.open(`https://jupyter.test:${(proxy.address() as AddressInfo).port}${context}/`);
  await followsNewWorker(page, machine, address);
  await visitor.leave(/WebSocket/);
});

test("a table of 200 workers stays compact and can be filtered and sorted", async (t) => {
  const machine = newMachine(t);
  const many = [
    "--n-workers=200",
    "--threads-per-worker=1",
    "--no-processes",
    "--memory-limit=0",
    "--dashboard-address=127.0.0.1:0",
  ];
  const { root } = await machine.startCluster(many);
  const visitor = await Visitor.of(browser);
  const page = await visitor.open(`${root}status`);
  await page.getByRole("button", { name: "Show all 200 workers" }).waitFor();
  assert.ok((await page.evaluate(() => document.documentElement.scrollHeight)) < 2400);
  const names = async () => (await rowsOf(page, "workers")).map((r) => r.Name);
  const name = page.locator("#workers").getByRole("button", { name: "Name" });
  await name.dblclick();
  await eventually(async () => assert.deepEqual((await names()).slice(0, 2), ["199", "198"]));
  await page.getByRole("searchbox", { name: "Filter workers" }).fill("177");
  await eventually(async () => assert.ok((await names()).includes("177")));
  await visitor.leave();
});

test("a larger cluster is shown in pages that the scheduler sorts and filters", async (t) => {
  const size = ["--n-workers=201", "--threads-per-worker=1", "--no-processes", "--memory-limit=0"];
  const { root } = await newMachine(t).startCluster([...size, "--dashboard-address=127.0.0.1:0"]);
  const visitor = await Visitor.of(browser);
  const page = await visitor.open(`${root}status`);
  await page.getByText("1 to 8 of 201 workers, those that need attention first").waitFor();
  await page.getByText(/^fullest \d+ of 201 workers$/).waitFor();
  const firstName = () =>
    page.getByRole("table", { name: "workers", exact: true }).getByRole("link").first().textContent();
  await page.locator("#workers").getByRole("button", { name: "Name" }).click();
  await page.getByRole("button", { name: "Next" }).click();
  await eventually(async () => assert.equal(await firstName(), "8"));
  await page.getByRole("searchbox", { name: "Filter workers" }).fill("no such worker");
  await page.getByText("None of 0 matching workers").waitFor();
  await visitor.leave();
});

test("a page under an internal name cannot read the metrics, even if it poses as Prometheus", async (t) => {
  const { root } = await newMachine(t).startCluster(alone);
  const visitor = await Visitor.of(browser, { userAgent: "Prometheus/3.5.0" });
  const page = await visitor.context.newPage();
  await page.goto(`${root.replace("127.0.0.1", "scheduler.team.svc")}metrics`);
  const options = { headers: { "Accept-Language": "" }, referrerPolicy: "no-referrer" } as const;
  assert.equal(await page.evaluate(async (o) => (await fetch("metrics", o)).status, options), 403);
  await visitor.leave(/403/);
});
