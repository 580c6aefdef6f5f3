import type { JSX } from "preact";
import { bytes, clock, compareNames, count, duration, percent } from "./format";
import { Link, tasksPage, workerPage } from "./links";
import { MemoryBar, memoryOf, ofLimit } from "./memory";
import { Panel } from "./panel";
import { type Column, Table } from "./table";
import type { Cluster, Pool, Worker } from "./types";
import "./workers.css";

const isWell = (w: Worker): boolean => w.status === "running" && !w.unresponsive;

function stateOf(w: Worker): string {
  return w.status.replaceAll("_", " ") + (w.unresponsive ? `, unresponsive for ${duration(w.silent_seconds)}` : "");
}

/** Quantizes a worker's slowdown so that random variation does not reorder the rows on every update. */
const noticeable = (w: Worker): number => (w.slowdown >= 1.3 ? Math.round(5 * w.slowdown) : 0);

function worstFirst(a: Worker, b: Worker): number {
  return (
    Number(b.slow) - Number(a.slow) ||
    Number(isWell(a)) - Number(isWell(b)) ||
    noticeable(b) - noticeable(a) ||
    compareNames(a.name, b.name)
  );
}

function size(title: string, value: (w: Worker) => number, hint: string): Column<Worker> {
  return { title, hint, class: "n", value, cell: (w) => (value(w) ? bytes(value(w)) : "") };
}

function tasks(title: string, state: string, value: (w: Worker) => number): Column<Worker> {
  const cell = (w: Worker) => <Link to={tasksPage({ worker: w.address, state })}>{count(value(w))}</Link>;
  return { title, class: "n", value, cell };
}

const columns: Column<Worker>[] = [
  {
    title: "Name",
    class: "text",
    value: (w) => w.name,
    cell: (w) => (
      <span title={w.address}>
        <Link to={workerPage(w.address)}>{w.name}</Link>
      </span>
    ),
  },
  {
    title: "Status",
    class: "text",
    value: stateOf,
    cell: (w) => <span class={isWell(w) ? "" : "bad"}>{stateOf(w)}</span>,
  },
  {
    title: "Time per task",
    hint: "Run time relative to other workers for the same task prefixes",
    class: "n",
    value: (w) => w.slowdown,
    cell: (w) =>
      w.slowdown > 0 && (
        <span class={w.slow ? "bad" : ""}>{`${w.slow ? "slow: " : ""}${w.slowdown.toFixed(1)} ×`}</span>
      ),
  },
  { title: "Threads", class: "n", value: (w) => w.threads, cell: (w) => w.threads },
  {
    title: "CPU",
    hint: "CPU usage, where 100% is one core",
    class: "n",
    value: (w) => w.cpu_percent,
    cell: (w) => percent(w.cpu_percent / 100),
  },
  {
    title: "Memory",
    value: (w) => w.memory_bytes,
    cell: (w) => (
      <span class="gauge">
        <MemoryBar use={memoryOf([w])} /> {ofLimit(w.memory_bytes, w.memory_limit_bytes)}
      </span>
    ),
  },
  size("Managed", (w) => memoryOf([w]).managed, "Managed memory: task results held in memory"),
  size("Unmanaged", (w) => w.unmanaged_bytes, "Unmanaged memory: process memory not used by task results"),
  size("Spilled", (w) => w.spilled_bytes, "Task results spilled to disk"),
  tasks("Tasks processing", "processing", (w) => w.processing),
  tasks("Tasks in memory", "memory", (w) => w.in_memory),
];

const nameWithAddress: Column<Worker> = {
  title: "Name",
  class: "text",
  value: (w) => w.name,
  cell: (w) => (
    <>
      <Link to={workerPage(w.address)}>{w.name}</Link>
      {w.name !== w.address && <small class="address">{w.address}</small>}
    </>
  ),
};

const moreColumns: Column<Worker>[] = [
  {
    title: "Occupancy",
    hint: "Total expected run time of the assigned tasks",
    class: "n",
    value: (w) => w.occupancy_seconds,
    cell: (w) => duration(w.occupancy_seconds),
  },
  {
    title: "Restarts",
    class: "text",
    value: (w) => w.restarts,
    cell: (w) => (
      <>
        {w.restarts}
        {w.last_exit && <small class="dim">last: {w.last_exit.cause}</small>}
      </>
    ),
  },
];

export function Workers({ cluster, detailed }: { cluster: Cluster; detailed?: boolean }): JSX.Element {
  const { workers } = cluster;
  const slow = workers.filter((w) => w.slow).length;
  const unwell = workers.filter((w) => !isWell(w)).length;
  const note = `${count(workers.length)} total, ${slow} slow, ${unwell} not running; slowest first`;
  return (
    <Panel id="workers" title={detailed ? "Connected workers" : "Workers"} note={workers.length > 0 && note}>
      {workers.length ? (
        <Table
          name="workers"
          columns={detailed ? [nameWithAddress, ...columns.slice(1), ...moreColumns] : columns}
          rows={[...workers].sort(worstFirst)}
          id={(w) => w.address}
          limit={detailed ? 25 : 8}
        />
      ) : (
        <p class="dim">No workers yet.</p>
      )}
    </Panel>
  );
}

function text(title: string, value: (p: Pool) => string): Column<Pool> {
  return { title, class: "text", value, cell: value };
}

function lastDecision({ decisions }: Pool): string {
  const d = decisions.at(-1);
  return d ? `${d.from} to ${d.to} at ${clock(Date.parse(d.time) / 1000)} (${d.reason})` : "";
}

const poolColumns: Column<Pool>[] = [
  text("Name", (p) => p.name || "-"),
  text("Workers", (p) => `${p.running} of ${p.desired}`),
  text("Scaling", ({ adaptive: a }) => (a ? `adaptive, ${a.minimum} to ${a.maximum || "unlimited"}` : "manual")),
  text("Manager", (p) => p.manager),
  text("Worker class", (p) => p.worker_class),
  text("Reason", (p) => p.reason),
  text("Last scaling decision", lastDecision),
];

export function Pools({ pools }: { pools: Pool[] }): JSX.Element | null {
  return pools.length === 0 ? null : (
    <Panel id="pools" title="Pools">
      <Table name="pools" columns={poolColumns} rows={pools} id={(p) => p.name} limit={8} />
    </Panel>
  );
}
