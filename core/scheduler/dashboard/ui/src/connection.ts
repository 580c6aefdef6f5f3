// Gets the snapshots of the scheduler: pushed by a websocket, or asked for each second where none gets through.
import type { Snapshot } from "./types";

export interface Listener {
  snapshot(snapshot: Snapshot): void;
  /** Says whether the scheduler answers. */
  answers(yes: boolean): void;
}

const second = 1000;
/** The scheduler sends something every two or three seconds. */
const silentChecks = 7;
/** After so many requests the websocket is tried again. */
const pollsBetweenTries = 30;

export async function getJSON<T>(path: string): Promise<T> {
  const answer = await fetch(new URL(path, document.baseURI), { signal: AbortSignal.timeout(8 * second) });
  if (!answer.ok) throw new Error(`${path}: ${answer.status}`);
  return answer.json();
}

const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

/** Follows the scheduler for ever, also through its restarts. A hidden tab costs it nothing. */
export async function follow(listener: Listener): Promise<never> {
  for (;;) {
    await untilVisible();
    const worked = await listen(listener);
    if (!document.hidden) await poll(listener, worked ? 1 : pollsBetweenTries);
  }
}

async function untilVisible(): Promise<void> {
  while (document.hidden) {
    await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
  }
}

/** Returns when the websocket has ended, with whether it had brought anything. */
function listen(listener: Listener): Promise<boolean> {
  const socket = new WebSocket(new URL("json/live", document.baseURI).href.replace(/^http/, "ws"));
  let worked = false;
  // Checks are counted, and not the time: while this page is busy, messages wait just as checks do.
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
        if (worked && !document.hidden) listener.answers(false);
        end();
      }
    }, second);
    socket.onclose = end;
    socket.onmessage = (message: MessageEvent<string>) => {
      [worked, silent] = [true, 0];
      listener.answers(true);
      if (message.data) listener.snapshot(JSON.parse(message.data));
    };
  });
}

/** Asks so many times. After a failure it asks until the scheduler is back, whose websocket may work then. */
async function poll(listener: Listener, times: number): Promise<void> {
  for (let left = times; left > 0 && !document.hidden; left--) {
    const snapshot = await getJSON<Snapshot>("json/snapshot.json").catch(() => undefined);
    listener.answers(snapshot !== undefined);
    if (snapshot) listener.snapshot(snapshot);
    else left = 2;
    await sleep(second);
  }
}
