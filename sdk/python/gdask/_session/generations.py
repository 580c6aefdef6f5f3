"""Keep the lives of a key apart.

The scheduler's reports name only a key. If the program releases or cancels a key and submits it again,
reports about its earlier life may still be on their way. So the client numbers its submissions, each future
remembers the number that created it, and the scheduler repeats a number before anything that it reports
afterwards. A report applies only to a future whose number has come back.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Protocol

from gdask._session.outbox import Message

OPERATION = "gdask-generation"


class Life(Protocol):
    """The state that the futures of a key share."""

    @property
    def status(self) -> str:
        """One of "pending", "finished", "lost", "error" and "cancelled"."""


def generation_of(life: Life | None) -> int:
    """Return the generation that created a life. Lives that Dask creates have none, so all reports apply to them."""
    return getattr(life, "generation", 0)


@dataclass
class Generations:
    """Positions in a client's stream of messages."""

    are_repeated: bool = False  # by the latest scheduler; otherwise every report is taken to be current
    latest: int = 0
    acknowledged: int = 0  # the latest that the scheduler has repeated; it moves back when a connection is lost
    confirmed: int = 0  # the latest whose messages were all covered by the last confirmation
    last_cancel: int = 0  # sent after the latest cancellation
    last_deletion: int = 0  # the first to follow the latest deletion of a variable or release of a queue
    last_resend: int = 0  # the first to follow the messages that were resent after the latest reconnect

    def next(self) -> int:
        """Start a generation. The caller must keep other threads from starting one until its message is queued."""
        self.latest += 1
        return self.latest

    def acknowledge(self, generation: int) -> None:
        """Record that the scheduler's further reports follow a generation."""
        self.acknowledged = max(self.acknowledged, generation)

    def is_acknowledged(self, generation: int) -> bool:
        """Return whether the scheduler's next report follows a generation."""
        return generation <= self.acknowledged or not self.are_repeated

    def may_be_cancelled(self, life: Life) -> bool:
        """Return whether a pending cancellation may reach a life. Only the scheduler knows the dependents of a task."""
        return not self.is_acknowledged(self.last_cancel) and generation_of(life) <= self.last_cancel

    def before(self, messages: Iterable[Message]) -> int:
        """Return the latest generation that precedes all the given messages."""
        for message in messages:
            if generation := message.get("generation" if message["op"] == OPERATION else "gdask_generation"):
                return int(generation) - 1
        return self.latest
