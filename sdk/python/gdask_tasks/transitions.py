"""Report task transitions to worker plugins."""

from __future__ import annotations

import threading
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from distributed.diagnostics.plugin import WorkerPlugin
from distributed.protocol.serialize import to_serialize
from distributed.worker import logger
from distributed.worker_state_machine import TaskState

from gdask_tasks.views import state_of

if TYPE_CHECKING:
    from gdask_tasks.contract import Result
    from gdask_tasks.run import Run

# Seconds that a task waits for its transition to executing. A task that started before the plugin was added never gets one.
START_TIMEOUT = 1.0

RUNNING = ("executing", "long-running")


def wants_transitions(plugin: Any) -> bool:
    return getattr(type(plugin), "transition", WorkerPlugin.transition) is not WorkerPlugin.transition


class Transitions:
    """The task states that plugins see.

    The Go worker reports transitions with a short delay. Plugins then inspect the task, so its
    state is kept until the task is forgotten. Plugins also record times and metadata when a task
    starts and finishes, so the task waits for those two calls, as in Dask.
    """

    def __init__(self, plugins: Iterable[Any]) -> None:
        self.plugins = plugins  # a live view that includes plugins added later
        self.tasks: dict[Any, TaskState] = {}
        self.unreported: dict[Any, Any] = {}  # results not yet reported to the Go worker
        self.notified = threading.Condition()

    def wait_for_start(self, run: Run) -> None:
        """Block the task's thread until plugins have seen the task start."""
        with self.notified:
            self.notified.wait_for(lambda: run.key in self.tasks and self.tasks[run.key].state in RUNNING, START_TIMEOUT)

    async def end(self, run: Run, result: Result, outcome: Any) -> dict[Any, Any]:
        """Notify plugins that a task finished or failed, and return its metadata."""
        task = self.tasks.setdefault(run.key, state_of(run))
        task.annotations = dict(run.annotations)
        task.priority = tuple(run.priority)
        task.start_time = run.start
        task.stop_time = result["stop"] / 1e9
        task.nbytes = result.get("nbytes")
        task.startstops.append({"action": "compute", "start": task.start_time, "stop": task.stop_time})
        if task.state not in RUNNING or result.get("outcome") == "reschedule":  # the Go worker decides the next state
            return {}

        if failure := result.get("failure"):
            task.exception = to_serialize(outcome)
            task.traceback = to_serialize(outcome.__traceback__)
            task.exception_text = failure["text"]
            task.traceback_text = failure["traceback"]
        else:
            task.type = type(outcome)
            self.unreported[run.key] = outcome

        self.notify([(run.key, task.state, "error" if failure else "memory")])
        self.unreported.pop(run.key, None)
        return task.metadata

    def notify(self, changes: list[tuple[Any, Any, Any]]) -> None:
        """Pass transitions to the plugins. Must be called from the event loop."""
        plugins = list(filter(wants_transitions, self.plugins))
        for key, start, finish in changes if plugins else ():
            task = self.tasks.setdefault(key, TaskState(key))
            if start in RUNNING and task.state == finish:
                continue  # already reported by end()

            with self.notified:
                task.state = finish
                call_plugins(plugins, key, start, finish)
                self.notified.notify_all()
            if finish == "forgotten":
                del self.tasks[key]


def call_plugins(plugins: list[Any], key: Any, start: str, finish: str) -> None:
    for plugin in plugins:
        try:
            plugin.transition(key, start, finish)
        except Exception:
            logger.exception("Plugin %s failed with an exception", plugin)
