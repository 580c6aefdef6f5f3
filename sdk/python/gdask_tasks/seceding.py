"""Lets the functions of Dask by which a task leaves its thread, and comes back, work in the threads of this process."""

from __future__ import annotations

import threading
from contextlib import nullcontext
from typing import Any


class ThreadState(threading.local):
    """Has the place of distributed.threadpoolexecutor.thread_state.

    The threads of Dask's own executors set their executor. Those that run tasks here have a Slots.
    """

    def __init__(self, process: Any) -> None:
        self.slots = Slots(process)

    def __getattr__(self, name: str) -> Any:
        if name == "executor" and self.slots.process.current_run() is not None:
            return self.slots
        raise AttributeError(name)


class Slots:
    """The threads of the worker in Go, as Dask's secede and rejoin use an executor."""

    def __init__(self, process: Any) -> None:
        self.process = process
        self._threads = self._rejoin_list = self
        self._rejoin_lock = nullcontext()

    def remove(self, thread: threading.Thread) -> None:
        """Leave: the worker may run another task."""
        if self.process.current_run().seceded:
            raise KeyError(thread)  # which tells Dask that it has left already
        self.process.secede()

    def _adjust_thread_count(self) -> None:
        pass  # the worker does that

    def append(self, waiting: tuple[threading.Thread, threading.Event]) -> None:
        """Come back as soon as the worker has room."""
        run = self.process.current_run()
        if run.seceded:
            self.process.request("rejoin", run=run.id)
            run.seceded = False
        waiting[1].set()

    def submit(self, function: Any) -> None:
        pass  # Dask wakes a thread by that
