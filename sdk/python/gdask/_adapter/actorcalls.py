"""Actor calls of a client that always complete, and that outlast its reconnects without running twice.

Lanes are described in sdk/wire/actorcall.
"""

from __future__ import annotations

import asyncio
import uuid
from collections import defaultdict
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

from distributed.core import ConnectionPool

from gdask._code import tracebacks
from gdask._session.outbox import Key, Message

MAX_KNOWN_ACTORS = 2**16


async def _as_reply(call: Awaitable[Any], worker: str) -> Any:
    """Return a failure as the method's error, since Dask never completes the future of a call that raises."""
    try:
        reply = await call
    except OSError as error:
        return {"status": "error", "exception": OSError(f"Unable to contact Actor's worker {worker}: {error}")}
    except Exception as error:
        return {"status": "error", "exception": error}

    if isinstance(reply, dict):
        tracebacks.localize_error(reply.get("exception"))
    return reply


class DirectPool(ConnectionPool):
    """The pool through which a client with `direct_to_workers` calls actors."""

    def __call__(self, *args: Any, **options: Any) -> Any:
        rpc: Any = super().__call__(*args, **options)
        execute = super().__call__(*args, **options).actor_execute  # of another proxy, to avoid a reference cycle
        worker = rpc.addr
        rpc.actor_execute = lambda **message: _as_reply(execute(**message), worker)
        return rpc


class Proxy:
    """Wraps the scheduler's `proxy` method, and numbers the actor calls to workers that recognize repeats."""

    def __init__(self, send: Callable[..., Awaitable[Any]]) -> None:
        self._send = send
        self._lanes: list[tuple[str, int]] = []  # idle, with their next numbers
        self._has_lanes: dict[tuple[str, Key], bool] = {}  # also by actor, because another kind of worker may reuse an address
        self._probes: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)

    async def __call__(self, *, worker: str, msg: Message, **options: Any) -> Any:
        if msg.get("op") != "actor_execute" or options:
            return await self._send(worker=worker, msg=msg, **options)
        return await _as_reply(self._execute(worker, msg), worker)

    async def _execute(self, worker: str, message: Message) -> Any:
        if not await self._supports_lanes(worker, message["actor"]):
            return await self._send(worker=worker, msg=message)

        lane, number = self._lanes.pop() if self._lanes else (uuid.uuid4().hex, 1)
        try:
            return await self._send(worker=worker, msg={**message, "gdask_lane": lane, "gdask_number": number})
        finally:
            self._lanes.append((lane, number + 1))

    async def _supports_lanes(self, worker: str, actor: Key) -> bool:
        async with self._probes[worker]:  # wakes the calls in their order
            if len(self._has_lanes) > MAX_KNOWN_ACTORS:
                self._has_lanes.clear()

            if (worker, actor) not in self._has_lanes:
                identity = {}
                with suppress(Exception):  # the call itself reports a lasting problem
                    identity = await self._send(worker=worker, msg={"op": "identity"})
                self._has_lanes[worker, actor] = "gdask_actor_lanes" in identity
            return self._has_lanes[worker, actor]
