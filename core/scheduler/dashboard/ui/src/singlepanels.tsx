// Defines the panels that Dask's JupyterLab extension shows in frames. panels.go lists their paths.
import type { ComponentChildren, JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { Bar, prefixColor } from "./colors";
import { sleep, untilVisible } from "./connection";
import { bytes, compareNames, count, duration, percent } from "./format";
import { LiveGraph } from "./graph";
import { Omitted, WorkerPages } from "./largecluster";
import { Banner, Live } from "./live";
import { Memory, WorkerBars } from "./memory";
import { MemoryChart, upToNow } from "./memorychart";
import { Panel } from "./panel";
import { PrefixName, progress, unfinished } from "./prefixes";
import { Reasons } from "./reasons";
import { addFlameGraphZoom, showLocalTimes } from "./serverpages";
import { Stream } from "./stream";
import { ThreadTime } from "./threadchart";
import type { Prefix, Worker } from "./types";
import type { View } from "./views";
import { Workers } from "./workers";

/** One row of a bar chart. Without a whole, the row with the largest total fills its bar. */
interface Row {
  parts: [colour: string, amount: number][];
  whole?: number;
  text: string;
}

function Bars({ rows, empty }: { rows: (Row & { id: string; name: ComponentChildren })[]; empty: string }) {
  const largest = rows.reduce((most, row) => Math.max(most, row.parts[0]?.[1] ?? 0), 0);
  return (
    <>
      <ul class="sizes">
        {rows.map((row) => (
          <li key={row.id}>
            {row.name}
            <Bar parts={row.parts} whole={row.whole ?? largest} />
            <span>{row.text}</span>
          </li>
        ))}
      </ul>
      {rows.length === 0 && <p class="dim">{empty}</p>}
    </>
  );
}

/** Number of workers in a panel of a large cluster. */
const pageRows = 20;

function byWorker(sort: string, row: (w: Worker) => Row): View {
  const rowOf = (w: Worker) => ({ id: w.address, name: <span class="name">{w.name}</span>, ...row(w) });
  return ({ snapshot: { cluster, totals } }) => (
    <Panel id="bars" title={document.title}>
      {totals ? (
        <WorkerPages sort={sort} rows={pageRows} order="highest first">
          {(workers) => <Bars empty="" rows={workers.map(rowOf)} />}
        </WorkerPages>
      ) : (
        <Bars
          empty="No workers yet."
          rows={[...cluster.workers].sort((a, b) => compareNames(a.name, b.name)).map(rowOf)}
        />
      )}
    </Panel>
  );
}

/** Shows the task prefixes that have a positive rank, highest first. */
function byPrefix(rank: (k: Prefix) => number, row: (k: Prefix) => Row, empty = "No tasks yet."): View {
  return ({ snapshot }) => (
    <Panel id="bars" title={document.title}>
      <Bars
        empty={empty}
        rows={snapshot.cluster.prefixes
          .filter((k) => rank(k) > 0)
          .sort((a, b) => rank(b) - rank(a) || compareNames(a.name, b.name))
          .map((k) => ({ id: k.name, name: <PrefixName prefix={k} />, ...row(k) }))}
      />
      <Omitted totals={snapshot.totals} />
    </Panel>
  );
}

function amountByPrefix(amount: (k: Prefix) => number, format: (n: number) => string, empty?: string): View {
  return byPrefix(amount, (k) => ({ parts: [[prefixColor(k.colour), amount(k)]], text: format(amount(k)) }), empty);
}

const TaskStream: View = ({ snapshot }) => (
  <Stream stream={snapshot.stream} sampledFrom={snapshot.totals?.workers} seconds={60} fill />
);
const graph: View = () => <LiveGraph />;
const threads: View = ({ snapshot }) => <ThreadTime chart={snapshot.chart} />;

const liveViews: Record<string, View> = {
  "task-stream": TaskStream,
  progress: byPrefix(
    (k) => (unfinished(k) > 0 ? 2 : Math.min(progress(k).whole, 1)),
    (k) => ({ ...progress(k), text: `${count(k.progress.done)} of ${count(progress(k).whole)}` }),
  ),
  graph,
  groups: graph,
  "group-progress": threads,
  "aggregate-time-per-action": threads,
  workers: ({ snapshot }) => <Workers snapshot={snapshot} />,
  "workers-memory": ({ snapshot }) => (
    <Panel id="memory" title={document.title}>
      {snapshot.totals ? (
        <WorkerPages sort="fullness" rows={pageRows} order="fullest first">
          {(workers) => workers.length > 0 && <WorkerBars workers={workers} ranked />}
        </WorkerPages>
      ) : (
        <WorkerBars workers={snapshot.cluster.workers} />
      )}
    </Panel>
  ),
  "memory-over-time": ({ snapshot }) => <MemoryChart chart={upToNow(snapshot)} />,
  "cluster-memory": ({ snapshot }) => <Memory snapshot={snapshot} />,
  cpu: byWorker("cpu_percent", (w) => ({
    parts: [["done", w.cpu_percent]],
    whole: 100 * w.threads,
    text: percent(w.cpu_percent / 100),
  })),
  nprocessing: byWorker("processing", (w) => ({ parts: [["done", w.processing]], text: count(w.processing) })),
  occupancy: byWorker("occupancy_seconds", (w) => ({
    parts: [["done", w.occupancy_seconds]],
    text: duration(w.occupancy_seconds),
  })),
  "memory-by-key": amountByPrefix((k) => k.result_bytes, bytes, "No results are stored on workers."),
  "compute-time-per-key": amountByPrefix((k) => k.runs.compute_seconds, duration),
  bottlenecks: ({ snapshot }) => <Reasons cluster={snapshot.cluster} open />,
};

/** The panels that show the contents of a server-rendered page. */
const serverPages: Record<string, string> = {
  exceptions: "info/main/exceptions.html",
  profile: "profile",
  "profile-server": "profile?worker=scheduler",
};

/** Returns a page's contents without its heading, forms and links, or the reason why the scheduler refused it. */
async function contentsOf(path: string): Promise<Node[]> {
  const response = await fetch(path, { signal: AbortSignal.timeout(8000) });
  const text = await response.text();
  if (response.status === 401 || response.status === 403) return [new Text(text)];
  const main = response.ok && new DOMParser().parseFromString(text, "text/html").querySelector("main");
  if (!main) throw new Error(`${path}: ${response.status}`);
  for (const element of main.querySelectorAll("h1, form")) element.remove();
  for (const link of main.querySelectorAll("a")) link.replaceWith(...link.childNodes);
  return [...main.childNodes];
}

/** Reloads a page every three seconds, except while the user has zoomed in, expanded or selected something. */
function ServerPage({ path }: { path: string }): JSX.Element {
  const place = useRef<HTMLDivElement>(null);
  const [connected, setConnected] = useState(true);
  const inUse = () => document.querySelector(".chosen, details[open]") || getSelection()?.type === "Range";
  async function reload(): Promise<never> {
    for (;;) {
      await untilVisible();
      const contents = await contentsOf(path).catch(() => undefined);
      setConnected(contents !== undefined);
      if (contents && !inUse()) {
        place.current?.replaceChildren(...contents);
        showLocalTimes();
        addFlameGraphZoom();
      }
      await sleep(3000);
    }
  }
  useEffect(() => void reload(), []);
  return (
    <>
      <Banner connected={connected} />
      <div ref={place} />
    </>
  );
}

export function SinglePanel({ name }: { name: string }): JSX.Element | null {
  const [view, path] = [liveViews[name], serverPages[name]];
  if (view) return <Live view={view} first={undefined} withStream={view === TaskStream} />;
  return path ? <ServerPage path={path} /> : null;
}
