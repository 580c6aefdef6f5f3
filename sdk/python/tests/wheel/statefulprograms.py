"""A generator of programs whose tasks modify their inputs, and a model of what Dask returns for them.

Dask defines the outcome only on a single worker, where each key is one object until it is spilled. A
change is lost there if its value is spilled while the task runs, or is too large to return to
memory. The model avoids both.
"""

from __future__ import annotations

import signal
import uuid
from dataclasses import dataclass, field
from typing import Any

import distributed
import numpy as np
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, precondition, rule

from conftest import TEST

TARGET = 8_000_000  # bytes of values above which the worker spills
LARGE = 50_000  # numbers; enough for shared memory and for mapping the spill file
MAX_VALUES = 5

# Workers cannot import this module, so these are pickled by value.
TASKS = """
import time, uuid
import numpy as np

class Model:
    def __init__(self, payload):
        self.counts, self.payload, self.copy = [0] * 8, payload, uuid.uuid4().hex
    def __setstate__(self, state):
        time.sleep(0.01)  # lets other threads start to unpickle it, too
        vars(self).update(state, copy=uuid.uuid4().hex)

def counts_of(value):
    return value["counts"] if isinstance(value, dict) else getattr(value, "counts", value)

def read(value):
    return [int(n) for n in (value["n"] if hasattr(value, "iloc") else counts_of(value))[:8]]

def increment(place, value):
    if hasattr(value, "iloc"):
        value.iloc[place, 0] += 1
    else:
        counts_of(value)[place] += 1
    return value.copy if isinstance(value, Model) else id(value)

def increment_stored(key, dask_worker):
    increment(0, dask_worker.data[key])

def make(kind):
    import pandas as pd
    return {
        "list": lambda: [0] * 8,
        "small array": lambda: np.zeros(8),
        "array": lambda: np.zeros(LARGE),
        "dict of arrays": lambda: {"counts": np.zeros(LARGE), "other": np.ones(LARGE)},
        "DataFrame": lambda: pd.DataFrame({"n": np.zeros(LARGE), "x": np.arange(LARGE)}),
        "small object": lambda: Model(None),
        "object with an array": lambda: Model(np.arange(LARGE)),
        "object with a dict": lambda: Model({i: str(i) for i in range(LARGE)}),
    }[kind]()
"""

KINDS = st.sampled_from(
    ["list", "small array", "array", "dict of arrays", "DataFrame", "small object", "object with an array", "object with a dict"]
)
INDEXES = st.integers(0, MAX_VALUES - 1)


def load_tasks() -> dict[str, Any]:
    scope: dict[str, Any] = {"__name__": "__main__", "LARGE": LARGE}
    exec(TASKS, scope)
    return scope


@dataclass
class Value:
    """A future, and the state that its object must have."""

    future: Any
    kind: str
    counts: list[int] = field(default_factory=lambda: [0] * 8)
    copy: str | None = None  # identifies the object of a Model; None if it may have been spilled since


class StatefulProgram(RuleBasedStateMachine):
    """A session with one worker that has several threads."""

    tasks = load_tasks()

    def __init__(self, client: distributed.Client) -> None:
        super().__init__()
        signal.alarm(TEST)
        self.client = client
        self.values: list[Value] = []

    def teardown(self) -> None:
        while self.values:
            self.result(0)
            self.release(0)

    def value(self, index: int) -> Value:
        return self.values[index % len(self.values)]

    @precondition(lambda self: len(self.values) < MAX_VALUES)
    @rule(kind=KINDS, scattered=st.booleans())
    def create(self, kind: str, scattered: bool) -> None:
        if scattered:
            [future] = self.client.scatter([self.tasks["make"](kind)], hash=False)
        else:
            future = self.client.submit(self.tasks["make"], kind, pure=False)
            distributed.wait(future)

        self.values.append(Value(future, kind))
        for value in self.values:  # the new value may have displaced them
            value.copy = None

    @precondition(lambda self: self.values)
    @rule(index=INDEXES, tasks=st.sampled_from([1, 8]))
    def increment(self, index: int, tasks: int) -> None:
        value = self.value(index)
        objects = set(self.client.gather(self.client.map(self.tasks["increment"], range(tasks), value=value.future, pure=False)))
        if value.kind == "DataFrame":  # unlike in Dask, each task has changed its own copy
            return

        assert len(objects) == 1, "concurrent tasks got different objects"
        for place in range(tasks):
            value.counts[place] += 1

        [seen] = objects
        if isinstance(seen, str):
            assert value.copy in (None, seen), "the object was unpickled again"
            value.copy = seen

    @precondition(lambda self: self.values)
    @rule(index=INDEXES)
    def increment_on_worker(self, index: int) -> None:
        value = self.value(index)
        self.client.run(self.tasks["increment_stored"], value.future.key)
        value.counts[0] += 1

    @precondition(lambda self: self.values)
    @rule(index=INDEXES)
    def read(self, index: int) -> None:
        value = self.value(index)
        assert self.client.submit(self.tasks["read"], value.future, pure=False).result() == value.counts

    @precondition(lambda self: self.values)
    @rule(index=INDEXES)
    def result(self, index: int) -> None:
        value = self.value(index)
        assert self.tasks["read"](value.future.result()) == value.counts

    @precondition(lambda self: self.values)
    @rule(share=st.sampled_from([0.9, 0.9999]))
    def spill(self, share: float) -> None:
        """Displace some or all values. The next rule does not wait until they have been written."""
        filler = self.client.submit(np.zeros, int(share * TARGET), "u1", key=f"filler-{uuid.uuid4()}")
        distributed.wait(filler)
        filler.release()
        for value in self.values:
            value.copy = None

    @precondition(lambda self: self.values)
    @rule(index=INDEXES)
    def release(self, index: int) -> None:
        self.values.pop(index % len(self.values)).future.release()
