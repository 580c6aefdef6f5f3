// Canvas rendering and hit testing for the task stream.
import { type Paints, paintsFor, prefixColor } from "./colors";
import { clock } from "./format";
import type { Layout, Period, PlacedRun } from "./streamlayout";
import type { StreamMark } from "./types";

export const axisHeight = 22;
const font = "11px system-ui, sans-serif";
const textHeight = 11;

export type Box = { left: number; top: number; width: number; height: number };

export class StreamCanvas {
  /** Width of the column of worker names. */
  readonly left: number;

  constructor(
    readonly layout: Layout,
    readonly period: Period,
    readonly width: number,
  ) {
    const longest = layout.workers.reduce((most, w) => Math.max(most, w.name.length), 0);
    this.left = Math.min(10 + 6.5 * longest, width / 4);
  }

  x(time: number): number {
    const [start, stop] = this.period;
    return this.left + ((time - start) / (stop - start)) * (this.width - this.left);
  }

  time(x: number): number {
    const [start, stop] = this.period;
    return start + (Math.max(x - this.left, 0) / (this.width - this.left)) * (stop - start);
  }

  at(x: number, y: number): PlacedRun | undefined {
    const { laneHeight, transferHeight, runs } = this.layout;
    const hits = (top: number, height: number, period: Period | undefined): boolean =>
      !!period && y >= top && y < top + height && x >= this.x(period[0]) - 1 && x <= this.x(period[1]) + 1;
    if (x < this.left) return undefined;
    return runs.find((r) => hits(r.y, laneHeight, r.period) || hits(r.transferY, transferHeight, r.run.transfer));
  }

  /** Returns the visible part of a time range as a rectangle. */
  box([start, stop]: Period, top: number, height: number): Box {
    const left = Math.max(this.x(start), this.left);
    return { left, top, width: Math.max(Math.min(this.x(stop), this.width) - left, 0), height };
  }

  /** Returns a rectangle across the lanes of the mark's worker, or across all lanes, that is large enough to see. */
  markBox({ worker, period }: StreamMark): Box {
    const { y, height } = this.layout.workers.find((w) => w.name === worker) ?? { y: 0, height: this.layout.height };
    const box = this.box(period, y - Math.max(8 - height, 0) / 2, Math.max(height, 8));
    return { ...box, left: Math.min(box.left, this.width - 4), width: Math.max(box.width, 4) };
  }

  draw(canvas: HTMLCanvasElement): void {
    const c = canvas.getContext("2d");
    if (!c) return;
    canvas.width = this.width * devicePixelRatio;
    canvas.height = (this.layout.height + axisHeight) * devicePixelRatio;
    c.scale(devicePixelRatio, devicePixelRatio);
    [c.font, c.textBaseline] = [font, "middle"];
    const paints = paintsFor(c);
    this.drawNames(c, paints);
    this.drawAxis(c, paints);
    // Draw failures last so that adjacent runs do not cover them.
    for (const run of this.layout.runs) if (!run.run.failed) this.drawRun(c, paints, run);
    for (const run of this.layout.runs) if (run.run.failed) this.drawRun(c, paints, run);
  }

  private drawNames(c: CanvasRenderingContext2D, paints: Paints): void {
    let free = 0; // next free y position; names that would overlap are skipped
    for (const { name, y, height } of this.layout.workers) {
      if (y < free) continue;
      c.fillStyle = paints("ink");
      c.fillText(name, 0, y + Math.max(height / 2 - 3, textHeight / 2), this.left - 6);
      free = y + textHeight + 1;
    }
  }

  private drawAxis(c: CanvasRenderingContext2D, paints: Paints): void {
    const [start, stop] = this.period;
    const least = ((stop - start) * 110) / (this.width - this.left);
    const fractions = [1e-5, 1e-4, 1e-3, 1e-2, 0.1].flatMap((unit) => [unit, 2 * unit, 5 * unit]);
    const step =
      [...fractions, 1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 1800].find((s) => s >= least) ??
      3600 * Math.ceil(least / 3600);
    for (let n = Math.ceil(start / step); n * step <= stop; n++) {
      const [x, text] = [
        Math.round(this.x(n * step)),
        clock(n * step, Math.max(Math.ceil(-Math.log10(step) - 1e-9), 0)),
      ];
      c.fillStyle = paints("line");
      c.fillRect(x, 0, 1, this.layout.height + 4);
      c.fillStyle = paints("dim");
      const half = c.measureText(text).width / 2;
      if (x + half <= this.width) c.fillText(text, x - half, this.layout.height + 13);
    }
  }

  private drawRun(c: CanvasRenderingContext2D, paints: Paints, { run, running, y, transferY }: PlacedRun): void {
    const lane = this.layout.laneHeight;
    const height = lane > 4 ? lane - 1 : lane;
    if (run.transfer) this.drawBar(c, paints("transfer"), run.transfer, transferY, this.layout.transferHeight * 0.6);
    if (run.disk) this.drawBar(c, paints("disk"), run.disk, y, height);
    const colour = run.failed ? "failed" : prefixColor(run.colour);
    const alpha = running ? 0.6 : 1;
    c.globalAlpha = alpha;
    const [x, width] = this.drawBar(c, paints(colour), run.compute, y, height, run.failed ? 2 : 0.5);
    c.globalAlpha = 1;
    if (run.failed || height < textHeight || width < 8) return;
    c.fillStyle = readableOn(String(paints(colour)), String(paints("card")), alpha);
    const length = c.measureText(run.kind).width + 6;
    if (length < width) c.fillText(run.kind, x + 3, y + height / 2);
    else if (length < height && width > textHeight) {
      c.rotate(-Math.PI / 2);
      c.fillText(run.kind, 3 - y - height, x + width / 2);
      c.rotate(Math.PI / 2);
    }
  }

  private drawBar(
    c: CanvasRenderingContext2D,
    paint: string | CanvasPattern,
    [start, stop]: Period,
    y: number,
    height: number,
    least = 0.5,
  ): [number, number] {
    if (stop < this.period[0] || start > this.period[1]) return [0, 0];
    const x = Math.max(this.x(start), this.left);
    const full = Math.min(this.x(stop), this.width) - x;
    const width = Math.max(full > 4 ? full - 1 : full, least); // leave a gap between adjacent bars
    c.fillStyle = paint;
    c.fillRect(x, y, width, height);
    return [x, width];
  }
}

/** Returns the text color for a bar that is drawn on the background with the given opacity. */
export function readableOn(colour: string, background: string, alpha: number): string {
  const channel = (hex: string, i: number): number =>
    Number.parseInt(hex.length === 4 ? hex.charAt(1 + i).repeat(2) : hex.slice(1 + 2 * i, 3 + 2 * i), 16) / 255;
  const linear = (i: number): number => (alpha * channel(colour, i) + (1 - alpha) * channel(background, i)) ** 2.2;
  return 0.2126 * linear(0) + 0.7152 * linear(1) + 0.0722 * linear(2) > 0.25 ? "#000" : "#fff";
}
