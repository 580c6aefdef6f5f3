"""Decide whether the results of earlier runs are still those that a clean run would compute.

An entry is valid if its code and files are unchanged, and the entries from which it was computed are valid. It refers to
those entries, not to their tasks, so it stays invalid after its inputs have been computed again.
"""

from __future__ import annotations

import functools
import os
from collections.abc import Iterable
from typing import NamedTuple

from gdask._resume import stamps
from gdask._resume.names import Call
from gdask._resume.store import Entry, Store


class Problem(NamedTuple):
    """Why a task has to run."""

    kind: str  # one of the constants below
    subjects: tuple[str, ...] = ()  # the files or definitions


UNFINISHED = "unfinished"
NEW = "new"
DROPPED = "dropped"
LOST = "lost"  # nothing is known about an input
DIFFERS = "differs"  # an input is computed again, and does not give the same result
MOVED = "moved"
CODE_CHANGED = "code"
FILE_CHANGED = "file"
FILE_DELETED = "deleted"


class Usage:
    """What all tasks of a job did with each path. A name in a shared configuration does not make every task depend on it."""

    def __init__(self, entries: Iterable[Entry]) -> None:
        files = [file for entry in entries for file in entry.files]
        self._logs = {path for use, path, _ in files if use == stamps.APPENDED}

        # The directories that are not checked as a whole: too large, filled by compiled code, or known to be used file by file.
        self.unchecked = {path for use, path, stamp in files if use == stamps.TREE and stamp is None}
        self.unchecked |= stamps.parents_of(path for use, path, _ in files if use not in (stamps.TREE, stamps.RELATIVE, stamps.CREATED))

    def is_checked(self, use: str, path: str) -> bool:
        """Return whether a change to a path affects a task that used it in this way."""
        if use == stamps.TREE:
            return path not in self.unchecked or not os.path.isdir(path)
        return use != stamps.NAMED or path not in self._logs


class Checker:
    """Checks entries against one graph, and against the files as they are now."""

    def __init__(self, store: Store, usage: Usage, calls: dict[str, Call], ignores_code: bool) -> None:
        self.accepted_edits: set[str] = set()  # the changed definitions that `ignores_code` let pass
        self._store = store
        self._usage = usage
        self._working_directory = working_directory()
        self._calls = calls  # by name
        self._ignores_code = ignores_code
        self._verdicts: dict[str, Problem | None] = {}  # by entry ID
        self._current_stamp = functools.cache(stamps.current_stamp)
        self._edits: dict[tuple[str, str], tuple[str, ...]] = {}  # by the IDs of the earlier and the current code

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

        for use, path, stamp in entry.files:
            if use == stamps.RELATIVE:  # a worker's directory usually follows the client's
                if self._store.computation_of(entry).working_directory != self._working_directory:
                    return Problem(MOVED)
            elif self._usage.is_checked(use, path):
                if self._current_stamp(use, path, stamp[0] if use == stamps.APPENDED and stamp else 0) != stamp:
                    return Problem(FILE_CHANGED if os.path.exists(path) else FILE_DELETED, (path,))

        code = self._calls[entry.name].code
        if entry.code == code.id:
            return None

        if (entry.code, code.id) not in self._edits:
            self._edits[entry.code, code.id] = _differences(self._store.code.get(entry.code, []), code.definitions)
        edits = self._edits[entry.code, code.id]
        if not self._ignores_code:
            return Problem(CODE_CHANGED, edits)
        self.accepted_edits.update(edits)
        return None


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
