"""Send the arrays of a graph without copying them, while the program waits for its results.

A client keeps each graph in case a new scheduler needs it, with copies of the arrays that the program
could modify later. A thread that is blocked in `compute` cannot modify them, and afterwards the graph
is usually not needed.
"""

from __future__ import annotations

from collections.abc import Container
from typing import Any


class Loan(dict[str, Any]):
    """A message with a graph that refers to the program's own buffers."""

    def __init__(self, message: dict[str, Any]) -> None:
        super().__init__(message)
        self._needed: set[Any] = set()

    def kept_for(self, keys: set[Any]) -> Loan:
        """Return this message, which the client sends again only as long as `keys` is not empty."""
        self._needed = keys
        return self

    def end(self, futures: Container[Any], completed: bool) -> None:
        """Stop depending on the program's buffers. `futures` has the keys that the client still wants."""
        if completed and not any(key in futures for key in self["keys"]):
            self._needed.clear()
            return

        if completed and not self._needed:  # the graph has arrived, and the client has not kept it
            return

        for task in self["gdask_tasks"]:
            spec = task["run_spec"]
            spec.frames = list(map(bytes, spec.frames))
