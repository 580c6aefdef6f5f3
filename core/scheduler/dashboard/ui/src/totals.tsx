// Defines the status page's overall progress and its memory by worker.
import type { JSX } from "preact";
import { Bar } from "./colours";
import { compareNames, count, counted, sum } from "./format";
import { progress } from "./kinds";
import { Link, workersPage } from "./links";
import { memoryOf, memoryText } from "./memory";
import { Panel } from "./panel";
import type { Cluster } from "./types";

export function OverallProgress({ cluster: { prefixes } }: { cluster: Cluster }): JSX.Element {
  const all = prefixes.map(progress);
  const whole = sum(all, (p) => p.whole);
  const note = `${count(sum(prefixes, (k) => k.finished))} of ${counted(whole, "task")} since the scheduler started`;
  const parts = (all[0]?.parts ?? []).map(([name], i): [string, number] => [
    name,
    sum(all, (p) => p.parts[i]?.[1] ?? 0),
  ]);
  return (
    <Panel id="job" title="Overall progress" note={note}>
      <Bar parts={parts} whole={Math.max(whole, 1)} />
    </Panel>
  );
}

const shownWorkers = 9;

export function MemoryByWorker({ cluster: { workers } }: { cluster: Cluster }): JSX.Element {
  const shown = [...workers]
    .sort((a, b) => b.memory_bytes - a.memory_bytes)
    .slice(0, shownWorkers)
    .sort((a, b) => compareNames(a.name, b.name));
  const note = workers.length > shown.length && (
    <Link to={workersPage}>{`largest ${shown.length} of ${count(workers.length)}`}</Link>
  );
  return (
    <Panel id="worker-memory" title="Memory by worker" note={note}>
      <ul class="sizes">
        {shown.map((w) => (
          <li key={w.address}>
            <span class="name" title={w.name}>
              {w.name}
            </span>
            <Bar {...memoryOf([w])} />
            <span>{memoryText(w)}</span>
          </li>
        ))}
      </ul>
      {workers.length === 0 && <p class="dim">No workers yet.</p>}
    </Panel>
  );
}
