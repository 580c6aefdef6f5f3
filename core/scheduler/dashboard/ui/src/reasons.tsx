import type { ComponentChildren, JSX } from "preact";
import { counted } from "./format";
import { Link } from "./links";
import { Panel } from "./panel";
import type { Cluster, Reason } from "./types";

const levelNames: Record<string, string> = { problem: "Problem", slow: "Slow", note: "Note" };

/** The labels of the reasons that are not what their level's name suggests. */
const codeNames: Record<string, string> = {
  failures: "Errors",
  "reload-failed": "Reload",
  "configuration-drift": "Changed",
  "untested-version": "Untested",
};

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

/** Emphasizes the numbers in a string, but not digits inside names. */
function withNumbers(text: string): ComponentChildren {
  return text
    .split(/((?:^|\s)\d+(?:[.,]\d+)*(?: ?%| [kKMGT]i?B|[a-zµ]+[\d.ms]*)?)/)
    .map((piece, i) => (i % 2 ? <strong key={piece}>{piece}</strong> : piece));
}

/** Renders a finding's text. It may quote a user's error, so only backticks around one of our commands are markup. */
function withCommands(text: string): ComponentChildren {
  return text
    .split(/`(gdask [^`]+)`/)
    .map((piece, i) => (i % 2 ? <code key={piece}>{piece}</code> : withNumbers(piece)));
}

function List({ reasons }: { reasons: Reason[] }): JSX.Element {
  const keys = keysOf(reasons);
  return (
    <ul class="reasons">
      {reasons.map((reason, i) => (
        <li key={keys[i]} class={reason.level} data-code={reason.code}>
          <b>{codeNames[reason.code] ?? levelNames[reason.level]}</b>
          <p class={reason.parts[0]?.page ? "starts-with-name" : undefined}>
            <span class="sentence">
              {reason.parts.map((part) =>
                part.page ? <Link to={part.page}>{part.text}</Link> : withCommands(part.text),
              )}
              .
            </span>{" "}
            <span class="advice dim">{withCode(reason.advice)}</span>
          </p>
        </li>
      ))}
    </ul>
  );
}

const levelNouns = { problem: "more problem", slow: "warning", note: "note" };

/**
 * Shows the most severe reason, and counts the others in a line that opens. Failed tasks have their own panel, since a
 * program may expect its errors, and they do not say why it is slow.
 */
export function Reasons({ cluster, open }: { cluster: Cluster; open?: boolean }): JSX.Element {
  const failures = cluster.reasons.filter((r) => r.code === "failures");
  const levels = Object.entries(levelNouns).map(([level, noun]) => ({
    level,
    noun,
    all: cluster.reasons.filter((r) => r.level === level && !failures.includes(r)),
  }));
  const [top, ...others] = levels.flatMap((l) => l.all);
  const problems = levels[0]?.all.length ?? 0;
  return (
    <div class="findings">
      <Panel id="reasons" title="Bottlenecks">
        <div class="top">{top ? <List reasons={[top]} /> : <p class="dim">Nothing to report.</p>}</div>
        <details open={open} hidden={others.length === 0}>
          <summary>
            {levels.map(({ level, noun, all }) => {
              const n = all.filter((r) => r !== top).length;
              return (
                n > 0 && (
                  <span key={level} class={level}>
                    <b>{counted(n, noun)}</b>{" "}
                  </span>
                )
              );
            })}
          </summary>
          <List reasons={others} />
        </details>
        <p class="unseen" aria-live="polite">
          {counted(problems, "problem")}
        </p>
      </Panel>
      {failures.length > 0 && (
        <Panel id="failures" title="Failures">
          <List reasons={failures} />
        </Panel>
      )}
    </div>
  );
}
