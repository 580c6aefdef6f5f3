import type { StreamRun, TaskStream } from "./types";

/** Matches the number of runs that the scheduler retains. */
const keptRuns = 5000;
/** A snapshot with this many runs was truncated. At that rate, runs arrive too quickly to be worth backfilling. */
const fullSnapshot = 1000;

/** Accumulates the new runs from each snapshot and fetches any that were missed. */
export class StreamBuffer {
  runs: StreamRun[] = [];
  private total = 0;
  private scheduler = 0;
  private asking = false;
  private complete = true;

  constructor(private readonly ask: (after: number) => Promise<TaskStream>) {}

  /** Adds the runs of a snapshot. If missed runs are fetched later, changed is called when they arrive. */
  add(scheduler: number, stream: TaskStream, changed: () => void): void {
    if (scheduler !== this.scheduler) [this.scheduler, this.runs, this.total] = [scheduler, [], 0];
    this.join(stream);
    if (this.complete || this.asking || stream.runs.length >= fullSnapshot) return;
    this.asking = true;
    this.ask(Math.max(this.total - keptRuns, 0))
      .then((earlier) => {
        if (scheduler !== this.scheduler) return;
        const later = { ...stream, total: this.total, runs: this.runs };
        [this.runs, this.total, this.complete] = [earlier.runs, earlier.total, true];
        this.join(later);
        changed();
      })
      .catch(() => undefined) // retried on the next snapshot
      .finally(() => {
        this.asking = false;
      });
  }

  private join({ total, runs }: TaskStream): void {
    const fresh = total - this.total;
    if (fresh <= 0) return;
    if (fresh > runs.length) [this.runs, this.complete] = [[], false]; // a gap would look like idle threads
    this.runs = [...this.runs, ...runs.slice(Math.max(runs.length - fresh, 0))].slice(-keptRuns);
    this.total = total;
  }
}
