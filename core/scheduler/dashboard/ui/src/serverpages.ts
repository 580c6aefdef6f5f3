// Enhancements for server-rendered pages.
import { clock, day } from "./format";

/** Converts timestamps to the local time zone to match the live pages. */
export function showLocalTimes(): void {
  for (const time of document.querySelectorAll("time")) {
    const seconds = Date.parse(time.dateTime) / 1000;
    time.title = time.textContent ?? "";
    time.textContent = `${day(seconds)} ${clock(seconds, time.closest(".exact") ? 3 : 0)}`;
  }
}

/** Adds click-to-zoom to flame graphs. Clicking the same function again resets the zoom. */
export function addFlameGraphZoom(): void {
  for (const graph of document.querySelectorAll<HTMLElement>(".calls")) {
    graph.onclick = (event) => {
      const chosen = (event.target as Element).closest(".call");
      const again = chosen?.classList.contains("chosen");
      for (const call of graph.querySelectorAll(".call")) call.classList.remove("full", "gone", "chosen");
      if (!chosen || again) return;
      chosen.classList.add("chosen");
      for (let call: Element | null = chosen; call?.parentElement; call = call.parentElement.closest(".call")) {
        for (const other of call.parentElement.children) other.classList.add(other === call ? "full" : "gone");
      }
    };
  }
}
