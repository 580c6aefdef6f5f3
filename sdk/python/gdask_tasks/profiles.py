"""Call stacks and statistical profiles of the running tasks."""

from __future__ import annotations

import math
import time
import traceback
from collections import Counter, defaultdict
from collections.abc import Callable
from typing import Any

from gdask_program import profile

from .results import task_frames

IDLE = 0.25  # seconds between samples while no task is running


class Profile(profile.Profile):
    """Stack samples of all threads that are running tasks or actor methods."""

    def __init__(self, work: Callable[[], dict[int, Any]]) -> None:
        super().__init__(lambda: None)
        self.work = work  # returns task keys by thread ID

    def record(self, interval: float) -> None:
        """Take a sample every `interval` seconds. Never returns."""
        while True:
            time.sleep(interval if self.work() else IDLE)
            self.sample()

    def sample(self) -> None:
        """Take one sample. Stack frames keep values alive, so none are retained after the call."""
        work = self.work()
        for thread, frame in profile.current_frames().items():
            if thread in work:
                self.add(profile.prefix_of(work[thread]), frame)

    def counts(self, start: float, stop: float | None) -> dict[str, Any]:
        """Handle Dask's profile_metadata operation: samples per second, in total and by task prefix."""
        seconds: defaultdict[int, Counter[str]] = defaultdict(Counter)
        for at, prefix, _ in list(self.samples):
            if start < at < (stop or math.inf):
                seconds[math.ceil(at)][prefix] += 1
        return {"counts": [(at, c.total()) for at, c in seconds.items()], "keys": [(at, dict(c)) for at, c in seconds.items()]}

    def add(self, prefix: str, frame: Any) -> None:
        super().add(prefix, frame)
        at, name, stack = self.samples.pop()
        self.samples.append((at, name, task_frames(stack, lambda call: call[0].co_filename)))


def call_stacks(work: dict[int, Any], request: dict[str, Any]) -> dict[Any, list[str]]:
    """Handle Dask's call_stack operation."""
    keys = request.get("keys")
    frames = profile.current_frames()
    stacks = {}
    for thread, key in work.items():
        if thread in frames and (keys is None or key in keys):
            stack = task_frames(traceback.extract_stack(frames[thread]), lambda call: call.filename)
            stacks[key] = traceback.format_list(stack)
    return stacks
