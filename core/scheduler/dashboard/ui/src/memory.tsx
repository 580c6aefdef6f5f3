import type { JSX } from "preact";
import { Swatch } from "./colors";
import { bytes, compareNames, count, sum } from "./format";
import { Link, workerPage, workersPage } from "./links";
import { Panel } from "./panel";
import type { Snapshot, Worker } from "./types";
import "./memory.css";

/** Sizes in bytes. Managed memory is a part of process memory, and a limit of 0 means that there is none. */
interface Use {
  process: number;
  managed: number;
  spilled: number;
  limit: number;
}

export function memoryOf(workers: Worker[]): Use {
  return {
    process: sum(workers, (w) => w.memory_bytes),
    // The size of results is an estimate and is newer than the measurement, so it can exceed it.
    managed: sum(workers, (w) => Math.min(w.managed_bytes, w.memory_bytes)),
    spilled: sum(workers, (w) => w.spilled_bytes),
    limit: workers.every((w) => w.memory_limit_bytes > 0) ? sum(workers, (w) => w.memory_limit_bytes) : 0,
  };
}

export const totalMemory = ({ totals, cluster }: Snapshot): Use => totals ?? memoryOf(cluster.workers);

const fullness = (use: Use): number => (use.limit ? use.process / use.limit : 0);

/** By default, workers spill at 70% of their limit and pause at 80%. */
const pressure = (use: Use): string => (fullness(use) >= 0.8 ? "critical" : fullness(use) >= 0.7 ? "high" : "");

const extent = (use: Use): number => Math.max(use.limit, use.process) + use.spilled;

/** Returns the size that fills a bar if the bars of these workers share a scale. */
const scaleOf = (workers: Worker[]): number => workers.reduce((n, w) => Math.max(n, extent(memoryOf([w]))), 0);

export const ofLimit = (size: number, limit: number): string => bytes(size) + (limit ? ` of ${bytes(limit)}` : "");

/** Shows process memory up to a mark for the limit, and spilled data beyond it. */
export function MemoryBar({ use, scale = extent(use) }: { use: Use; scale?: number }): JSX.Element {
  const width = (size: number) => ({ width: `${scale ? (100 * size) / scale : 0}%` });
  return (
    <span class={`memory-bar ${pressure(use)}`}>
      <i class="managed" style={width(use.managed)} />
      <i class="unmanaged" style={width(use.process - use.managed)} />
      <i class="idle" style={width(Math.max(use.limit - use.process, 0))} />
      <i class="disk" style={width(use.spilled)} />
      {use.limit > 0 && <i class="limit" style={width(use.limit)} />}
    </span>
  );
}

/** Shows the `rows` workers that are closest to their limits, in the order of their names unless `ranked`. */
export function WorkerBars({
  workers,
  rows,
  ranked,
}: {
  workers: Worker[];
  rows?: number;
  ranked?: boolean;
}): JSX.Element {
  const shown = workers
    .map((w) => ({ w, use: memoryOf([w]) }))
    .sort((a, b) => fullness(b.use) - fullness(a.use) || b.use.process - a.use.process)
    .slice(0, rows)
    .sort((a, b) => (ranked ? 0 : compareNames(a.w.name, b.w.name)));
  const scale = scaleOf(shown.map(({ w }) => w));
  return workers.length === 0 ? (
    <p class="dim">No workers are connected.</p>
  ) : (
    <ul class="worker-bars">
      {shown.map(({ w, use }) => (
        <li key={w.address}>
          <span class="name" title={w.name}>
            <Link to={workerPage(w.address)}>
              <bdi>{w.name}</bdi>
            </Link>
          </span>
          <MemoryBar use={use} scale={scale} />
          <span class={`n ${pressure(use)}`}>{ofLimit(use.process, use.limit)}</span>
          <span class="n dim" title="Spilled to disk">
            {use.spilled > 0 && `+${bytes(use.spilled)}`}
          </span>
        </li>
      ))}
    </ul>
  );
}

export function Memory({ snapshot, rows = 8 }: { snapshot: Snapshot; rows?: number }): JSX.Element {
  const { workers } = snapshot.cluster;
  const use = totalMemory(snapshot);
  const all = snapshot.totals?.workers ?? workers.length;
  const note = all > rows && (
    <Link to={workersPage}>{`fullest ${Math.min(rows, workers.length)} of ${count(all)} workers`}</Link>
  );
  const parts = [
    ["managed", "managed", use.managed],
    ["unmanaged", "unmanaged", use.process - use.managed],
    ["disk", "spilled", use.spilled],
  ] as const;
  return (
    <Panel id="memory" title="Memory" note={note}>
      {workers.length > 0 && (
        <div class={`cluster-bar ${pressure(use)}`}>
          <MemoryBar use={use} />
          <b>{ofLimit(use.process, use.limit) + (use.limit ? "" : ", no limit")}</b>
          <ul class="legend">
            {parts.map(([colour, name, size]) => (
              <li key={name}>
                <Swatch colour={colour} />
                {name} <span class="dim">{bytes(size)}</span>
              </li>
            ))}
          </ul>
        </div>
      )}
      <WorkerBars workers={workers} rows={rows} />
    </Panel>
  );
}
