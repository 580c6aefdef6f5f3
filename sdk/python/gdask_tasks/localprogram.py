"""Set up this process like a worker process that a Dask nanny spawns for a local program.

The cluster managers in the gdask package request this; see gdask_plugin/parentprogram.py.
"""

from __future__ import annotations

import json
import logging
import os
import pickle
import sys
from typing import TYPE_CHECKING, Any

from gdask_compat import imports
from gdask_plugin import parentprogram
from gdask_program.logs import WorkerFormat

from . import sentenvironment

if TYPE_CHECKING:
    from .contract import Welcome


class LocalProgram:
    """The program whose cluster started the worker."""

    def __init__(self, parent: parentprogram.ParentProgram) -> None:
        self.parent = parent
        self.files = parent.files
        self.log = os.fdopen(os.dup(2), "w", encoding="utf-8")  # read by the Go worker
        self.postponed: list[tuple[str, bytes]] | None = None  # if the main module is still due, the configuration that needs it

    def apply(self, postpone_main: bool) -> None:
        """Adopt the program's output streams, main module and configuration.

        This runs the program's main module, so it must be called from the main thread. If postpone_main is set, that is
        left to import_postponed, so that worker classes can first set the variables that its imports read.
        """
        for name, number in (("stdout", 1), ("stderr", 2)):
            if name in self.files:
                os.dup2(self.files[name], number)
                os.close(self.files[name])

        self.pin_modules()
        try:
            if postpone_main and self.parent.described["main"]:
                self.postpone()
            else:
                self.import_main()
            with imports.fast():
                self.parent.take_config()  # imports Dask, unless the main module has
        except BaseException:
            os.dup2(self.log.fileno(), 2)  # lets the worker report why it failed to start
            raise

    def pin_modules(self) -> None:
        """Have the script import the program's versions of its modules, although their files may have been edited since."""
        sources = self.parent.described.pop("sources", None)
        if path := sentenvironment.loaded_file():
            with open(path, "rb") as file:
                _, sources = pickle.load(file)

        if sources and not sentenvironment.is_in_use():
            from . import programmodules

            programmodules.pin(sources)

    def postpone(self) -> None:
        described = self.parent.described
        self.postponed = [section for section in described["config"] if b"__main__" in section[1]]
        described["config"] = [section for section in described["config"] if section not in self.postponed]

        if not sentenvironment.is_in_use():
            sys.argv = described["main"].get("sys_argv", sys.argv)

    def import_postponed(self) -> None:
        """Import the main module if that is still due. Must be called from the event loop."""
        if self.postponed is None:
            return
        import asyncio

        import dask.config

        config = dask.config.merge(dask.config.config)
        loop = asyncio.get_running_loop()
        asyncio._set_running_loop(None)  # a script may run its own event loop
        asyncio.set_event_loop(asyncio.new_event_loop())
        try:
            self.import_main()
        finally:
            asyncio.set_event_loop(loop)
            asyncio._set_running_loop(loop)

        dask.config.config.update(config)  # the program may have changed what the script sets
        self.parent.described["config"] = self.postponed
        self.parent.take_config()
        self.postponed = None
        self.close_report()

    def import_main(self) -> None:
        """Import the program's main module. Tasks may rely on its side effects, such as pandas accessors."""
        main = self.parent.described["main"]
        if not main or sentenvironment.is_in_use():  # that environment may be another program's
            return
        from multiprocessing import process, spawn

        this: Any = process.current_process()
        # A program without an `if __name__ == "__main__"` guard gets the usual
        # multiprocessing error instead of starting clusters recursively.
        this._inheriting = True

        try:
            spawn.prepare(main)
        except RuntimeError as error:
            if "bootstrapping phase" in str(error) and "report" in self.files:
                self.report({"unguarded": main.get("init_main_from_path") or main.get("init_main_from_name")})
                os._exit(1)  # the program explains it, once for all workers
            raise
        finally:
            del this._inheriting

    def started(self, welcome: Welcome) -> None:
        """Route Dask's logs to the worker, and report this process to the program. Other loggers are left alone."""
        handler = logging.StreamHandler(self.log)
        handler.setFormatter(WorkerFormat())
        for name in ("distributed", "tornado", "bokeh"):
            logger = logging.getLogger(name)
            logger.handlers = [*(h for h in logger.handlers if getattr(h, "stream", None) is not sys.stderr), handler]
            logger.propagate = False
        identity = {"name": str(welcome.get("name")), "address": welcome["worker"]}
        self.report(identity | {"pid": os.getpid(), "directory": welcome["local_directory"]})

    def report(self, fields: dict[str, Any]) -> None:
        """Write the report that gdask/_clusters/pythonworker.py reads."""
        if "report" in self.files:
            os.lseek(self.files["report"], 0, os.SEEK_SET)  # has no effect on a file that workers share, which appends
            os.write(self.files["report"], json.dumps(fields).encode() + b"\n")
        if self.postponed is None:  # otherwise the main module may turn out to be unguarded
            self.close_report()

    def close_report(self) -> None:
        if "report" in self.files:
            os.close(self.files.pop("report"))


def is_in_main(name: str) -> bool:
    """Return whether a dotted name is defined in the program's main module."""
    return name.startswith(("__main__.", "__main__:"))


def find() -> LocalProgram | None:
    """Return the program that started the worker, if any."""
    parent = parentprogram.find()
    return LocalProgram(parent) if parent else None
