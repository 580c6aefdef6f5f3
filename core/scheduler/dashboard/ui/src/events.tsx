import type { JSX } from "preact";
import { clock, duration } from "./format";
import { Link, workerPage } from "./links";
import { Panel } from "./panel";
import type { Cluster, Event } from "./types";

const shownEvents = 8;

const isFault = (e: Event): boolean =>
  Boolean(e.cause) || ["worker-died", "worker-lost", "program-died", "state-lost"].includes(e.type);
const requester = (e: Event): string => (e.by === "scheduler" ? "" : e.by);

export function Events({ cluster }: { cluster: Cluster }): JSX.Element {
  const secondsOf = (e: Event): number => Date.parse(e.time) / 1000;
  const ago = (e: Event): number => Math.max(Math.round(cluster.time_seconds - secondsOf(e)), 0);
  // Keep recent crashes visible even after the events of replacement workers have filled the list.
  const shown = cluster.events.filter((e, i) => i < shownEvents || (isFault(e) && ago(e) <= 600));
  return (
    <Panel id="events" title={<Link to="info/main/events.html">Recent events</Link>}>
      <ul class="events">
        {shown.map((e) => (
          <li key={e.time + e.address + e.by + e.text}>
            <span>
              {clock(secondsOf(e))} <span class="dim">{duration(ago(e))} ago</span>
            </span>
            <span class={isFault(e) ? "bad" : ""}>
              <Link to={e.address && workerPage(e.address)}>{e.text}</Link>{" "}
              {requester(e) && <span class="dim">by {e.by}</span>}
            </span>
          </li>
        ))}
      </ul>
      {shown.length === 0 && <p class="dim">No events yet.</p>}
    </Panel>
  );
}
