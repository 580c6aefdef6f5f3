"""The points at which gdask/_fast can shorten a call."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from gdask._adapter.futures import Future
from gdask._session.outbox import Message


class Speedups:
    """Leaves all work to Dask and the adapter. A subclass must give the same results."""

    future_class = Future

    def replace_stream(self, is_gdask: bool) -> bool:
        """Return whether Dask's new stream was replaced by one that any thread may use, and that has `abort_threadsafe`."""
        return False

    def flush(self) -> None:
        """Send the releases that the stream is holding."""

    def is_in_io(self) -> bool:
        """Return whether the calling thread is reading or writing the stream."""
        return False

    def submit(self, func: Any, args: tuple[Any, ...], options: dict[str, Any]) -> Future | None:
        """Submit a call, or return None to leave it to Dask."""
        return None

    def map(self, func: Any, iterables: tuple[Any, ...], options: dict[str, Any]) -> list[Future] | None:
        """Submit a call for each element, or return None to leave that to Dask."""
        return None

    def key_of(self, func: Any, args: tuple[Any, ...], keywords: dict[str, Any]) -> str | None:
        """Return the key of a pure call, if it is known without tokenizing the function."""
        return None

    def pickle_of(self, func: Any) -> bytes | None:
        """Return the pickle of a function, if it is known."""
        return None

    def gather(self, dask_gather: Callable[..., Any], futures: Any, errors: str, **options: Any) -> Any:
        """Return an awaitable for the results of futures."""
        return dask_gather(futures, errors, **options)

    def get(self, dask_get: Callable[..., Any], /, *args: Any, **options: Any) -> Any:
        """Compute a graph."""
        return dask_get(*args, **options)

    def lend(self, message: Message, size: int) -> Message:
        """Return a graph's message, as a Loan if its buffers need no copy."""
        return message
