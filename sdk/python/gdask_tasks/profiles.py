"""Where the tasks of all threads are, at the moment and over time."""

from __future__ import annotations

import math
import sys
import time
import traceback
from collections import Counter, defaultdict
from collections.abc import Callable
from typing import Any

from gdask_program import profile

from .results import of_task

IDLE = 0.25  # seconds between two looks while no task runs


class Profile(profile.Profile):
    """Samples of what all threads do while they run tasks or methods of actors."""

    def __init__(self, work: Callable[[], dict[int, Any]]) -> None:
        super().__init__(lambda: None)
        self.work = work  # returns keys by thread

    def record(self, interval: float) -> None:
        """Take samples for ever."""
        while True:
            time.sleep(interval if self.work() else IDLE)
            self.sample()

    def sample(self) -> None:
        """Look at the threads once. Their frames, which refer to values, are gone after the call."""
        work = self.work()
        for thread, frame in sys._current_frames().items():
            if thread in work:
                self.add(profile.prefix_of(work[thread]), frame)

    def counts(self, start: float, stop: float | None) -> dict[str, Any]:
        """Answer the operation profile_metadata of Dask: how many samples each second has, in all and by kind of task."""
        seconds: defaultdict[int, Counter[str]] = defaultdict(Counter)
        for at, prefix, _ in list(self.samples):
            if start < at < (stop or math.inf):
                seconds[math.ceil(at)][prefix] += 1
        return {"counts": [(at, c.total()) for at, c in seconds.items()], "keys": [(at, dict(c)) for at, c in seconds.items()]}

    def add(self, prefix: str, frame: Any) -> None:
        super().add(prefix, frame)
        at, name, stack = self.samples.pop()
        self.samples.append((at, name, of_task(stack, lambda call: call[0].co_filename)))


def call_stacks(work: dict[int, Any], request: dict[str, Any]) -> dict[Any, list[str]]:
    """Answer the operation call_stack of Dask."""
    keys = request.get("keys")
    frames = sys._current_frames()
    stacks = {}
    for thread, key in work.items():
        if thread in frames and (keys is None or key in keys):
            stack = of_task(traceback.extract_stack(frames[thread]), lambda call: call.filename)
            stacks[key] = traceback.format_list(stack)
    return stacks
