import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { follow, getJSON } from "./connection";
import { StreamBuffer } from "./streambuffer";
import type { Snapshot, TaskStream } from "./types";
import type { View } from "./views";

interface Props {
  view: View;
  /** The initial snapshot embedded in the page. */
  first: Snapshot | undefined;
  withStream: boolean;
}

export function Banner({ connected }: { connected: boolean }): JSX.Element {
  return <div role="status">{!connected && <p class="banner">The scheduler is not responding. Reconnecting…</p>}</div>;
}

/** Renders a view and updates it with each new snapshot. */
export function Live({ view: Content, first, withStream }: Props): JSX.Element {
  const [snapshot, setSnapshot] = useState(first);
  const [connected, setConnected] = useState(true);
  useEffect(() => {
    const buffer = new StreamBuffer((after) => getJSON<TaskStream>(`json/taskstream.json?after=${after}`));
    // The snapshots of a large cluster hold a sample of all retained runs instead of the new ones.
    const withRuns = (s: Snapshot): Snapshot => (s.totals ? s : { ...s, stream: { ...s.stream, runs: buffer.runs } });
    const show = (next: Snapshot): void => {
      if (withStream && !next.totals) buffer.add(next.started, next.stream, () => setSnapshot((s) => s && withRuns(s)));
      setSnapshot(withRuns(next));
    };
    if (first) show(first);
    follow({ connected: setConnected, snapshot: show });
  }, []);
  const shown = snapshot !== undefined;
  // The browser tried to scroll to the URL fragment before its target was rendered, so scroll again.
  useEffect(() => document.getElementById(location.hash.slice(1))?.scrollIntoView(), [shown]);
  return (
    <>
      <Banner connected={connected} />
      {snapshot && <Content snapshot={snapshot} />}
    </>
  );
}
