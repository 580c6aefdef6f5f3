import "./stream.css";
import type { JSX, RefObject } from "preact";
import { useContext, useEffect, useMemo, useRef, useState } from "preact/hooks";
import { prefixColor, Swatch, useAppearance } from "./colors";
import { clock, compareNames, count, counted, duration } from "./format";
import { Link, Linked, prefixPage, taskPage } from "./links";
import { Panel } from "./panel";
import { usePolled } from "./polling";
import { axisHeight, type Box, StreamCanvas } from "./streamcanvas";
import { latestPeriod, layOut, type Period, type PlacedRun, periodOf } from "./streamlayout";
import { Filter } from "./table";
import type { StreamMark, StreamRun, TaskStream } from "./types";
import { useWindowHeight } from "./windowheight";

interface Props {
  stream: TaskStream;
  /** Maximum length of the initial time range. */
  seconds: number;
  /** Height of all lanes together. By default, they fill the window. */
  maxHeight?: number;
  /** Shows controls only while zoomed. */
  fill?: boolean;
  /** Size of the cluster, if the stream covers only a sample of its workers. */
  sampledFrom?: number | undefined;
}

/** A user-selected time range and the runs at the time of selection. The stream is paused while zoomed. */
interface Zoom {
  period: Period;
  stream: TaskStream;
}

const markNames: Record<string, string> = {
  client: "client disconnected",
  death: "process died",
  disconnect: "connection lost",
  pause: "worker paused",
  replacement: "replaced for memory",
  restart: "scheduler restarted",
};

/** If more than maxWorkers have runs, as in a report on a large cluster, only the first sampledWorkers are drawn. */
const [maxWorkers, sampledWorkers] = [200, 24];

const shortestPeriod = 1e-4;

function scaled([start, stop]: Period, factor: number, around = (start + stop) / 2): Period {
  const by = Math.max(factor, shortestPeriod / (stop - start));
  return [around - (around - start) * by, around + (stop - around) * by];
}

function shifted([start, stop]: Period, by: number): Period {
  return [start + by * (stop - start), stop + by * (stop - start)];
}

export function Stream({ stream: given, seconds, maxHeight, fill, sampledFrom }: Props): JSX.Element {
  const [zoom, setZoom] = useState<Zoom | undefined>(undefined);
  const [filter, setFilter] = useState("");
  const searched = sampledFrom && filter ? `json/taskstream.json?sample=${encodeURIComponent(filter)}` : undefined;
  const latest = usePolled<TaskStream>(searched) ?? given;
  const place = useRef<HTMLDivElement>(null);
  const room = useWindowHeight(place, fill ? 50 : 320, maxHeight === undefined);
  const height = maxHeight ?? room - axisHeight;
  const stream = zoom?.stream ?? latest;
  const period = useMemo(
    () => zoom?.period ?? latestPeriod([...stream.runs, ...stream.running], seconds, stream.marks),
    [zoom, stream],
  );
  const { layout, marks, active } = useMemo(() => {
    const shown = (run: StreamRun): boolean =>
      (run.worker.includes(filter) || run.kind.includes(filter)) &&
      periodOf(run)[1] >= period[0] &&
      periodOf(run)[0] <= period[1];
    const active = [...new Set([...stream.runs, ...stream.running].filter(shown).map((run) => run.worker))];
    const drawn = new Set(active.length > maxWorkers ? active.sort(compareNames).slice(0, sampledWorkers) : active);
    const isDrawn = (run: StreamRun): boolean => drawn.has(run.worker) && shown(run);
    const [ended, running] = [stream.runs.filter(isDrawn), stream.running.filter(isDrawn)];
    const marks = stream.marks.filter(
      (m) =>
        m.period[1] >= period[0] &&
        m.period[0] <= period[1] &&
        (!m.worker || m.worker.includes(filter) || ended.some((run) => run.worker === m.worker)),
    );
    return {
      marks,
      active: active.length,
      layout: layOut(ended, running, height, marks.map((m) => m.worker).filter(Boolean)),
    };
  }, [stream, period, filter, height]);
  const choose = (next: Period | undefined): void => setZoom(next && { period: next, stream });
  const search = (text: string): void => {
    setFilter(text);
    if (sampledFrom) setZoom(undefined); // a paused stream has only the runs of the previous sample
  };
  const button = (label: string, next: Period | undefined) => (
    <button type="button" onClick={() => choose(next)}>
      {label}
    </button>
  );
  if (stream.runs.length + stream.running.length === 0 && !searched) {
    return (
      <Panel id="stream" title="Task stream">
        <p class="dim">{stream.total > 0 ? "No runs to show." : "No tasks have run yet."}</p>
      </Panel>
    );
  }
  const all = sampledFrom ?? (active > maxWorkers ? active : 0);
  const lanes = layout.workers.length;
  const workers = all ? `a sample of ${count(lanes)} of ${count(all)} workers` : counted(lanes, "worker");
  const note = `${counted(layout.runs.length, "run")} on ${workers}; drag to zoom`;
  return (
    <Panel id="stream" title="Task stream" note={note}>
      <Drawing place={place} marks={marks} layout={layout} period={period} choose={choose} />
      <Legend runs={layout.runs} marks={marks} />
      {(zoom || !fill) && (
        <div class="controls">
          {button("Zoom in", scaled(period, 0.5))}
          {button("Zoom out", scaled(period, 2))}
          {button("Earlier", shifted(period, -0.5))}
          {button("Later", shifted(period, 0.5))}
          {zoom ? button("Reset", undefined) : button("Pause", period)}
          {!fill && <Filter name="worker or prefix" onChange={search} />}
        </div>
      )}
    </Panel>
  );
}

function Legend({ runs, marks }: { runs: PlacedRun[]; marks: StreamMark[] }): JSX.Element {
  const prefixes = new Map(runs.map(({ run }) => [run.kind, run.colour]));
  const maxPrefixes = 24;
  // The legend may be cut short, so it starts with the prefixes that cover the largest area.
  const area = new Map<string, number>();
  for (const { run, period } of runs) area.set(run.kind, (area.get(run.kind) ?? 0) + period[1] - period[0]);
  return (
    <ul class="legend">
      {[...new Set(marks.map((m) => m.type))].sort().map((type) => (
        <li key={` ${type}`}>
          <Swatch colour={`event-${type}`} />
          {markNames[type]}
        </li>
      ))}
      {[...prefixes]
        .sort(([a], [b]) => (area.get(b) ?? 0) - (area.get(a) ?? 0))
        .slice(0, maxPrefixes)
        .map(([name, colour]) => (
          <li key={name}>
            <Swatch colour={prefixColor(colour)} />
            <Link to={prefixPage(name)}>{name}</Link>
          </li>
        ))}
      {["failed", "transfer", "disk"].map((name) => (
        <li key={` ${name}`}>
          <Swatch colour={name} />
          {name}
        </li>
      ))}
    </ul>
  );
}

function describe({ run, running }: PlacedRun): string {
  const took = (name: string, p: Period | undefined): string => (p ? `, ${name} ${duration(p[1] - p[0])}` : "");
  const what = running ? "running for" : run.failed ? "failed after" : "took";
  return `${run.key || run.kind} on ${run.worker} at ${clock(run.compute[0], 3)}${took(what, run.compute)}${took("transfer", run.transfer)}${took("disk", run.disk)}`;
}

function describeMark({ period: [start, stop], text }: StreamMark): string {
  return `${clock(start, 0)}${stop > start ? ` for ${duration(stop - start)}` : ""}: ${text}`;
}

const pixels = (box: Box) => Object.fromEntries(Object.entries(box).map(([name, n]) => [name, `${n}px`]));

/** Returns the nearest run in the direction of an arrow key. */
function neighbour(runs: PlacedRun[], from: PlacedRun | undefined, key: string): PlacedRun | undefined {
  if (!from) return runs[0];
  const distance = (r: PlacedRun): number => 1e6 * Math.abs(r.y - from.y) + Math.abs(r.period[0] - from.period[0]);
  const lies: Record<string, (r: PlacedRun) => boolean> = {
    ArrowLeft: (r) => r.y === from.y && r.period[0] < from.period[0],
    ArrowRight: (r) => r.y === from.y && r.period[0] > from.period[0],
    ArrowUp: (r) => r.y < from.y,
    ArrowDown: (r) => r.y > from.y,
  };
  return runs.filter((r) => lies[key]?.(r)).sort((a, b) => distance(a) - distance(b))[0] ?? from;
}

interface DrawingProps {
  place: RefObject<HTMLDivElement | null>;
  marks: StreamMark[];
  layout: ReturnType<typeof layOut>;
  period: Period;
  choose(period: Period | undefined): void;
}

function Drawing({ place, marks, layout, period, choose }: DrawingProps): JSX.Element {
  const canvas = useRef<HTMLCanvasElement>(null);
  const { width, dark } = useAppearance(place);
  const drawing = useMemo(() => new StreamCanvas(layout, period, width), [layout, period, width]);
  useEffect(() => {
    if (canvas.current && width) drawing.draw(canvas.current);
  }, [drawing, dark]);
  const { marked, drag, pointer, handlers } = useInput(drawing, choose);
  const events = marks.map((mark) => ({ mark, box: drawing.markBox(mark) }));
  const [x, y] = pointer ?? [-9, -9];
  const tooltip = events
    .filter(({ box: b }) => x >= b.left - 3 && x <= b.left + b.width + 3 && y >= b.top && y <= b.top + b.height)
    .map((e) => describeMark(e.mark));
  return (
    <>
      <div class="stream" ref={place}>
        <canvas
          ref={canvas}
          style={{ height: `${layout.height + axisHeight}px`, cursor: marked ? "pointer" : "crosshair" }}
          title={tooltip.join("\n")}
          tabIndex={0}
          aria-label="Timeline of task runs by worker. Use the arrow keys to select a run and press Enter to open it."
          {...handlers}
        />
        {events.map(({ mark, box }, i) => (
          <i
            key={i}
            class={`event event-${mark.type}`}
            style={pixels(box)}
            role="img"
            aria-label={describeMark(mark)}
          />
        ))}
        {marked && <i class="mark" style={pixels(drawing.box(marked.period, marked.y, layout.laneHeight))} />}
        {drag && (
          <i
            class="mark chosen"
            style={pixels(
              drawing.box([drawing.time(Math.min(...drag)), drawing.time(Math.max(...drag))], 0, layout.height),
            )}
          />
        )}
      </div>
      <p class="pointed" aria-live="polite">
        {[...tooltip, marked && describe(marked)].filter(Boolean).join("; ")}
      </p>
    </>
  );
}

/** Handles pointer and keyboard input. */
function useInput(drawing: StreamCanvas, choose: DrawingProps["choose"]) {
  const [run, mark] = useState<StreamRun | undefined>(undefined);
  const [drag, setDrag] = useState<[number, number] | undefined>(undefined);
  const [pointer, setPointer] = useState<[number, number] | undefined>(undefined);
  const linked = useContext(Linked);
  const marked = run && drawing.layout.runs.find((r) => r.run === run);
  const open = (chosen: StreamRun | undefined): void => {
    if (chosen && linked)
      location.href = new URL(chosen.key ? taskPage(chosen.key) : prefixPage(chosen.kind), document.baseURI).href;
  };
  const handlers = {
    onPointerDown: (e: PointerEvent) => setDrag([e.offsetX, e.offsetX]),
    onPointerMove: (e: PointerEvent) => {
      setPointer([e.offsetX, e.offsetY]);
      if (drag) setDrag([drag[0], e.offsetX]);
      else mark(drawing.at(e.offsetX, e.offsetY)?.run);
    },
    onPointerLeave: (e: PointerEvent) => {
      setDrag(undefined);
      setPointer(e.pointerType === "touch" ? [e.offsetX, e.offsetY] : undefined);
    },
    onPointerUp: (e: PointerEvent) => {
      const [from, to] = [drag?.[0] ?? e.offsetX, e.offsetX];
      const pointed = drawing.at(e.offsetX, e.offsetY)?.run;
      setDrag(undefined);
      if (Math.abs(to - from) > 5)
        choose(scaled([drawing.time(Math.min(from, to)), drawing.time(Math.max(from, to)) + 1e-6], 1));
      else if (pointed !== run && e.pointerType === "touch")
        mark(pointed); // touch has no hover, so the first tap only selects
      else if (e.button === 0) open(pointed);
    },
    onWheel: (e: WheelEvent) => {
      if (!e.ctrlKey) return; // let the page scroll
      e.preventDefault();
      choose(scaled(drawing.period, e.deltaY > 0 ? 1.25 : 0.8, drawing.time(e.offsetX)));
    },
    onKeyDown: (e: KeyboardEvent) => {
      if (e.key === "Enter") open(run);
      if (e.key === "Escape") choose(undefined);
      if (!e.key.startsWith("Arrow")) return;
      e.preventDefault();
      choose(drawing.period);
      mark(neighbour(drawing.layout.runs, marked, e.key)?.run);
    },
  };
  return { marked, drag, pointer, handlers };
}
