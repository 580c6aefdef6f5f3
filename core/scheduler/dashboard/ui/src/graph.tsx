import type { JSX } from "preact";
import { Bar } from "./colours";
import { compareNames, count } from "./format";
import { layOutGraph, nodeHeight, nodeWidth, type Point } from "./graphlayout";
import { KindName, openStates, progress } from "./kinds";
import { Link, tasksPage } from "./links";
import { Panel } from "./panel";
import type { Prefix } from "./types";

function pathOf(points: Point[]): string {
  return points
    .map((p, i) => {
      const from = points[i - 1];
      if (!from) return `M${p.x},${p.y + nodeHeight}`;
      const middle = (from.y + nodeHeight + p.y) / 2;
      const through = i < points.length - 1 ? `V${p.y + nodeHeight}` : "";
      return `C${from.x},${middle} ${p.x},${middle} ${p.x},${p.y}${through}`;
    })
    .join("");
}

function loopOf([from, to]: [Point, Point]): string {
  const [x, y] = [nodeWidth / 2, nodeHeight / 2];
  const outside = Math.max(from.x, to.x) + x + 60;
  return `M${from.x + x},${from.y + y}C${outside},${from.y + y} ${outside},${to.y + y} ${to.x + x},${to.y + y}`;
}

function Node({ kind, at }: { kind: Prefix; at: Point }): JSX.Element {
  const place = {
    left: `${at.x - nodeWidth / 2}px`,
    top: `${at.y}px`,
    width: `${nodeWidth}px`,
    height: `${nodeHeight}px`,
  };
  return (
    <li style={place}>
      <KindName kind={kind} />
      {kind.inputs.length > 0 && <span class="unseen">depends on {kind.inputs.join(", ")}</span>}
      <span class="gauge">
        <Bar {...progress(kind)} /> {`${count(kind.progress.done)} of ${count(progress(kind).whole)}`}
      </span>
      <span class="states">
        {openStates(kind).map(([state, n]) => (
          <Link key={state} to={tasksPage({ kind: kind.name, state })}>{`${count(n)} ${state}`}</Link>
        ))}
      </span>
    </li>
  );
}

/** Draws one node per task prefix, so the size of the graph does not depend on the number of tasks. */
export function Graph({ kinds: all }: { kinds: Prefix[] }): JSX.Element {
  // Show only the current computation while tasks are running, and all recent work otherwise.
  const working = all.some((k) => k.tasks.processing);
  const kinds = all
    .filter((k) => Object.values(k.tasks).some((n) => n > 0) || (!working && k.share > 0))
    .sort((a, b) => compareNames(a.name, b.name));
  const { nodes, edges, loops, width, height } = layOutGraph(kinds);
  const at = (kind: Prefix): Point => nodes.get(kind.name) ?? { x: 0, y: 0 };
  return (
    <Panel
      id="graph"
      title="Task prefix dependencies"
      note={`data flows from top to bottom${loops.length ? "; dashed edges point upward" : ""}`}
    >
      {kinds.length === 0 && <p class="dim">No tasks yet.</p>}
      <div class="wide" tabIndex={0}>
        <div class="graph" style={{ width: `${width}px`, height: `${height}px` }}>
          <svg width={width} height={height} aria-hidden="true">
            {edges.map((edge) => (
              <path key={pathOf(edge)} d={pathOf(edge)} />
            ))}
            {loops.map((loop) => (
              <path key={loopOf(loop)} d={loopOf(loop)} stroke-dasharray="4" />
            ))}
          </svg>
          <ul>
            {kinds
              .sort((a, b) => at(a).y - at(b).y || at(a).x - at(b).x)
              .map((kind) => (
                <Node key={kind.name} kind={kind} at={at(kind)} />
              ))}
          </ul>
        </div>
      </div>
    </Panel>
  );
}
