"""Tests that the short ways to encode and load a call agree with the general ones."""

import builtins
import itertools
import math
import os
import pickle
import sys

import cloudpickle
import msgpack
import pytest
from dask._task_spec import Task
from distributed.protocol.core import dumps, loads
from distributed.protocol.serialize import Pickled, ToPickle

from gdask._adapter import graphs, tasks
from gdask._fast import functions, plaincalls, writing
from gdask_pickle.single import Call, Loaded, PlainCalls
from gdask_tasks import definitions

VALUES = [None, True, -1, 2**70, 0.5, 1j, 2j, "", "key", "t\xe9xt", b"\x94", "x" * 300, b"x" * 70_000, 1 << 600_000]


def define(source, **scope):
    scope["__name__"] = "__main__"
    exec(source, scope)
    return scope["f"]


def pickled_call(function, *args):
    return pickle.dumps(Call("f-1", Loaded(cloudpickle.dumps(function)), args, {}), 5)


def on_the_wire(encoded):
    first, *frames = dumps([{"order": 0, **task} for task in encoded])
    return msgpack.unpackb(first), frames


@pytest.mark.parametrize("function", [os.path.join, Loaded(b"x" * 500), Loaded(b"x" * 70_000)])
def test_plain_calls_match_pickle(function):
    calls = PlainCalls()
    for key in ["key", "k" * 256, "cl\xe9", ("key", 1)]:
        for args in itertools.chain.from_iterable(itertools.combinations_with_replacement(VALUES, n) for n in range(4)):
            assert calls.dumps(key, function, args) == pickle.dumps(Call(key, function, args, {}), 5)


@pytest.mark.parametrize("function", [os.path.join, define("def f(x, y): pass")])
def test_map_matches_graph(function):
    calls = {f"f-{n}": (n, "x" * n) for n in range(40)}
    graph = graphs.Graph({key: Task(key, function, *args) for key, args in calls.items()}, dict(zip(calls, range(40))))
    expected, _ = tasks.encode(graph, {}, (), cached=functions.stateless_pickle)

    assert on_the_wire(plaincalls.encode_map(list(calls), functions.pickled(function), calls.values())) == on_the_wire(expected)
    assert plaincalls.encode_map(["f-1"], functions.pickled(function), [("x" * 1000,)]) is None


def test_call_takes_only_plain_arguments():
    function = functions.pickled(define("def f(*args): return args"))
    for value in (object(), [1], "x" * 20_000):
        assert plaincalls.encode_plain_call("f-1", function, (value,)) is None

    task = plaincalls.encode_plain_call("f-1", function, (1, "a"))
    assert loads(dumps(task))["run_spec"]() == (1, "a")


@pytest.mark.parametrize("change", [
    lambda f: f.__globals__.update(factor=True),
    lambda f: f.__globals__.update(missing=None),
    lambda f: f.__globals__.pop("factor"),
    lambda f: f.__annotations__.update(x="int"),
    lambda f: setattr(f, "__defaults__", (1,)),
    lambda f: setattr(f, "__kwdefaults__", {}),
    lambda f: setattr(f, "__code__", (lambda x: x).__code__),
    lambda f: setattr(f, "attribute", 1),
])  # fmt: skip
def test_self_contained_function_changes(change):
    function = define("def f(x): return factor or missing", factor=1)
    cached = functions.pickled(function)
    assert functions.pickled(function) is cached

    change(function)
    assert not cached.is_current(function)
    assert not cached.is_current(function)


def test_encoder_matches_dask():
    encoder = writing.Encoder({})
    for value in (1, {2}, ToPickle(len), Pickled({}, [b"a", memoryview(bytes(80_000)).cast("Q")]), 3):
        message = [{"first": Pickled({"pickled-obj": b"x"}, []), "value": value}]
        assert b"".join(encoder.encode(message)) == b"".join(writing.with_lengths(dumps(message)))


STATEFUL = """
import os.path
from math import sqrt

count = 0

def outer(start):
    def f(x: int, y=2, *, z=3) -> float:
        "Changes all that it can."
        global count
        nonlocal start
        count += 1
        start += 1
        return count, start, sqrt(x), os.path.sep, y, z
    return f

f = outer(10)
f.__qualname__ = f.__doc__ = f.__module__ = "changed"
"""


def test_loaded_function_is_new_and_complete():
    data = pickled_call(define(STATEFUL), 4)
    expected = pickle.loads(data).func
    for _ in range(2):
        task = definitions.loads(data, ())
        for name in ("name", "qualname", "module", "doc", "defaults", "kwdefaults", "annotations", "dict", "code", "globals"):
            assert getattr(task.func, f"__{name}__") == getattr(expected, f"__{name}__")
        assert task() == (1, 11, 2.0, os.sep, 2, 3)
        task.func.__kwdefaults__.clear()
        task.func.__annotations__.clear()

    assert definitions.loads(data, ()).func.__code__ is task.func.__code__  # it was not unpickled again


@pytest.mark.parametrize("source", [
    "seen = []\ndef f(): return seen",
    "seen = ([],)\ndef f(): return seen[0]",
    "def f(seen=[]): return seen",
    "def f(*, seen=[]): return seen",
    "f = (lambda seen: lambda: seen)([])",
    "def g(): pass\ndef f(): return g",
])  # fmt: skip
def test_tasks_share_nothing_mutable(source):
    data = pickled_call(define(source))
    assert definitions.loads(data, ())() is not definitions.loads(data, ())()


def test_loaded_function_keeps_attributes():
    assert definitions.loads(pickled_call(define("def f(): pass\nf.version = 2")), ()).func.version == 2


def test_unpickling_runs_code_once_per_task(monkeypatch):
    class Next:
        def __reduce__(self):
            return eval, ("next(counter)", {})

    monkeypatch.setattr(builtins, "counter", itertools.count(), raising=False)
    data = pickled_call(define("def f(): return n", n=Next()))
    assert [definitions.loads(data, ())() for _ in range(3)] == [0, 1, 2]


def test_loaded_function_follows_imports(monkeypatch):
    data = pickled_call(define("from math import sqrt\nimport json.tool\ndef f(): return sqrt(4), json.tool"))
    assert definitions.loads(data, ())()[0] == 2

    monkeypatch.setattr(math, "sqrt", str)
    monkeypatch.delitem(sys.modules, "json.tool")
    assert definitions.loads(data, ())() == ("4", sys.modules["json.tool"])


def test_arguments_refer_to_earlier_objects():
    function = Loaded(cloudpickle.dumps(define("def f(*args): return args")))
    key, shared, buffers = "f-1", [], []
    args = shared, shared, key, Task, pickle.loads, function, function.data, pickle.PickleBuffer(b"abc")
    data = pickle.dumps(Call(key, function, args, {}), 5, buffer_callback=buffers.append)

    task = definitions.loads(data, [b"abc"])
    assert task.args == ([], [], key, Task, pickle.loads, task.func, function.data, b"abc")
    assert task.args[0] is task.args[1]
