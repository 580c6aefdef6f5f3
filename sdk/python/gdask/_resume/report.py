"""Tell the user what a computation reuses, what it runs and why, and what was not checked."""

from __future__ import annotations

import os
import time
from collections import Counter, defaultdict
from collections.abc import Iterable
from typing import Any

from dask.utils import format_time, key_split

from gdask._resume import validity
from gdask._resume.plan import Plan, Planner
from gdask._resume.stamps import TREE, WRITTEN, current_stamp
from gdask._resume.store import Entry

MAX_LISTED = 4  # names in a line

_NEVER_CHECKED = "databases, object stores, environment variables, other programs, workers' memory, and files that only compiled code opens"
_REASONS = {
    validity.UNFINISHED: "not finished before",
    validity.NEW: "new, or with other arguments or inputs",
    validity.DROPPED: "needed again, but not stored",
    validity.LOST: "computed from a result of which there is no record",
    validity.DIFFERS: "computed from a result that is needed again, and differs in every run",
    validity.MOVED: "working directory changed",
    validity.CODE_CHANGED: "code or global variable changed",
    validity.FILE_CHANGED: "file changed",
    validity.FILE_DELETED: "file deleted",
}


def describe(plan: Plan, planner: Planner, is_first: bool) -> str:
    """Return the report of a computation. Only the first of a run has the general advice."""
    reused = {key: entry for key, entry in plan.valid.items() if key not in plan.problems}
    root = _short(planner.store.root)
    summary = f"gdask: resuming from {os.path.dirname(root) or os.curdir}: reusing {len(reused):,} of {len(plan.names.calls):,} results"
    if reused:
        ages = [max(time.time() - entry.finished_at, 1) for entry in reused.values()]
        summary += f", stored {' to '.join(dict.fromkeys([format_time(min(ages)), format_time(max(ages))]))} ago"
    lines = [summary, *_reasons(plan)]

    if plan.checker.accepted_edits and reused:
        lines.append(f"Keeping results of earlier code, as ignore_code_changes asks: {_listed(plan.checker.accepted_edits)}")
    if any(problem.kind == validity.CODE_CHANGED for problem in plan.problems.values()):
        lines.append("If the edit does not affect finished results, stop now and pass ignore_code_changes=True to keep them.")

    if is_first:
        lines.append(f"Not checked: {_NEVER_CHECKED}.")
    lines += _unchecked(plan, planner, reused)
    if is_first:
        lines.append(f"To start over, delete {root}.")
    return "\n  ".join(lines)


def leftovers(planner: Planner) -> str:
    """Return a warning about outputs that a clean run would not have, as after to_parquet(append=True), or ""."""
    abandoned = (entry for entry in planner.store.entries.values() if entry.name and not planner.occurrences[entry.name])
    written = ((path, stamp) for entry in abandoned for use, path, stamp in entry.files if use == WRITTEN)
    if paths := {_short(path) for path, stamp in written if current_stamp(WRITTEN, path, 0) == stamp}:
        return f"an earlier run wrote files that this one has not replaced, and that may duplicate its output: {_listed(paths)}"
    return ""


def _unchecked(plan: Plan, planner: Planner, reused: dict[Any, Entry]) -> Iterable[str]:
    users = defaultdict(set)
    for key, entry in reused.items():
        paths = (path for use, path, _ in entry.files if use == TREE and path in planner.usage.unchecked)
        for subject in (*entry.unchecked, *plan.names.calls[key].unchecked, *(f"the directory {_short(path)}" for path in paths)):
            users[subject].add(key_split(key))
    for subject, labels in sorted(users.items()):
        yield f"Not checked for {', '.join(sorted(labels))}: {subject}"

    # An accessor or a patch takes effect without being named by the task's code.
    earlier = {id(modules): modules for modules in (planner.store.computation_of(entry).modules for entry in reused.values())}
    edited = {name for modules in earlier.values() for name, digest in modules.items() if plan.modules.get(name, digest) != digest}
    if edited and not plan.checker.accepted_edits:
        names = (name.replace("__main__", "the script") for name in edited)
        yield f"Not checked: whether the edits to {_listed(names)} affect reused tasks, which name none of the edited code"


def _reasons(plan: Plan) -> Iterable[str]:
    counts: Counter[str] = Counter()
    labels = defaultdict(set)
    subjects: dict[str, set[str]] = defaultdict(set)
    for key, problem in plan.problems.items():
        counts[problem.kind] += 1
        labels[problem.kind].add(key_split(key))
        subjects[problem.kind].update(problem.subjects)

    for kind, reason in _REASONS.items():
        if counts[kind]:
            detail = f": {_listed(map(_short, subjects[kind]))}" if subjects[kind] else ""
            yield f"Computing {counts[kind]:,} ({_listed(labels[kind])}): {reason}{detail}"


def _listed(names: Iterable[str]) -> str:
    ordered = sorted(names)
    others = f" and {len(ordered) - MAX_LISTED:,} more" if len(ordered) > MAX_LISTED else ""
    return ", ".join(ordered[:MAX_LISTED]) + others


def _short(path: str) -> str:
    return path.removeprefix(validity.working_directory() + os.sep)
