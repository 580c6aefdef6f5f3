"""Tests of how a client judges its scheduler, against a scripted one."""

from __future__ import annotations

import asyncio
import functools
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from types import SimpleNamespace
from typing import Any

import distributed
import pytest
from distributed.client import FutureCancelledError
from distributed.comm import CommClosedError, listen

from gdask import reconnect

WAIT = 60  # seconds


class SilentScheduler:
    """Registers clients and lets them resume, but never answers a heartbeat."""

    def __init__(self) -> None:
        self.handshake: dict[str, Any] = {"gdask": 1}
        self.stream: Any = None  # the connection of the latest client
        self.received: list[dict[str, Any]] = []

    async def serve(self, comm: Any) -> None:
        with suppress(CommClosedError):
            while (await comm.read())["op"] == "identity":
                await comm.write({"type": "Scheduler", "workers": {}})
            self.stream = comm
            await comm.write([{"op": "stream-start"}])
            while not comm.closed():
                for message in await comm.read():
                    self.received.append(message)
                    if message["op"] == "resume-client":
                        await comm.write([{"op": "client-resumed", "known": False, "received": 0, "unknown": [], "unfinished": []}])
                    elif message["op"] == "close-stream":
                        comm.abort()
        comm.abort()


async def until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + WAIT
    while not condition():
        assert time.monotonic() < deadline
        await asyncio.sleep(0.005)


@asynccontextmanager
async def connected() -> AsyncIterator[tuple[SilentScheduler, Any]]:
    scheduler = SilentScheduler()
    async with listen("tcp://127.0.0.1:0", scheduler.serve, deserialize=False) as listener:
        listener.on_connection = functools.partial(listener.on_connection, handshake_overrides=scheduler.handshake)
        async with reconnect.ReconnectingClient(listener.contact_address, asynchronous=True, timeout=WAIT, set_as_default=False) as client:
            client._periodic_callbacks["heartbeat"].stop()
            await until(lambda: client._link.state.name == "ACTIVE")
            yield scheduler, client


def with_client(test: Callable[[SilentScheduler, Any, SimpleNamespace], Awaitable[None]]) -> Callable[[pytest.MonkeyPatch], None]:
    """Run a coroutine with a connected client whose clock advances only when the test sets `clock.now`."""

    def run(monkeypatch: pytest.MonkeyPatch) -> None:
        clock = SimpleNamespace(now=1000.0, monotonic=lambda: clock.now)
        monkeypatch.setattr(reconnect, "time", clock)

        async def main() -> None:
            async with connected() as (scheduler, client):
                await test(scheduler, client, clock)

        asyncio.run(main())

    return run


def survives(client: Any, clock: SimpleNamespace, heartbeats: int, interval: float = 5) -> bool:
    """Send heartbeats without letting the event loop run. Return whether the client keeps its connection."""
    for _ in range(heartbeats):
        clock.now += interval
        client._heartbeat()
    return not client.scheduler_comm.closed()


@with_client
async def test_a_frozen_scheduler_is_detected_but_not_sooner_with_frequent_heartbeats(_: Any, client: Any, clock: Any) -> None:
    assert survives(client, clock, 100, interval=0.1)
    assert not survives(client, clock, reconnect.MISSED_HEARTBEATS)
    await until(lambda: client._link.connection == 2)


@with_client
async def test_any_message_is_a_sign_of_life(scheduler: SilentScheduler, client: Any, clock: Any) -> None:
    future = distributed.Future("x", client)
    assert survives(client, clock, reconnect.MISSED_HEARTBEATS)
    await scheduler.stream.write([{"op": "key-in-memory", "key": "x"}])
    await until(future.done)
    assert survives(client, clock, reconnect.MISSED_HEARTBEATS)


@with_client
async def test_a_slow_event_handler_is_not_the_schedulers_fault(scheduler: SilentScheduler, client: Any, clock: Any) -> None:
    entered, leave = asyncio.Event(), asyncio.Event()

    async def handle(_: object) -> None:
        entered.set()
        await leave.wait()

    client.subscribe_topic("slow", handle)
    await scheduler.stream.write([{"op": "event", "topic": "slow", "event": (0, "")}])
    await until(entered.is_set)
    alive = survives(client, clock, 100)
    leave.set()
    assert alive


@with_client
async def test_a_blocked_event_loop_does_not_use_up_the_time_to_reconnect(scheduler: SilentScheduler, client: Any, clock: Any) -> None:
    async def blocked(timeout: float) -> None:
        del client._ensure_connected
        clock.now += 10 * WAIT
        raise asyncio.TimeoutError

    client._ensure_connected = blocked
    scheduler.stream.abort()
    await until(lambda: client._link.connection == 2 or client.status == "closed")
    assert client.status == "running"


@with_client
async def test_futures_are_cancelled_if_a_dask_scheduler_takes_over(scheduler: SilentScheduler, client: Any, _: Any) -> None:
    before = client.submit(abs, -1)
    scheduler.handshake.clear()
    scheduler.stream.abort()
    await until(before.cancelled)
    with pytest.raises(FutureCancelledError, match="(?s)scheduler-connection-lost.*replaced by a Dask scheduler"):
        await before

    scheduler.received.clear()
    encoded = distributed.Future("encoded", client)  # by a thread that has not noticed the new scheduler
    client._send_to_scheduler({"op": "update-graph", "keys": ["encoded"], "gdask_tasks": []})
    after = client.submit(abs, -2)
    await until(lambda: any(after.key in message.get("keys", ()) for message in scheduler.received))
    assert encoded.cancelled()
    assert not any("gdask_tasks" in message for message in scheduler.received)
