import type { JSX } from "preact";
import { count } from "./format";
import { Panel } from "./panel";
import { type Column, Table } from "./table";
import type { Cluster, Program } from "./types";

const columns: Column<Program>[] = [
  { title: "Program", class: "text", value: (p) => p.name, cell: (p) => p.name },
  { title: "Threads", class: "n", value: (p) => p.threads, cell: (p) => count(p.threads) },
  { title: "Not started", class: "n", value: (p) => p.queued, cell: (p) => count(p.queued) },
];

export function Programs({ cluster }: { cluster: Cluster }): JSX.Element | null {
  if (!cluster.programs.length) return null;
  return (
    <Panel id="programs" title="Programs" note="with unfinished tasks">
      <Table name="programs" columns={columns} rows={cluster.programs} id={(p) => p.id} limit={6} />
    </Panel>
  );
}
