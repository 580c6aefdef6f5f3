"""Make joblib raise the error of a task that never ran, such as a rejection. Its Dask backend would wait forever.

It also abandons the tasks of a failed call, which the backend only forgets.
"""

from __future__ import annotations

import sys
from typing import Any

from gdask._adapter.abandoned import of_client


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

    abort = backend.abort_everything

    def abort_everything(self: Any, *args: Any, **options: Any) -> Any:
        with self.waiting_futures.lock:
            unfinished = [future for future in self.waiting_futures.futures if not future.done()]
        if unfinished and (abandoned := of_client(self.client)):
            abandoned.after_ctrl_c(unfinished, is_whole_job=True)
        return abort(self, *args, **options)

    setattr(backend, name, submit)
    backend.abort_everything = abort_everything
