import type { JSX } from "preact";
import { bytes, count, counted, percent } from "./format";
import { tasksPage, workersPage } from "./links";
import { Panel } from "./panel";
import type { Snapshot } from "./types";

type Stat = [value: string, label: string, page: string, style?: string];

export function Summary({ snapshot: { cluster, totals } }: { snapshot: Snapshot }): JSX.Element {
  const workers = totals?.workers ?? cluster.workers.length;
  const inState = (state: string, style?: string, label = state): Stat => [
    count(cluster.tasks[state] ?? 0),
    label,
    tasksPage({ state }),
    cluster.tasks[state] ? style : "minor",
  ];
  const stats: Stat[] = [
    [count(workers), `${workers === 1 ? "worker" : "workers"}, ${counted(cluster.threads, "thread")}`, workersPage],
    [count(cluster.tasks_per_second), "tasks/s", "tasks"],
    [count(cluster.finished), "finished in total, with reruns", "info/main/graph.html"],
    inState("processing"),
    inState("queued"),
    inState("waiting"),
    inState("no-worker", "alarm"),
    inState("erred", "alarm"),
    inState("memory", undefined, `in memory, ${bytes(cluster.result_bytes)}`),
    [percent(cluster.saturation), "scheduler load", "profile?worker=scheduler", "minor"],
  ];
  return (
    <Panel id="summary" title="Summary" note={cluster.address}>
      <div class="figures">
        {stats.map(([value, label, page, style]) => (
          <a key={page} href={page} class={style}>
            <b>{value}</b> {label}
          </a>
        ))}
      </div>
    </Panel>
  );
}
