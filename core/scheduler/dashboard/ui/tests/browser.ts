// Helpers that open pages in Chromium and collect their errors.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import axe from "axe-core";
import { type Browser, type BrowserContext, type BrowserContextOptions, chromium, type Page } from "playwright-core";
import { patience } from "./cluster";

export function launch(): Promise<Browser> {
  return chromium.launch({
    executablePath: process.env.CHROMIUM ?? execFileSync("which", ["chromium"], { encoding: "utf8" }).trim(),
    chromiumSandbox: false, // unavailable in containers; the tests only load our own pages
    args: [
      "--host-resolver-rules=MAP *.test 127.0.0.1, MAP *.svc 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost",
    ],
  });
}

/** A browser session, which may have several tabs. */
export class Visitor {
  /** Uncaught exceptions and console errors. */
  readonly errors: string[] = [];

  private constructor(readonly context: BrowserContext) {
    context.setDefaultTimeout(patience);
    context.on("weberror", (e) => this.errors.push(String(e.error().stack)));
    context.on("console", (m) => m.type() === "error" && this.errors.push(`${m.location().url}: ${m.text()}`));
  }

  static async of(browser: Browser, options: BrowserContextOptions = {}): Promise<Visitor> {
    return new Visitor(await browser.newContext({ viewport: { width: 1440, height: 900 }, ...options }));
  }

  async open(address: string): Promise<Page> {
    const page = await this.context.newPage();
    await visit(page, address);
    return page;
  }

  /** Closes the session and fails if any page reported an unexpected error. */
  async leave(expected?: RegExp): Promise<void> {
    const errors = this.errors.filter((e) => !expected?.test(e));
    await this.context.close();
    assert.deepEqual(errors, []);
  }
}

/** Navigates to a URL. On live pages, it also waits for the first snapshot to render. */
export async function visit(page: Page, address: string): Promise<void> {
  assert.equal((await page.goto(address))?.status(), 200, address);
  if (await page.locator("[data-view]").count()) await page.locator(".panel").first().waitFor();
}

export async function seriousFindings(page: Page): Promise<string[]> {
  await page.evaluate(axe.source);
  const { violations } = (await page.evaluate("axe.run({resultTypes: ['violations']})")) as axe.AxeResults;
  return violations
    .filter((v) => v.impact === "serious" || v.impact === "critical")
    .map((v) => `${page.url()}: ${v.id}: ${v.nodes[0]?.html}: ${v.nodes[0]?.failureSummary}`);
}

/** Returns the rows of a panel's table as records keyed by column header. */
export async function rowsOf(page: Page, panel: string): Promise<Record<string, string>[]> {
  return page.locator(`#${panel} table`).evaluate((table: HTMLTableElement) => {
    const [titles = [], ...rows] = [...table.rows].map((row) => [...row.cells].map((c) => c.textContent.trim()));
    return rows.map((cells) => Object.fromEntries(cells.map((text, i) => [titles[i], text])));
  });
}

/** Counts the canvas pixels that have the given task prefix color. */
export function pixelsOf(page: Page, panel: string, colour: number): Promise<number> {
  return page.locator(`#${panel} canvas`).evaluate((canvas: HTMLCanvasElement, n) => {
    const wanted = Number.parseInt(getComputedStyle(canvas).getPropertyValue(`--kind-${n}`).trim().slice(1), 16);
    const pixels = canvas.getContext("2d")?.getImageData(0, 0, canvas.width, canvas.height).data ?? new Uint8Array();
    const view = new DataView(pixels.buffer);
    let found = 0;
    for (let i = 0; i < pixels.length; i += 4) if (view.getUint32(i) >>> 8 === wanted) found++;
    return found;
  }, colour);
}

export async function getJSON<T>(address: string): Promise<T> {
  return (await fetch(address)).json();
}
