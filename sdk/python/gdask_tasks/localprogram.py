"""Makes this process like one that Dask's nannies start for a program on this machine.

The cluster managers of the Python package ask for that; gdask/pythonworker.py writes what is read here.
"""

from __future__ import annotations

import base64
import json
import logging
import os
import pickle
import sys
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from gdask_program.logs import WorkerFormat

VARIABLE = "GDASK_PYTHON_WORKER_PROGRAM"


class LocalProgram:
    """The program whose cluster has started the worker."""

    def __init__(self, description: str) -> None:
        self.described = json.loads(description)
        self.files = {name: file[0] for name, file in self.described["files"].items() if is_inherited(*file)}
        self.log = os.fdopen(os.dup(2), "w", encoding="utf-8")  # which the worker reads

    def imitate(self) -> None:
        """Take the output, the modules and the configuration of the program. Its main module runs, so this is for the main thread."""
        for name, number in (("stdout", 1), ("stderr", 2)):
            if name in self.files:
                os.dup2(self.files[name], number)
                os.close(self.files[name])
        try:
            self.take_path()
            self.import_main()
            self.take_config()
        except BaseException:
            os.dup2(self.log.fileno(), 2)  # so that the worker can say why it has not started
            raise

    def take_path(self) -> None:
        """Search modules where the program does. Processes that tasks start get the program's own PYTHONPATH."""
        path = self.described["path"]
        sys.path[:] = [*(directory for directory in sys.path if directory not in path), *path]
        for_worker, of_program = self.described["pythonpath"]
        if os.environ.get("PYTHONPATH") == for_worker:  # else a nanny plugin has set it
            del os.environ["PYTHONPATH"]
            os.environ.update({} if of_program is None else {"PYTHONPATH": of_program})

    def import_main(self) -> None:
        """Run the top of the program's main module: tasks may rely on what it imports and sets, such as accessors of pandas."""
        if not self.described["main"]:
            return
        from multiprocessing import process, spawn

        this: Any = process.current_process()
        this._inheriting = True  # a program without `if __name__ == "__main__"` gets Python's error, and starts no clusters without end
        try:
            spawn.prepare(self.described["main"])
        finally:
            del this._inheriting

    def take_config(self) -> None:
        """Set what dask.config has in the program."""
        import dask.config

        for pickled in self.described["config"]:
            dask.config.update(dask.config.config, pickle.loads(base64.b64decode(pickled)))

    def started(self, welcome: Mapping[str, Any]) -> None:
        """Send Dask's log to the worker, and tell the program where its tasks run now. Other loggers are the program's own affair."""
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
    """Whether a file descriptor is still the one that the program has handed on. A script that starts Python may have closed it."""
    with suppress(OSError):
        found = os.fstat(number)
        return (found.st_dev, found.st_ino) == (device, inode)
    return False


def find() -> LocalProgram | None:
    """Return the program, if the worker has one."""
    description = os.environ.pop(VARIABLE, "")
    return LocalProgram(description) if description else None
