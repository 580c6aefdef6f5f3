import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { cssColour, kindColour, paintsFor, Swatch, useAppearance } from "./colours";
import { clock, percent, sum } from "./format";
import { kindPage, Link } from "./links";
import { Panel } from "./panel";
import "./threadchart.css";
import type { ThreadChart } from "./types";

interface Series {
  name: string;
  colour: string;
  page: string;
  threads: number[];
}

/** Returns the chart's series in stacking order, from bottom to top. */
function seriesOf(chart: ThreadChart): Series[] {
  const occasional = [
    { name: "extra threads of tasks", colour: "reserved", page: "", threads: chart.reserved },
    { name: "idle, reading graphs", colour: "reading", page: "", threads: chart.reading },
  ];
  return [
    ...chart.kinds.map((k) => ({ ...k, colour: kindColour(k.colour), page: k.colour < 0 ? "" : kindPage(k.name) })),
    { name: "transfer", colour: "transfer", page: "", threads: chart.transfer },
    { name: "disk", colour: "disk", page: "", threads: chart.disk },
    ...occasional.filter((s) => s.threads.some((n) => n > 0)),
    { name: "idle", colour: "idle", page: "", threads: chart.idle.map((n, i) => n - (chart.reading[i] ?? 0)) },
  ];
}

/**
 * Returns cumulative series, topmost first, so that lower series are painted over higher ones. The last value is
 * repeated to give the final step its full width.
 */
function stacked(chart: ThreadChart, series: Series[]): uPlot.AlignedData {
  const times = [...chart.idle, 0].map((_, i) => chart.start + i * chart.step);
  let below = times.map(() => 0);
  const sums = series.map(({ threads }) => {
    below = below.map((n, i) => n + (threads[Math.min(i, threads.length - 1)] ?? 0));
    return below;
  });
  return [times, ...sums.reverse()];
}

function optionsFor(series: Series[], width: number, height: number, point: (i: number | null) => void): uPlot.Options {
  const axis = { stroke: cssColour("dim"), grid: { show: false }, ticks: { stroke: cssColour("line"), size: 4 } };
  return {
    width,
    height,
    padding: [8, 28, 0, 0],
    legend: { show: false },
    cursor: { y: false, points: { show: false }, drag: { x: false, y: false } },
    scales: { y: { range: (_, _min, max) => [0, Math.max(max, 1)] } },
    axes: [
      {
        ...axis,
        size: 26,
        space: 90,
        incrs: [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 1800, 3600, 21600, 86400],
        values: (_, times) => times.map((t) => clock(t)),
      },
      { ...axis, size: 44 },
    ],
    series: [
      {},
      ...[...series].reverse().map(
        ({ colour }): uPlot.Series => ({
          fill: (plot) => paintsFor(plot.ctx)(colour),
          width: 0,
          paths: uPlot.paths.stepped?.({ align: 1 }),
          points: { show: false },
        }),
      ),
    ],
    hooks: { setCursor: [(plot) => point(plot.cursor.idx ?? null)] },
  };
}

function Plot({ chart, series, point }: { chart: ThreadChart; series: Series[]; point(i: number | null): void }) {
  const place = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | undefined>(undefined);
  const { width, height, dark } = useAppearance(place);
  useEffect(() => {
    if (!place.current || !width) return;
    const made = new uPlot(optionsFor(series, width, height, point), stacked(chart, series), place.current);
    plot.current = made;
    return () => made.destroy();
  }, [width, height, dark, series.map((s) => s.colour).join()]);
  useEffect(() => plot.current?.setData(stacked(chart, series)), [chart]);
  return (
    <div
      class="plot"
      ref={place}
      role="img"
      aria-label="Chart of thread activity over time. The legend below lists the share of each series."
    />
  );
}

export function ThreadTime({ chart }: { chart: ThreadChart }): JSX.Element {
  const [pointed, point] = useState<number | null>(null);
  const series = seriesOf(chart);
  const first = Math.min(pointed ?? 0, chart.idle.length - 1);
  const end = pointed === null ? chart.idle.length : first + 1;
  const amount = (s: Series): number => sum(s.threads.slice(first, end), (n) => n);
  const all = sum(series, amount);
  const at = (i: number): string => clock(chart.start + i * chart.step);
  return (
    <Panel id="threads" title="Thread activity" note={end > 0 && `share of all thread time, ${at(first)} to ${at(end)}`}>
      {end === 0 ? (
        <p class="dim">No tasks have run yet.</p>
      ) : (
        <>
          <Plot chart={chart} series={series} point={point} />
          <ul class="legend">
            {series.map((s) => (
              <li key={s.name + s.colour}>
                <Swatch colour={s.colour} />
                <Link to={s.page}>{s.name}</Link> <span class="dim">{percent(all ? amount(s) / all : 0)}</span>
              </li>
            ))}
          </ul>
        </>
      )}
    </Panel>
  );
}
