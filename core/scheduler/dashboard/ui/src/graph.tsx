import "./graph.css";
import type { JSX } from "preact";
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { Bar, useAppearance } from "./colors";
import { getJSON, sleep, untilVisible } from "./connection";
import { count, counted } from "./format";
import { arrange, type Edge, layOutGraph, nodeHeight, nodeWidth, type Point } from "./graphlayout";
import { Panel } from "./panel";
import { openStates, PrefixName, progress } from "./prefixes";
import type { GroupGraph, Prefix, TaskGroup } from "./types";
import { useWindowHeight } from "./windowheight";

const arrowLength = 7;

function Arrow({ edge: { points: centers, upward } }: { edge: Edge }): JSX.Element {
  // Upward edges attach off center, where they cannot be mistaken for the edge that they reverse.
  const points = centers.map((p, i) => (upward && i % (centers.length - 1) === 0 ? { x: p.x + 40, y: p.y } : p));
  const steps = points.map((p, i) => {
    const from = points[i - 1];
    if (!from) return `M${p.x},${p.y + nodeHeight}`;
    const [start, stop] = [from.y + nodeHeight + (upward ? arrowLength : 0), p.y - (upward ? 0 : arrowLength)];
    return `V${start}C${from.x},${(start + stop) / 2} ${p.x},${(start + stop) / 2} ${p.x},${stop}V${p.y}`;
  });
  const { x, y } = points.at(upward ? 0 : -1) ?? { x: 0, y: 0 };
  const head = `M${x},${upward ? y + nodeHeight + 1 : y - 1}l-3.5,${upward ? 6 : -6}h7z`;
  return (
    <g>
      <path d={steps.join("")} stroke-dasharray={upward ? "4" : undefined} />
      <path class="arrow" d={head} />
    </g>
  );
}

const box = (x: number, y: number, width: number, height: number) => ({
  left: `${x}px`,
  top: `${y}px`,
  width: `${width}px`,
  height: `${height}px`,
});

function Node({ group, at, inputs }: { group: TaskGroup; at: Point; inputs: string[] }): JSX.Element {
  const notes = [
    group.inputs.includes(group.id) && "↻ feeds itself",
    group.more_inputs && "inputs not shown",
    ...openStates(group).map(([state, n]) => `${count(n)} ${state}`),
    group.tasks.cancelled && `${count(group.tasks.cancelled)} cancelled`,
  ].filter(Boolean);
  return (
    <li style={box(at.x - nodeWidth / 2, at.y, nodeWidth, nodeHeight)} title={[group.name, ...notes].join("\n")}>
      <PrefixName prefix={{ name: group.prefix, colour: group.colour }} />
      {inputs.length > 0 && <span class="unseen">depends on {inputs.join(", ")}</span>}
      <span>{`${count(group.progress.done)} of ${count(group.progress.tasks)}`}</span>
      <small class="dim">{notes.join(", ")}</small>
      <Bar {...progress(group)} />
    </li>
  );
}

/** A live graph fills the window. In a report, it is at most as high as the window. */
function Graph({ graph: { groups, total }, live = false }: { graph: GroupGraph; live?: boolean }): JSX.Element {
  const place = useRef<HTMLDivElement>(null);
  const room = useWindowHeight(place, 150, live);
  const parts = useMemo(() => layOutGraph(groups), [groups.map((g) => `${g.id}:${g.inputs}`).join()]);
  useAppearance(place); // renders again after a resize
  // Always leave room for a scrollbar, whose appearance would otherwise change the arrangement.
  const { placed, width, height, scale } = arrange(parts, (place.current?.offsetWidth ?? 0) - 16, live ? room : 700);
  const names = new Map(groups.map((g) => [g.id, g.prefix]));
  const note =
    total > groups.length
      ? `${groups.length} of ${count(total)} shown`
      : `${counted(total, live ? "group" : "node")}; arrows show the flow of results`;
  return (
    <Panel
      id="graph"
      title={live ? "Task groups" : "Task prefixes"}
      note={total > 0 ? note : "The scheduler has no tasks."}
    >
      <div class="wide" tabIndex={0} ref={place} style={live ? { height: `${room}px` } : { maxHeight: "90vh" }}>
        <div class="graph" style={box(0, 0, width, height)}>
          <div style={{ transform: `scale(${scale})` }}>
            {placed.map((part, i) => (
              <div key={i} class="part" style={box(part.x, part.y, part.width, part.height)}>
                <svg width={part.width} height={part.height} aria-hidden="true">
                  {part.edges.map((edge, j) => (
                    <Arrow key={j} edge={edge} />
                  ))}
                </svg>
                <ul>
                  {[...part.nodes]
                    .sort(([, a], [, b]) => a.y - b.y || a.x - b.x)
                    .map(([id, at]) => {
                      const group = groups.find((g) => g.id === id);
                      const inputs = group?.inputs.map((input) => names.get(input) ?? "") ?? [];
                      return group && <Node key={id} group={group} at={at} inputs={inputs} />;
                    })}
                </ul>
              </div>
            ))}
          </div>
        </div>
      </div>
    </Panel>
  );
}

/** Draws prefixes for a report, which is usually made after the groups have been forgotten. */
export function PrefixGraph({ prefixes }: { prefixes: Prefix[] }): JSX.Element {
  const ids = new Map(prefixes.slice(0, 100).map((k, id) => [k.name, id]));
  const groups = prefixes.slice(0, ids.size).map((k, id) => {
    const inputs = k.inputs.flatMap((name) => ids.get(name) ?? []);
    return { ...k, id, prefix: k.name, inputs, more_inputs: inputs.length < k.inputs.length };
  });
  return <Graph graph={{ groups, total: prefixes.length }} />;
}

/** Polls for the graph, which snapshots do not include. The page's banner reports an unresponsive scheduler. */
export function LiveGraph(): JSX.Element | null {
  const [graph, setGraph] = useState<GroupGraph | undefined>(undefined);
  async function poll(): Promise<never> {
    for (;;) {
      await untilVisible();
      await getJSON<GroupGraph>("json/graph.json").then(setGraph, () => undefined);
      await sleep(1000);
    }
  }
  useEffect(() => void poll(), []);
  return graph ? <Graph graph={graph} live /> : null;
}
