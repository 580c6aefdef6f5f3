"""Tests that incompatible versions are reported before they cause failures."""

from __future__ import annotations

import copy
import sys
from types import SimpleNamespace

import distributed.versions
import pytest
from distributed.versions import VersionMismatchWarning

import gdask
from conftest import WAIT
from gdask import _protocol


def test_python_version_mismatch_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    here = f"{sys.version_info.major}.{sys.version_info.minor}"
    with gdask.LocalCluster(n_workers=1, threads_per_worker=1, dashboard_address=":0") as cluster:
        cluster.wait_for_workers(1, timeout=WAIT)
        with monkeypatch.context() as m:
            m.setattr("gdask._adapter.startup.sys", SimpleNamespace(version_info=SimpleNamespace(major=3, minor=99)))
            with pytest.raises(ImportError, match=f"this program runs Python 3.99, but the workers .* run Python {here} and cannot"):
                gdask.Client(cluster.scheduler_address)
        with gdask.Client(cluster) as client:
            assert client.submit(pow, 3, 2).result() == 9


def test_dask_version_mismatch_message(monkeypatch: pytest.MonkeyPatch) -> None:
    own = distributed.versions.get_versions()
    other = copy.deepcopy(own)
    other["packages"]["distributed"] = "2031.5.0"
    with gdask.LocalCluster(n_workers=1, threads_per_worker=1, dashboard_address=":0") as cluster:
        cluster.wait_for_workers(1, timeout=WAIT)
        monkeypatch.setattr(distributed.versions, "get_versions", lambda *_, **__: other)
        sentence = f"this client has distributed 2031.5.0, but the workers have {distributed.__version__}; older .* the same version"
        with pytest.warns(VersionMismatchWarning, match=sentence), gdask.Client(cluster.scheduler_address):
            pass


@pytest.mark.parametrize(("change", "advice"), [(-1, "upgrade the package"), (1, "restart the cluster")])
def test_other_protocol_version_rejected(change: int, advice: str, monkeypatch: pytest.MonkeyPatch) -> None:
    with gdask.LocalCluster(n_workers=0, dashboard_address=None) as cluster:
        with monkeypatch.context() as m:
            m.setattr(_protocol, "VERSION", _protocol.VERSION + change)
            with pytest.raises(ImportError, match=f"package has protocol version {_protocol.VERSION}, .*; {advice}"):
                gdask.Client(cluster.scheduler_address)
        gdask.Client(cluster.scheduler_address).close()
