"""The base class of the plugins that gdask's scheduler sends to Dask's workers.

Workers need no gdask package. The scheduler sends the source of gdask_compat, of this file and of the
plugin, and they run in one namespace, without the lines that import from each other.
"""

from __future__ import annotations

import logging
from typing import Any

from distributed import WorkerPlugin

from gdask_compat import DISABLED, problem


class CheckedPlugin(WorkerPlugin):
    """A plugin that changes a worker's internals if they are as expected, and otherwise warns the clients."""

    name: str  # as registered by the scheduler
    part: str  # in gdask_compat's table

    def change(self, worker: Any) -> None:
        raise NotImplementedError

    def setup(self, worker: Any) -> None:
        self.worker, self.warning = worker, problem(self.part)
        if not self.warning:
            self.change(worker)  # which may set a warning itself
        if self.warning:
            logging.getLogger("distributed.worker").info(self.warning)
        else:
            worker.plugins.pop(self.name, None)  # a plugin takes time at each transition of a task

    def transition(self, *args: Any, **options: Any) -> None:
        """Warn with the first task. A cluster's workers usually start before its client connects."""
        if self.warning not in ("", DISABLED):
            self.worker.log_event("warn", self.warning)
            self.warning = ""
