import type { JSX } from "preact";
import { bytes, count, counted, percent } from "./format";
import { tasksPage, workersPage } from "./links";
import { Panel } from "./panel";
import type { Cluster } from "./types";

export function Summary({ cluster }: { cluster: Cluster }): JSX.Element {
  const inState = (state: string, label = state): [string, string, string] => [
    count(cluster.tasks[state] ?? 0),
    label,
    tasksPage({ state }),
  ];
  const figures: [string, string, string][] = [
    [count(cluster.workers.length), `workers, ${counted(cluster.threads, "thread")}`, workersPage],
    [count(cluster.tasks_per_second), "tasks/s", "tasks"],
    [count(cluster.finished), "finished", "info/main/graph.html"],
    inState("processing"),
    inState("queued"),
    inState("waiting"),
    inState("no-worker"),
    inState("erred"),
    inState("memory", `in memory, ${bytes(cluster.result_bytes)}`),
    [percent(cluster.saturation), "scheduler load", "profile?worker=scheduler"],
  ];
  return (
    <Panel id="summary" title="Summary" note={cluster.address}>
      <div class="figures">
        {figures.map(([value, label, page]) => (
          <a key={page} href={page}>
            <b>{value}</b> <span>{label}</span>
          </a>
        ))}
      </div>
    </Panel>
  );
}
