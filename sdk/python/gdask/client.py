"""A client for clusters of gdask."""

from __future__ import annotations

from typing import Any

from gdask import findscheduler, versions, workershere
from gdask.reconnect import ReconnectingClient

try:
    from gdask.shortcalls import ShortCalls
except ImportError:  # a release of distributed that gdask does not know yet

    class ShortCalls:  # type: ignore[no-redef]
        """Calls are sent as `distributed.Client` does."""


class Client(ReconnectingClient, ShortCalls):
    """A `distributed.Client`, with all of its methods, that makes use of what gdask's scheduler offers.

    Without an address it starts a `gdask.LocalCluster`, which gets all further keywords, and which ends with the client.

    It sends the calls of `submit`, `map` and `delayed` at once and in the form in which workers take them, and small results come back
    with the report that their tasks have finished. With a scheduler of Dask, it does what `distributed.Client` does.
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
