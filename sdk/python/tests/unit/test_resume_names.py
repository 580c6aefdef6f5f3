"""Tests of which changes give a task of a resumable job another name, or other code."""

import collections
import functools
import os
import subprocess
import sys
import threading

import numpy as np
import pandas as pd
import pytest
from dask._task_spec import Dict, List, Task, TaskRef

from gdask._resume.names import Names
from resuming import define


def call_of(function, *args, **keywords):
    return Names({"key": Task("key", function, *args, **keywords)}, ["key"]).calls["key"]


def test_different_arguments_have_different_names():
    cyclic, other = [1], [2]
    cyclic.append(cyclic)
    other.append(other)
    frame = pd.DataFrame({"a": [1, 2]})
    arguments = [
        1, 1.0, True, "1", b"1", None, 0.0, -0.0, [1], (1,), {1}, frozenset([1]), {1: 2}, {2: 1}, {1: 2, 3: 4}, {3: 4, 1: 2}, [[1], 2],
        [1, [2]], cyclic, other, np.arange(4), np.arange(4.0), np.arange(4).reshape(2, 2), np.arange(4).reshape(2, 2).T, np.arange(8)[::2],
        frame, frame + 1, frame.rename(columns={"a": "b"}), collections.OrderedDict(a=1), collections.OrderedDict(a=2),
        collections.deque([1]), collections.deque([2]), list(range(20_000)), list(range(1, 20_001)), len, abs, np.sin, np.cos, int, float,
        List(1, 2), List(2, 1), Dict(a=1, b=2), Dict(a=2, b=1),
    ]  # fmt: skip
    names = [call_of(print, argument).name for argument in arguments]
    assert len({*names, call_of(print, a=1).name, call_of(print, b=1).name}) == len(arguments) + 2


def test_member_of_cycle_covers_whole_cycle():
    def second_name(number):
        outer = {"number": number}
        outer["inner"] = inner = [outer]
        return Names({"a": Task("a", print, outer), "b": Task("b", print, inner)}, ["a", "b"]).calls["b"].name

    assert second_name(1) == second_name(1) != second_name(2)


def test_order_of_inputs_counts():
    def name(*keys):
        nodes = {"a": Task("a", int, "1"), "b": Task("b", int, "2"), "c": Task("c", print, *map(TaskRef, keys))}
        return Names(nodes, ["c"]).calls["c"].name

    assert len({name("a", "b"), name("b", "a"), name("a", "b", "a"), name("a", "b", "b")}) == 4


PROGRAM = """
import dataclasses, enum, functools, typing, dask, dask.array as da, dask.bag as db, dask.dataframe as dd, pandas as pd
from gdask._adapter.graphs import materialize
from gdask._resume.names import Names

WORDS = {"a", "b", "c", "d"}
Color = enum.Enum("Color", "RED GREEN")

@dataclasses.dataclass
class Settings(typing.Generic[typing.TypeVar("T")]):
    words: set
    color: Color = Color.RED

@functools.lru_cache
def cached(x):
    return x in {"x", "y", "z"} or x in WORDS

def step(x, settings=None):
    return x if cached("a") else None

pd.DataFrame({"a": [1, 2]}).to_csv("in.csv")
for collection in (
    dask.delayed(step)(dask.delayed(step)(1), Settings(WORDS)),
    (da.ones(8, chunks=2) + da.arange(8, chunks=2)).map_blocks(step).sum(),
    db.range(8, npartitions=4).map(step).frequencies(),
    dd.read_csv("in.csv").repartition(npartitions=3).map_partitions(step).shuffle("a", shuffle_method="p2p"),
    dd.read_csv("in.csv").a.astype(str).isin(list(WORDS)),
):
    expr = dask.base.collections_to_expr([collection]).optimize()
    keys = list(dask.core.flatten(expr.__dask_keys__()))
    names = Names(materialize(expr, keys, None).nodes, keys)
    assert names.calls and not names.unstable
    print([(call.name, call.code.id) for call in names.calls.values()])
"""


def test_names_are_equal_in_every_process(tmp_path):
    def names(seed):
        env = {**os.environ, "PYTHONHASHSEED": seed, "PYTHONPATH": os.pathsep.join(map(os.path.abspath, sys.path))}
        return subprocess.check_output([sys.executable, "-c", "\n" * int(seed) + PROGRAM], cwd=tmp_path, env=env, timeout=300)

    assert names("1") == names("2")


HELPERS = """
import threading
LOCK = threading.Lock()
RATE = 2
CONFIG = {"lock": LOCK, "level": 13}
QUERIED = 14
def used(x): return x * RATE if CONFIG else x.query("a > @QUERIED")
def unused(x): return x - 5
"""
STEPS = """
import functools, helpers
LIMIT = 10
class Model:
    OFFSET = 3
    def predict(self, x): return x + 4
    @property
    def size(self): return 6
@functools.cache
def cached(): return 7
def logged(function):
    @functools.wraps(function)
    def wrapper(*args): return function(*args) + 8
    return wrapper
@logged
def decorated(x, scale=9): return x * scale
def step(x):
    return [min(helpers.used(y), LIMIT) + cached() + decorated(y) + Model().predict(y) for y in x] or step([1])
def other(): return 11
"""


@pytest.mark.parametrize(("old", "new", "label"), [
    ("RATE = 2", "RATE = 20", "helpers.RATE"),
    ("x * RATE", "x / RATE", "helpers.used"),
    ('"level": 13', '"level": 130', "helpers.CONFIG"),
    ("QUERIED = 14", "QUERIED = 140", "helpers.QUERIED"),
    ("LIMIT = 10", "LIMIT = 12", "steps.LIMIT"),
    ("OFFSET = 3", "OFFSET = 30", "steps.Model"),
    ("x + 4", "x + 40", "steps.Model.predict"),
    ("return 6", "return 60", "steps.Model.size"),
    ("return 7", "return 70", "steps.cached"),
    ("+ 8", "+ 80", "steps.decorated"),
    ("scale=9", "scale=90", "steps.decorated"),
    ("step([1])", "step([2])", "steps.step"),
    ("x - 5", "x - 50", None),
    ("return 11", "return 110", None),
    ("def step", "# A comment.\n\ndef step", None),
])  # fmt: skip
def test_edit_changes_code_but_not_name(old, new, label, monkeypatch):
    def call(edit):
        define(monkeypatch, edit(HELPERS), "helpers")
        return call_of(define(monkeypatch, edit(STEPS)).step, [1])

    before, after = call(str), call(lambda source: source.replace(old, new))
    assert before.name == after.name
    assert {pair[0] for pair in after.code.definitions if pair not in before.code.definitions} == ({label} if label else set())
    assert (before.code.id == after.code.id) == (label is None)


@pytest.mark.parametrize("body", ["import late", "from late import value"])
def test_module_that_task_imports_counts_by_source(body, tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "late.py").write_text("from deeper import value")

    def code(value):
        (tmp_path / "deeper.py").write_text(f"value = {value}")
        return call_of(define(monkeypatch, f"def step(): {body}").step).code.id

    assert code(1) == code("1  # A comment.") != code(2)


@pytest.mark.skipif(sys.version_info < (3, 15), reason="needs lazy imports")
@pytest.mark.parametrize("source", ["lazy import late\ndef step(): late.value", "lazy from late import value\ndef step(): value"])
def test_lazy_import_counts_like_any_other(source, tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    (tmp_path / "late.py").write_text("lazy from deeper import value")

    def code(value):
        (tmp_path / "deeper.py").write_text(f"value = {value}")
        try:
            return call_of(define(monkeypatch, source).step).code.id
        finally:
            del sys.modules["late"], sys.modules["deeper"]

    assert code(1) == code(1) != code(2)


def test_captured_values_and_lambdas_are_arguments():
    def scaler(factor):
        def scale(x):
            return x * factor

        return scale

    functions = [scaler(1), scaler(2), lambda x: x + 1, lambda x: x + 2, *(lambda x, k=k: x + k for k in range(2))]
    assert len({call_of(function).name for function in functions}) == len(functions)
    assert call_of(scaler(1)).name == call_of(functions[0]).name


def test_unpicklable_argument_leaves_dependents_unnamed():
    nodes = {"a": Task("a", print, threading.Lock()), "b": Task("b", print, TaskRef("a")), "c": Task("c", print, TaskRef("future"))}
    names = Names(nodes, ["b", "c"])
    assert not names.calls
    assert "cannot be compared" in names.unstable["b"]
    assert names.unstable["c"] == "a future"


def test_partial_keeps_its_name_once_its_attributes_were_read():
    function = functools.partial(max, 1)
    before = call_of(function).name
    vars(function)
    assert call_of(function).name == before
