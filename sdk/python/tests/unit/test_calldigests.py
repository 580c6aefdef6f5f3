"""Tests of telling apart the calls that a user has given one key."""

import collections
import dataclasses
import datetime
import functools
import pathlib
import threading
import uuid

import dask
import numpy as np
import pandas as pd
import pytest
from dask._task_spec import Task, TaskRef, convert_legacy_graph, parse_input

import gdask
from gdask._adapter import calldigests


@dataclasses.dataclass
class Model:
    rate: object

    @functools.cached_property
    def cached(self):
        return uuid.uuid4()


class Stamped(Model):
    def __reduce__(self):
        return Model, (uuid.uuid4(),)


class Counted(Model):
    def __getstate__(self):
        return {"rate": self.rate, "time": uuid.uuid4()}


def used(model):
    model._private = model.cached
    return model


def ring(size):
    models = [Model(set()) for _ in range(size)]
    for model, following in zip(models, models[1:] + models[:1]):
        model.rate = following
    return models[0]


def scaler(factor):
    return lambda x: x * factor


def in_script(source):
    exec(source, scope := {"__name__": "__main__"})
    return scope["f"]


def digests(value):
    return calldigests.of_graph({"k": Task("k", print, value)})["k"]


SCRIPT = "RATE = {}; real = {}\ndef f(x): return x.real * RATE and f(x)"


@pytest.mark.parametrize(("a", "b"), [
    ({0, 8}, {8, 0}), ({"a": 1, "b": 2}, {"b": 2, "a": 1}), (["ab"] * 2, ["ab", "".join("ab")]), (float("nan"), float("nan")),
    (Model(1), used(Model(1))), (Stamped(1), Stamped(1)), (Counted(1), Counted(1)), (ring(3), ring(3)),
    (np.arange(6).reshape(2, 3), np.asfortranarray(np.arange(6).reshape(2, 3))), (np.array([Model(1)]), np.array([Model(1)])),
    (pd.DataFrame({"a": [1], "b": [2]}), pd.DataFrame({"a": [1]}).assign(b=2)), (scaler(1), scaler(1)),
    (print, gdask.with_options(print, timeout=1)), (threading.Lock(), threading.Lock()),
    (in_script(SCRIPT.format(1, 1)), in_script(SCRIPT.format(1, 2))),
])  # fmt: skip
def test_equal_arguments(a, b):
    assert digests(a) == digests(b)


@pytest.mark.parametrize("make", [
    int, str, bytes, Model, scaler, np.int64, np.array, np.ones, range, datetime.timedelta, lambda n: {"a": [{n}]},
    lambda n: collections.OrderedDict(a=n), lambda n: collections.Counter([n]), lambda n: functools.partial(print, end=n),
    lambda n: [min, max][n - 1], lambda n: {"a": n, "b": 3 - n}, lambda n: pathlib.Path(str(n)),
    lambda n: pd.DataFrame({"a": [str(n)]}), lambda n: pd.DataFrame({n: [1]}), lambda n: pd.Series([1], [n]), pd.Timestamp,
    lambda n: np.array([n], "M8[s]"), lambda n: Model(n).__repr__, lambda n: TaskRef(("x", n)), lambda n: in_script(SCRIPT.format(n, 1)),
    lambda n: in_script(f"def f(): return {n}"), lambda n: in_script(f"class f:\n def run(self): return {n}")(),
])  # fmt: skip
def test_different_arguments(make):
    assert digests(make(1)) == digests(make(1)) != digests(make(2))


def test_same_call_through_each_interface():
    submitted = {"k": Task("k", print, *map(parse_input, (1, [TaskRef("x"), 2])))}
    written = convert_legacy_graph({"x": 0, "k": (print, 1, ["x", 2])})
    delayed = dask.delayed(print)(1, [dask.delayed(0, name="x"), 2], dask_key_name="k")
    assert len({calldigests.of_graph(nodes)["k"] for nodes in (submitted, written, convert_legacy_graph(dict(delayed.dask)))}) == 1


def test_random_inputs_count_by_their_calls():
    def chain(start):
        value = functools.reduce(lambda value, _: dask.delayed(abs)(value), range(50), start)
        calls = calldigests.of_graph(convert_legacy_graph(dict(dask.delayed(abs)(value, dask_key_name="k").dask)))
        assert list(calls) == ["k"]
        return set(calls["k"])

    assert chain(1) & chain(1)
    assert not chain(1) & chain(2)
