"""Describe this program to the processes that run its tasks. See gdask_tasks/localprogram.py."""

from __future__ import annotations

import base64
import fcntl
import json
import os
import pickle
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from multiprocessing import spawn
from typing import Any

_FIRST_FILE = 100  # intermediate processes use low descriptor numbers for the files they pass on


@contextmanager
def handed_on(files: Mapping[str, int]) -> Iterator[dict[str, int]]:
    """Duplicate file descriptors so they can be inherited through intermediate processes, skipping closed ones."""
    copies = {}
    try:
        for name, number in files.items():
            with suppress(OSError):
                copies[name] = fcntl.fcntl(number, fcntl.F_DUPFD_CLOEXEC, _FIRST_FILE)
        yield copies
    finally:
        for copy in copies.values():
            os.close(copy)


def variables(files: Mapping[str, int], config: Mapping[str, Any], pythonpath: str | None, with_main: bool) -> dict[str, str]:
    """Return environment variables that describe the program. `pythonpath` is the PYTHONPATH for tasks."""
    path = [directory or os.getcwd() for directory in sys.path if isinstance(directory, str)]
    for_worker = os.pathsep.join(path)  # for the process that runs nanny plugins
    described = {
        "files": {name: [number, os.fstat(number).st_dev, os.fstat(number).st_ino] for name, number in files.items()},
        "path": path, "pythonpath": [for_worker, pythonpath], "main": _main() if with_main else None, "config": list(_pickled(config)),
    }
    return {"GDASK_PYTHON_WORKER_PROGRAM": json.dumps(described), "PYTHONPATH": for_worker}


def _main() -> dict[str, Any]:
    """Return the data that multiprocessing needs to import the main module in another process.

    Raises RuntimeError if called during such an import.
    """
    data = spawn.get_preparation_data("Dask Worker process (from Nanny)")
    if not os.path.exists(data.get("init_main_from_path", "")):  # for example, <stdin>
        data.pop("init_main_from_path", None)
    return {name: data[name] for name in ("name", "sys_argv", "init_main_from_name", "init_main_from_path") if name in data}


def _pickled(config: Mapping[str, Any]) -> Iterator[str]:
    """Pickle each section of the configuration, skipping those that cannot be pickled."""
    for name, section in config.items():
        with suppress(pickle.PicklingError, TypeError, AttributeError):
            yield base64.b64encode(pickle.dumps({name: section})).decode()
