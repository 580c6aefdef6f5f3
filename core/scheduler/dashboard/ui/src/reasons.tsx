import type { ComponentChildren, JSX } from "preact";
import { Link } from "./links";
import { Panel } from "./panel";
import type { Cluster, Reason } from "./types";

const levelNames: Record<string, string> = { problem: "Problem", slow: "Slow", note: "Note" };

/** Renders text between backticks as inline code. */
function withCode(text: string): ComponentChildren {
  return text.split("`").map((piece, i) => (i % 2 ? <code key={piece}>{piece}</code> : piece));
}

/** Returns a key for each reason that stays stable across updates, even as the numbers in its text change. */
function keysOf(reasons: Reason[]): string[] {
  const seen: Record<string, number> = {};
  return reasons.map(({ code }) => {
    seen[code] = (seen[code] ?? 0) + 1;
    return code + seen[code];
  });
}

export function Reasons({ cluster }: { cluster: Cluster }): JSX.Element {
  const { reasons } = cluster;
  const keys = keysOf(reasons);
  const problems = reasons.filter((r) => r.level === "problem").length;
  return (
    <Panel id="reasons" title="Bottlenecks">
      <ul class="reasons">
        {reasons.map((reason, i) => (
          <li key={keys[i]} class={reason.level} data-code={reason.code}>
            <b>{reason.code === "failures" ? "Errors" : levelNames[reason.level]}</b>
            <p class={reason.parts[0]?.page ? "starts-with-name" : undefined}>
              <span class="sentence">
                {reason.parts.map((part) => (part.page ? <Link to={part.page}>{part.text}</Link> : part.text))}.
              </span>{" "}
              <span class="dim">{withCode(reason.advice)}</span>
            </p>
          </li>
        ))}
      </ul>
      {reasons.length === 0 && <p class="dim">No tasks have run yet.</p>}
      <p class="unseen" aria-live="polite">
        {problems === 1 ? "1 problem" : `${problems} problems`}
      </p>
    </Panel>
  );
}
