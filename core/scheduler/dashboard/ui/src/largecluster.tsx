// Views for clusters whose snapshots have totals instead of all workers.
import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import { bytes, count, percent } from "./format";
import { usePolled } from "./polling";
import { Filter } from "./table";
import type { Worker, WorkerList, WorkerTotals } from "./types";

interface PagesProps {
  /** A sort parameter of workers.json. */
  sort: string;
  reversed?: boolean;
  rows: number;
  /** Describes the order, such as "highest first". */
  order: string;
  children(workers: Worker[]): ComponentChildren;
}

/** Fetches one page of workers, and adds a filter and buttons for the other pages. */
export function WorkerPages({ sort, reversed = false, rows, order, children }: PagesProps): JSX.Element {
  const [filter, setFilter] = useState("");
  const selection = `${new URLSearchParams({ sort, reverse: `${reversed}`, filter })}`;
  const [position, setPosition] = useState({ selection, offset: 0 });
  const offset = position.selection === selection ? position.offset : 0;
  const list = usePolled<WorkerList>(`json/workers.json?${selection}&offset=${offset}&limit=${rows}`);
  const { workers = [], matching = 0 } = list ?? {};
  const button = (label: string, to: number) => (
    <button
      type="button"
      disabled={to < 0 || (to > offset && to >= matching)}
      onClick={() => setPosition({ selection, offset: to })}
    >
      {label}
    </button>
  );
  const range = workers.length ? `${count(offset + 1)} to ${count(offset + workers.length)}` : "None";
  return (
    <>
      {children(workers)}
      <div class="controls pages">
        {button("Previous", offset - rows)}
        {button("Next", offset + rows)}
        <Filter name="workers" onChange={setFilter} />
        <span class="dim">
          {list ? `${range} of ${count(matching)} ${filter && "matching "}workers, ${order}` : "Loading…"}
        </span>
      </div>
    </>
  );
}

const percentiles = ["Lowest", "10th percentile", "Median", "90th percentile", "99th percentile", "Highest"];
const measures: [key: string, title: string, format: (n: number) => string][] = [
  ["cpu_percent", "CPU", (n) => percent(n / 100)],
  ["memory_bytes", "Memory", bytes],
  ["processing", "Tasks processing", count],
  ["in_memory", "Tasks in memory", count],
];

/** Shows how evenly the workers are loaded. */
export function Spread({ totals }: { totals: WorkerTotals }): JSX.Element {
  return (
    <div class="wide spread" tabIndex={0}>
      <table aria-label="distribution over all workers">
        <thead>
          <tr>
            <th>Per worker</th>
            {percentiles.map((title) => (
              <th key={title} class="n">
                {title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {measures.map(([key, title, format]) => (
            <tr key={key}>
              <td>{title}</td>
              {totals.spread[key]?.map((n, i) => (
                <td key={percentiles[i]} class="n">
                  {format(n)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

/** Says which lists were cut short to keep the snapshot small. */
export function Omitted({ totals }: { totals: WorkerTotals | undefined }): JSX.Element | null {
  const lists = Object.entries(totals?.omitted ?? {}).filter(([, n]) => n > 0);
  return lists.length === 0 ? null : (
    <p class="dim">
      Omitted because the cluster is large: {lists.map(([name, n]) => `${name} (${count(n)})`).join(", ")}. Use the
      search box or <code>gdask status</code> to find them.
    </p>
  );
}
