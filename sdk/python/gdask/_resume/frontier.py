"""Drop each stored value once a later run would not need it."""

from __future__ import annotations

import threading
from collections import Counter
from contextlib import suppress
from typing import Any

from gdask._resume.entries import drop_value
from gdask._resume.plan import Plan
from gdask._resume.store import Store

INTERVAL = 0.05  # seconds between reads of the workers' logs
STOP_TIMEOUT = 30  # seconds


class Frontier:
    """Tracks which values of one computation are needed.

    A call is covered once its value is stored, or all calls that use it are covered. Only uncovered calls need their inputs.
    """

    def __init__(self, inputs: dict[Any, list[Any]], outputs: list[Any]) -> None:
        self._uncovered = inputs  # the inputs of each such call
        self._users = Counter(key for keys in (*inputs.values(), outputs) for key in keys)  # outputs stay until the block ends
        self._values: dict[Any, Any] = {}

    def add(self, key: Any, value: Any) -> list[Any]:
        """Note that a call's value is stored, and return the values that are no longer needed."""
        if not self._users[key]:
            return [value]

        self._values[key] = value
        unneeded = []
        pending = [key]
        while pending:
            for used in self._uncovered.pop(pending.pop(), ()):
                self._users[used] -= 1
                if not self._users[used]:
                    pending.append(used)
                    unneeded += [self._values.pop(used)] if used in self._values else []
        return unneeded


class Collector:
    """A thread that follows the workers' logs and deletes the values behind the frontier."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._expected: dict[str, tuple[Frontier, Any]] = {}  # the computation and key of each entry without a value
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._run, name="gdask-resume", daemon=True)
        self._thread.start()

    def follow(self, plan: Plan) -> None:
        """Start tracking a computation that is about to be submitted."""
        names = plan.names
        # Nothing that is computed from an unnamed node is stored, so its inputs are needed to the end.
        kept = [*plan.outputs, *(used for key in names.unstable if key in plan.nodes for used in plan.nodes[key].dependencies)]
        inputs = {key: names.calls[key].inputs for key in plan.entry_ids}
        starts = [used for key in plan.repeated for used in names.calls[key].inputs if used not in plan.repeated]  # of a resume
        frontier = Frontier(inputs, [*starts, *(call for key in kept for call in names.calls_of(key))])

        for key, entry in plan.valid.items():
            if key not in plan.entry_ids:
                self._drop(frontier.add(key, (entry.directory, entry.value)))
        for key, entry_id in plan.entry_ids.items():
            self._expected[entry_id] = frontier, key  # of two computations that share a call, the later one decides

    def stop(self) -> None:
        """Process the remaining lines. If the file system hangs, leave the thread behind, since it only frees disk space."""
        self._stopped.set()
        self._thread.join(STOP_TIMEOUT)

    def _run(self) -> None:
        is_last = False
        while not is_last:
            is_last = self._stopped.wait(INTERVAL)
            with suppress(OSError):  # workers report an unusable directory
                for entry_id, value in self._store.new_values():
                    if entry_id in self._expected:
                        frontier, key = self._expected.pop(entry_id)
                        self._drop(frontier.add(key, (self._store.run_directory, value)))

    def _drop(self, values: list[Any]) -> None:
        for directory, value in values:
            drop_value(directory, value)
