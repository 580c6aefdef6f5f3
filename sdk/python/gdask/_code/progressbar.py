"""Show the progress of slow work on stderr."""

from __future__ import annotations

import sys
import time
from contextlib import suppress

from dask.utils import format_bytes

DELAY = 1.5  # seconds before anything is shown
REDRAW_INTERVAL = 0.1  # seconds
LINE_INTERVAL = 10  # seconds between the lines that a log gets instead of a bar
_WIDTH = 24


def write(text: str) -> None:
    """Write to stderr, if there is one."""
    with suppress(AttributeError, OSError, ValueError):
        sys.stderr.write(text)
        sys.stderr.flush()


def _can_redraw() -> bool:
    with suppress(AttributeError, ValueError):
        return sys.stderr.isatty() or type(sys.stderr).__module__.startswith("ipykernel")
    return False


class ProgressBar:
    """A context manager that shows how many bytes are done, and erases its bar at the end."""

    def __init__(self, action: str) -> None:
        self._action = action
        self._redraws = _can_redraw()
        self._due = time.monotonic() + DELAY
        self._drawn = 0  # characters

    def __enter__(self) -> ProgressBar:
        return self

    def __exit__(self, *exception: object) -> None:
        if self._drawn:
            write("\r" + " " * self._drawn + "\r")

    def update(self, done: int, total: int) -> None:
        now = time.monotonic()
        if now < self._due:
            return
        self._due = now + (REDRAW_INTERVAL if self._redraws else LINE_INTERVAL)

        amount = f"{format_bytes(done)} of {format_bytes(total)}"
        if not self._redraws:
            write(f"gdask: {self._action}: {amount}\n")
            return

        filled = "#" * (_WIDTH * done // max(total, 1))
        line = f"gdask: {self._action} [{filled:{_WIDTH}}] {amount}".ljust(self._drawn)
        self._drawn = len(line)
        write("\r" + line)
