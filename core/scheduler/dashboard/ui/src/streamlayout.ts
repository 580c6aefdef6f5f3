// Computes the position of each run in the task stream.
import { compareNames, sum } from "./format";
import type { StreamRun } from "./types";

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
  height: number;
}

const maxLaneHeight = 16;
/** Height of the transfer lane below each worker's threads, as a fraction of a thread lane. */
export const transferLane = 0.5;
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

export function layOut(ended: StreamRun[], running: StreamRun[], maxHeight: number, fill = false): Layout {
  const byWorker = new Map<string, PlacedRun[]>();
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
  const laneHeight = Math.min(fill ? maxHeight : maxLaneHeight, maxHeight / sum(bands, (b) => b.count + transferLane));
  const layout: Layout = { runs: bands.flatMap((b) => b.runs), workers: [], laneHeight, height: 0 };
  for (const { name, runs, lanes, count } of bands) {
    const y = layout.height;
    for (const [i, run] of runs.entries()) {
      run.y = y + (lanes[i] ?? 0) * laneHeight;
      run.transferY = y + count * laneHeight;
    }
    layout.height += (count + transferLane) * laneHeight;
    layout.workers.push({ name, y, height: layout.height - y });
  }
  return layout;
}

/** Minimum idle gap, in seconds, that separates two jobs. */
const pause = 30;

/** Returns the time range of the latest job, limited to the given number of seconds before its end. */
export function latestPeriod(runs: StreamRun[], seconds: number): Period {
  const periods = runs.map(periodOf).sort((a, b) => b[1] - a[1]);
  const stop = periods[0]?.[1] ?? 0;
  let start = stop;
  for (const period of periods) {
    if (period[1] < start - pause && Number.isFinite(seconds)) break;
    start = Math.min(start, period[0]);
  }
  return [Math.min(Math.max(start, stop - seconds), stop - 1e-3), stop];
}
