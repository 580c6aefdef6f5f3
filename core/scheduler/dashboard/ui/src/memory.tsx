import type { JSX } from "preact";
import { Bar, kindColour, Swatch } from "./colours";
import { bytes, sum } from "./format";
import { KindName } from "./kinds";
import { Link, tasksPage } from "./links";
import { Panel } from "./panel";
import type { Cluster, Worker } from "./types";

type Part = [colour: string, bytes: number];

/** Returns the segments of a memory bar. Without a memory limit, current usage fills the bar. */
export function memoryOf(workers: Worker[]): { parts: [Part, Part, Part]; whole: number } {
  const parts: [Part, Part, Part] = [
    ["managed", sum(workers, (w) => w.managed_bytes)],
    ["unmanaged", sum(workers, (w) => w.unmanaged_bytes)],
    ["disk", sum(workers, (w) => w.spilled_bytes)],
  ];
  const limit = sum(workers, (w) => w.memory_limit_bytes);
  return { parts, whole: Math.max(limit, parts[0][1] + parts[1][1] + parts[2][1]) };
}

export const memoryText = (w: Worker): string =>
  bytes(w.memory_bytes) + (w.memory_limit_bytes ? ` of ${bytes(w.memory_limit_bytes)}` : "");

const shownKinds = 5;

export function Memory({ cluster }: { cluster: Cluster }): JSX.Element {
  const memory = memoryOf(cluster.workers);
  const limit = sum(cluster.workers, (w) => w.memory_limit_bytes);
  const kinds = cluster.prefixes.filter((k) => k.result_bytes > 0).sort((a, b) => b.result_bytes - a.result_bytes);
  return (
    <Panel id="memory" title="Cluster memory" note={limit > 0 && `limit ${bytes(limit)}`}>
      <Bar {...memory} />
      <ul class="legend">
        {memory.parts.map(([name, size]) => (
          <li key={name}>
            <Swatch colour={name} />
            {name === "disk" ? "spilled" : name} <span class="dim">{bytes(size)}</span>
          </li>
        ))}
      </ul>
      <ul class="sizes">
        {kinds.slice(0, shownKinds).map((kind) => (
          <li key={kind.name}>
            <KindName kind={kind} />
            <Bar parts={[[kindColour(kind.colour), kind.result_bytes]]} whole={cluster.result_bytes} />
            <Link to={tasksPage({ kind: kind.name, state: "memory" })}>{bytes(kind.result_bytes)}</Link>
          </li>
        ))}
      </ul>
      {kinds.length === 0 && <p class="dim">No results are stored on workers.</p>}
    </Panel>
  );
}
