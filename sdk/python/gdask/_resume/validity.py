"""Decide whether the results of earlier runs are still those that a clean run would compute.

An entry is valid if its functions are known or declared, its code and files are unchanged, and the entries from which it
was computed are valid. It refers to those entries, not to their tasks, so it stays invalid after its inputs have been
computed again.
"""

from __future__ import annotations

import fnmatch
import functools
import math
import os
from collections import defaultdict
from typing import Any, NamedTuple

from gdask._resume import stamps
from gdask._resume.declared import Declared, Name, functions_in
from gdask._resume.digests import FILE_NAME
from gdask._resume.names import Call
from gdask._resume.observer import Reach
from gdask._resume.store import Entry, Store, is_version_1


class Problem(NamedTuple):
    """Why a task has to run."""

    kind: str  # one of the constants below
    subjects: tuple[str, ...] = ()  # the files or definitions
    undeclared: tuple[Name, ...] = ()


UNFINISHED = "unfinished"
NEW = "new"
DROPPED = "dropped"
LOST = "lost"  # nothing is known about an input
DIFFERS = "differs"  # an input is computed again, and does not give the same result
UNDECLARED = "undeclared"
UNCHECKABLE = "uncheckable"
MOVED = "moved"
CODE_CHANGED = "code"
FILE_CHANGED = "file"
FILE_DELETED = "deleted"
CACHE_CHANGED = "cached"


class Outputs:
    """The files that a job's tasks have written."""

    def __init__(self, store: Store) -> None:
        self._first: dict[tuple[str, str, bool], float] = {}  # when the first writer was submitted, by run, path and whether it appends
        self.updates: dict[str, list[tuple[Entry, Any, Any]]] = defaultdict(list)  # of each database: the stamps after and before
        for entry in store.entries.values():
            for use, path, stamp in entry.files + [(stamps.WRITTEN, path, None) for path in entry.writing]:
                if use in (stamps.WRITTEN, stamps.APPENDED, stamps.UPDATED):
                    for key in {(entry.directory, path, False), (entry.directory, path, use == stamps.APPENDED)}:
                        self._first[key] = min(self._first.get(key, math.inf), store.computation_of(entry).submitted_at)
                if use == stamps.UPDATED:
                    self.updates[path].append((entry, stamp[0], stamp[1]))

    def is_no_input(self, path: str, run: str, submitted_at: float, is_log: bool = False) -> bool:
        """Return whether a computation or a later one has written a file. A task that needs it depends on its writer, which checks it."""
        return self._first.get((run, path, is_log), -1) >= submitted_at > 0


class Checker:
    """Checks entries against one graph, and against the files as they are now."""

    def __init__(self, store: Store, outputs: Outputs, calls: dict[str, Call], declared: Declared, environment: str, ignores_code: bool):
        self.accepted_edits: set[str] = set()  # the changed definitions that `ignores_code` let pass
        self._store = store
        self._outputs = outputs
        self._working_directory = working_directory()
        self._calls = calls  # by name
        self._declared = declared
        self._environment = environment  # the ID of the sent code
        self._ignores_code = ignores_code
        self._verdicts: dict[str, Problem | None] = {}  # by entry ID
        self._current_stamp = functools.cache(stamps.current_stamp)
        self._scope_changes = functools.cache(self._find_scope_changes)
        self._edits: dict[tuple[str, str], tuple[str, ...]] = {}  # by the IDs of the earlier and the current code

        # Updates of a database stand or fall together, since a task that runs again may undo the others'.
        self._standing = {path: self._standing_updates(path) for path in outputs.updates}
        computations = {entry.id.partition(".")[0] for ids in self._standing.values() for entry in ids.values() if entry.name in calls}
        for path, standing in self._standing.items():
            if any(key.partition(".")[0] in computations and self.problem_of(entry) for key, entry in standing.items()):
                self._standing[path] = {}
                self._verdicts.clear()

    def _standing_updates(self, path: str) -> dict[str, Entry]:
        """Return the entries after which only calls of the same function have changed a database."""
        updates = sorted((update for update in self._outputs.updates[path] if update[1]), key=lambda update: -update[1][2])
        if not updates or updates[0][1] != self._current_stamp(stamps.READ, path, 0):
            return {}

        standing = {}
        reached = math.inf  # the ctime since which every change is accounted for
        for entry, after, before in updates:
            if entry.code != updates[0][0].code or after[2] < reached < math.inf:
                break
            standing[entry.id] = entry
            reached = min(reached, before[2] if before else 0)
        return standing

    def problem_of(self, entry: Entry) -> Problem | None:
        """Return why an entry is invalid, or None."""
        verdicts = self._verdicts
        pending = [entry.id]
        while pending:
            current = self._store.entries.get(key := pending[-1])
            if key in verdicts:
                pending.pop()
            elif current is None or current.name not in self._calls:
                verdicts[key] = Problem(LOST)
            elif undecided := [other for other in current.inputs if other not in verdicts]:
                pending += undecided
            else:
                verdicts[key] = next(filter(None, map(verdicts.get, current.inputs)), None) or self._own_problem(current)
        return verdicts[entry.id]

    def _own_problem(self, entry: Entry) -> Problem | None:
        if not entry.finished_at:
            return Problem(LOST)
        if entry.is_superseded:
            return Problem(DIFFERS)

        # When a computation is planned again, repeating its finished tasks would double their effects.
        call = self._calls[entry.name]
        if entry.directory != self._store.run_directory and (problem := self._missing_proof(entry, call)):
            return problem

        for file in entry.files:
            if problem := self._file_problem(entry, *file):
                return problem

        if entry.code == call.code.id:
            return None
        if (entry.code, call.code.id) not in self._edits:
            self._edits[entry.code, call.code.id] = _differences(self._store.code.get(entry.code, []), call.code.definitions)
        edits = self._edits[entry.code, call.code.id]
        if not self._ignores_code:
            return Problem(CODE_CHANGED, edits)
        self.accepted_edits.update(edits)
        return None

    def _missing_proof(self, entry: Entry, call: Call) -> Problem | None:
        missing = self._declared.missing(call.steps)
        if not missing and (entry.classes or entry.external) and not self._declared.vouches_for(call.steps):
            missing = tuple(name for name in entry.classes if not self._declared.has(*name))
            missing += tuple(functions_in(call.steps) if entry.external and not entry.classes else ())

        if missing:
            return Problem(UNDECLARED, tuple(name or module for module, name in missing), missing)
        if call.code.uncomparable:
            return Problem(UNCHECKABLE, call.code.uncomparable)
        if is_version_1(entry.directory) and not _lists_all_files(entry, call):
            return Problem(UNCHECKABLE, ("files that an earlier release of gdask did not record",))
        return None

    def _file_problem(self, entry: Entry, use: str, path: str, stamp: Any) -> Problem | None:
        computation = self._store.computation_of(entry)
        if use == stamps.RELATIVE:  # a worker's directory usually follows the client's
            return Problem(MOVED) if computation.working_directory != self._working_directory else None
        if use == stamps.LISTING and stamp is None:
            return Problem(UNCHECKABLE, (f"{path} (it has over {stamps.MAX_LISTING:,} files)",))

        if use == stamps.KEPT:
            changes = self._scope_changes(path, "", entry.directory, computation.submitted_at)
            if changes and changes[0][0] < stamp:
                return Problem(CACHE_CHANGED, (changes[0][1],))
            return Problem(LOST) if stamp > len(self._store.scopes[path]) else None

        if use == stamps.UPDATED:
            changed = None if entry.id in self._standing[path] else path
        elif use == stamps.NAMED and self._outputs.is_no_input(path, entry.directory, computation.submitted_at, is_log=True):
            changed = None
        else:
            changed = self._change(use, path, stamp, entry.directory, computation.submitted_at)

        if changed is None:
            return None
        return Problem(FILE_DELETED if os.path.isabs(changed) and not os.path.exists(changed) else FILE_CHANGED, (changed,))

    def _change(self, use: str, path: str, stamp: Any, run: str, submitted_at: float) -> str | None:
        """Return a file that differs from a record, or None."""
        if use == stamps.SENT:
            return None if stamp == self._environment else "the files that are sent to the workers"
        if use == stamps.LISTING:
            return next((changed for _, changed in self._scope_changes(stamp, path, run, submitted_at)), None) if stamp else path
        return None if self._current_stamp(use, path, stamp[0] if use == stamps.APPENDED and stamp else 0) == stamp else path

    def _find_scope_changes(self, scope: str, pattern: str, run: str, submitted_at: float) -> list[tuple[int, str]]:
        """Return the position and path of each changed file of a scope. A listing has a `pattern`."""
        files = self._store.scopes[scope]
        if files and max(files) >= len(files):
            return [(-1, self._store.root)]

        stamped = (item for item in sorted(files.items()) if item[1][2] is not True)
        changes = [(position, path) for position, file in stamped if (path := self._change(*file, run, submitted_at))]
        if pattern:
            present = stamps.files_in(pattern, self._store.root)
            changes += [(0, path) for path in ([pattern] if present is None else sorted(present - {file[1] for file in files.values()}))]
        return [change for change in changes if not self._outputs.is_no_input(change[1], run, submitted_at)]


def _lists_all_files(entry: Entry, call: Call) -> bool:
    """Return whether an entry of the first format has a file for every path that its code and arguments can lead to."""
    recorded = [path for use, path, _ in entry.files if use != stamps.RELATIVE]
    reach = Reach(*call.reach)
    named = [os.path.expanduser(path) for path in (*reach.paths, *reach.patterns)]
    if any(use == "tree" for use, _, _ in entry.files) or reach.keepers or any(map(os.path.isdir, named)):
        return False
    return all(fnmatch.filter(recorded, "*" + os.path.normpath(path)) for path in named if FILE_NAME.fullmatch(path))


def working_directory() -> str:
    """Return this process's working directory, or "" if it has been deleted."""
    try:
        return os.getcwd()
    except OSError:
        return ""


def _differences(earlier: list[list[str]], current: list[list[str]]) -> tuple[str, ...]:
    """Return the labels of the definitions that were edited, or else of those that were added or removed."""
    changed = {label for label, _ in set(map(tuple, earlier)) ^ set(map(tuple, current))}
    common = {label for label, _ in earlier} & {label for label, _ in current}
    return tuple(sorted(changed & common or changed))
