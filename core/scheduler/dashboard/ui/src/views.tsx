// Defines the panels of each live page. To add a page, add a view here and a live.page route in routes.go.
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { Batches } from "./batches";
import { Events } from "./events";
import { LiveGraph, PrefixGraph } from "./graph";
import { Job } from "./job";
import { Omitted } from "./largecluster";
import { Memory } from "./memory";
import { MemoryChart, upToNow } from "./memorychart";
import { Prefixes } from "./prefixes";
import { Programs } from "./programs";
import { Reasons } from "./reasons";
import { Stream } from "./stream";
import { Summary } from "./summary";
import { ThreadTime } from "./threadchart";
import type { Snapshot } from "./types";
import { Plugins, Pools, Workers } from "./workers";

export type View = (props: { snapshot: Snapshot }) => JSX.Element;

/** Height of the task stream's heading, time axis, legend and margins, in pixels. */
const aroundStream = 112;

/** Height of the memory panel without its workers, and of each worker, in pixels. */
const [aroundWorkers, workerRow] = [90, 20];

/** The charts of the first screen. Their sizes depend on the window only, so that new data moves nothing. */
function Overview({ snapshot, snapshot: { cluster, stream, totals } }: { snapshot: Snapshot }): JSX.Element {
  const [height, setHeight] = useState(innerHeight);
  useEffect(() => addEventListener("resize", () => setHeight(innerHeight)), []);
  const upper = Math.min(Math.max(height - 640, 220), 520);
  return (
    <div class="overview" style={{ "--upper": `${upper}px` }}>
      <Stream stream={stream} sampledFrom={totals?.workers} seconds={60} maxHeight={upper - aroundStream} fill />
      <Prefixes prefixes={cluster.prefixes} rows={8} shareSeconds={cluster.share_seconds} />
      <div class="side">
        <Memory snapshot={snapshot} rows={Math.floor((upper - aroundWorkers) / workerRow)} />
        <MemoryChart chart={upToNow(snapshot)} />
      </div>
    </div>
  );
}

export const views: Record<string, View> = {
  status: ({ snapshot, snapshot: { cluster } }) => (
    <>
      <Reasons cluster={cluster} />
      <Job cluster={cluster} />
      {cluster.threads === 0 && <Batches cluster={cluster} />}
      <Summary snapshot={snapshot} />
      <Overview snapshot={snapshot} />
      <Omitted totals={snapshot.totals} />
      {cluster.threads > 0 && <Batches cluster={cluster} />}
      <ThreadTime chart={snapshot.chart} />
      <Workers snapshot={snapshot} />
      <Programs cluster={cluster} />
      <Events cluster={cluster} />
      <Pools pools={cluster.pools} />
    </>
  ),
  report: ({ snapshot, snapshot: { cluster, chart, memory, stream } }) => (
    <>
      <Reasons cluster={cluster} open />
      <div class="columns">
        <ThreadTime chart={chart} />
        <MemoryChart chart={memory} />
      </div>
      <Prefixes prefixes={cluster.prefixes} />
      <Workers snapshot={snapshot} />
      <Stream stream={stream} seconds={Number.POSITIVE_INFINITY} maxHeight={360} />
      <Events cluster={cluster} />
      <Pools pools={cluster.pools} />
      <PrefixGraph prefixes={cluster.prefixes} />
    </>
  ),
  stream: ({ snapshot }) => <Stream stream={snapshot.stream} sampledFrom={snapshot.totals?.workers} seconds={900} />,
  graph: () => <LiveGraph />,
  workers: ({ snapshot }) => (
    <>
      <Workers snapshot={snapshot} detailed />
      <Pools pools={snapshot.cluster.pools} />
      <Plugins plugins={snapshot.cluster.plugins} />
    </>
  ),
};
