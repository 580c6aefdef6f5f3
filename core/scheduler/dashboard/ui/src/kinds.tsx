import type { JSX } from "preact";
import { Bar, kindColour, Swatch } from "./colours";
import { bytes, count, duration, percent, sum } from "./format";
import { kindPage, Link, tasksPage } from "./links";
import { Panel } from "./panel";
import { type Column, Table } from "./table";
import type { Prefix } from "./types";

const unfinishedStates = ["processing", "queued", "waiting", "no-worker"];

const inState = (kind: Prefix, state: string): number => kind.tasks[state] ?? 0;

export const unfinished = (kind: Prefix): number => sum(unfinishedStates, (state) => inState(kind, state));

/** Returns progress since the scheduler started. Tasks still count as finished after their results are released. */
export function progress(kind: Prefix): { parts: [string, number][]; whole: number } {
  const parts: [string, number][] = [
    ["done", kind.finished],
    ["failed", inState(kind, "erred")],
    ["running", inState(kind, "processing")],
  ];
  return { parts, whole: kind.finished + inState(kind, "erred") + unfinished(kind) };
}

/** Returns the task count for each unfinished or erred state, omitting empty states. */
export function openStates(kind: Prefix): [state: string, tasks: number][] {
  return [...unfinishedStates, "erred"]
    .map((state): [string, number] => [state, inState(kind, state)])
    .filter(([, n]) => n > 0);
}

export function KindName({ kind }: { kind: Prefix }): JSX.Element {
  return (
    <span class="name" title={kind.name}>
      <Swatch colour={kindColour(kind.colour)} />
      <Link to={kindPage(kind.name)}>{kind.name}</Link>
    </span>
  );
}

const mean = (kind: Prefix): number => kind.runs.compute_seconds / Math.max(kind.runs.count, 1);

function figure(title: string, value: (k: Prefix) => number, text: (n: number) => string, hint?: string) {
  return { title, hint, class: "n", value, cell: (k: Prefix) => (value(k) ? text(value(k)) : "") };
}

const columns: Column<Prefix>[] = [
  { title: "Task prefix", value: (k) => k.name, cell: (k) => <KindName kind={k} /> },
  {
    title: "Compute share",
    hint: "Share of total compute time during the period shown in the thread activity chart",
    value: (k) => k.share,
    cell: (k) => (
      <span class="gauge">
        <Bar parts={[[kindColour(k.colour), k.share]]} whole={1} /> {percent(k.share)}
      </span>
    ),
  },
  {
    title: "Progress",
    value: (k) => k.finished / Math.max(progress(k).whole, 1),
    cell: (k) => (
      <span class="gauge">
        <Bar {...progress(k)} /> {`${count(k.finished)} of ${count(progress(k).whole)}`}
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
  figure("Runs", (k) => k.runs.count, count),
  figure("Mean", mean, duration),
  figure("Longest", (k) => k.runs.longest_seconds, duration),
  figure("Results", (k) => k.runs.bytes, bytes, "Total size of the results of all runs"),
  {
    ...figure("Failed", (k) => k.runs.failed, count, "Failed runs, including attempts that were retried"),
    cell: (k) => k.runs.failed > 0 && <Link to={kindPage(k.name)}>{count(k.runs.failed)}</Link>,
  },
  figure("Time left", (k) => k.seconds_left ?? 0, duration, "Estimate based on the last 30 seconds"),
];

export function Kinds({ kinds }: { kinds: Prefix[] }): JSX.Element {
  const rows = kinds
    .filter((k) => k.runs.count > 0 || progress(k).whole > 0)
    .sort((a, b) => b.share - a.share || unfinished(b) - unfinished(a));
  return (
    <Panel id="kinds" title="Progress" note="by task prefix, sorted by compute time">
      {rows.length ? (
        <Table name="task prefixes" columns={columns} rows={rows} id={(k) => k.name} limit={12} />
      ) : (
        <p class="dim">No tasks yet.</p>
      )}
    </Panel>
  );
}
