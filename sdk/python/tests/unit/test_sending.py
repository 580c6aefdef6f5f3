"""Tests of the send option, the salt of keys, and the warnings about changed modules."""

import operator

import dask
import dask.bag
import distributed
import pytest
from dask.base import tokenize

import gdask
import gdask_compat
from gdask._adapter import keysalt
from gdask._code import sendmode
from gdask._fast import functions


def test_option(monkeypatch):
    assert sendmode.resolve(None) == ""
    with dask.config.set({"gdask.client.send": "code"}):
        assert [sendmode.resolve(send) for send in (None, "environment", False)] == ["code", "environment", ""]
        with monkeypatch.context() as patch:
            patch.setenv(sendmode.INHERITED, "a")
            assert sendmode.resolve(None) == ""
            with pytest.raises(ValueError, match="a task cannot use"):
                sendmode.resolve("code")

    with pytest.raises(ValueError, match="send must be .* got True"):
        gdask.Client(send=True)
    with dask.config.set({"gdask.client.send": "all"}), pytest.raises(ValueError, match="gdask.client.send must be .* got 'all'"):
        gdask.Client()

    monkeypatch.setattr(gdask_compat, "problem", lambda part: "it changed" * (part == "client"))
    with pytest.raises(ImportError, match="it changed"), pytest.warns(UserWarning, match="it changed"):
        gdask.Client(send="code")


def test_dask_cluster_cannot_receive_code():
    with distributed.LocalCluster(n_workers=0, processes=False, protocol="tcp", dashboard_address=None) as cluster:
        with pytest.raises(RuntimeError, match="Dask's scheduler"):
            gdask.Client(cluster.scheduler_address, send="code")
        with gdask.Client(cluster, send="code") as client:  # its workers are threads of this process
            assert client._gdask.code.environment == ""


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
