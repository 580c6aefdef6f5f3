import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type uPlot from "uplot";
import { cssColor, Swatch } from "./colors";
import { bytes, clock, percent } from "./format";
import { limitLine } from "./limitline";
import { ofLimit, totalMemory } from "./memory";
import { Panel } from "./panel";
import { TimePlot } from "./timeplot";
import type { MemoryChart as Chart, Snapshot } from "./types";

const powersOfTwo = Array.from({ length: 60 }, (_, i) => 2 ** i);

function options(): { axis: uPlot.Axis; series: uPlot.Series[] } {
  return {
    axis: { size: 66, space: 24, incrs: powersOfTwo, values: (_, sizes) => sizes.map(bytes) },
    series: [
      { fill: cssColor("unmanaged") },
      { fill: cssColor("managed") },
      { stroke: cssColor("kind-4"), width: 2 },
      { stroke: cssColor("ink"), width: 1.5, dash: [5, 4] },
    ],
  };
}

/** Seconds by which the last sample of a chart that is still growing can precede the workers' current values. */
const sampleAge = 2;

/** Returns the chart with the current values in its last step, so that its peak is never below the bars beside it. */
export function upToNow(snapshot: Snapshot): Chart {
  const { memory, cluster } = snapshot;
  if (memory.end + sampleAge < cluster.time_seconds) return memory;
  const now = totalMemory(snapshot);
  const raise = (key: "process" | "managed" | "spilled"): number[] =>
    memory[key].map((n, i, all) => (i === all.length - 1 ? Math.max(n, now[key]) : n));
  return { ...memory, process: raise("process"), managed: raise("managed"), spilled: raise("spilled") };
}

/** Shows the memory of all workers over time, and in words the peak of the whole period or the one pointed at. */
export function MemoryChart({ chart }: { chart: Chart }): JSX.Element {
  const [pointed, point] = useState<number | null>(null);
  const { process, managed, spilled, limit, start, step } = chart;
  const times = [...process.map((_, i) => Math.max(start - (start % step) + i * step, start)), chart.end];
  const spillLine = spilled.some((n) => n > 0) ? spilled : spilled.map(() => null);
  const limits = limitLine(chart);
  const legend = { managed: "managed", unmanaged: "unmanaged", spilled: "line", limit: "line dashed" };
  // The last value is repeated to give its step a width.
  const lines = [process, managed, spillLine, limits].map((v) => [...v, v.at(-1)]);
  const first = Math.min(pointed ?? 0, process.length - 1);
  const end = pointed === null ? process.length : first + 1;
  const peakOf = (values: number[]): number => Math.max(0, ...values.slice(first, end));
  const [peak, onDisk] = [peakOf(process), peakOf(spilled)];
  const limitThen = limit[process.indexOf(peak, first)] ?? 0;
  const measured = process.some((n) => n > 0);
  const period = `${clock(times[first] ?? 0)} to ${clock(times[end] ?? 0)}`;
  return (
    <Panel id="memory-chart" title="Memory over time" note={measured && period}>
      {measured ? (
        <>
          <p>
            Peak <b>{ofLimit(peak, limitThen)}</b>
            {limitThen > 0 && ` (${percent(peak / limitThen)})`};{" "}
            {onDisk > 0 ? <b>up to {bytes(onDisk)} spilled</b> : "no spill measured"}
          </p>
          <TimePlot
            data={[times, ...lines]}
            options={options}
            point={point}
            label="Chart of the memory of all workers over time. The text above states its peak."
          />
          <ul class="legend">
            {Object.entries(legend)
              .filter(([name]) => name !== "limit" || limits.some(Boolean))
              .map(([name, colour]) => (
                <li key={name}>
                  <Swatch colour={colour} />
                  {name}
                </li>
              ))}
          </ul>
        </>
      ) : (
        <p class="dim">No worker has reported its memory in this period.</p>
      )}
    </Panel>
  );
}
