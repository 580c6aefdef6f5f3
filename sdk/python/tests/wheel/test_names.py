"""Tests that the package offers every public name of `dask.distributed`."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import distributed
import pytest

import gdask

REPLACED = {"Client", "LocalCluster", "SSHCluster", "Scheduler", "SubprocessCluster"}


def test_star_import_includes_distributed() -> None:
    ours: dict[str, Any] = {}
    theirs: dict[str, Any] = {}
    exec("from gdask import *", ours)
    exec("from dask.distributed import *", theirs)
    assert {name for name in getattr(distributed, "__all__", ["wait", *REPLACED]) if ours[name] is not theirs[name]} == REPLACED
    assert {"patch_dask", "as_completed"} <= set(dir(gdask)) & set(ours)
    assert "resumable" not in ours


def test_modules_not_shadowed_by_distributed() -> None:
    from gdask import diagnostics, scheduler

    assert (diagnostics.__name__, scheduler.__name__) == ("distributed.diagnostics", "gdask.scheduler")
    with pytest.raises(AttributeError, match="module 'gdask' has no attribute 'nothing'"):
        _ = gdask.nothing


def test_generated_modules_do_not_import_dask(tmp_path: Path) -> None:
    (tmp_path / "gdask" / "plugin").mkdir(parents=True)
    program = "import sys; from gdask import plugin; sys.exit('dask' in sys.modules)"
    path = os.pathsep.join([str(Path(gdask.__file__).parent.parent), str(tmp_path)])
    subprocess.run([sys.executable, "-c", program], env={**os.environ, "PYTHONPATH": path}, check=True)


def test_isinstance_accepts_dask_clients() -> None:
    class Mine(gdask.Client):
        pass

    assert issubclass(distributed.Client, gdask.Client)
    assert not issubclass(distributed.Client, Mine) and not isinstance(None, gdask.Client)


def test_dashboard_link_empty_when_disabled() -> None:
    with gdask.LocalCluster(n_workers=0, dashboard_address=None) as cluster, gdask.Client(cluster.scheduler_address) as client:
        assert client.dashboard_link == cluster.dashboard_link == ""
