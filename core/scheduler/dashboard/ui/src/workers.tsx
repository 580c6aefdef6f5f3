import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { bytes, clock, compareNames, count, duration, percent } from "./format";
import { Spread, WorkerPages } from "./largecluster";
import { Link, tasksPage, workerPage } from "./links";
import { MemoryBar, memoryOf, ofLimit } from "./memory";
import { Panel } from "./panel";
import { type Column, Grid, type Order, Table } from "./table";
import type { Plugin, Pool, Snapshot, Worker } from "./types";
import "./workers.css";

const isWell = (w: Worker): boolean => w.status === "running" && !w.unresponsive;

function stateOf(w: Worker): string {
  const state = w.drain_reason ? `draining for ${w.drain_reason}` : w.status.replaceAll("_", " ");
  return state + (w.unresponsive ? `, unresponsive for ${duration(w.silent_seconds)}` : "");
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

function size(title: string, sort: string, value: (w: Worker) => number, hint: string): Column<Worker> {
  return { title, sort, hint, class: "n", value, cell: (w) => (value(w) ? bytes(value(w)) : "") };
}

function tasks(title: string, state: string, sort: "processing" | "in_memory"): Column<Worker> {
  const value = (w: Worker) => w[sort];
  const cell = (w: Worker) => <Link to={tasksPage({ worker: w.address, state })}>{count(value(w))}</Link>;
  return { title, sort, class: "n", value, cell };
}

const columns: Column<Worker>[] = [
  {
    title: "Name",
    sort: "name",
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
    sort: "status",
    class: "text",
    value: stateOf,
    cell: (w) => <span class={isWell(w) || (w.drain_reason && !w.unresponsive) ? "" : "bad"}>{stateOf(w)}</span>,
  },
  {
    title: "Time per task",
    sort: "slowdown",
    hint: "Run time relative to other workers for the same task prefixes",
    class: "n",
    value: (w) => w.slowdown,
    cell: (w) =>
      w.slowdown > 0 && (
        <span class={w.slow ? "bad" : ""}>{`${w.slow ? "slow: " : ""}${w.slowdown.toFixed(1)} ×`}</span>
      ),
  },
  { title: "Threads", sort: "threads", class: "n", value: (w) => w.threads, cell: (w) => w.threads },
  {
    title: "CPU",
    sort: "cpu_percent",
    hint: "CPU usage, where 100% is one core",
    class: "n",
    value: (w) => w.cpu_percent,
    cell: (w) => percent(w.cpu_percent / 100),
  },
  {
    title: "Memory",
    sort: "memory_bytes",
    value: (w) => w.memory_bytes,
    cell: (w) => (
      <span class="gauge">
        <MemoryBar use={memoryOf([w])} /> {ofLimit(w.memory_bytes, w.memory_limit_bytes)}
      </span>
    ),
  },
  size("Managed", "managed_bytes", (w) => memoryOf([w]).managed, "Managed memory: task results held in memory"),
  size(
    "Unmanaged",
    "unmanaged_bytes",
    (w) => w.unmanaged_bytes,
    "Unmanaged memory: process memory not used by task results",
  ),
  size("Spilled", "spilled_bytes", (w) => w.spilled_bytes, "Task results spilled to disk"),
  tasks("Tasks processing", "processing", "processing"),
  tasks("Tasks in memory", "memory", "in_memory"),
];

const hasSentEnvironment = (w: Worker): boolean => (w.environment ?? "own") !== "own" || Boolean(w.switching_to);

function environmentOf(w: Worker): string {
  const id = (w.environment ?? "-").slice(0, 12);
  const current = w.environment_name ? `${w.environment_name} (${id})` : id;
  return w.switching_to ? `${current}, switching to ${w.switching_to.slice(0, 12)}` : current;
}

const environmentColumn: Column<Worker> = {
  title: "Environment",
  sort: "environment",
  hint: "What the worker's Python process serves: an environment that a client sent, or its own",
  class: "text",
  value: environmentOf,
  cell: environmentOf,
};

function classesOf(w: Worker): string {
  const versions = w.class_version.split(",");
  return w.class
    .split(",")
    .map((name, i) => `${name} ${versions[i] ?? ""}`.trim())
    .join(", ");
}

const classColumn: Column<Worker> = { title: "Class", sort: "class", class: "text", value: classesOf, cell: classesOf };

const nameWithAddress: Column<Worker> = {
  title: "Name",
  sort: "name",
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
    sort: "occupancy_seconds",
    hint: "Total expected run time of the assigned tasks",
    class: "n",
    value: (w) => w.occupancy_seconds,
    cell: (w) => duration(w.occupancy_seconds),
  },
  {
    title: "Restarts",
    sort: "restarts",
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

/** A table of workers that the scheduler sorts, filters and divides into pages. */
function PagedTable({ columns, rows }: { columns: Column<Worker>[]; rows: number }): JSX.Element {
  const [order, setOrder] = useState<Order>({ column: "", reversed: false });
  return (
    <WorkerPages
      sort={columns.find((c) => c.title === order.column)?.sort ?? "attention"}
      reversed={order.reversed}
      rows={rows}
      order={order.column ? `sorted by ${order.column}` : "those that need attention first"}
    >
      {(workers) => (
        <Grid name="workers" rows={workers} id={(w) => w.address} limit={rows} {...{ columns, order, setOrder }} />
      )}
    </WorkerPages>
  );
}

export function Workers({ snapshot, detailed }: { snapshot: Snapshot; detailed?: boolean }): JSX.Element {
  const { totals } = snapshot;
  const { workers } = snapshot.cluster;
  const slow = totals?.slow ?? workers.filter((w) => w.slow).length;
  const unhealthy = totals?.unhealthy ?? workers.filter((w) => !isWell(w)).length;
  const note = `${count(totals?.workers ?? workers.length)} total, ${count(slow)} slow, ${count(unhealthy)} not running`;
  const title = detailed ? "Connected workers" : "Workers";
  const shown = detailed ? [nameWithAddress, ...columns.slice(1), ...moreColumns] : [...columns];
  if (totals?.sent_environments ?? workers.some(hasSentEnvironment)) shown.splice(2, 0, environmentColumn);
  if (detailed || new Set(workers.map(classesOf)).size > 1) shown.splice(2, 0, classColumn);
  const limit = detailed ? 25 : 8;
  if (totals) {
    return (
      <Panel id="workers" title={title} note={note}>
        <Spread totals={totals} />
        <PagedTable columns={shown} rows={limit} />
      </Panel>
    );
  }
  return (
    <Panel id="workers" title={title} note={workers.length > 0 && `${note}; slowest first`}>
      {workers.length ? (
        <Table
          name="workers"
          columns={shown}
          rows={[...workers].sort(worstFirst)}
          id={(w) => w.address}
          limit={limit}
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

const pluginColumns: Column<Plugin>[] = (["kind", "name", "version", "checksum"] as const).map((field) => {
  const value = (p: Plugin): string => (field === "checksum" ? p.checksum.slice(0, 19) : p[field]);
  return { title: field.charAt(0).toUpperCase() + field.slice(1), class: "text", value, cell: value };
});

export function Plugins({ plugins = [] }: { plugins: Plugin[] | undefined }): JSX.Element | null {
  return plugins.length === 0 ? null : (
    <Panel id="plugins" title="Plugins">
      <Table name="plugins" columns={pluginColumns} rows={plugins} id={(p) => p.kind + p.name + p.checksum} limit={8} />
    </Panel>
  );
}
