"""Tests for clients and workers whose versions differ from the scheduler's or are unknown to it."""

import copy
import warnings

import distributed.versions
import pytest
from distributed import Client
from distributed.versions import VersionMismatchWarning

from conftest import START, start_worker

PRELOAD = """
import distributed.worker as w

found = w.get_versions()
found["packages"]["distributed"] = "2024.12.1"
w.get_versions = lambda *_, **__: found
"""


@pytest.fixture
def pretend(monkeypatch):
    """Make this process report a different version of a package."""

    def change(package, version):
        found = copy.deepcopy(distributed.versions.get_versions())
        found["packages"][package] = version
        monkeypatch.setattr(distributed.versions, "get_versions", lambda *_, **__: found)

    return change


def test_client_too_old_rejected(cluster, pretend):
    pretend("distributed", "2024.12.1")
    with pytest.raises(ImportError, match="2024.12.1.*2025.4.0 or newer.*pip install"):
        Client(cluster.address, timeout=START, set_as_default=False)
    cluster.scheduler.wait_for("client rejected.*2024.12.1.*2025.4.0")


@pytest.mark.parametrize("nanny", ["--no-nanny", "--nanny"])
def test_worker_too_old_rejected(cluster, tmp_path, nanny):
    preload = tmp_path / "old.py"
    preload.write_text(PRELOAD)
    worker = start_worker(cluster.address, f"old{nanny}", nanny, "--preload", preload)
    try:
        worker.wait_for("2024.12.1.*2025.4.0 or newer.*pip install")
        cluster.scheduler.wait_for(f"worker rejected.*old{nanny}.*2024.12.1")
        assert worker.popen.wait(START) != 0
    finally:
        worker.stop()


def test_client_newer_accepted_with_warning(cluster, pretend):
    pretend("distributed", "2031.5.0")
    with pytest.warns(VersionMismatchWarning, match=r"distributed +\| 2031.5.0"):
        with Client(cluster.address, timeout=START, set_as_default=False) as other:
            assert other.submit(sum, [1, 2]).result(timeout=START) == 3


def test_versions_from_graph_reader(client):
    with warnings.catch_warnings():
        warnings.simplefilter("error")
        versions = client.get_versions(check=True, packages=["pytest", "no-such-package"])
    packages = versions["scheduler"]["packages"]
    assert packages == versions["client"]["packages"]
    assert packages["pytest"] == pytest.__version__ and packages["no-such-package"] is None
