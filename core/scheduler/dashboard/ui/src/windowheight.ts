import { useLayoutEffect, useState } from "preact/hooks";

/** Returns the height that an element must have for the page to fill the window exactly. */
export function useWindowHeight(element: { current: HTMLElement | null }, least: number, wanted = true): number {
  const [height, setHeight] = useState(least);
  useLayoutEffect(() => {
    if (!wanted) return;
    const measure = (): void => {
      const rest = document.body.getBoundingClientRect().height - (element.current?.offsetHeight ?? 0);
      setHeight(Math.max(Math.floor(innerHeight - rest), least));
    };
    // Resizing the body within its observer's callback would be reported as a loop.
    const observer = new ResizeObserver(() => requestAnimationFrame(measure));
    observer.observe(document.body);
    addEventListener("resize", measure);
    measure();
    return () => {
      observer.disconnect();
      removeEventListener("resize", measure);
    };
  }, []);
  return height;
}
