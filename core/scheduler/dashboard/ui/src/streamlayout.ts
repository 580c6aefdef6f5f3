// Computes the position of each run in the task stream.
import { compareNames, sum } from "./format";
import type { StreamMark, StreamRun } from "./types";

export type Period = [start: number, stop: number];

export interface PlacedRun {
  run: StreamRun;
  running: boolean;
  /** Time range of the run, including reading its inputs from disk. */
  period: Period;
  y: number;
  /** Vertical position of the worker's transfer lane. */
  transferY: number;
}

export interface Layout {
  runs: PlacedRun[];
  workers: { name: string; y: number; height: number }[];
  laneHeight: number;
  transferHeight: number;
  height: number;
}

/** Height of the transfer lane below each worker's threads, as a fraction of a thread lane and at most in pixels. */
const [transferLane, maxTransferHeight] = [0.5, 12];
/** Allowed overlap between consecutive runs, in seconds. Their times may be rounded or estimated. */
const tolerance = 1e-5;

export function periodOf({ compute, disk }: StreamRun): Period {
  return disk ? [Math.min(disk[0], compute[0]), Math.max(disk[1], compute[1])] : compute;
}

/** Assigns a lane to each period, since workers do not report thread IDs. Periods must be sorted by start time. */
function lanesOf(periods: Period[]): number[] {
  const ends: number[] = [];
  return periods.map(([start, stop]) => {
    const free = ends.findIndex((end) => end <= start + tolerance);
    const lane = free < 0 ? ends.length : free;
    ends[lane] = stop;
    return lane;
  });
}

/** Stretches the lanes to the given height. The workers in marked get a lane even if they have no runs. */
export function layOut(ended: StreamRun[], running: StreamRun[], height: number, marked: string[] = []): Layout {
  const byWorker = new Map<string, PlacedRun[]>(marked.map((name) => [name, []]));
  for (const [i, run] of [...ended, ...running].entries()) {
    const runs = byWorker.get(run.worker) ?? [];
    runs.push({ run, running: i >= ended.length, period: periodOf(run), y: 0, transferY: 0 });
    byWorker.set(run.worker, runs);
  }
  const bands = [...byWorker]
    .sort(([a], [b]) => compareNames(a, b))
    .map(([name, runs]) => {
      runs.sort((a, b) => a.period[0] - b.period[0]);
      // The start time of a running task is approximate and can precede the end of the previous run.
      const lanes = lanesOf(runs.map((r): Period => (r.running ? [r.period[0] + 0.05, r.period[1]] : r.period)));
      return { name, runs, lanes, count: lanes.reduce((most, lane) => Math.max(most, lane + 1), 1) };
    });
  const threads = sum(bands, (b) => b.count);
  const transferHeight = Math.min((transferLane * height) / (threads + transferLane * bands.length), maxTransferHeight);
  const laneHeight = (height - transferHeight * bands.length) / threads;
  const layout: Layout = { runs: bands.flatMap((b) => b.runs), workers: [], laneHeight, transferHeight, height };
  let y = 0;
  for (const { name, runs, lanes, count } of bands) {
    for (const [i, run] of runs.entries()) {
      run.y = y + (lanes[i] ?? 0) * laneHeight;
      run.transferY = y + count * laneHeight;
    }
    layout.workers.push({ name, y, height: count * laneHeight + transferHeight });
    y += count * laneHeight + transferHeight;
  }
  return layout;
}

/** Minimum idle gap, in seconds, that separates two jobs. */
const pause = 30;

/** Returns the time range of the latest job, limited to the given number of seconds before its end. */
export function latestPeriod(runs: StreamRun[], seconds: number, marks: StreamMark[] = []): Period {
  const periods = runs.map(periodOf).sort((a, b) => b[1] - a[1]);
  let start = periods[0]?.[1] ?? 0;
  // A death or pause may be the reason that there are no later runs.
  const stop = Math.max(start, ...marks.map((m) => m.period[0]).filter((time) => time < start + pause));
  for (const period of periods) {
    if (period[1] < start - pause && Number.isFinite(seconds)) break;
    start = Math.min(start, period[0]);
  }
  start = Math.min(
    start,
    ...marks.filter((m) => m.type === "restart" && m.period[0] > start - pause).map((m) => m.period[0]),
  );
  return [Math.min(Math.max(start, stop - seconds), stop - 1e-3), stop];
}
