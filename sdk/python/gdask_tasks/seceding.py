"""Make Dask's `secede` and `rejoin` work in the task threads of this process."""

from __future__ import annotations

import threading
from contextlib import nullcontext
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from gdask_tasks.processapi import ProcessAPI


class ThreadState(threading.local):
    """A replacement for distributed.threadpoolexecutor.thread_state.

    Threads of Dask's executors set `executor` themselves. In task threads, it is a Slots.
    """

    def __init__(self, process: ProcessAPI) -> None:
        self.slots = Slots(process)

    def __getattr__(self, name: str) -> Any:
        if name == "executor" and self.slots.process.current_run() is not None:
            return self.slots
        raise AttributeError(name)


class Slots:
    """The Go worker's threads, exposed through the executor internals that `secede` and `rejoin` use."""

    def __init__(self, process: ProcessAPI) -> None:
        self.process = process
        self._threads = self._rejoin_list = self
        self._rejoin_lock = nullcontext()

    def remove(self, thread: threading.Thread) -> None:
        """Secede, so that the worker can run another task."""
        run = self.process.current_run()
        assert run is not None  # ThreadState returns the Slots only during a run
        for hooks in reversed(run.secede_hooks):  # even if it has seceded, since a class may have run the function again
            hooks.secede()

        if run.seceded:
            raise KeyError(thread)  # signals to Dask that the task already seceded
        self.process.secede()

    def _adjust_thread_count(self) -> None:
        pass  # handled by the Go worker

    def append(self, waiting: tuple[threading.Thread, threading.Event]) -> None:
        """Rejoin as soon as the worker has a free thread."""
        run = self.process.current_run()
        assert run is not None
        if run.seceded:
            self.process.request("rejoin", run=run.id)
            run.seceded = False

        for hooks in run.secede_hooks:  # after the thread, which a task that is starting also takes first
            hooks.rejoin()
        waiting[1].set()

    def submit(self, function: Any) -> None:
        pass  # Dask calls this only to wake a thread
