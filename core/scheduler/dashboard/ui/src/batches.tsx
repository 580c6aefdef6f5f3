import type { JSX } from "preact";
import { Bar } from "./colors";
import { count, duration } from "./format";
import { Link, prefixPage } from "./links";
import { Panel } from "./panel";
import { type Column, Table } from "./table";
import type { Batch, Cluster } from "./types";

/** A batch and the page of its task prefix, which exists only once it has had tasks. */
type Row = Batch & { page: string };

const reason = (b: Batch): string => b.reason || (b.after.length ? `after ${b.after.join(", ")}` : "");

function numberColumn(title: string, value: (b: Row) => number, text: (n: number) => string): Column<Row> {
  return { title, class: "n", value, cell: (b) => (value(b) ? text(value(b)) : "") };
}

const columns: Column<Row>[] = [
  { title: "Batch", value: (b) => b.number, cell: (b) => b.number },
  {
    title: "Name",
    value: (b) => b.name,
    cell: (b) => (
      <span class="name" title={b.name}>
        <Link to={b.page}>{b.name}</Link>
      </span>
    ),
  },
  {
    title: "State",
    value: (b) => b.state,
    cell: (b) => <span class={b.state === "failed" || b.state === "blocked" ? "bad" : ""}>{b.state}</span>,
  },
  {
    title: "Progress",
    value: (b) => b.done / Math.max(b.tasks, 1),
    cell: (b) => (
      <span class="gauge">
        <Bar parts={(["done", "failed", "running"] as const).map((part) => [part, b[part]])} whole={b.tasks} />
        {`${count(b.done)} of ${count(b.tasks)}`}
      </span>
    ),
  },
  numberColumn("Failed", (b) => b.failed, count),
  numberColumn("Running", (b) => b.running, count),
  numberColumn("Time left", (b) => Math.ceil(b.seconds_left), duration),
  { title: "Reason", class: "text", value: reason, cell: reason },
];

export function Batches({ cluster }: { cluster: Cluster }): JSX.Element | null {
  if (!cluster.batches.length) return null;
  const prefixes = new Set(cluster.prefixes.map((p) => p.name));
  const rows = cluster.batches.map((b) => ({ ...b, page: prefixes.has(b.prefix) ? prefixPage(b.prefix) : "" }));
  return (
    <Panel id="batches" title="Batches" note="up to 20, unfinished first">
      <Table name="batches" columns={columns} rows={rows} id={(b) => String(b.number)} limit={6} />
    </Panel>
  );
}
