"""Tell clients which code their tasks ran with, and why a module is missing."""

from __future__ import annotations

import os
import threading
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from gdask_compat import importedcode
from gdask_worker import unpickling

if TYPE_CHECKING:
    from .processapi import ProcessAPI

NOT_SENT = (
    "The program's environment does not have it; `python -m gdask.environment` lists what is sent. If it is part of the project, "
    'add it to `include` under [tool.gdask] in pyproject.toml. If it is an installed package, use send="environment".'
)


class Reporter:
    """Sends the worker a report whenever this process has imported more."""

    def __init__(self, process: ProcessAPI) -> None:
        self._process = process
        self._tracker = importedcode.tracker()
        self._sending = threading.Lock()
        self._state: Any = None
        self._sent: Any = None

    def update(self) -> None:
        """Call this before sending a task's result, which must not overtake a report from any thread."""
        if self._tracker.state() == self._state or self._process.is_forked():
            return

        with self._sending, suppress(RuntimeError, OSError):  # the worker has exited
            self._tracker.scan()
            state = self._tracker.state()
            report = self._tracker.report()
            if report != self._sent:
                self._process.request("imports", report)
            self._sent = report
            self._state = state


def explain(error: BaseException, worker: str) -> None:
    """Add the worker, its interpreter and the fix to a ModuleNotFoundError."""
    is_sent = os.environ.get("GDASK_PYTHON_WORKER_ENVIRONMENT")
    unpickling.explain_missing_module(error, worker, NOT_SENT if is_sent else unpickling.SEND_CODE)
