// Receives scheduler snapshots over a WebSocket, falling back to polling once per second if it is blocked.
import type { Snapshot } from "./types";

export interface Listener {
  snapshot(snapshot: Snapshot): void;
  /** Reports whether the scheduler is responding. */
  connected(yes: boolean): void;
}

const second = 1000;
/** Consecutive checks without a message before timing out. The scheduler sends one every two or three seconds. */
const silentChecks = 7;
/** Number of polls before the WebSocket is retried. */
const pollsBetweenTries = 30;

export async function getJSON<T>(path: string): Promise<T> {
  const response = await fetch(new URL(path, document.baseURI), { signal: AbortSignal.timeout(8 * second) });
  if (!response.ok) throw new Error(`${path}: ${response.status}`);
  return response.json();
}

export const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

/** Streams snapshots indefinitely, reconnecting after scheduler restarts. Pauses while the tab is hidden. */
export async function follow(listener: Listener): Promise<never> {
  for (;;) {
    await untilVisible();
    const worked = await listen(listener);
    if (!document.hidden) await poll(listener, worked ? 1 : pollsBetweenTries);
  }
}

export async function untilVisible(): Promise<void> {
  while (document.hidden) {
    await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
  }
}

/** Resolves when the WebSocket closes. The result is true if it delivered at least one message. */
function listen(listener: Listener): Promise<boolean> {
  const socket = new WebSocket(new URL("json/live?bounded=true", document.baseURI).href.replace(/^http/, "ws"));
  let worked = false;
  // Count checks instead of elapsed time: a busy page delays both messages and checks, which is not a timeout.
  let silent = 0;
  return new Promise((resolve) => {
    const end = (): void => {
      clearInterval(timer);
      socket.onmessage = socket.onclose = null;
      socket.close();
      resolve(worked);
    };
    const timer = setInterval(() => {
      if (++silent >= (worked ? silentChecks : 3) || document.hidden) {
        if (worked && !document.hidden) listener.connected(false);
        end();
      }
    }, second);
    socket.onclose = end;
    socket.onmessage = (message: MessageEvent<string>) => {
      [worked, silent] = [true, 0];
      listener.connected(true);
      if (message.data) listener.snapshot(JSON.parse(message.data));
    };
  });
}

/**
 * Polls the given number of times. After a failure, it polls until the scheduler is back and then returns so that the
 * WebSocket is retried.
 */
async function poll(listener: Listener, times: number): Promise<void> {
  for (let left = times; left > 0 && !document.hidden; left--) {
    const snapshot = await getJSON<Snapshot>("json/snapshot.json?bounded=true").catch(() => undefined);
    listener.connected(snapshot !== undefined);
    if (snapshot) listener.snapshot(snapshot);
    else left = 2;
    await sleep(second);
  }
}
