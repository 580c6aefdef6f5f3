"""The base class for schedulers and workers that run in a separate process."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from distributed.core import Status
from distributed.deploy.spec import ProcessInterface

from gdask._clusters.childprocess import ChildProcess


class ServerProcess(ProcessInterface):
    """A scheduler or worker process for a SpecCluster.

    Subclasses start the process, set `_loop`, and complete `_exited` when the process exits.
    """

    _exit_timeout = 20  # seconds to wait for a graceful exit before killing the process

    _loop: asyncio.AbstractEventLoop
    _exited: asyncio.Future[int]

    def __init__(self) -> None:
        self.process: ChildProcess | None = None
        super().__init__()

    async def close(self, *_: Any, **__: Any) -> None:
        """Stop the process."""
        if self.process and self.status != Status.closed:
            self.status = Status.closing
            self.process.stop()
            await asyncio.wait([self._exited], timeout=self._exit_timeout)
            if not self._exited.done():
                self.process.kill()
                await self._exited
        await super().close()

    def _in_loop(self, function: Callable[[Any], None]) -> Callable[[Any], None]:
        """Wrap a function so that other threads can schedule it on the event loop, unless the loop is closed."""

        def call_soon(argument: Any) -> None:
            with suppress(RuntimeError):
                self._loop.call_soon_threadsafe(function, argument)

        return call_soon
