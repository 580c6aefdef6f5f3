"""Tests of how a client judges its scheduler, against a scripted one."""

from __future__ import annotations

import asyncio
import functools
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from types import SimpleNamespace
from typing import Any

import dask.config
import distributed
import pytest
from distributed.client import FutureCancelledError
from distributed.comm import CommClosedError, listen
from distributed.protocol import Serialized

import gdask
from gdask import _protocol
from gdask._adapter import adapter, connection, reconnect
from gdask._session import generations

WAIT = 60  # seconds


class SilentScheduler:
    """Registers clients and lets them resume, but never answers a heartbeat."""

    def __init__(self) -> None:
        self.handshake: dict[str, Any] = {"gdask": _protocol.VERSION}
        self.stream: Any = None  # the connection of the latest client
        self.received: list[dict[str, Any]] = []
        self.epoch = {"cluster": "x", "number": 2}
        self.resumed: dict[str, Any] = {"known": False, "received": 0, "unknown": [], "unfinished": []}
        self.may_register = asyncio.Event()
        self.may_register.set()

    def operations(self) -> list[str]:
        return [message["op"] for message in self.received if message["op"] not in ("subscribe-topic", generations.OPERATION)]

    async def restart(self, **resumed: Any) -> None:
        """Break the connection, and wait until the client has begun to resend messages."""
        self.epoch["number"] += 1
        self.resumed.update(resumed)
        self.received.clear()
        self.stream.abort()
        await until(lambda: len(self.received) > 1)

    async def serve(self, comm: Any) -> None:
        with suppress(CommClosedError):
            while (await comm.read())["op"] == "identity":
                await comm.write({"type": "Scheduler", "workers": {}})
            self.stream = comm
            await self.may_register.wait()
            await comm.write([{"op": "stream-start", "gdask_epoch": self.epoch}])
            while not comm.closed():
                for message in await comm.read():
                    if message["op"] == "send-small-results":  # belongs to the connection, not to the session
                        continue

                    self.received.append(message)
                    if generation := message.get("gdask_generation") or message.get("generation"):
                        await comm.write([{"op": generations.OPERATION, "generation": generation}])
                    if message["op"] == "resume-client":
                        await comm.write([{"op": "client-resumed", **self.resumed}])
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
        async with gdask.Client(listener.contact_address, asynchronous=True, timeout=WAIT, set_as_default=False) as client:
            client._periodic_callbacks["heartbeat"].stop()
            await until(lambda: client._gdask.session.link.state.name == "ACTIVE")
            await until(lambda: len(scheduler.received) == 1 + len(client._event_handlers))
            yield scheduler, client


def with_client(test: Callable[[SilentScheduler, Any, SimpleNamespace], Awaitable[None]]) -> Callable[[pytest.MonkeyPatch], None]:
    """Run a coroutine with a connected client whose clock advances only when the test sets `clock.now`."""

    def run(monkeypatch: pytest.MonkeyPatch) -> None:
        clock = SimpleNamespace(now=1000.0, monotonic=lambda: clock.now)
        for module in (adapter, connection, reconnect):
            monkeypatch.setattr(module, "time", clock)

        async def main() -> None:
            async with connected() as (scheduler, client):
                await test(scheduler, client, clock)

        with dask.config.set({"gdask.client.allow-code-differences": True}):  # so that the test modules are not described
            asyncio.run(main())

    return run


def survives(client: Any, clock: SimpleNamespace, heartbeats: int, interval: float = 5) -> bool:
    """Send heartbeats without letting the event loop run. Return whether the client keeps its connection."""
    for _ in range(heartbeats):
        clock.now += interval
        client._heartbeat()
    return not client.scheduler_comm.closed()


@with_client
async def test_heartbeat_detects_frozen_scheduler(_: Any, client: Any, clock: Any) -> None:
    assert survives(client, clock, 100, interval=0.1)
    assert not survives(client, clock, connection.MISSED_HEARTBEATS)
    await until(lambda: client._gdask.session.link.connection == 2)


@with_client
async def test_heartbeat_reset_by_any_message(scheduler: SilentScheduler, client: Any, clock: Any) -> None:
    future = distributed.Future("x", client)
    assert survives(client, clock, connection.MISSED_HEARTBEATS)
    await scheduler.stream.write([{"op": "key-in-memory", "key": "x"}])
    await until(future.done)
    assert survives(client, clock, connection.MISSED_HEARTBEATS)


@with_client
async def test_heartbeat_ignores_slow_event_handler(scheduler: SilentScheduler, client: Any, clock: Any) -> None:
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
async def test_reconnect_timeout_excludes_blocked_loop(scheduler: SilentScheduler, client: Any, clock: Any) -> None:
    async def blocked(timeout: float) -> None:
        del client._ensure_connected
        clock.now += 10 * WAIT
        raise asyncio.TimeoutError

    client._ensure_connected = blocked
    scheduler.stream.abort()
    await until(lambda: client._gdask.session.link.connection == 2 or client.status == "closed")
    assert client.status == "running"


@with_client
async def test_reconnect_to_dask_cancels_futures(scheduler: SilentScheduler, client: Any, _: Any) -> None:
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


def count(scheduler: SilentScheduler) -> int:
    """Return how many numbered messages the scheduler has received."""
    return sum(message["op"] not in ("resume-client", "confirm-messages") for message in scheduler.received)


@with_client
async def test_resume_precedes_other_messages(_: Any, client: Any, clock: Any) -> None:
    old, early = client.scheduler_comm, list[Any]()
    for new in (None, SimpleNamespace(send=early.append)):
        client.scheduler_comm = new
        client._gdask.connection._write({"op": "report-key", "key": "x"})  # by a thread that saw the old connection as running
    client.scheduler_comm = old
    assert not early


@with_client
async def test_resume_renews_subscriptions_and_markers(scheduler: SilentScheduler, client: Any, _: Any) -> None:
    client._send_to_scheduler({"op": "publish_flush_batched_send", "uid": "1"})
    await until(lambda: "publish_flush_batched_send" in scheduler.operations())
    await scheduler.restart(known=True, received=count(scheduler))
    assert scheduler.operations() == ["resume-client", "publish_flush_batched_send"]
    assert {message.get("topic") for message in scheduler.received} >= {"print", "warn"}


@with_client
async def test_resume_resubmits_lost_graphs(scheduler: SilentScheduler, client: Any, _: Any) -> None:
    future, data = client.submit(abs, -1), distributed.Future("data", client)
    client.futures["data"].finish()
    await until(lambda: "update-graph" in scheduler.operations())
    await scheduler.stream.write([{"op": "messages-confirmed", "received": count(scheduler), "needed": []}])
    await until(lambda: not client._gdask.session.link.outbox.unconfirmed)
    await scheduler.restart(known=True, received=1, unknown=[future.key, "data"])
    assert scheduler.operations() == ["resume-client", "update-graph"]
    assert client._gdask.session.link.outbox.confirmed == 1
    with pytest.raises(FutureCancelledError, match="(?s)lost-data.*scheduler restarted, and its journal lacks"):
        await data


async def created_actor(scheduler: SilentScheduler, client: Any) -> Any:
    """Return the future of an actor that exists, although its graph is unconfirmed."""
    actor = client.submit(dict, actor=True)
    await until(lambda: "update-graph" in scheduler.operations())
    await scheduler.stream.write([{"op": "key-in-memory", "key": actor.key}])
    await until(actor.done)
    return actor


def resent_keys(scheduler: SilentScheduler) -> list[Any]:
    return [key for message in scheduler.received if message["op"] == "update-graph" for key in message["keys"]]


@with_client
async def test_resume_resends_only_new_actors(scheduler: SilentScheduler, client: Any, _: Any) -> None:
    before = count(scheduler)
    created = await created_actor(scheduler, client)
    new = client.submit(dict, actor=True)
    await until(lambda: scheduler.operations().count("update-graph") == 2)

    await scheduler.restart(known=True, received=before, unknown=[created.key, new.key])
    assert resent_keys(scheduler) == [new.key]
    with pytest.raises(FutureCancelledError, match="lost-data"):
        await created

    created.release()
    await until(lambda: "client-releases-keys" in scheduler.operations())
    await scheduler.stream.write([{"op": "messages-confirmed", "received": before + count(scheduler), "needed": []}])
    await until(lambda: list(client._gdask.session.link.outbox.actors) == [new.key])


@with_client
async def test_resume_skips_released_actor(scheduler: SilentScheduler, client: Any, _: Any) -> None:
    actor = await created_actor(scheduler, client)
    user = client.submit(repr, actor)
    actor.release()
    await until(lambda: "client-releases-keys" in scheduler.operations())

    await scheduler.restart(known=False, received=0, unknown=[user.key])
    assert resent_keys(scheduler) == [user.key]


@with_client
async def test_resume_skips_repeated_actor_task(scheduler: SilentScheduler, client: Any, _: Any) -> None:
    actor = await created_actor(scheduler, client)
    await scheduler.stream.write([{"op": "messages-confirmed", "received": count(scheduler), "needed": []}])
    await until(lambda: not client._gdask.session.link.outbox.unconfirmed)

    client._send_to_scheduler({"op": "update-graph", "keys": ["user"], "gdask_tasks": [task(actor.key), task("user")]})
    actor.release()
    await until(lambda: "client-releases-keys" in scheduler.operations())

    await scheduler.restart(known=False, received=0)
    assert resent_keys(scheduler) == []
    assert {"op": "client-desires-keys", "keys": ("user",)} in scheduler.received


def task(key: str) -> dict[str, Any]:
    return {"key": key, "run_spec": Serialized({}, [])}


@with_client
async def test_send_accepts_any_form_of_actors(scheduler: SilentScheduler, client: Any, _: Any) -> None:
    client._send_to_scheduler({"op": "update-graph", "keys": ["x"], "actors": [{"x": True}]})
    await until(lambda: "update-graph" in scheduler.operations())
    assert client._gdask.session.link.outbox.actors == {"x": False}


@with_client
async def test_resume_after_removal_skips_fire_and_forget(scheduler: SilentScheduler, client: Any, _: Any) -> None:
    held = client.submit(abs, -1)
    distributed.fire_and_forget(client.submit(abs, client.submit(abs, -2)))
    await until(lambda: sum(len(message["keys"]) for message in scheduler.received if message["op"] == "client-releases-keys") == 2)

    await scheduler.restart(known=False, received=count(scheduler), unknown=[held.key])
    assert scheduler.operations() == ["resume-client", "update-graph"]
    assert resent_keys(scheduler) == [held.key]


@with_client
async def test_reconnect_rejects_outdated_scheduler(scheduler: SilentScheduler, client: Any, _: Any) -> None:
    scheduler.epoch["number"] = 1
    scheduler.received.clear()
    scheduler.stream.abort()
    await until(lambda: client._gdask.registration._has_refused)
    assert client.status == "connecting"
    assert not scheduler.received
    scheduler.epoch["number"] = 3
    await until(lambda: client._gdask.session.link.state.name == "ACTIVE")


@with_client
async def test_close_waits_for_fire_and_forget(scheduler: SilentScheduler, client: Any, _: Any) -> None:
    before = count(scheduler)
    distributed.fire_and_forget(client.submit(abs, -1))
    closing = asyncio.ensure_future(client.close())
    await until(lambda: "confirm-messages" in scheduler.operations())
    await scheduler.restart(known=True, received=before)
    await until(lambda: "confirm-messages" in scheduler.operations())
    assert scheduler.operations()[:3] == ["resume-client", "update-graph", "client-desires-keys"]
    assert not closing.done()
    await scheduler.stream.write([{"op": "messages-confirmed", "received": before + count(scheduler), "needed": []}])
    await closing
    assert client.status == "closed"


@with_client
async def test_close_stops_reconnecting(scheduler: SilentScheduler, client: Any, _: Any) -> None:
    lost = scheduler.stream
    scheduler.may_register.clear()
    lost.abort()
    await until(lambda: scheduler.stream is not lost)

    closing = asyncio.ensure_future(client.close())
    await until(lambda: client.status != "connecting")
    scheduler.may_register.set()
    await closing

    assert client.status == "closed"
    assert client._gdask.session.link.connection == 1
    await until(scheduler.stream.closed)


@with_client
async def test_retry_requests_discarded_outcome(scheduler: SilentScheduler, client: Any, clock: Any) -> None:
    slow = distributed.Future("slow", client)
    fast = distributed.Future("fast", client)

    async def respond_after_outcome(**fields: Any) -> list[str]:
        assert "client" not in fields  # which would start the scheduler's timers
        await scheduler.stream.write([{"op": "key-in-memory", "key": "fast"}])
        await until(fast.done)
        return ["slow", "fast"]

    client.scheduler.retry = respond_after_outcome
    await client.retry([slow, fast])

    await until(lambda: "report-key" in scheduler.operations())
    assert [message["key"] for message in scheduler.received if message["op"] == "report-key"] == ["fast"]
    assert fast.status == slow.status == "pending"
