"""What nanny plugins have changed for the processes of their worker, beside environment variables."""

from __future__ import annotations

import os
import pickle
import sys
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

DIRECTORY = "GDASK_NANNY_DIRECTORY"  # the variable that names the private directory of a worker's nanny
CHANGED_WORKER = "GDASK_NANNY_CHANGES"  # the variable that names changes which only Dask's own workers can follow
UPLOADS = "dask-scratch-space"  # the directory in it where nanny plugins and workers have their files


@dataclass
class Changes:
    """They are in a file in the nanny's directory."""

    path: list[str] = field(default_factory=list)  # in front of sys.path
    config: dict[str, Any] = field(default_factory=dict)  # keys of Dask
    arguments: dict[str, Any] = field(default_factory=dict)  # of the worker
    worker: type | None = None  # its class

    def write(self, directory: str, dumps: Callable[[Any], bytes]) -> None:
        path = file_in(directory)
        with open(path + ".new", "wb") as f:
            pickle.dump((self.path, dumps((self.config, self.arguments, self.worker))), f)
        os.replace(path + ".new", path)


def file_in(directory: str) -> str:
    return os.path.join(directory, "changes")


def apply() -> Changes:
    """Change this process of the worker. What only its Worker needs is in the answer."""
    if not (directory := os.environ.pop(DIRECTORY, "")):
        return Changes()
    sys.path.insert(0, os.path.join(directory, UPLOADS))
    try:
        with open(file_in(directory), "rb") as f:
            path, others = pickle.load(f)
    except FileNotFoundError:
        return Changes()
    sys.path[:0] = path  # first, since the others may need modules from there
    changes = Changes(path, *pickle.loads(others))
    if changes.config:
        import dask

        dask.config.update(dask.config.config, changes.config)
    return changes
