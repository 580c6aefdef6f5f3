"""The interface through which the rest of the package uses host.Process, without importing it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Protocol

if TYPE_CHECKING:
    import asyncio

    from .contract import Welcome
    from .profiles import Profile
    from .run import Run
    from .values import Actors, Values


class ProcessAPI(Protocol):
    """The state and operations on which the worker API for tasks is built."""

    welcome: Welcome  # the worker's reply to the hello message
    status: str  # of the Go worker
    values: Values  # results and inputs; the request "hold" adds one that was spilled or never needed here
    actors: Actors
    running: dict[int, Run]  # by thread ID
    actor_calls: dict[int, str]  # names of running actor methods, by thread ID
    profile: Profile

    def current_run(self) -> Run | None:
        """Return the run that the calling thread is executing."""

    def request(self, op: str, body: Any = None, run: int | None = None) -> Any:
        """Send a request to the worker from any thread and wait for the reply. An error reply raises RuntimeError.

        The operations are listed under "Requests from the program host" in sdk/programhost/CONTRACT.md.
        Some, such as rejoin, take the ID of the run.
        """

    def is_forked(self) -> bool:
        """Return whether the caller is in a forked child, which has no connection to the worker."""

    def secede(self) -> None:
        """Notify the worker that the calling thread's run continues without occupying a worker thread."""

    def scatter(self, key: Any, value: Any) -> int:
        """Register a value in this process with the worker, and return its size."""

    def event_loop(self) -> asyncio.AbstractEventLoop:
        """Return the event loop, which runs in the main thread."""
