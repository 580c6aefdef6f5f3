"""Choose the worker class for a cluster."""

from __future__ import annotations

from typing import Any

import distributed

import gdask_compat
from gdask import pythonoptions, pythonworker, workerclass


def choose(wanted: str | type | None, options: dict[str, Any], python: type = pythonworker.PythonWorker) -> type:
    """Return the worker class to use. The default is `python` if it supports the options and this Dask, or else Dask's Nanny."""
    if wanted is None:
        return distributed.Nanny if pythonoptions.only_for_dask(options) or not gdask_compat.usable("python workers") else python
    if wanted == "python":
        gdask_compat.require("python workers", 'To use Dask\'s workers, pass worker_class="dask".')
        pythonworker.check(options)
        return python
    return workerclass.find(wanted, options) if isinstance(wanted, str) else wanted
