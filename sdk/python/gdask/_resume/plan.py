"""Rewrite a graph so that it loads the valid results nearest to its outputs, and stores those that it computes."""

from __future__ import annotations

import os
import sys
import time
from collections import Counter
from collections.abc import Mapping
from typing import Any

from dask._task_spec import GraphNode, Task
from dask.utils import key_split

from gdask._resume import runner, validity
from gdask._resume.names import Call, Names, is_barrier
from gdask._resume.shipping import RemoteTask
from gdask._resume.store import Entry, Store, drop_value
from gdask._resume.validity import Checker, Problem, Usage


class Planner:
    """Plans the computations of one run, in their order."""

    def __init__(self, store: Store, ignores_code: bool) -> None:
        self.store = store
        self.ignores_code = ignores_code
        self.usage = Usage(store.entries.values())
        self.unloadable: set[str] = set()  # the labels of tasks whose values a worker has failed to load
        self.can_load = True  # false if no worker can see the directory
        self.occurrences: Counter[str] = Counter()  # the number of computations so far that had each name


class Plan:
    """What one computation loads and runs."""

    def __init__(self, planner: Planner, nodes: Mapping[Any, GraphNode], outputs: list[Any]) -> None:
        self._planner = planner
        self.names = Names(nodes, outputs)
        self.outputs = outputs

        self.valid: dict[Any, Entry] = {}  # the entry of each call that an earlier run has finished, by key
        self.problems: dict[Any, Problem] = {}  # why each call that is submitted has to run
        self.loaded: dict[Any, Entry] = {}
        self.entry_ids: dict[Any, str] = {}  # of the calls that run

        self.nodes: dict[Any, GraphNode] = {}  # the graph to submit, as the scheduler should see it
        self.specs: dict[Any, GraphNode] = {}  # the same, as workers should run it

        self.checker = Checker(planner.store, planner.usage, {call.name: call for call in self.names.calls.values()}, planner.ignores_code)
        problems = {key: self._find_entry(key, call) for key, call in self.names.calls.items()}
        self._cull(nodes, problems)
        self._record()

    def _find_entry(self, key: Any, call: Call) -> Problem:
        """Look for a valid entry, and return why the call would have to run if it is needed."""
        attempts = self._planner.store.attempts.get((call.name, self._planner.occurrences[call.name]), ())
        problem = None
        for entry in (entry for entry in attempts if entry.finished_at):
            found = self.checker.problem_of(entry)
            if found is None:
                self.valid[key] = entry
                return Problem(validity.DROPPED)
            if found.kind == validity.LOST and is_barrier(key):  # its line was written in advance
                continue
            if found.kind != validity.CODE_CHANGED:  # the user may yet undo the edit, or decide to ignore it
                drop_value(entry.directory, entry.value)
            problem = problem or found
        return problem or Problem(validity.UNFINISHED if attempts else validity.NEW)

    def _cull(self, nodes: Mapping[Any, GraphNode], problems: dict[Any, Problem]) -> None:
        """Walk back from the outputs until each path reaches a stored value."""
        needed = set()
        pending = list(self.outputs)
        while pending:
            key = pending.pop()
            if key in needed or key not in nodes:
                continue

            needed.add(key)
            if key in self.valid and self._can_load(key, self.valid[key]):
                self.loaded[key] = self.valid[key]
            else:
                pending += nodes[key].dependencies
                if key in problems:
                    self.problems[key] = problems[key]

        self.nodes = {key: Task(key, runner.load_stored_result) if key in self.loaded else nodes[key] for key in nodes if key in needed}

    def _can_load(self, key: Any, entry: Entry) -> bool:
        planner = self._planner
        return planner.can_load and not (planner.unloadable and key_split(key) in planner.unloadable) and planner.store.has_value(entry)

    def _record(self) -> None:
        """Log the calls that will run, and give the workers their parts."""
        store = self._planner.store
        computation = os.urandom(5).hex()
        self.entry_ids = {key: f"{computation}.{number}" for number, key in enumerate(self.problems)}
        ids = {key: entry.id for key, entry in self.loaded.items()} | self.entry_ids

        storing = self._storing()
        self.specs = self.nodes.copy()
        code = {}
        lines: list[tuple[Any, ...]] = []
        for key, entry_id in self.entry_ids.items():
            call = self.names.calls[key]
            code[call.code.id] = call.code.definitions
            lines.append(("task", entry_id, call.name, self._planner.occurrences[call.name], call.code.id, [ids[k] for k in call.inputs]))

            node: Any = self.nodes[key]
            if is_barrier(key):  # the scheduler reads it, so it stays as it is, and is valid whenever its inputs are
                lines.append(("result", entry_id, time.time(), [], [], None))
            else:
                assignment = store.run_directory, entry_id, call.paths, storing[key]
                self.specs[key] = RemoteTask(key, node.func, runner.RecordedTask, node, assignment)

        for key, entry in self.loaded.items():
            self.specs[key] = self._load_task(key, entry)
        store.write([*(("code", *item) for item in code.items()), *lines])

    def _storing(self) -> dict[Any, str]:
        """Return whether each call that runs stores its value."""
        calls = self.names.calls
        users = Counter(used for key in self.problems for used in calls[key].inputs)
        outputs = {call for key in self.outputs for call in self.names.calls_of(key)}

        # Only a library's step is ever repeated to save time. It has one user, so no two results can come from different executions.
        storing = {}
        for key in self.problems:
            is_optional = users[key] == 1 and key not in outputs and not calls[key].code.is_project and not calls[key].unchecked
            storing[key] = runner.IF_COSTLY if is_optional and not any(map(is_barrier, calls[key].inputs)) else runner.ALWAYS

        # The inputs of a barrier have sent their data to other workers, and their values mean nothing later.
        for key in filter(is_barrier, self.problems):
            storing.update(dict.fromkeys(calls[key].inputs, runner.NEVER))
        return storing

    def _load_task(self, key: Any, entry: Entry) -> Task:
        assert entry.value is not None
        classes = {}
        for name in entry.value["classes"]:
            module, _, attribute = name.partition(":")
            if isinstance(found := self.names.classes.get(name) or getattr(sys.modules.get(module), attribute, None), type):
                classes[name] = found
        return RemoteTask(key, runner.load_stored_result, runner.load_task, key, key_split(key), entry.value, entry.directory, classes)
