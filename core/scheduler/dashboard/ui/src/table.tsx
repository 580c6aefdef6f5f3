import type { ComponentChildren, JSX } from "preact";
import { useRef, useState } from "preact/hooks";
import { compareNames, count } from "./format";

export interface Column<Row> {
  title: string;
  /** Tooltip for the column header. */
  hint?: string;
  /** Returns the sort key. Numbers sort in descending order by default. */
  value(row: Row): number | string;
  cell(row: Row): ComponentChildren;
  class?: string;
  /** The sort parameter, if the scheduler sorts the rows. */
  sort?: string;
}

interface Props<Row> {
  /** Plural noun for the rows, such as "workers". */
  name: string;
  columns: Column<Row>[];
  rows: Row[];
  id(row: Row): string;
  /** Number of rows shown until the user expands the table. */
  limit: number;
}

export interface Order {
  column: string;
  reversed: boolean;
}

function sorted<Row>(rows: Row[], column: Column<Row> | undefined, reversed: boolean): Row[] {
  if (!column) return rows;
  return [...rows].sort((a, b) => {
    const [x, y] = [column.value(a), column.value(b)];
    const order = typeof x === "number" ? Number(y) - x : compareNames(x, String(y));
    return reversed ? -order : order;
  });
}

/** Freezes the row order while the table is hovered or focused, because moving a row would make it lose focus. */
function useSteadyOrder<Row>(rows: Row[], id: (row: Row) => string, body: HTMLElement | null): Row[] {
  const places = useRef(new Map<string, number>());
  const place = (row: Row): number => places.current.get(id(row)) ?? places.current.size;
  const inUse = body?.contains(document.activeElement) || (matchMedia("(hover)").matches && body?.matches(":hover"));
  const steady = inUse ? [...rows].sort((a, b) => place(a) - place(b)) : rows;
  places.current = new Map(steady.map((row, i) => [id(row), i]));
  return steady;
}

/** A sortable table. Long tables also get a filter box. */
export function Table<Row>({ name, columns, rows, id, limit }: Props<Row>): JSX.Element {
  const [order, setOrder] = useState<Order>({ column: "", reversed: false });
  const [filter, setFilter] = useState("");
  const [all, setAll] = useState(false);
  const matching = rows.filter((row) =>
    [id(row), ...columns.map((c) => c.value(row))].some(
      (text) => typeof text === "string" && text.toLowerCase().includes(filter.toLowerCase()),
    ),
  );
  const by = columns.find((c) => c.title === order.column);
  return (
    <>
      <Grid
        {...{ name, columns, id, order, setOrder }}
        rows={sorted(matching, by, order.reversed)}
        limit={all ? matching.length : limit}
      />
      {(rows.length > limit || filter) && (
        <div class="controls">
          <button type="button" onClick={() => setAll(!all)}>
            {all ? `Show first ${limit}` : `Show all ${count(matching.length)} ${name}`}
          </button>
          <Filter name={name} onChange={setFilter} />
        </div>
      )}
    </>
  );
}

/** A table of rows that are already sorted. */
export function Grid<Row>(props: Props<Row> & Pick<HeadProps<Row>, "order" | "setOrder">): JSX.Element {
  const { name, columns, rows, id, limit, order, setOrder } = props;
  const body = useRef<HTMLTableSectionElement>(null);
  const shown = useSteadyOrder(rows, id, body.current);
  return (
    <div class="wide" tabIndex={0}>
      <table aria-label={name}>
        <Head columns={columns} example={rows[0]} order={order} setOrder={setOrder} />
        <tbody ref={body}>
          {shown.slice(0, limit).map((row) => (
            <tr key={id(row)}>
              {columns.map((c) => (
                <td key={c.title} class={c.class}>
                  {c.cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

interface HeadProps<Row> {
  columns: Column<Row>[];
  example: Row | undefined;
  order: Order;
  setOrder(order: Order): void;
}

function Head<Row>({ columns, example, order, setOrder }: HeadProps<Row>): JSX.Element {
  const direction = (c: Column<Row>): "ascending" | "descending" =>
    (example !== undefined && typeof c.value(example) === "number") === order.reversed ? "ascending" : "descending";
  return (
    <thead>
      <tr>
        {columns.map((c) => {
          const chosen = c.title === order.column;
          return (
            <th key={c.title} class={c.class} aria-sort={chosen ? direction(c) : undefined}>
              <button
                type="button"
                title={c.hint}
                onClick={() => setOrder({ column: c.title, reversed: chosen && !order.reversed })}
              >
                {c.title}
              </button>
            </th>
          );
        })}
      </tr>
    </thead>
  );
}

export function Filter({ name, onChange }: { name: string; onChange(text: string): void }): JSX.Element {
  const label = `Filter ${name}`;
  return (
    <input type="search" aria-label={label} placeholder={label} onInput={(e) => onChange(e.currentTarget.value)} />
  );
}
