import type { JSX } from "preact";
import { Bar, prefixColor, Swatch } from "./colors";
import { bytes, count, duration, percent, sum } from "./format";
import { Link, prefixPage, tasksPage } from "./links";
import { Panel } from "./panel";
import { type Column, Table } from "./table";
import type { Prefix } from "./types";

const unfinishedStates = ["processing", "queued", "waiting", "no-worker"];

const inState = (prefix: Pick<Prefix, "tasks">, state: string): number => prefix.tasks[state] ?? 0;

export const unfinished = (prefix: Prefix): number => sum(unfinishedStates, (state) => inState(prefix, state));

/** Returns the prefix's part of the current work. */
export function progress({ progress: p }: Pick<Prefix, "progress">): { parts: [string, number][]; whole: number } {
  const parts: [string, number][] = [
    ["done", p.done],
    ["failed", p.erred],
    ["running", p.running],
  ];
  return { parts, whole: p.tasks };
}

/** Returns the task count for each unfinished or erred state, omitting empty states. */
export function openStates(prefix: Pick<Prefix, "tasks">): [state: string, tasks: number][] {
  return [...unfinishedStates, "erred"]
    .map((state): [string, number] => [state, inState(prefix, state)])
    .filter(([, n]) => n > 0);
}

export function PrefixName({ prefix }: { prefix: Pick<Prefix, "name" | "colour"> }): JSX.Element {
  return (
    <span class="name" title={prefix.name}>
      <Swatch colour={prefixColor(prefix.colour)} />
      <Link to={prefixPage(prefix.name)}>{prefix.name}</Link>
    </span>
  );
}

const mean = (prefix: Prefix): number => prefix.runs.compute_seconds / Math.max(prefix.runs.count, 1);

function numberColumn(title: string, value: (k: Prefix) => number, text: (n: number) => string, hint?: string) {
  return { title, hint, class: "n", value, cell: (k: Prefix) => (value(k) ? text(value(k)) : "") };
}

const columns: Column<Prefix>[] = [
  { title: "Task prefix", value: (k) => k.name, cell: (k) => <PrefixName prefix={k} /> },
  {
    title: "Compute share",
    hint: "Share of compute time in the latest work, as in Bottlenecks",
    value: (k) => k.recent_share,
    cell: (k) => (
      <span class="gauge">
        <Bar parts={[[prefixColor(k.colour), k.recent_share]]} whole={1} /> {percent(k.recent_share)}
      </span>
    ),
  },
  {
    title: "Progress",
    value: (k) => k.progress.done / Math.max(progress(k).whole, 1),
    cell: (k) =>
      k.progress.tasks === 0 ? (
        <span class="dim">earlier work</span>
      ) : (
        <span class="gauge">
          <Bar {...progress(k)} /> {`${count(k.progress.done)} of ${count(progress(k).whole)}`}
        </span>
      ),
  },
  {
    title: "Remaining",
    class: "states",
    value: unfinished,
    cell: (k) =>
      openStates(k).map(([state, n]) => (
        <Link key={state} to={tasksPage({ kind: k.name, state })}>{`${count(n)} ${state}`}</Link>
      )),
  },
  numberColumn("Runs", (k) => k.runs.count, count),
  numberColumn("Mean", mean, duration),
  numberColumn("Longest", (k) => k.runs.longest_seconds, duration),
  numberColumn("Held", (k) => k.result_bytes, bytes, "Size of the results that workers hold now"),
  numberColumn("Made", (k) => k.runs.bytes, bytes, "Total size of the results of all runs"),
  {
    ...numberColumn("Failed runs", (k) => k.runs.failed, count, "Includes attempts that were retried"),
    cell: (k) => k.runs.failed > 0 && <Link to={prefixPage(k.name)}>{count(k.runs.failed)}</Link>,
  },
];

const compactColumns = columns.filter((c) => !["Runs", "Longest", "Made"].includes(c.title));

interface PrefixesProps {
  prefixes: Prefix[];
  rows?: number;
  /** The period of the compute shares. Reports omit it, since all their columns cover the report's period. */
  shareSeconds?: number;
}

/** With `rows`, the table has fewer columns and starts with that many prefixes, current work first. */
export function Prefixes({ prefixes, rows, shareSeconds }: PrefixesProps): JSX.Element {
  const current = (k: Prefix): number => Math.min(k.progress.tasks, 1);
  const all = prefixes
    .filter((k) => k.runs.count > 0 || current(k))
    .sort((a, b) => current(b) - current(a) || b.recent_share - a.recent_share || unfinished(b) - unfinished(a));
  const limit = rows ?? 12;
  const hidden = all.length > limit ? `; ${count(all.length - limit)} more below the first ${limit}` : "";
  const shown = rows ? compactColumns : columns;
  const periods = shareSeconds
    ? `of the current work; share of the last ${duration(shareSeconds)} of work; run statistics since startup`
    : "by task prefix";
  return (
    <Panel id="kinds" title="Progress" note={periods + hidden}>
      {all.length ? (
        <Table name="task prefixes" columns={shown} rows={all} id={(k) => k.name} limit={limit} />
      ) : (
        <p class="dim">No tasks yet.</p>
      )}
    </Panel>
  );
}
