"""Tests that tasks whose shared objects are pickled once still load what they would load on Dask."""

from __future__ import annotations

import functools
import operator
import pickle
import sys
import types
from collections.abc import Callable
from typing import Any

import cloudpickle
import numpy
import pytest
from dask._task_spec import Task, TaskRef

from gdask_pickle import SHARED, groups, size_of
from gdask_pickle.runspecs import RunSpecs
from gdask_tasks import constants

COUNT = 40
SCRIPT = """
import os.path
seen, calls = [], 0
def count(i, box, *, options):
    global calls
    calls += 1
    count.attribute = getattr(count, "attribute", 0) + 1
    for items in seen, box, options["items"]:
        items.append(i)
    return calls, count.attribute, seen, box, options["items"]
def is_seen(items): return items is seen
def set_calls(i):
    global calls
    calls = i
def get_calls(_): return calls
def name(path): return os.path.basename(path)
class Point:
    def __init__(self, x): self.x = x
def is_point(value): return type(value) is Point
"""

Loads = Callable[..., Any]


@pytest.fixture
def main(monkeypatch: pytest.MonkeyPatch) -> Any:
    module = types.ModuleType("__main__")
    exec(SCRIPT, vars(module))
    monkeypatch.setitem(sys.modules, "__main__", module)
    return module


@pytest.fixture(params=[pickle.loads, constants.loads], ids=["dask worker", "python worker"])
def loads(request: pytest.FixtureRequest) -> Loads:
    return request.param


class Encoded:
    """A layer of fused tasks, as it is sent and as the scheduler expands it."""

    def __init__(self, make: Callable[[int], Task]) -> None:
        nodes = {}
        for i in range(COUNT):
            inner = make(i)
            inner.key = ("inner", i)
            nodes["layer", i] = Task.fuse(inner, Task(("layer", i), operator.getitem, Task(None, dict, a=TaskRef(inner.key)), "a"))
        self.encode(nodes)

    def encode(self, nodes: dict[Any, Task]) -> None:
        sharing, whole = RunSpecs(nodes, shares=True), RunSpecs(nodes, shares=False)
        self.sent = [sharing.encode(key, node) for key, node in nodes.items()]
        self.size = sum(size_of(*spec) for spec in self.sent)
        self.pickles, parts = [], []
        for (header, frames), (key, node) in zip(self.sent, nodes.items()):
            data = header.get("pickled-obj")
            if SHARED in header:
                number, carried, offset, rest = header[SHARED]
                parts += [frames[:carried]] if carried else []
                data, frames = rest[:offset] + bytes(parts[number][0]) + rest[offset:], parts[number][1:] + frames[carried:]
            assert data == whole.encode(key, node)[0]["pickled-obj"]  # what an older scheduler gets
            self.pickles.append((data, frames))

    def results(self, loads: Loads) -> list[Any]:
        with pytest.MonkeyPatch.context() as patch:
            patch.setitem(sys.modules, "__main__", types.ModuleType("__main__"))  # workers have their own
            return [loads(data, buffers=list(map(bytearray, frames)))({}) for data, frames in self.pickles]


def test_mutations_isolated_between_tasks(main: Any, loads: Loads) -> None:
    box, options = [], {"items": [], "text": "x" * 5000}
    layer = Encoded(lambda i: Task(None, main.count, i, box, options=options))
    assert layer.results(loads) == [(1, 1, [i], [i], [i]) for i in range(COUNT)]
    assert layer.size < 8000 + COUNT * 300


def test_object_identity_within_task(main: Any, loads: Loads) -> None:
    assert all(Encoded(lambda i: Task(None, main.is_seen, main.seen)).results(loads))
    assert all(Encoded(lambda i: Task(None, main.is_point, main.Point(i))).results(loads))
    assert Encoded(lambda i: Task(None, main.get_calls, Task(None, main.set_calls, i))).results(loads) == list(range(COUNT))


def test_arrays_sent_once_copied_per_task(loads: Loads) -> None:
    large, small = numpy.ones(100_000), numpy.ones(1)
    layer = Encoded(lambda i: Task(None, operator.iadd, large, Task(None, operator.iadd, small, numpy.full(1, float(i)))))
    assert [result[-1] for result in layer.results(loads)] == [i + 2 for i in range(COUNT)]
    assert layer.size < 1.1 * large.nbytes


def test_main_function_differing_sent_by_value(main: Any, loads: Loads) -> None:
    layer = Encoded(lambda i: Task(None, main.name, Task(None, main.name if i == 20 else str, "a/b")))
    assert layer.results(loads) == ["b"] * COUNT
    layer = Encoded(lambda i: Task(None, main.is_point, Task(None, main.name if i == 20 else str, "a/b")))
    assert layer.results(loads) == [False] * COUNT


def test_run_spec_omits_unused_objects(loads: Loads) -> None:
    data = b"large" * 1000
    layer = Encoded(lambda i: Task(None, len, b"" if i == 20 else data))
    assert layer.results(loads) == [0 if i == 20 else len(data) for i in range(COUNT)]
    assert data not in layer.pickles[20][0] and layer.size < 2 * len(data) + COUNT * 300


def test_short_calls_share_function(main: Any, loads: Loads) -> None:
    nodes = {f"name-{i}": Task(f"name-{i}", main.name, f"a/{i}") for i in range(COUNT)}
    layer = Encoded.__new__(Encoded)
    layer.encode(nodes)
    assert layer.results(loads) == list(map(str, range(COUNT)))
    assert [len(frames) for _, frames in layer.sent] == [1] + [0] * (COUNT - 1) and layer.size < COUNT * 200
    assert layer.pickles[3][0] == RunSpecs({}, shares=True).encode("name-3", nodes["name-3"])[0]["pickled-obj"]


@pytest.fixture
def library(monkeypatch: pytest.MonkeyPatch) -> Any:
    module = types.ModuleType("library_of_tasks")
    exec("def version(_): return 1", vars(module))
    monkeypatch.setitem(sys.modules, module.__name__, module)
    return module


def test_constants_cached_until_module_changes(library: Any) -> None:
    assert constants.MARK == groups.MARK
    table = tuple(map(str, range(100)))
    first, *others = Encoded(lambda i: Task(None, operator.getitem, [table], 0)).results(constants.loads)
    assert all(other is first for other in others)
    function = functools.partial(library.version)
    layer = Encoded(lambda i: Task(None, function, table))
    assert layer.results(constants.loads) == [1] * COUNT
    exec("def version(_): return 2", vars(library))
    assert layer.results(constants.loads) == [2] * COUNT


def test_registered_modules_pickled_by_value(library: Any, loads: Loads) -> None:
    exec("def other(_): return 3", vars(library))
    cloudpickle.register_pickle_by_value(library)
    try:
        layer = Encoded(lambda i: Task(None, library.version, library.other if i == 20 else None))
    finally:
        cloudpickle.unregister_pickle_by_value(library)
    del library.version, library.other
    assert layer.results(loads) == [1] * COUNT and all(SHARED in header for header, _ in layer.sent)
