// Defines the panels of each live page. To add a page, add a view here and a live.page route in routes.go.
import type { JSX } from "preact";
import { Batches } from "./batches";
import { Events } from "./events";
import { Graph } from "./graph";
import { Kinds } from "./kinds";
import { Memory } from "./memory";
import { Reasons } from "./reasons";
import { Stream } from "./stream";
import { Summary } from "./summary";
import { ThreadTime } from "./threadchart";
import type { Snapshot } from "./types";
import { Pools, Workers } from "./workers";

export type View = (props: { snapshot: Snapshot }) => JSX.Element;

/** Panels shared by the status page and the report. */
function Work({ snapshot: { cluster, chart, stream }, seconds }: { snapshot: Snapshot; seconds: number }): JSX.Element {
  return (
    <>
      <div class="columns">
        <ThreadTime chart={chart} />
        <Memory cluster={cluster} />
      </div>
      <Kinds kinds={cluster.prefixes} />
      <Workers cluster={cluster} />
      <Stream stream={stream} seconds={seconds} maxHeight={360} />
      <Events cluster={cluster} />
      <Pools pools={cluster.pools} />
    </>
  );
}

export const views: Record<string, View> = {
  status: ({ snapshot }) => (
    <>
      <Reasons cluster={snapshot.cluster} />
      <Summary cluster={snapshot.cluster} />
      <Batches cluster={snapshot.cluster} />
      <Work snapshot={snapshot} seconds={60} />
    </>
  ),
  report: ({ snapshot }) => (
    <>
      <Reasons cluster={snapshot.cluster} />
      <Work snapshot={snapshot} seconds={Number.POSITIVE_INFINITY} />
      <Graph kinds={snapshot.cluster.prefixes} />
    </>
  ),
  stream: ({ snapshot }) => <Stream stream={snapshot.stream} seconds={900} maxHeight={800} />,
  graph: ({ snapshot }) => <Graph kinds={snapshot.cluster.prefixes} />,
  workers: ({ snapshot }) => (
    <>
      <Workers cluster={snapshot.cluster} detailed />
      <Pools pools={snapshot.cluster.pools} />
    </>
  ),
};
