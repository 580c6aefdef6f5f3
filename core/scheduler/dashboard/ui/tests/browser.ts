// Opens pages in Chromium, and notes what goes wrong in them.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import axe from "axe-core";
import { type Browser, type BrowserContext, type BrowserContextOptions, chromium, type Page } from "playwright-core";
import { patience } from "./cluster";

export function launch(): Promise<Browser> {
  return chromium.launch({
    executablePath: process.env.CHROMIUM ?? execFileSync("which", ["chromium"], { encoding: "utf8" }).trim(),
    chromiumSandbox: false, // containers do not allow it, and all pages are our own
    args: ["--host-resolver-rules=MAP *.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
  });
}

/** The tabs of one user. */
export class Visitor {
  /** Errors of scripts, and those in the console. */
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

  /** Fails if a page has had errors, but for expected ones. */
  async leave(expected?: RegExp): Promise<void> {
    const errors = this.errors.filter((e) => !expected?.test(e));
    await this.context.close();
    assert.deepEqual(errors, []);
  }
}

/** Returns when a live page has its first snapshot. */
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

/** Returns the rows of the table in a panel, each with its cells by their titles. */
export async function rowsOf(page: Page, panel: string): Promise<Record<string, string>[]> {
  return page.locator(`#${panel} table`).evaluate((table: HTMLTableElement) => {
    const [titles = [], ...rows] = [...table.rows].map((row) => [...row.cells].map((c) => c.textContent.trim()));
    return rows.map((cells) => Object.fromEntries(cells.map((text, i) => [titles[i], text])));
  });
}

/** Returns how many pixels of a canvas have the colour of a kind of task. */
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
