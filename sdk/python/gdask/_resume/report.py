"""Tell the user what a computation reuses, what it runs and why, and what `reuse` could save."""

from __future__ import annotations

import os
import time
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable

from dask.utils import format_time, key_split

from gdask._resume import validity
from gdask._resume.declared import Name
from gdask._resume.plan import Plan, Planner

MAX_LISTED = 4  # names in a line

_REASONS = {
    validity.UNFINISHED: "not finished before",
    validity.NEW: "new, or with other arguments or inputs",
    validity.DROPPED: "needed again, but not stored",
    validity.LOST: "computed from a result of which there is no record",
    validity.DIFFERS: "computed from a result that is needed again, and differs in every run",
    validity.UNDECLARED: "depends on code that is not in reuse",
    validity.UNCHECKABLE: "depends on something that cannot be checked",
    validity.MOVED: "working directory changed",
    validity.CODE_CHANGED: "code or global variable changed",
    validity.FILE_CHANGED: "file changed",
    validity.FILE_DELETED: "file deleted",
    validity.CACHE_CHANGED: "a file has changed that a cache or global variable of the task may have held",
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
        lines.append(f"To start over, delete {root}.")
    return "\n  ".join(lines)


def at_stake(planner: Planner) -> tuple[set[Name], float]:
    """Return what `reuse` still lacks for the stored results, and how long the tasks that depend on it took."""
    store = planner.store
    missing: set[Name] = set()
    repeated: set[str] = set()
    seconds = {}  # of the latest attempt at each call
    for entry in sorted(store.entries.values(), key=lambda entry: entry.finished_at):  # inputs first
        own = [name for name in entry.undeclared if not planner.declared.has(*name) and not name[1].endswith("<lambda>")]
        if entry.finished_at and (own or not repeated.isdisjoint(entry.inputs)):
            missing.update(own)
            repeated.add(entry.id)
            seconds[entry.name, entry.occurrence] = entry.seconds
    return missing, sum(seconds.values())


def advice(planner: Planner, new: Collection[Name], missing: Collection[Name], seconds: float | None) -> str:
    """Return the notice about some `new` undeclared functions. A resume knows the `seconds` that they cost it."""
    names = _listed({name.rpartition("<locals>.")[2] or module for module, name in new})
    if seconds is None:
        summary = f"if this job fails, a resume will run {names} again, and everything after that"
    else:
        summary = f"this resume runs {names} again, and everything after that" + (f", which took {format_time(seconds)}" if seconds else "")

    action = "add" if seconds is None else "stop now and add"
    return (
        f"gdask: {summary}.\n"
        f"  If finished calls need not run again unless their code, arguments or files change, {action} this to gdask.resumable:\n"
        f"  {planner.declared.line_with(missing)}"
    )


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
