"""Tells worker plugins what becomes of tasks."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from distributed.diagnostics.plugin import WorkerPlugin
from distributed.protocol import to_serialize
from distributed.worker import logger
from distributed.worker_state_machine import TaskState

from gdask_tasks.views import state_of


def wants_transitions(plugin: Any) -> bool:
    return getattr(type(plugin), "transition", WorkerPlugin.transition) is not WorkerPlugin.transition


class Transitions:
    """The worker in Go reports transitions a moment later. Plugins then look at the task, so its state is kept until it is forgotten."""

    def __init__(self) -> None:
        self.tasks: dict[Any, TaskState] = {}

    def add_result(self, run: Any, result: dict[str, Any], error: BaseException | None) -> None:
        """Remember how a run has ended. This is called in its thread."""
        task = self.tasks.setdefault(run.key, state_of(run))
        task.annotations, task.priority = dict(run.annotations), tuple(run.priority)
        task.start_time, task.stop_time, task.nbytes = run.start, result["stop"] / 1e9, result.get("nbytes")
        task.startstops.append({"action": "compute", "start": task.start_time, "stop": task.stop_time})
        if error is not None and (failure := result.get("failure")):
            task.exception, task.traceback = to_serialize(error), to_serialize(error.__traceback__)
            task.exception_text, task.traceback_text = failure["text"], failure["traceback"]

    def tell(self, plugins: Iterable[Any], changes: list[tuple[Any, Any, Any]]) -> None:
        """Call the plugins, in the event loop."""
        plugins = list(filter(wants_transitions, plugins))
        for key, start, finish in changes if plugins else ():
            self.tasks.setdefault(key, TaskState(key)).state = finish
            for plugin in plugins:
                try:
                    plugin.transition(key, start, finish)
                except Exception:
                    logger.exception("Plugin %s failed with an exception", plugin)
            if finish == "forgotten":
                del self.tasks[key]
