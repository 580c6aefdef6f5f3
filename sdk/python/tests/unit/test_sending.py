"""Tests of the send option, the salt of keys, and the warnings about changed modules."""

import importlib
import operator
import sys
import warnings

import dask
import dask.bag
import distributed
import pytest
from dask.base import tokenize

import gdask
import gdask_compat
from gdask import functions, keysalt, sending, sentmodules


def test_option(monkeypatch):
    assert sending.resolve(None) == ""
    with dask.config.set({"gdask.client.send": "code"}):
        assert [sending.resolve(send) for send in (None, "environment", False)] == ["code", "environment", ""]
        with monkeypatch.context() as patch:
            patch.setenv(sending.INHERITED, "a")
            assert sending.resolve(None) == ""
            with pytest.raises(ValueError, match="a task cannot use"):
                sending.resolve("code")

    with pytest.raises(ValueError, match="send must be .* got True"):
        gdask.Client(send=True)
    with dask.config.set({"gdask.client.send": "all"}), pytest.raises(ValueError, match="gdask.client.send must be .* got 'all'"):
        gdask.Client()

    monkeypatch.setattr(gdask_compat, "problem", lambda part: "it changed" * (part == "short calls"))
    with pytest.raises(ImportError, match="it changed"):
        sending.resolve("code")


def test_dask_cluster_cannot_receive_code():
    with distributed.LocalCluster(n_workers=0, processes=False, dashboard_address=None) as cluster:
        with pytest.raises(RuntimeError, match="Dask's scheduler"):
            gdask.Client(cluster.scheduler_address, send="code")
        with gdask.Client(cluster, send="code") as client:  # its workers are threads of this process
            assert client._environment == ""


def double(x):
    return 2 * x


def keys():
    call = functions.pickled(double).key((1,), {})
    assert call == f"double-{tokenize(double, {}, 1)}"
    return {call, dask.delayed(operator.neg, pure=True)(1).key, dask.bag.range(4, npartitions=2).name}


def test_salt():
    plain = keys()
    try:
        keysalt.add("first", "a")
        first = keys()
        assert dask.bag.range(5, npartitions=2).compute(scheduler="sync") == [0, 1, 2, 3, 4]

        keysalt.add("second", "b")
        assert len(plain | first | keys()) == 9
        with keysalt.using(""):
            assert keys() == plain

        keysalt.remove("second")
        assert keys() == first
    finally:
        keysalt.remove("first")
        keysalt.remove("second")
    assert keys() == plain


SOURCE = "RATE = 2\nSEEN = []\nSEEN.append(1)\nclass A:\n    def f(self):\n        return 1\n"


@pytest.fixture
def file(tmp_path, monkeypatch):
    file = tmp_path / "sent_module.py"
    file.write_text(SOURCE)
    monkeypatch.syspath_prepend(tmp_path)
    importlib.import_module("sent_module")
    yield file
    del sys.modules["sent_module"]


@pytest.mark.parametrize(("old", "new", "count"), [("2", "30", 1), ("return 1", "return 2", 1), ("= 2", "= 2  # why", 0)])
def test_outdated_module_warns(file, old, new, count):
    file.write_text(SOURCE.replace(old, new))
    watcher = sentmodules.Watcher([str(file)])
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        watcher.start()
        watcher.stop()
    assert ["sent_module changed after" in str(warning.message) for warning in caught] == [True] * count


def test_reload_warns_once(file):
    watcher = sentmodules.Watcher([str(file)])
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        watcher.start()
        importlib.reload(sys.modules["sent_module"])
        assert not caught

        for source in "RATE = 30", "RATE = 400":
            file.write_text(source)
            importlib.reload(sys.modules["sent_module"])
        watcher.stop()
    assert len(caught) == 1 and "create a new client" in str(caught[0].message)
