// Canvas rendering and hit testing for the task stream.
import { kindColour, type Paints, paintsFor } from "./colours";
import { clock } from "./format";
import { type Layout, type Period, type PlacedRun, transferLane } from "./streamlayout";

export const axisHeight = 22;
const font = "11px system-ui, sans-serif";
const textHeight = 11;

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
    const { laneHeight, runs } = this.layout;
    const hits = (top: number, height: number, period: Period | undefined): boolean =>
      !!period && y >= top && y < top + height && x >= this.x(period[0]) - 1 && x <= this.x(period[1]) + 1;
    if (x < this.left) return undefined;
    return runs.find(
      (r) => hits(r.y, laneHeight, r.period) || hits(r.transferY, laneHeight * transferLane, r.run.transfer),
    );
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
    if (run.transfer) this.drawBar(c, paints("transfer"), run.transfer, transferY, lane * transferLane * 0.6);
    if (run.disk) this.drawBar(c, paints("disk"), run.disk, y, height);
    const colour = run.failed ? "failed" : kindColour(run.colour);
    c.globalAlpha = running ? 0.6 : 1;
    const [x, width] = this.drawBar(c, paints(colour), run.compute, y, height, run.failed ? 2 : 0.5);
    c.globalAlpha = 1;
    if (run.failed || height < textHeight || width < 8) return;
    c.fillStyle = running ? paints("ink") : readableOn(paints(colour));
    if (c.measureText(run.kind).width + 6 < width) c.fillText(run.kind, x + 3, y + height / 2);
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

function readableOn(paint: string | CanvasPattern): string {
  const green = typeof paint === "string" ? Number.parseInt(paint.slice(3, 5), 16) : 0;
  return green > 120 ? "#000" : "#fff";
}
