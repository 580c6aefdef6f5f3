"""Tell clients which code their tasks ran with, and why a module or file is missing."""

from __future__ import annotations

import functools
import os
import pickle
import re
import socket
import sys
import threading
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from gdask_compat import importedcode
from gdask_program.failures import sendable
from gdask_worker import unpickling

from . import sentenvironment, sentfiles

if TYPE_CHECKING:
    from .processapi import ProcessAPI

NOT_SENT = (
    "The program's environment does not have it; `python -m gdask.environment` lists what is sent. If it is part of the project, "
    'add it to `include` under [tool.gdask] in pyproject.toml. If it is an installed package, use send="environment". '
    "After a change in a running program, call client.resend()."
)
FILE_NOT_SENT = (
    "If this file is part of the project, add it to `include` under [tool.gdask] in pyproject.toml; "
    "`python -m gdask.environment --left-out` lists what is not sent."
)
NO_CHDIR = " Tasks run in the worker's directory; to open sent files by relative path, also set `chdir = true` there."

WRITTEN_TO_COPY = (
    "A task has written {path} on {host}. That is in the worker's own copy of the sent files, which gdask will keep. "
    "This program and other workers do not see the file; return its content, or write to shared storage by absolute path."
)
WRITTEN_TO_CACHE = (
    "A task has written {path} on {host}. That is in gdask's cache of the sent files, where later tasks may see it until it is "
    "deleted without notice. Return the file's content, or write to shared storage by absolute path."
)

MAX_NAMED = 10  # modules in one warning

# Seconds that a result may wait for the search for written files. Tasks rarely write to the cache.
COPY_PATIENCE = 0.05
CACHE_PATIENCE = 0.005


class Reporter:
    """Sends the worker a report whenever this process has imported more."""

    def __init__(self, process: ProcessAPI) -> None:
        self._process = process
        self._tracker = importedcode.tracker()
        self._sending = threading.Lock()
        self._state: Any = None
        self._sent: Any = None
        self._warnings: list[str] = []  # about the sent environment; reports repeat them for clients that connect later

        trees = (sentenvironment.copy, COPY_PATIENCE, WRITTEN_TO_COPY), (sentenvironment.root, CACHE_PATIENCE, WRITTEN_TO_CACHE)
        self._watches = [sentfiles.Watch(tree, wait, functools.partial(self._warn_written, text)) for tree, wait, text in trees if tree]

    def task_finished(self) -> None:
        """Call this before sending a task's result, which must not overtake a report from any thread."""
        for watch in self._watches:
            watch.task_finished()
        if self._tracker.state() != self._state and not self._process.is_forked():
            self._report()

    def environment_changed(self) -> None:
        """Watch the new environment's files, and name it in a report after the next task."""
        self._watches[-1].trees.add(sentenvironment.root)
        self._state = None

    def _report(self) -> None:
        with self._sending, suppress(RuntimeError, OSError):  # the worker has exited
            self._tracker.scan()
            state = self._tracker.state()
            if foreign := sentenvironment.foreign_modules(self._process.welcome["local_directory"]):
                self._warn_foreign(foreign)

            report: dict[str, Any] = self._tracker.report() | {"checks_tasks": True}
            if self._warnings:
                report["warnings"] = list(self._warnings)
            if report != self._sent:
                self._process.request("imports", report)
            self._sent = report
            self._state = state

    def _warn_foreign(self, files: dict[str, str]) -> None:
        modules = ", ".join(f"{name} from {file}" for name, file in sorted(files.items())[:MAX_NAMED])
        self._warn(
            f"Results may differ from this program's: instead of the sent code, a worker on {socket.gethostname()} has loaded {modules}. "
            "Remove that copy from the worker, or whatever adds it to sys.path, sys.meta_path or sys.modules."
        )

    def _warn_written(self, text: str, path: str) -> None:
        self._warn(text.format(path=path, host=socket.gethostname()))
        self._report()

    def _warn(self, text: str) -> None:
        """Warn the environment's clients now. The event has the format of distributed.warn."""
        text = sendable(text)
        self._warnings.append(text)
        event = {"message": pickle.dumps(text), "gdask_environment": os.environ.get("GDASK_PYTHON_WORKER_ENVIRONMENT", "")}
        with suppress(RuntimeError, OSError):  # the scheduler is unreachable, and gets the report later
            self._process.request("log-event", {"topic": "warn", "msg": event})


def explain(error: BaseException, worker: str) -> None:
    """Add the worker, its interpreter and the fix to a ModuleNotFoundError, and the fix to a FileNotFoundError."""
    is_sent = sentenvironment.is_in_use()
    unpickling.explain_missing_module(error, worker, NOT_SENT if is_sent else unpickling.SEND_CODE)
    if isinstance(error, FileNotFoundError) and sentenvironment.root and not sentenvironment.loaded_file():
        _explain_missing_file(error)


def _explain_missing_file(error: FileNotFoundError) -> None:
    """Add a note if the path is relative or among the sent files, unless the worker of a nested task has."""
    text = str(error.filename or error)  # NumPy and PyArrow have the path only in the message
    is_relative = not re.search(r"""(^|[\s'"])/|://""", text)
    is_in_tree = any(tree and tree in text for tree in (sentenvironment.root, sentenvironment.copy))
    notes = list(getattr(error, "__notes__", ()))
    if not (is_relative or is_in_tree) or any(FILE_NOT_SENT in str(note) for note in notes):
        return

    note = FILE_NOT_SENT + (NO_CHDIR if is_relative and not sentenvironment.copy else "")
    vars(error)["__notes__"] = [*notes, note]  # add_note needs Python 3.11
    if sys.version_info < (3, 11) and error.args and isinstance(error.args[-1], str):  # which is also the first to print notes
        error.args = (*error.args[:-1], f"{error.args[-1]}. {note}")
