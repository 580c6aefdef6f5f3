// Colors are defined in style.css, where a name such as "kind-3" or "disk" is both a class and a custom property.
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

export const prefixColor = (colour: number): string => `kind-${colour}`;

export function Swatch({ colour }: { colour: string }): JSX.Element {
  return <i class={`swatch ${colour}`} />;
}

/** A stacked bar whose parts may add up to less than the whole. For accessibility, pair it with equivalent text. */
export function Bar({ parts, whole }: { parts: [colour: string, amount: number][]; whole: number }): JSX.Element {
  return (
    <span class="bar">
      {parts.map(([colour, amount]) => (
        <i key={colour} class={colour} style={{ width: `${whole > 0 ? (100 * amount) / whole : 0}%` }} />
      ))}
    </span>
  );
}

export type Paints = (name: string) => string | CanvasPattern;

export function cssColor(name: string): string {
  return getComputedStyle(document.documentElement).getPropertyValue(`--${name}`).trim();
}

/**
 * Returns a lookup function for canvas fill styles. Transfers and failures are striped and disk I/O is dotted, so they
 * can be identified without relying on color.
 */
export function paintsFor(context: CanvasRenderingContext2D): Paints {
  const known = new Map<string, string | CanvasPattern>();
  return (name) => {
    const paint = known.get(name) ?? pattern(context, name) ?? cssColor(name);
    known.set(name, paint);
    return paint;
  };
}

function pattern(context: CanvasRenderingContext2D, name: string): CanvasPattern | null {
  if (!["transfer", "disk", "failed"].includes(name)) return null;
  const size = 6;
  const tile = Object.assign(document.createElement("canvas"), { width: size, height: size }).getContext("2d");
  if (!tile) return null;
  tile.fillStyle = cssColor(name);
  tile.fillRect(0, 0, size, size);
  tile.fillStyle = name === "failed" ? "#fff" : cssColor(name === "disk" ? "ink" : "card");
  if (name === "disk") tile.fillRect(2, 2, 1.5, 1.5);
  else for (let i = 0; i < size; i++) tile.fillRect(i, name === "failed" ? i : size - 1 - i, 1, 1);
  return context.createPattern(tile.canvas, "repeat");
}

/** Tracks the container size and the color scheme. A canvas must be redrawn when either changes. */
export function useAppearance(place: { current: HTMLElement | null }): {
  width: number;
  height: number;
  dark: boolean;
} {
  const [appearance, set] = useState({ width: 0, height: 0, dark: false });
  useEffect(() => {
    const scheme = matchMedia("(prefers-color-scheme: dark)");
    const look = (): void =>
      set({ width: place.current?.clientWidth ?? 0, height: place.current?.clientHeight ?? 0, dark: scheme.matches });
    const observer = new ResizeObserver(look);
    if (place.current) observer.observe(place.current);
    scheme.addEventListener("change", look);
    return () => {
      observer.disconnect();
      scheme.removeEventListener("change", look);
    };
  }, []);
  return appearance;
}
