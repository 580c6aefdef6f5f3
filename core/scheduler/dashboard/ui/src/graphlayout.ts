// Lays out the task prefix graph from top to bottom, with each prefix below its dependencies.
import { sum } from "./format";

export const nodeWidth = 230;
export const nodeHeight = 70;
const rowGap = 34;
const gap = 16;

interface Kind {
  name: string;
  inputs: string[];
}

export interface Point {
  x: number;
  y: number;
}

/** A node, or a placeholder that routes a node's outgoing edges through a row. (x, y) is its top center. */
interface Slot extends Point {
  width: number;
  above: Slot[];
}

export interface GraphLayout {
  nodes: Map<string, Point>;
  /** The points along each edge, starting at the dependency. */
  edges: Point[][];
  /** Back edges, which point upward from a dependency to its dependent. */
  loops: [Point, Point][];
  width: number;
  height: number;
}

/** Assigns a row to each task prefix. Prefixes can form cycles; the edge that closes a cycle is ignored. */
function rowsOf(kinds: Kind[]): Map<string, number> {
  const inputs = new Map(kinds.map((k) => [k.name, k.inputs]));
  const rows = new Map<string, number>();
  const visit = (name: string): number => {
    if (!rows.has(name)) {
      rows.set(name, -1);
      rows.set(name, 1 + Math.max(-1, ...(inputs.get(name) ?? []).filter((n) => inputs.has(n)).map(visit)));
    }
    return rows.get(name) ?? 0;
  };
  const needed = new Set(kinds.flatMap((k) => k.inputs));
  for (const last of [true, false]) for (const k of kinds) if (needed.has(k.name) !== last) visit(k.name);
  return rows;
}

export function layOutGraph(kinds: Kind[]): GraphLayout {
  const rowOf = rowsOf(kinds);
  const rows: Map<string, Slot>[] = [];
  const slot = (name: string, row: number): Slot => {
    const slots = rows[row] ?? new Map<string, Slot>();
    const width = rowOf.get(name) === row ? nodeWidth : 0;
    const found = slots.get(name) ?? { x: 0, y: row * (nodeHeight + rowGap), width, above: [] };
    rows[row] = slots.set(name, found);
    return found;
  };
  const nodes = new Map(kinds.map((k) => [k.name, slot(k.name, rowOf.get(k.name) ?? 0)]));
  const edges: Slot[][] = [];
  const loops: [Slot, Slot][] = [];
  for (const kind of kinds) {
    const last = rowOf.get(kind.name) ?? 0;
    for (const input of kind.inputs) {
      const first = rowOf.get(input);
      if (first === undefined) continue;
      if (first >= last) {
        loops.push([slot(input, first), slot(kind.name, last)]);
        continue;
      }
      const path = [...Array.from({ length: last - first }, (_, i) => slot(input, first + i)), slot(kind.name, last)];
      for (const [i, s] of path.entries()) s.above.push(...path.slice(Math.max(i - 1, 0), i));
      edges.push(path);
    }
  }
  const widthOf = (row: Map<string, Slot>): number => sum([...row.values()], (s) => s.width + gap);
  const width = Math.max(0, ...rows.map(widthOf));
  for (const row of rows) place([...row.values()], (width - widthOf(row) + gap) / 2);
  return { nodes, edges, loops, width, height: Math.max(rows.length * (nodeHeight + rowGap) - rowGap, 0) };
}

/** Orders slots by the mean position of their dependencies to reduce edge crossings. */
function place(slots: Slot[], left: number): void {
  const wanted = (s: Slot): number => sum(s.above, (a) => a.x) / Math.max(s.above.length, 1);
  let x = left;
  for (const s of slots.sort((a, b) => wanted(a) - wanted(b))) {
    s.x = x + s.width / 2;
    x += s.width + gap;
  }
}
