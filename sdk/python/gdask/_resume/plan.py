"""Rewrite a graph so that it loads the valid results nearest to its outputs, and stores those that it computes."""

from __future__ import annotations

import functools
import os
import sys
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from dask._task_spec import GraphNode, Task
from dask.utils import key_split

from gdask._resume import runner, validity
from gdask._resume.declared import Declared
from gdask._resume.entries import drop_value, fingerprint_of
from gdask._resume.names import Call, Names
from gdask._resume.shipping import RemoteTask
from gdask._resume.shuffles import is_barrier
from gdask._resume.store import Entry, Store
from gdask._resume.validity import Checker, Outputs, Problem


class Submitted(NamedTuple):
    """A call of a computation that did not block. While the scheduler has its key, it ignores other definitions of it."""

    name: str
    entry: Entry | str  # the one that it loads, or the ID of the one that it stores
    is_wanted: Callable[[], bool]


class Planner:
    """What the computations of one run share."""

    def __init__(self, store: Store, declared: Declared, ignores_code: bool) -> None:
        self.store = store
        self.declared = declared
        self.ignores_code = ignores_code
        self.outputs = Outputs(store)
        self.environment = ""  # the ID of the code that the client sends
        self.setup_paths: tuple[str, ...] = ()  # see resuming.Setups
        self.can_load = True  # false if no worker can see the directory
        self.occurrences: Counter[str] = Counter()  # the number of computations so far that had each name
        self.submitted: dict[Any, Submitted] = {}  # by key

    def undo(self, names: list[str]) -> None:
        """Prepare to plan a computation again, such that it reuses what its first attempt has finished."""
        self.occurrences.subtract(names)
        self.store.read_runs([self.store.run_directory])
        self.outputs = Outputs(self.store)


class Plan:
    """What one computation loads and runs."""

    def __init__(self, planner: Planner, nodes: Mapping[Any, GraphNode], outputs: list[Any]) -> None:
        self._planner = planner
        self.names = Names(nodes, outputs, planner.setup_paths)
        self.outputs = outputs

        self.valid: dict[Any, Entry] = {}  # the entry of each call that an earlier run has finished, by key
        self.problems: dict[Any, Problem] = {}  # why each call that is submitted has to run
        self.loaded: dict[Any, Entry] = {}
        self.entry_ids: dict[Any, str] = {}  # of the calls that run
        self._shared_ids: dict[Any, str] = {}  # of the calls that a pending computation runs too
        self._superseded: list[str] = []
        self._agrees = functools.cache(self._agree)

        self.repeated: set[Any] = set()  # the calls that a resume with the same `reuse` would run again
        self._users = defaultdict(list)
        for key, call in self.names.calls.items():
            if planner.declared.missing(call.steps) or call.code.uncomparable or not self.repeated.isdisjoint(call.inputs):
                self.repeated.add(key)
            for used in call.inputs:
                self._users[used].append(key)

        self.nodes: dict[Any, GraphNode] = {}  # the graph to submit, as the scheduler should see it
        self.specs: dict[Any, GraphNode] = {}  # the same, as workers should run it

        by_name = {call.name: call for call in self.names.calls.values()}
        self.checker = Checker(planner.store, planner.outputs, by_name, planner.declared, planner.environment, planner.ignores_code)
        self._outvoted: set[Any] = set()  # the calls whose results come from another execution of an input than the chosen one
        problems = {key: self._find_entry(key, call) for key, call in self.names.calls.items()}
        self._cull(nodes, problems)
        self._record()

    def _find_entry(self, key: Any, call: Call) -> Problem:
        """Look for a valid entry, and return why the call would have to run if it is needed."""
        attempts = self._planner.store.attempts.get((call.name, self._planner.occurrences[call.name]), [])
        if (submitted := self._planner.submitted.get(key)) and submitted.name == call.name and submitted.is_wanted():
            if isinstance(submitted.entry, str):
                self._shared_ids[key] = submitted.entry
                return Problem(validity.UNFINISHED)
            attempts = [submitted.entry]

        problem = None
        for entry in (entry for entry in attempts if entry.finished_at):
            found = self.checker.problem_of(entry)
            if found is None and not all(map(self._fits, call.inputs, entry.inputs)):
                self._outvoted.add(key)
                problem = problem or Problem(validity.DIFFERS)
                continue
            if found is None:
                self.valid[key] = entry
                return Problem(validity.DROPPED)
            if found.kind == validity.LOST and is_barrier(key):  # its line was written in advance
                continue
            if found.kind in (validity.FILE_CHANGED, validity.DIFFERS):  # the user may yet undo or ignore any other change
                drop_value(entry.directory, entry.value)
            problem = problem or found
        return problem or Problem(validity.UNFINISHED if attempts else validity.NEW)

    def _fits(self, key: Any, entry_id: str) -> bool:
        """Return whether an entry equals the one that was chosen for a call. A run without `reuse` may have drawn another sample."""
        return self._agrees(self.valid[key].id, entry_id) if key in self.valid else key not in self._outvoted

    def _agree(self, *ids: str) -> bool:
        first, second = map(self._planner.store.entries.__getitem__, ids)
        if first is second or (first.value and second.value):
            return bool(fingerprint_of(first.value) == fingerprint_of(second.value))
        return all(map(self._agrees, first.inputs, second.inputs))

    def _cull(self, nodes: Mapping[Any, GraphNode], problems: dict[Any, Problem]) -> None:
        """Walk back from the outputs until each path reaches a stored value."""
        unrepeatable = self._planner.store.labels[runner.UNREPEATABLE]
        needed = set()
        pending = list(self.outputs)
        while pending:
            key = pending.pop()
            if key in needed or key not in nodes:
                continue

            needed.add(key)
            if key in self.valid and self._can_load(key, self.valid[key]):
                self.loaded[key] = self.valid[key]
                continue

            pending += nodes[key].dependencies
            if key in self.valid and unrepeatable and key_split(key) in unrepeatable:
                unloaded = self._supersede(key, problems)
                needed.difference_update(unloaded)
                pending += unloaded

        self.problems = {key: problem for key, problem in problems.items() if key in needed and key not in self.loaded}
        self.nodes = {key: Task(key, runner.load_stored_result) if key in self.loaded else nodes[key] for key in nodes if key in needed}

    def _can_load(self, key: Any, entry: Entry) -> bool:
        store = self._planner.store
        unloadable = store.labels[runner.UNLOADABLE]
        if not self._planner.can_load or (unloadable and key_split(key) in unloadable) or not store.has_value(entry):
            return False
        return all(self._classes_of(entry).values())

    def _supersede(self, key: Any, problems: dict[Any, Problem]) -> list[Any]:
        """Give up all results that were computed from a call's earlier value, and return those that were to be loaded."""
        entry = self.valid.pop(key)
        entry.is_superseded = True
        self._superseded.append(entry.id)

        unloaded = []
        pending = list(self._users[key])
        while pending:
            if self.valid.pop(user := pending.pop(), None):
                problems[user] = Problem(validity.DIFFERS)
                pending += self._users[user]
                unloaded += [user] if self.loaded.pop(user, None) else []
        return unloaded

    def _record(self) -> None:
        """Log the calls that will run, and give the workers their parts."""
        store = self._planner.store
        computation = os.urandom(5).hex()
        self.entry_ids = {key: self._shared_ids.get(key) or f"{computation}.{number}" for number, key in enumerate(self.problems)}
        ids = {key: entry.id for key, entry in self.loaded.items()} | self.entry_ids

        lines: list[tuple[Any, ...]] = [("computation", computation, validity.working_directory(), time.time())]
        lines += [("superseded", entry_id) for entry_id in self._superseded]
        lines += {call.code.id: ("code", call.code.id, call.code.definitions) for call in self.names.calls.values()}.values()
        for key in self.entry_ids.keys() - self._shared_ids:
            call = self.names.calls[key]
            inputs = [ids[used] for used in call.inputs]
            missing = self._planner.declared.missing(call.steps)
            lines.append(("task", ids[key], call.name, self._planner.occurrences[call.name], call.code.id, inputs, missing))
            if is_barrier(key):  # the scheduler reads it, so it stays as it is, and is valid whenever its inputs are
                lines.append(("result", ids[key], time.time(), [], [], None, 0, []))
        store.write(lines)

        self.specs = self.nodes.copy()
        storing = self._storing()
        expected = self._expected()
        classes = frozenset(name for name, cls in self.names.classes.items() if cls)
        for key in self.entry_ids:
            node: Any = self.nodes[key]
            if not is_barrier(key):
                call = self.names.calls[key]
                fields = call.reach, storing[key], classes, call.code.modules, expected.get(key)
                assignment = runner.Assignment(store.run_directory, ids[key], *fields)
                self.specs[key] = RemoteTask(key, node.func, runner.RecordedTask, node, tuple(assignment))

        for key, entry in self.loaded.items():
            arguments = key, entry.value, entry.directory, self._classes_of(entry), store.run_directory
            self.specs[key] = RemoteTask(key, runner.load_stored_result, runner.load_task, *arguments)

    def _expected(self) -> dict[Any, Any]:
        """Return what each repeated call must produce again, lest results from two random samples be combined."""
        leads_to_reused = set(self.loaded)
        for key in reversed(self.names.calls):
            if key in self.valid and not leads_to_reused.isdisjoint(self._users[key]):
                leads_to_reused.add(key)
        return {key: fingerprint_of(self.valid[key].value) for key in self.problems if key in leads_to_reused}

    def _storing(self) -> dict[Any, str]:
        """Return whether each call that runs stores its value."""
        calls = self.names.calls
        users = Counter(used for key in self.problems for used in calls[key].inputs)
        outputs = {call for key in self.outputs for call in self.names.calls_of(key)}

        # Only a library's step is ever repeated to save time. It has one user, so no two results can come from different executions.
        storing = {}
        for key in self.problems:
            is_optional = users[key] == 1 and key not in outputs and calls[key].is_known
            storing[key] = runner.IF_COSTLY if is_optional and not any(map(is_barrier, calls[key].inputs)) else runner.ALWAYS

        # The inputs of a barrier have sent their data to other workers, and their values mean nothing later.
        for key in filter(is_barrier, self.problems):
            storing.update(dict.fromkeys(calls[key].inputs, runner.NEVER))
        return storing

    def _classes_of(self, entry: Entry) -> dict[str, type | None]:
        """Return the classes that a value needs, as the program has defined them this time."""
        classes = {}
        for name in entry.value["classes"] if entry.value else ():
            module, _, attribute = name.partition(":")
            found = self.names.classes.get(name, getattr(sys.modules.get(module), attribute, None))
            classes[name] = found if isinstance(found, type) else None
        return classes
