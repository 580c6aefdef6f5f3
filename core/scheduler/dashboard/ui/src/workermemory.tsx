import type { JSX } from "preact";
import { Bar } from "./colours";
import { compareNames, count } from "./format";
import { Link, workersPage } from "./links";
import { memoryOf, memoryText } from "./memory";
import { Panel } from "./panel";
import type { Cluster } from "./types";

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
