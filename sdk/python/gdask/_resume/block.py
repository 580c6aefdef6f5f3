"""The context manager gdask.resumable."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from types import ModuleType
from typing import Any

import distributed
from dask.callbacks import Callback

import gdask_compat

_NEEDS_CLIENT = "so its results are not stored; compute them with a gdask.Client"


@contextmanager
def resumable(
    directory: str | os.PathLike[str], *, reuse: Iterable[Callable[..., Any] | ModuleType] = (), ignore_code_changes: bool = False
) -> Iterator[None]:
    """Store the results of finished tasks, so that running the block again after a failure computes only the rest.

    >>> with gdask.resumable("progress", reuse=[clean]):
    ...     dd.read_parquet("raw").map_partitions(clean).to_parquet("out")

    It covers the collections that this thread or asyncio task computes with a `gdask.Client`, but not `submit`, `map` or
    `persist`. The client and the workers must all see `directory`. When the block succeeds, the stored results are deleted.

    By default, a resume reuses only steps of Dask, xarray, NumPy and pandas on local files. A task with any other
    function runs again, with everything after it. `reuse` lists the functions and modules whose finished calls need not
    run again unless their code, arguments or files have changed. With `ignore_code_changes=True`, results are also kept
    after an edit of the code, such as a fix for the task that failed.

    Raises ValueError for a URL, PermissionError if another user can write to the directory, and RuntimeError if another
    job is using it. A call that would repeat an earlier run's append raises RuntimeError too.
    """
    gdask_compat.require("resumable jobs", "Run the job without gdask.resumable.")
    from gdask._adapter import resuming
    from gdask._resume.declared import Declared
    from gdask._resume.job import Job

    path = os.fspath(directory)
    if not path or re.match(r"[\w+.-]{2,}:(//|:)", path):
        raise ValueError(f"gdask.resumable needs the path of a directory, got {path!r}; use a file system that all workers have mounted")

    caller = sys._getframe(2)  # behind contextlib's frame
    declared = Declared(reuse, {**caller.f_globals, **caller.f_locals})
    job = Job(os.path.abspath(os.path.expanduser(path)), declared, ignore_code_changes)

    def note_local_scheduler(_graph: object) -> None:
        if resuming.current() is job:
            job.warn("local", f"this computation uses one of Dask's local schedulers, {_NEEDS_CLIENT}")

    succeeded = False
    try:
        with suppress(ValueError):  # the block may create its client
            if not hasattr(distributed.default_client(), "_gdask"):
                job.warn("client", f"the default client is Dask's, {_NEEDS_CLIENT}")

        with resuming.using(job), Callback(start=note_local_scheduler):
            yield
        succeeded = True
    finally:
        job.finish(succeeded)
