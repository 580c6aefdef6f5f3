import type { JSX } from "preact";
import { useEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { cssColor, useAppearance } from "./colors";
import { clock } from "./format";

interface Props {
  data: uPlot.AlignedData;
  /** Returns the vertical axis and the series. It is called again when the color scheme or `variant` changes. */
  options(): { axis: uPlot.Axis; series: uPlot.Series[] };
  variant?: string;
  /** Receives the index of the step under the pointer. */
  point(i: number | null): void;
  label: string;
}

function optionsFor({ options, point }: Props, width: number, height: number): uPlot.Options {
  const { axis, series } = options();
  const plain = { stroke: cssColor("dim"), grid: { show: false }, ticks: { stroke: cssColor("line"), size: 4 } };
  const stepped = { width: 0, paths: uPlot.paths.stepped?.({ align: 1 }), points: { show: false } };
  return {
    width,
    height,
    padding: [8, 28, 0, 0],
    legend: { show: false },
    cursor: { y: false, points: { show: false }, drag: { x: false, y: false } },
    scales: { y: { range: (_, _min, max) => [0, Math.max(max, 1)] } },
    axes: [
      {
        ...plain,
        size: 26,
        space: 90,
        incrs: [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 1800, 3600, 21600, 86400],
        values: (_, times) => times.map((t) => clock(t)),
      },
      { ...plain, ...axis },
    ],
    series: [{}, ...series.map((s) => ({ ...stepped, ...s }))],
    hooks: { setCursor: [(plot) => point(plot.cursor.idx ?? null)] },
  };
}

/** A chart of stepped series over the time of day. */
export function TimePlot(props: Props): JSX.Element {
  const place = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | undefined>(undefined);
  const { width, height, dark } = useAppearance(place);
  useEffect(() => {
    if (!place.current || !width) return;
    const made = new uPlot(optionsFor(props, width, height), props.data, place.current);
    plot.current = made;
    return () => made.destroy();
  }, [width, height, dark, props.variant]);
  useEffect(() => plot.current?.setData(props.data), [JSON.stringify(props.data)]);
  return <div class="plot" ref={place} role="img" aria-label={props.label} />;
}
