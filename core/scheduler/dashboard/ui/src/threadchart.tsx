import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type uPlot from "uplot";
import { paintsFor, prefixColor, Swatch } from "./colors";
import { clock, percent, sum } from "./format";
import { Link, prefixPage } from "./links";
import { Panel } from "./panel";
import "./threadchart.css";
import { TimePlot } from "./timeplot";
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
    ...chart.kinds.map((k) => ({ ...k, colour: prefixColor(k.colour), page: k.colour < 0 ? "" : prefixPage(k.name) })),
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

export function ThreadTime({ chart }: { chart: ThreadChart }): JSX.Element {
  const [pointed, point] = useState<number | null>(null);
  const series = seriesOf(chart);
  const first = Math.min(pointed ?? 0, chart.idle.length - 1);
  const end = pointed === null ? chart.idle.length : first + 1;
  const amount = (s: Series): number => sum(s.threads.slice(first, end), (n) => n);
  const all = sum(series, amount);
  const at = (i: number): string => clock(chart.start + i * chart.step);
  return (
    <Panel
      id="threads"
      title="Thread activity"
      note={end > 0 && `share of all thread time, ${at(first)} to ${at(end)}`}
    >
      {end === 0 ? (
        <p class="dim">No tasks have run yet.</p>
      ) : (
        <>
          <TimePlot
            data={stacked(chart, series)}
            options={() => ({
              axis: { size: 44 },
              series: series
                .map(({ colour }): uPlot.Series => ({ fill: (plot) => paintsFor(plot.ctx)(colour) }))
                .reverse(),
            })}
            variant={series.map((s) => s.colour).join()}
            point={point}
            label="Chart of thread activity over time. The legend below lists the share of each series."
          />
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
