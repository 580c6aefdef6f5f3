"""Make joblib raise the error of a task that never ran, such as a rejection. Its Dask backend would wait forever."""

from __future__ import annotations

import sys
from typing import Any


def report_errors() -> None:
    """Extend joblib's Dask backend, if the program has loaded it."""
    backend: Any = getattr(sys.modules.get("joblib._dask"), "DaskDistributedBackend", object)
    name = "submit" if "submit" in vars(backend) else "apply_async"  # as earlier joblib releases call it
    original = vars(backend).get(name)
    if original is None or "retrieve_result_callback" not in vars(backend) or original.__module__ != "joblib._dask":
        return

    def submit(self: Any, func: Any, callback: Any = None) -> Any:
        def report(future: Any) -> None:
            if callback is not None and (error := future.exception()) is not None:
                callback(error)  # joblib raises a result that is an exception

        future = original(self, func, callback)
        future.add_done_callback(report)
        return future

    setattr(backend, name, submit)
