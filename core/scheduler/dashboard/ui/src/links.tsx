// Links to other pages. URLs are relative to the dashboard root, which is set by the <base> element.
import { type ComponentChildren, type Context, createContext, type JSX } from "preact";
import { useContext } from "preact/hooks";

/** Whether links are enabled. False in reports, which are standalone files, and in frames, where other pages are refused. */
export const Linked: Context<boolean> = createContext(true);

export function Link({ to, children }: { to: string; children: ComponentChildren }): JSX.Element {
  return useContext(Linked) && to ? <a href={to}>{children}</a> : <span>{children}</span>;
}

export const prefixPage = (name: string): string => `info/kind/${encodeURIComponent(name)}.html`;
export const taskPage = (key: string): string => `info/task/${encodeURIComponent(key)}.html`;
export const workerPage = (address: string): string => `info/worker/${encodeURIComponent(address)}.html`;
export const workersPage = "info/main/workers.html";

export function tasksPage(filter: { kind?: string; state?: string; worker?: string }): string {
  return `info/main/tasks.html?${new URLSearchParams(filter)}`;
}
