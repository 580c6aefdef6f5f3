// Where the runs of the task stream are drawn.
import { compareNames, sum } from "./format";
import type { StreamRun } from "./types";

export type Period = [start: number, stop: number];

export interface PlacedRun {
  run: StreamRun;
  running: boolean;
  /** From the reading of its inputs to its end. */
  period: Period;
  y: number;
  /** The lane of its worker's transfers. */
  transferY: number;
}

export interface Layout {
  runs: PlacedRun[];
  workers: { name: string; y: number; height: number }[];
  laneHeight: number;
  height: number;
}

const maxLaneHeight = 16;
/** The part of a lane that each worker has below its threads, for transfers. */
export const transferLane = 0.5;
/** Runs that follow each other overlap by this much when their times were rounded or estimated. */
const tolerance = 1e-5;

export function periodOf({ compute, disk }: StreamRun): Period {
  return disk ? [Math.min(disk[0], compute[0]), Math.max(disk[1], compute[1])] : compute;
}

/** Returns the lane of each period, which are sorted by their starts. Workers do not name their threads. */
function lanesOf(periods: Period[]): number[] {
  const ends: number[] = [];
  return periods.map(([start, stop]) => {
    const free = ends.findIndex((end) => end <= start + tolerance);
    const lane = free < 0 ? ends.length : free;
    ends[lane] = stop;
    return lane;
  });
}

export function layOut(ended: StreamRun[], running: StreamRun[], maxHeight: number): Layout {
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
      // When a task that still runs has begun is known only roughly, and before the end of the one before it.
      const lanes = lanesOf(runs.map((r): Period => (r.running ? [r.period[0] + 0.05, r.period[1]] : r.period)));
      return { name, runs, lanes, count: lanes.reduce((most, lane) => Math.max(most, lane + 1), 1) };
    });
  const laneHeight = Math.min(maxLaneHeight, maxHeight / sum(bands, (b) => b.count + transferLane));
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

/** Work that is apart by so many seconds is another job. */
const pause = 30;

/** Returns the time of the latest job, or its last seconds if there are more. */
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
