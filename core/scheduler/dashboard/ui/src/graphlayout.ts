// Lays out task groups from top to bottom. Edges change direction only between rows, and cross a row in a slot of
// their own, so they never pass behind a box.
import { sum } from "./format";

export const nodeWidth = 260;
export const nodeHeight = 38;
const rowGap = 22;
const gap = 14;

interface Group {
  id: number;
  inputs: number[];
}

export interface Point {
  x: number;
  y: number;
}

/** A node, or a placeholder that routes edges through a row. (x, y) is its top center. */
interface Slot extends Point {
  width: number;
  above: Slot[];
}

export interface Edge {
  /** The slots along the edge, from top to bottom. */
  points: Point[];
  /** The edge closes a cycle, so data flows from the last point to the first. */
  upward: boolean;
}

/** A connected part of the graph, in its own coordinates. */
export interface Part {
  nodes: Map<number, Point>;
  edges: Edge[];
  width: number;
  height: number;
}

/** Returns the connected parts, tallest first. Dependencies within a group are not edges. */
export function layOutGraph(all: Group[]): Part[] {
  const ids = new Set(all.map((g) => g.id));
  const groups = all.map(({ id, inputs }) => ({ id, inputs: inputs.filter((i) => i !== id && ids.has(i)) }));
  const parts: Part[] = [];
  for (const first of ids) {
    const part = new Set([first]);
    for (const id of part) {
      ids.delete(id);
      for (const g of groups)
        if (g.id === id || g.inputs.includes(id)) for (const n of [g.id, ...g.inputs]) part.add(n);
    }
    parts.push(layOutPart(groups.filter((g) => part.has(g.id))));
  }
  return parts.sort((a, b) => b.height - a.height);
}

/** Puts each group below its inputs, except for edges that close a cycle when followed from the sources. */
function rowsOf(groups: Group[]): Map<number, number> {
  const [seen, order] = [new Set<Group>(), [] as Group[]];
  const visit = (group: Group): void => {
    if (seen.has(group)) return;
    seen.add(group);
    for (const g of groups) if (g.inputs.includes(group.id)) visit(g);
    order.unshift(group);
  };
  for (const g of [...groups.filter((g) => g.inputs.length === 0), ...groups]) visit(g);
  const rows = new Map<number, number>();
  for (const g of order) rows.set(g.id, 1 + Math.max(-1, ...g.inputs.map((i) => rows.get(i) ?? -1)));
  return rows;
}

function layOutPart(groups: Group[]): Part {
  const rowOf = rowsOf(groups);
  const rows: Map<string, Slot>[] = [];
  const slot = (name: string, row: number, width = 0): Slot => {
    const slots = rows[row] ?? new Map<string, Slot>();
    const found = slots.get(name) ?? { x: 0, y: gap + row * (nodeHeight + rowGap), width, above: [] };
    rows[row] = slots.set(name, found);
    return found;
  };
  const nodes = new Map(groups.map((g) => [g.id, slot(`${g.id}`, rowOf.get(g.id) ?? 0, nodeWidth)]));
  const edges = groups.flatMap(({ id, inputs }) =>
    inputs.map((input) => {
      const [from, to] = [rowOf.get(input) ?? 0, rowOf.get(id) ?? 0];
      // Only edges that leave the same group in the same direction share placeholders.
      const points = Array.from({ length: Math.abs(to - from) + 1 }, (_, i) => {
        const row = Math.min(from, to) + i;
        return slot(`${row === to ? id : input}`, row);
      });
      for (const [i, s] of points.entries()) s.above.push(...points.slice(Math.max(i - 1, 0), i));
      return { points, upward: from > to };
    }),
  );
  const widthOf = (row: Map<string, Slot>): number => sum([...row.values()], (s) => s.width + gap);
  const width = Math.max(...rows.map(widthOf)) + gap;
  for (const row of rows) place([...row.values()], (width - widthOf(row) + gap) / 2);
  return { nodes, edges, width, height: rows.length * (nodeHeight + rowGap) - rowGap + 2 * gap };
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

export interface Arrangement {
  placed: (Part & Point)[];
  width: number;
  height: number;
  scale: number;
}

/** Arranges the parts at the largest readable scale at which they fit. If there is none, they scroll vertically. */
export function arrange(parts: Part[], width: number, height: number, scale = 1.6): Arrangement {
  const columns: (Point & { width: number; bottom: number })[] = []; // the room below placed parts
  let [x, top, bottom] = [0, 0, 0];
  const placed = parts.map((part) => {
    let column = columns.find((c) => part.width <= c.width && c.y + part.height <= c.bottom);
    if (!column) {
      if (x > 0 && x + part.width > width / scale) [x, top] = [0, bottom + gap];
      bottom = Math.max(bottom, top + part.height);
      column = { x, y: top, width: part.width, bottom };
      columns.push(column);
      x += part.width + gap;
    }
    column.y += part.height + gap;
    return { ...part, x: column.x, y: column.y - part.height - gap };
  });
  const size = { width: scale * Math.max(0, ...placed.map((p) => p.x + p.width)), height: scale * bottom };
  const fits = size.width <= width && size.height <= height;
  if (fits || (scale < 0.72 && height === Infinity)) return { placed, scale, ...size };
  return scale < 0.72 ? arrange(parts, width, Infinity, 1) : arrange(parts, width, height, scale - 0.05);
}
