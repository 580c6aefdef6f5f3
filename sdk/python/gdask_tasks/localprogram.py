"""Set up this process like a worker process that a Dask nanny spawns for a local program.

The cluster managers in the gdask package request this. gdask/pythonworker.py writes the description
that this module reads.
"""

from __future__ import annotations

import base64
import json
import logging
import os
import pickle
import sys
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from gdask_program.logs import WorkerFormat

if TYPE_CHECKING:
    from .contract import Welcome

VARIABLE = "GDASK_PYTHON_WORKER_PROGRAM"


class LocalProgram:
    """The program whose cluster started the worker."""

    def __init__(self, description: str) -> None:
        self.described = json.loads(description)
        self.files = {name: file[0] for name, file in self.described["files"].items() if is_inherited(*file)}
        self.log = os.fdopen(os.dup(2), "w", encoding="utf-8")  # read by the Go worker

    def imitate(self) -> None:
        """Adopt the program's output streams, module path and configuration.

        This runs the program's main module, so it must be called from the main thread.
        """
        for name, number in (("stdout", 1), ("stderr", 2)):
            if name in self.files:
                os.dup2(self.files[name], number)
                os.close(self.files[name])
        try:
            self.take_path()
            self.import_main()
            self.take_config()
        except BaseException:
            os.dup2(self.log.fileno(), 2)  # lets the worker report why it failed to start
            raise

    def take_path(self) -> None:
        """Use the program's `sys.path`, and restore its PYTHONPATH for subprocesses of tasks."""
        path = self.described["path"]
        sys.path[:] = [*(directory for directory in sys.path if directory not in path), *path]
        for_worker, of_program = self.described["pythonpath"]
        if os.environ.get("PYTHONPATH") == for_worker:  # otherwise a nanny plugin changed it
            del os.environ["PYTHONPATH"]
            os.environ.update({} if of_program is None else {"PYTHONPATH": of_program})

    def import_main(self) -> None:
        """Import the program's main module. Tasks may rely on its side effects, such as pandas accessors."""
        if not self.described["main"]:
            return
        from multiprocessing import process, spawn

        this: Any = process.current_process()
        # A program without an `if __name__ == "__main__"` guard gets the usual
        # multiprocessing error instead of starting clusters recursively.
        this._inheriting = True
        try:
            spawn.prepare(self.described["main"])
        finally:
            del this._inheriting

    def take_config(self) -> None:
        """Apply the program's `dask.config`."""
        import dask.config

        for pickled in self.described["config"]:
            dask.config.update(dask.config.config, pickle.loads(base64.b64decode(pickled)))

    def started(self, welcome: Welcome) -> None:
        """Route Dask's logs to the worker, and report this process to the program. Other loggers are left alone."""
        handler = logging.StreamHandler(self.log)
        handler.setFormatter(WorkerFormat())
        for name in ("distributed", "tornado", "bokeh"):
            logger = logging.getLogger(name)
            logger.handlers = [*(h for h in logger.handlers if getattr(h, "stream", None) is not sys.stderr), handler]
            logger.propagate = False
        if "report" in self.files:
            report = {"pid": os.getpid(), "address": welcome["worker"], "directory": welcome["local_directory"]}
            os.pwrite(self.files["report"], json.dumps(report).encode() + b"\n", 0)
            os.close(self.files["report"])


def is_inherited(number: int, device: int, inode: int) -> bool:
    """Return whether a descriptor still refers to the file that the program passed.

    A wrapper script that starts Python may have closed it.
    """
    with suppress(OSError):
        found = os.fstat(number)
        return (found.st_dev, found.st_ino) == (device, inode)
    return False


def find() -> LocalProgram | None:
    """Return the program that started the worker, if any."""
    description = os.environ.pop(VARIABLE, "")
    return LocalProgram(description) if description else None
