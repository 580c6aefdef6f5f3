"""Choose the worker class for a cluster."""

from __future__ import annotations

from typing import Any

import distributed

from gdask import pythonoptions, pythonworker, workerclass


def choose(wanted: str | type | None, options: dict[str, Any], python: type = pythonworker.PythonWorker) -> type:
    """Return the worker class to use. The default is `python` if it supports the options, or else Dask's Nanny."""
    if wanted is None:
        return distributed.Nanny if pythonoptions.only_for_dask(options) else python
    if wanted == "python":
        pythonworker.check(options)
        return python
    return workerclass.find(wanted, options) if isinstance(wanted, str) else wanted
