"""Tests of which results may be replaced by a copy in shared memory."""

import weakref

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest
from dask.sizeof import sizeof

from gdask_program import ledger, sharedmemory
from gdask_tasks import serializing
from gdask_tasks.movable import is_movable


class Frame(pd.DataFrame):
    pass


def frame():
    return pd.DataFrame({"n": np.arange(4), "x": np.ones(4)})


PLAIN = {
    "array": lambda: np.zeros(4),
    "only view": lambda: np.arange(4).reshape(2, 2).T,
    "Series": lambda: pd.Series(np.zeros(4), name=("a", 1)),
    "DataFrame": frame,
    "strings": lambda: frame().assign(s=list("abcd"), o=pd.Series(["a", None, "c", "d"], dtype=object)),
    "extension types": lambda: frame().astype({"n": "Int64", "x": "category"}),
    "times": lambda: pd.DataFrame({"t": pd.date_range("2020", periods=4, tz="UTC")}, index=pd.date_range("2020", periods=4)),
    "MultiIndex": lambda: frame().assign(y=1.0).groupby(["n", "x"]).sum(),
    "concatenated": lambda: pd.concat([frame(), frame()]),
    "filtered": lambda: frame()[lambda f: f.n > 1],
    "from Arrow": lambda: pa.table({"n": np.arange(4), "x": np.ones(4)}).to_pandas(),
}


@pytest.mark.parametrize("kind", PLAIN)
def test_plain_value_moves(kind):
    value = PLAIN[kind]()
    sizeof(value)  # as the worker does, which fills pandas' caches
    assert is_movable(value)


WITH_STATE = {
    "dtype metadata": lambda: np.zeros(4, np.dtype("f8", metadata={"unit": "m"})),
    "field metadata": lambda: np.zeros(4, [("x", np.dtype("f8", metadata={"unit": "m"}))]),
    "foreign memory": lambda: np.frombuffer(bytearray(32)),
    "strided": lambda: np.zeros(8)[::2],
    "masked": lambda: np.ma.zeros(4),
    "subclass": lambda: Frame(frame()),
    "objects": lambda: frame().assign(o=[[], [], [], []]),
    "object labels": lambda: frame().set_axis([object(), object()], axis=1),
    "object categories": lambda: frame().assign(c=pd.Categorical([object()] * 4)),
    "object name": lambda: pd.Series(np.zeros(4), name=object()),
}


@pytest.mark.parametrize("kind", WITH_STATE)
def test_value_with_other_state_stays(kind):
    value = WITH_STATE[kind]()
    assert not is_movable(value)


# Each changes a plain value, or returns something that refers to a part of it.
TIES = {
    "read-only": ("array", lambda a: a.setflags(write=False)),
    "finalizer": ("array", lambda a: weakref.finalize(a, int)),
    "base": ("only view", lambda a: a.base),
    "sibling view": ("only view", lambda a: a[0]),
    "attribute": ("DataFrame", lambda f: setattr(f, "scale", 1000)),
    "index attribute": ("DataFrame", lambda f: setattr(f.index, "unit", "m")),
    "attrs": ("DataFrame", lambda f: f.attrs.update(model=[])),
    "weak reference": ("DataFrame", weakref.ref),
    "index": ("DataFrame", lambda f: f.index),
    "column": ("DataFrame", lambda f: f["x"].to_numpy()),
    "values": ("Series", lambda s: s.to_numpy()),
    "extension array": ("extension types", lambda f: f["n"].array),
    "codes": ("extension types", lambda f: f["x"].array.codes),
}


@pytest.mark.parametrize("tie", TIES)
def test_tied_value_stays(tie):
    kind, make_tie = TIES[tie]
    value = PLAIN[kind]()
    _kept = make_tie(value)
    assert not is_movable(value)


class Meters(pa.ExtensionType):
    def __init__(self):
        super().__init__(pa.float64(), "test.meters")

    def __arrow_ext_serialize__(self):
        return b""

    @classmethod
    def __arrow_ext_deserialize__(cls, storage_type, serialized):
        return cls()


@pytest.mark.skipif(not sharedmemory.AVAILABLE, reason="only Linux shares memory")
def test_arrow_table_keeps_unregistered_type():
    ledger.start()
    table = pa.table({"x": Meters().wrap_array(pa.array(np.zeros(100_000)))})
    kept, _ = serializing.move(table, *serializing.frames_of(table, False, None, None))
    assert kept.schema == table.schema
