import type { JSX } from "preact";
import { Bar } from "./colors";
import { count, counted, duration } from "./format";
import { Panel } from "./panel";
import type { Cluster } from "./types";
import "./job.css";

function timeLeft({ work, prefixes }: Cluster): string {
  const left = duration(Math.ceil(work.seconds_left));
  if (work.guess) return `perhaps ${left} left (a guess: later task prefixes have not run yet)`;
  if (work.seconds_left <= 0) return "time left unknown";
  const unmeasured = prefixes.filter(
    (p) => p.runs.count === 0 && p.progress.tasks > p.progress.done + p.progress.erred,
  );
  const names = unmeasured.length === 1 ? `${unmeasured[0]?.name} is` : `${unmeasured.length} later prefixes are`;
  return `about ${left} left${unmeasured.length > 0 ? `, if ${names} like the other tasks` : ""}`;
}

/** One bar for all work since the cluster was last idle. */
export function Job({ cluster, cluster: { work } }: { cluster: Cluster }): JSX.Element {
  const active = work.done + work.erred < work.tasks;
  const processing = cluster.tasks.processing ?? 0;
  const facts = [
    `${count(work.done)} of ${counted(work.tasks, "task")} done`,
    work.erred > 0 && `${count(work.erred)} failed`,
    processing > 0 && `${count(processing)} processing`,
    active ? `${duration(work.elapsed_seconds)} elapsed` : `took ${duration(work.elapsed_seconds)}`,
    active && timeLeft(cluster),
  ];
  const parts: [string, number][] = [
    ["done", work.done],
    ["failed", work.erred],
    ["running", work.running],
  ];
  const note = work.tasks ? facts.filter(Boolean).join(" · ") : "no tasks yet";
  return (
    <Panel id="job" title={active || !work.tasks ? "Current work" : "Last work"} note={note}>
      <Bar parts={parts} whole={work.tasks} />
    </Panel>
  );
}
