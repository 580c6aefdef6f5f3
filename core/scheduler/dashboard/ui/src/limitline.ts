import type { MemoryChart } from "./types";

/** Returns the limits to draw. One far above all use is left out, since it would flatten the chart. */
export function limitLine({ process, spilled, limit }: MemoryChart): (number | null)[] {
  const highest = Math.max(...process, ...spilled);
  return limit.map((n) => (n > 0 && n <= 4 * highest ? n : null));
}
