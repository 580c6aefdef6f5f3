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
import pandas
import pytest
from dask._task_spec import Task, TaskRef
from dask.utils import funcname

from gdask_pickle import REPEATED, SHARED, groups, size_of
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

    @classmethod
    def of(cls, tasks: list[Task]) -> Encoded:
        """Encode separate calls, which are named after their functions unless they have a key."""
        for i, task in enumerate(tasks):
            task.key = task.key or f"{funcname(task.func)}-{i}"
        encoded = cls.__new__(cls)
        encoded.encode({task.key: task for task in tasks})
        return encoded

    def encode(self, nodes: dict[Any, Task]) -> None:
        self.sent = list(RunSpecs(nodes))
        self.size = sum(size_of(*spec) for spec in self.sent)
        self.pickles, parts = [], []
        for header, frames in self.sent:
            data = header.get("pickled-obj")
            if SHARED in header:
                number, carried, offset, rest = header[SHARED]
                parts += [frames[:carried]] if carried else []
                for position, earlier, source in header.get(REPEATED, ()):
                    parts[number][position] = parts[earlier][source]
                data, frames = rest[:offset] + bytes(parts[number][0]) + rest[offset:], parts[number][1:] + frames[carried:]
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
    tasks = [Task(None, main.name, f"a/{i}") for i in range(COUNT)]
    layer = Encoded.of(tasks)
    assert layer.results(loads) == list(map(str, range(COUNT)))
    assert [len(frames) for _, frames in layer.sent] == [1] + [0] * (COUNT - 1) and layer.size < COUNT * 200
    assert layer.pickles[3][0] == Encoded.of([tasks[3]]).pickles[0][0]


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


LARGE = 200_000  # bytes
FEW = 6  # tasks that use one object
KINDS: dict[str, Callable[[int], Any]] = {
    "bytes": lambda n: bytes([n]) * LARGE,
    "bytearray": lambda n: bytearray([n]) * LARGE,
    "str": lambda n: str(n) * LARGE,
    "tuple": lambda n: (float(n),) * (LARGE // 9),
    "dict": lambda n: {f"{n}{i:100}": [i] for i in range(LARGE // 100)},
    "tree": lambda n: [[[float(n)] * 30 for _ in range(30)] for _ in range(30)],
    "array": lambda n: numpy.full(LARGE // 8, n),
    "strided array": lambda n: numpy.full(LARGE // 4, n)[::2],
    "DataFrame": lambda n: pandas.DataFrame({"a": numpy.full(LARGE // 16, n), "b": "text", "c": numpy.datetime64(n, "s")}),
}


def call(function: Callable[[], Any]) -> Any:
    return function()


def leftmost(value: Any, *_: Any) -> Any:
    return value


def everything(*values: Any) -> Any:
    return values


def with_global(value: Any) -> Callable[[], Any]:
    return eval("lambda: table", {"__name__": "__main__", "table": value})


def size_alone(*values: Any) -> int:
    return len(pickle.dumps(values, 5))


@pytest.mark.parametrize("kind", KINDS)
def test_large_objects_sent_once(kind: str) -> None:
    values = [KINDS[kind](n) for n in range(3)]
    graph = Encoded.of([Task(None, leftmost, value, i) for value in values for i in range(FEW)])
    assert graph.size < 1.1 * size_alone(*values)
    for result, value in zip(graph.results(constants.loads)[::FEW], values, strict=True):
        assert type(result) is type(value)
        assert result.equals(value) if kind == "DataFrame" else numpy.all(result == value)


@pytest.mark.parametrize(
    "make",
    [
        lambda value, i: Task(None, dict, options={"nested": [i, value]}),
        lambda value, i: Task(None, leftmost, types.SimpleNamespace(value=value, i=i)),
        lambda value, i: Task(None, leftmost, [*range(3 * i, 3 * i + 1500), value]),
        lambda value, i: Task(None, call, lambda: (i, value)),
        lambda value, i: Task(None, with_global(value)),
        lambda value, i: Task(None, functools.partial(everything, i, value)),
        lambda value, i: Task((f"layer{i}", 0), leftmost, value),
        lambda value, i: Task(chr(ord("a") + i), leftmost, value),
    ],
    ids=["keyword", "attribute", "long list", "closure", "global", "partial", "layers", "names"],
)
def test_large_objects_found_anywhere(make: Callable[[Any, int], Task], loads: Loads) -> None:
    values = [KINDS["str"](1), KINDS["dict"](2)]
    tasks = [make(values[i % 2], i) for i in range(2 * FEW)]
    graph = Encoded.of(tasks)
    assert graph.size < 1.25 * size_alone(*values)
    assert graph.results(loads) == [task({}) for task in tasks]


def test_combinations_of_large_objects_sent_once() -> None:
    folds, models = [KINDS["array"](n) for n in range(4)], [KINDS["DataFrame"](n) for n in range(4)]
    tasks = [Task(None, everything, fold, model) for fold in folds for model in models]
    graph = Encoded.of(tasks)
    assert graph.size < 1.1 * size_alone(folds, models)
    assert [(fold[0], model.a[0]) for fold, model in graph.results(pickle.loads)] == [(a, b) for a in range(4) for b in range(4)]


def test_large_object_inside_shared_objects_sent_once() -> None:
    vocabulary = KINDS["dict"](0)
    models = [types.SimpleNamespace(vocabulary=vocabulary, weights=bytes([n]) * LARGE * (n % 2)) for n in range(6)]
    graph = Encoded.of([Task(None, leftmost, model, i) for model in models for i in range(2)])
    assert graph.size < 1.1 * size_alone(models)
    assert graph.results(pickle.loads)[::2] == models


def test_large_objects_copied_per_task(main: Any, loads: Loads) -> None:
    main.seen.append(KINDS["bytes"](0))
    box, options = [KINDS["bytes"](1)], {"items": [KINDS["bytes"](2)]}
    graph = Encoded.of([Task(None, main.count, i, box, options=options) for i in range(FEW)])
    assert graph.size < 3.2 * LARGE
    assert graph.results(loads) == [(1, 1, [*main.seen, i], [*box, i], [*options["items"], i]) for i in range(FEW)]


def test_large_arrays_keep_flags() -> None:
    writable, frozen = numpy.ones((200, 200), order="F"), numpy.ones(LARGE // 8)
    frozen.flags.writeable = False
    for first_array, second_array in Encoded.of([Task(None, everything, writable, frozen) for _ in range(2)]).results(pickle.loads):
        assert (first_array.flags.writeable, first_array.flags.f_contiguous, second_array.flags.writeable) == (True, True, False)


def test_identity_across_large_objects(main: Any, loads: Loads) -> None:
    records = [[bytes([i]) * 5000] for i in range(COUNT)]
    graph = Encoded.of([Task(None, everything, record, records) for record in records])
    assert graph.size < 1.2 * size_alone(records)
    assert all(record is copies[i] for i, (record, copies) in enumerate(graph.results(loads)))

    common = []
    left, right = [common, KINDS["str"](1)], [common, KINDS["str"](2)]
    graph = Encoded.of([Task(None, everything, *args) for args in [(left, right), (right, left), (left, left), (right, [common])]])
    assert all(a[0] is b[0] for a, b in graph.results(loads))

    main.seen.append(KINDS["str"](3))
    point = main.Point(KINDS["str"](4))
    assert all(Encoded.of([Task(None, main.is_seen, main.seen) for _ in range(2)]).results(loads))
    assert all(Encoded.of([Task(None, main.is_point, point) for _ in range(2)]).results(loads))


def test_large_function_shares_globals_with_others(main: Any, loads: Loads) -> None:
    main.set_calls.table = KINDS["str"](0)
    graph = Encoded.of([Task(None, main.get_calls, Task(None, main.set_calls, i)) for i in range(FEW)])
    assert graph.size < 1.1 * LARGE
    assert graph.results(loads) == list(range(FEW))


def test_large_cycle_sent_once() -> None:
    root = types.SimpleNamespace()
    root.children = [types.SimpleNamespace(parent=root, data=bytes([i]) * 4000) for i in range(COUNT)]
    graph = Encoded.of([Task(None, leftmost, child) for child in root.children])
    assert graph.size < 1.3 * size_alone(root)
    assert all(child.parent.children[i] is child for i, child in enumerate(graph.results(pickle.loads)))


def test_unshared_large_tasks_unchanged() -> None:
    tasks = [Task(None, len, bytes([i]) * LARGE if i % 2 else "small") for i in range(FEW)]
    graph = Encoded.of(tasks)
    assert [data for data, _ in graph.pickles] == [Encoded.of([task]).pickles[0][0] for task in tasks]


def test_large_task_falls_back_to_dask_serializers() -> None:
    array = KINDS["array"](1)
    graph = Encoded.of([Task(None, everything, array, memoryview(b"not picklable")) for _ in range(2)])
    assert [(values[0], bytes(view)) for values, view in graph.results(pickle.loads)] == [(1, b"not picklable")] * 2
