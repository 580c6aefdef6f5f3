"""Chooses the class of a cluster's workers."""

from __future__ import annotations

from typing import Any

import distributed

from gdask import pythonoptions, pythonworker, workerclass


def choose(wanted: str | type | None, options: dict[str, Any], python: type = pythonworker.PythonWorker) -> type:
    """The class of workers with these keywords. Unless the program wants one, it is `python` if that can follow them, else Dask's."""
    if wanted is None:
        return distributed.Nanny if pythonoptions.only_for_dask(options) else python
    if wanted == "python":
        pythonworker.check(options)
        return python
    return workerclass.find(wanted, options) if isinstance(wanted, str) else wanted
