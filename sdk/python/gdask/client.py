"""The client for gdask clusters."""

from __future__ import annotations

from typing import Any

from gdask import findscheduler, versions, workershere
from gdask.reconnect import ReconnectingClient

try:
    from gdask.shortcalls import ShortCalls
except ImportError:  # unsupported version of distributed

    class ShortCalls:  # type: ignore[no-redef]
        """Fallback that leaves task submission to `distributed.Client`."""


class Client(ReconnectingClient, ShortCalls):
    """A drop-in `distributed.Client` that uses the extensions of the gdask scheduler.

    If no address is given, the client starts a `gdask.LocalCluster`, passes it any extra keyword
    arguments, and closes it when the client closes.

    Calls made with `submit`, `map` and `delayed` are sent immediately, already encoded for the
    workers, and small results arrive with the message that reports the task as finished. When
    connected to a Dask scheduler, it behaves like `distributed.Client`.
    """

    async def _start(self, *args: Any, **options: Any) -> Any:
        await findscheduler.complete(self)
        if self.cluster is None and self.scheduler_file is None and self._start_arg is None:
            from gdask.localcluster import LocalCluster

            self.cluster = await LocalCluster(loop=self.loop, asynchronous=self._asynchronous, **self._startup_kwargs)
        await super()._start(*args, **options)
        await versions.check(self)
        return self

    async def _gather(self, futures: Any, errors: str = "raise", direct: bool | None = None, local_worker: Any = None) -> Any:
        return await super()._gather(futures, errors=errors, direct=direct, local_worker=local_worker or workershere.find(self.cluster))

    async def _scatter(self, data: Any, **options: Any) -> Any:  # type: ignore[override]
        if not (options.get("local_worker") or options.get("workers") or options.get("broadcast")):
            options["local_worker"] = workershere.find(self.cluster)
        return await super()._scatter(data, **options)
