"""Tests of which tasks a resume reuses by default and with `reuse`, and of what it tells the user."""

import asyncio
import collections
import contextvars
import dataclasses
import datetime
import functools
import operator
import os
import re
import socket
import statistics
import sys
import threading
import time
import types
import uuid
import weakref
from pathlib import Path

import dask.bag
import fsspec
import numpy as np
import pandas as pd
import pytest
from dask._task_spec import DataNode, List, Task, TaskRef, _execute_subgraph
from dask.utils import M, apply

import gdask
from gdask._adapter import resuming
from gdask._adapter.graphs import materialize
from gdask._resume.declared import Declared
from gdask._resume.known import is_known_class
from gdask._resume.names import Names
from gdask._resume.observer import Reach
from resuming import define, running


@pytest.fixture(autouse=True)
def in_project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def attempt(nodes, reuse=(), outputs=None, **options):
    with running(Path("progress").absolute(), reuse=reuse, **options) as run:
        run.values = run.compute(nodes, outputs or [nodes[-1].key], order=str)
    return run


def missing(task, *reuse):
    call = Names({task.key: task}, [task.key]).calls[task.key]
    return [name.rpartition("<locals>.")[2] for _, name in Declared(reuse, {}).missing(call.steps)]


def clean(*arguments):
    return len(arguments)


def query(*_):
    return 0


def draw():
    return uuid.uuid4().hex * 30


def retrying(function):
    def retry(*arguments):
        return function(*arguments)

    return retry


@dataclasses.dataclass
class Settings:
    rate: int = 1

    def fetch(self):
        return os.environ.get("RATE")


@dataclasses.dataclass(frozen=True)
class Point:
    x: int = 0


class Model:
    def __init__(self):
        self.loss = query

    def predict(self):
        return 1


class Rule:
    def __call__(self):
        return 1


FIRST, SECOND = (lambda: 1), (lambda: 2)
BUCKET = fsspec.filesystem("memory")


@pytest.mark.parametrize(("task", "reuse", "names"), [
    (Task("a", np.sum, pd.DataFrame({"url": ["https://a"], "today": 1})), [], []),
    (Task("a", operator.eq, "https://a", "today"), [], []),
    (Task("a", pd.read_csv, "a.csv"), [], []),
    (Task("a", pd.read_csv, "s3://bucket/a.csv"), [], ["read_csv"]),
    (Task("a", pd.read_csv, "s3://bucket/a.csv"), [pd.read_csv], []),
    (Task("a", pd.read_csv, "s3://bucket/a.csv"), [pd], []),
    (Task("a", M.to_csv, None, "s3://bucket/a.csv"), [], ["methodcaller"]),
    (Task("a", pd.read_sql, "select 1", "url"), [], ["read_sql"]),
    (Task("a", pd.to_datetime, "now"), [], ["to_datetime"]),
    (Task("a", datetime.datetime.now), [], ["datetime.now"]),
    (Task("a", time.time), [], ["time"]),
    (Task("a", print), [], ["print"]),
    (Task("a", os.urandom, 1), [os], []),
    (Task("a", fsspec.core.OpenFile, BUCKET, "a"), [], ["MemoryFileSystem"]),
    (Task("a", fsspec.core.OpenFile, BUCKET, "a"), [fsspec], []),
    (Task("a", clean), [], ["clean"]),
    (Task("a", clean), [query], ["clean"]),
    (Task("a", clean), [dask.delayed(clean)], []),
    (Task("a", clean), [functools.partial(clean, 1)], []),
    (Task("a", clean), [gdask.with_options(clean, timeout=1)], []),
    (Task("a", gdask.with_options(clean, timeout=1)), [clean], []),
    (Task("a", clean), [sys.modules[__name__]], []),
    (Task("a", functools.partial(pd.read_csv, "s3://bucket/a")), [functools.partial(clean, 1)], ["read_csv"]),
    (Task("a", clean, "s3://bucket/a", Model(), List(BUCKET), Task("b", apply, Settings, ())), [clean], []),
    (Task("a", getattr, Point(), "x"), [], []),
    (Task("a", getattr, Settings(), "rate"), [], ["Settings"]),
    (Task("a", clean, query), [clean], ["query"]),
    (Task("a", clean, Rule()), [clean], ["Rule"]),
    (Task("a", clean, Task("b", Model)), [clean], ["Model"]),
    (Task("a", clean, Task("b", pd.read_csv, "s3://bucket/a.csv")), [clean], ["read_csv"]),
    (Task("a", _execute_subgraph, {"b": Task("b", query), "c": Task("c", clean, TaskRef("b"))}, "c", ()), [clean], ["query"]),
    (Task("a", retrying(clean)), [retrying(clean)], []),
    (Task("a", retrying(query)), [retrying(clean)], ["query"]),
    (Task("a", FIRST), [FIRST], []),
    (Task("a", SECOND), [FIRST], ["<lambda>"]),
    (Task("a", M.predict, Model()), [], ["Model"]),
    (Task("a", Model().predict), [Model], []),
    (Task("a", Model().predict), [Model().predict], []),
])  # fmt: skip
def test_what_has_to_be_declared(task, reuse, names):
    assert missing(task, *reuse) == names


@pytest.mark.parametrize("reuse", [clean, "clean", ["clean"], [None]])
def test_other_values_are_refused(reuse):
    with pytest.raises(TypeError, match=r"as in reuse=\[clean\]"), gdask.resumable("progress", reuse=reuse):
        pass


def test_known_steps_before_an_undeclared_function_are_kept():
    nodes = [Task("a", bytes, 1000), Task("b", clean, TaskRef("a")), Task("c", str, TaskRef("b"))]
    attempt(nodes)
    run = attempt(nodes)
    assert (run.loaded, run.computed) == (["a"], ["b", "c"])


def test_method_of_a_declared_functions_result_is_not_declared():
    nodes = [Task("a", apply, functools.partial(retrying(Settings)), ()), Task("b", M.fetch, TaskRef("a"))]
    attempt(nodes, [retrying])
    assert attempt(nodes, [retrying]).computed == ["b"]
    assert attempt(nodes, [retrying, Settings]).computed == []


def test_record_that_dask_rebuilds_is_an_argument():
    task = dask.delayed(clean)(Settings(dask.delayed(1, name="one")), Settings(Model()), dask_key_name="a").dask["a"]
    call = Names({"a": task, "one": DataNode("one", 1)}, ["a"]).calls["a"]
    assert Declared([clean], {}).missing(call.steps) == ()


def test_object_that_a_bag_repeats_is_an_argument():
    bag = dask.bag.range(2, npartitions=1).map(clean, Model(), other=Rule)
    keys = bag.__dask_keys__()
    calls = Names(materialize(dask.base.collections_to_expr([bag]).optimize(), keys, None).nodes, keys).calls.values()
    assert {name for call in calls for _, name in Declared([clean], {}).missing(call.steps)} == {"Rule"}


def test_accessor_is_not_a_known_step(monkeypatch):
    monkeypatch.setattr(pd.Series, "_accessors", set())
    monkeypatch.setattr(pd.Series, "model", None, raising=False)  # so that it is removed
    del pd.Series.model
    pd.api.extensions.register_series_accessor("model")(Model)
    assert missing(Task("a", getattr, None, "model")) == missing(Task("a", M.model, None)) == ["Model"]


def test_known_step_that_reaches_the_network_runs_again(monkeypatch):
    def connect(_):
        with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()):
            return 1

    monkeypatch.setattr("statistics._sum", lambda data: (float, connect(data), 1))  # as a library's plugin might
    nodes = [Task("a", statistics.mean, [1])]
    attempt(nodes)
    assert attempt(nodes).computed == ["a"]
    assert attempt(nodes, [statistics.mean]).computed == []


def test_url_from_another_task_counts():
    nodes = [Task("a", str.lower, "S3://BUCKET"), Task("b", len, TaskRef("a")), Task("c", pd.isna, TaskRef("a"))]
    attempt(nodes, outputs=["b", "c"])
    assert attempt(nodes, outputs=["b", "c"]).computed == ["c"]


@pytest.mark.parametrize(("source", "cause"), [
    ("import sqlite3\nDB = sqlite3.connect(':memory:')\ndef step(): return bool(DB)", "steps.DB (it holds a Connection"),
    ("def step():\n try: import not_installed\n except ImportError: pass", "it imports not_installed"),
    ("import importlib\ndef step(): importlib.import_module('os')", "it finds code with import_module"),
    ("def step(): return len(globals())", "it finds code with globals"),
    pytest.param(
        "lazy import not_installed\ndef step(): return None and not_installed.x if step else not_installed", "lazy import of not_installed",
        marks=pytest.mark.skipif(sys.version_info < (3, 15), reason="needs lazy imports"),
    ),
])  # fmt: skip
def test_code_that_cannot_be_compared_is_never_reused(source, cause, monkeypatch):
    step = define(monkeypatch, source).step
    for _ in range(2):
        with pytest.warns(UserWarning, match=re.escape(cause)):
            assert attempt([Task("a", step)], [step], ignores_code=True).computed == ["a"]
    getattr(sys.modules["steps"], "DB", open(os.devnull)).close()


def test_inspecting_a_program_runs_none_of_its_code():
    class Strict(dict):
        def __getattr__(self, name):
            return self[name]

    record = type("Record", (collections.namedtuple("Base", "x"),), {"DEFAULTS": Strict()})
    assert is_known_class(record)
    resuming.Setups().add(types.SimpleNamespace(parent=weakref.proxy(Model())), ())


def test_block_keeps_no_data_of_its_caller_alive():
    model = Model()
    freed = weakref.ref(model)
    declared = Declared([], {"lazy": dask.delayed(model), "bound": functools.partial(clean, model), "clean": dask.delayed(clean)})
    del model
    assert freed() is None
    assert declared.line_with([(__name__, "clean")]) == "reuse=[clean]"


def test_lock_does_not_prevent_reuse(monkeypatch):
    step = define(monkeypatch, "import threading\nLOCK = threading.Lock()\ndef step(): return LOCK.locked()").step
    attempt([Task("a", step)], [step])
    assert attempt([Task("a", step)], [step]).computed == []


def test_declaring_late_reuses_the_first_run(capsys, monkeypatch):
    clock = iter(range(0, 10**6, 3600))
    monkeypatch.setattr(time, "perf_counter", lambda: next(clock))
    nodes = [Task("a", clean), Task("b", str, TaskRef("a")), Task("c", query, TaskRef("b"))]
    with running("progress") as run:
        for outputs in ["b"], ["a"], ["c"]:
            run.compute(nodes, outputs)
    notices = re.findall(r"a resume will run (.*) again", capsys.readouterr().err)
    assert notices == ["clean", "query"]

    with running("progress"):
        assert re.search(r"runs clean, query again, and everything after that, which took 6hr", capsys.readouterr().err)

    with running("progress", reuse=[clean, query]) as run:
        assert [run.compute(nodes, outputs) for outputs in (["b"], ["a"], ["c"])] == [["0"], [0], [0]]
    assert run.computed == []
    assert "reuse=" not in capsys.readouterr().err


def test_suggested_line_works_at_the_with_statement(monkeypatch):
    def local():
        pass

    steps = define(monkeypatch, "def load(): pass\ndef make(): return lambda: 1")
    functions = [clean, local, steps.load, steps.make(), FIRST, Model().predict, os.urandom, uuid.uuid4, functools.cache(query).__wrapped__]
    tasks = [Task("a", function) for function in functions]
    for scope in {"clean": clean, "local": local, "pipeline": steps, "os": os}, {}:
        for task in tasks:
            names = Declared([], {}).missing(Names({"a": task}, ["a"]).calls["a"].steps)
            exec(Declared([], scope).line_with(names).replace("\n  ", "\n"), variables := dict(scope))
            assert names and missing(task, *variables["reuse"]) == []
    declared = Declared([query, steps.make], {"query": query, "pipeline": steps})
    assert declared.line_with([("steps", "load")]) == "reuse=[query, pipeline.make, pipeline.load]"


def test_sample_of_a_run_without_reuse_is_not_combined_with_the_first():
    nodes = [Task("sample", draw), *(Task(key, str, TaskRef("sample")) for key in "ab"), Task("c", str, TaskRef("b"))]
    outputs = ["a", "c", "sample"]
    attempt(nodes, outputs=outputs)
    attempt(nodes, outputs=outputs, limit=2)
    assert len(set(attempt(nodes, [draw], outputs).values)) == 1


def test_method_of_a_shared_object_may_keep_what_it_reads(monkeypatch):
    steps = define(monkeypatch, "class Lazy:\n def get(self):\n  self.rate = open('rate').read()\ndef step(): Lazy().get()")
    calls = Names({"a": Task("a", steps.Lazy().get), "b": Task("b", steps.step)}, "ab").calls
    assert [Reach(*calls[key].reach).keepers for key in "ab"] == [{"get"}, set()]


def test_second_plan_of_a_run_repeats_no_undeclared_task():
    nodes = [Task("a", clean)]
    with running("progress") as run:
        run.compute(nodes, ["a"])
        run.job._planner.undo([call.name for call in Names({"a": nodes[0]}, ["a"]).calls.values()])
        run.compute(nodes, ["a"])
    assert run.computed == ["a"]


def test_block_covers_only_its_own_thread():
    seen = []
    with resuming.using(job := object()):
        thread = threading.Thread(target=contextvars.copy_context().run, args=[lambda: seen.append(resuming.current())])
        thread.start()
        thread.join()
        with resuming.using(inner := object()):
            seen.append(resuming.current())
        seen.append(resuming.current())
    assert seen == [None, inner, job]


def test_block_covers_only_its_own_task():
    async def current():
        return resuming.current()

    async def main():
        with resuming.using(job):
            return await current(), await asyncio.create_task(current())

    job = object()
    assert asyncio.run(main()) == (job, None)
    with resuming.using(job):
        assert asyncio.run(current()) is job
