// Formatting helpers. The output matches the number formats in the scheduler's messages.

export function count(n: number): string {
  return Math.round(n).toLocaleString("en-US");
}

export function counted(n: number, noun: string): string {
  return `${count(n)} ${noun}${n === 1 ? "" : "s"}`;
}

export function percent(share: number): string {
  return `${Math.round(100 * share)}%`;
}

const threeDigits = (n: number): string => n.toFixed(n >= 99.95 ? 0 : n >= 9.995 ? 1 : 2);

export function bytes(n: number): string {
  for (const [i, unit] of ["PiB", "TiB", "GiB", "MiB", "kiB"].entries()) {
    const size = 1024 ** (5 - i);
    if (n >= 0.9 * size) return `${threeDigits(n / size)} ${unit}`;
  }
  return `${Math.round(n)} B`;
}

export function duration(seconds: number): string {
  const whole = Math.round(seconds);
  if (whole >= 86400) return `${Math.floor(whole / 86400)}d${Math.floor((whole % 86400) / 3600)}h`;
  if (whole >= 3600) return `${Math.floor(whole / 3600)}h${Math.floor((whole % 3600) / 60)}m`;
  if (whole >= 60) return `${Math.floor(whole / 60)}m${whole % 60}s`;
  for (const [i, unit] of ["s", "ms", "µs", "ns"].entries()) {
    const value = Number((seconds * 1000 ** i).toPrecision(3));
    if (value >= 1) return `${value}${unit}`;
  }
  return "0s";
}

const twoDigits = (n: number): string => String(n).padStart(2, "0");

/** Formats a timestamp as local time of day, with the given number of fractional digits. */
export function clock(unixSeconds: number, decimals = 0): string {
  const scale = 10 ** decimals;
  const units = decimals ? Math.round(unixSeconds * scale) : Math.floor(unixSeconds);
  const t = new Date(Math.floor(units / scale) * 1000);
  const fraction = decimals ? `.${String(units % scale).padStart(decimals, "0")}` : "";
  return [t.getHours(), t.getMinutes(), t.getSeconds()].map(twoDigits).join(":") + fraction;
}

export function day(unixSeconds: number): string {
  const t = new Date(unixSeconds * 1000);
  return `${t.getFullYear()}-${twoDigits(t.getMonth() + 1)}-${twoDigits(t.getDate())}`;
}

/** Compares names in natural order, so that worker-10 sorts after worker-9. */
export const compareNames: (a: string, b: string) => number = new Intl.Collator("en-US", { numeric: true }).compare;

export function sum<T>(items: readonly T[], value: (item: T) => number): number {
  return items.reduce((total, item) => total + value(item), 0);
}
