"""Tests of requests between workers whose link is broken."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest
from distributed.core import ConnectionPool, Server

from gdask_tasks import crashsafequeues, peerlinks
from gdask_tasks.shuffles import await_receives


class Network:
    """A peer that stops responding at its first actor call, and a scheduler whose relay answers in its place."""

    def __init__(self) -> None:
        self.calls: list[tuple[str, int]] = []
        self.cut = asyncio.Event()
        self.reported = asyncio.Event()

    async def execute(self, gdask_lane: str, gdask_number: int, **_: Any) -> str:
        self.calls.append((gdask_lane, gdask_number))
        if not self.cut.is_set():
            self.cut.set()
            self.peer.listener.stop()
            await asyncio.Event().wait()
        return "result"

    def relay(self, **message: Any) -> dict[str, str]:
        if message.get("from") == "self":
            self.reported.set()
        return {"status": "OK"}

    @asynccontextmanager
    async def connect(self) -> AsyncIterator[Any]:
        handlers = {
            "actor_execute": self.execute,
            "gdask_relay": self.relay,
            "identity": lambda: {"gdask_actor_lanes": True},
            "who_has": lambda keys: {"a": [self.address]},
        }
        async with Server(handlers) as self.peer, Server(handlers) as scheduler, ConnectionPool() as pool:
            await self.peer.listen("tcp://127.0.0.1:0")
            await scheduler.listen("tcp://127.0.0.1:0")
            self.address = self.peer.address
            self.links = peerlinks.Links(SimpleNamespace(scheduler=pool(scheduler.address), address="self", nanny=None, connection_args={}))
            self.links.adopt(pool)
            yield pool(self.address)


def test_call_is_repeated_over_relay(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(peerlinks, "STALL_TIME", 0.01)
    monkeypatch.setattr(peerlinks, "PROBE_TIMEOUT", 0.3)

    async def run() -> None:
        network = Network()
        async with network.connect() as peer:
            assert await peer.actor_execute(actor="a") == "result"
            assert await peer.actor_execute(actor="a") == "result"
            await network.reported.wait()

        lane = network.calls[0][0]
        assert network.calls == [(lane, 1), (lane, 1), (lane, 2)]

    asyncio.run(asyncio.wait_for(run(), 60))


def test_late_response_is_no_broken_link(monkeypatch: pytest.MonkeyPatch) -> None:
    async def run() -> None:
        first: asyncio.Future[bool] = asyncio.Future()

        async def probe(address: str, **message: Any) -> bool:
            if message:
                if "op" in message:  # the peer is free for a moment
                    first.set_result(True)
                return await first
            await asyncio.sleep(0)  # a real probe lets the pending attempt finish too
            return False

        links = peerlinks.Links(Mock())
        monkeypatch.setattr(peerlinks, "PROBE_TIMEOUT", 0.01)
        monkeypatch.setattr(links, "probe", probe)
        assert not await links.is_broken("peer")

    asyncio.run(run())


def test_call_fails_when_peer_is_removed() -> None:
    async def run() -> None:
        network = Network()
        async with network.connect() as peer:
            call = asyncio.create_task(peer.actor_execute(actor="a"))
            await network.cut.wait()
            network.links.remove(network.address)
            assert isinstance((await call)["exception"], OSError)

    asyncio.run(asyncio.wait_for(run(), 60))


def test_new_client_waits_for_paused_scheduler() -> None:
    client = Mock()
    worker = SimpleNamespace(scheduler=ConnectionPool()("tcp://scheduler:1"), _get_client=Mock(side_effect=[TimeoutError, client]))
    worker.id = "Worker-1"
    crashsafequeues.wait_through_restarts(worker)
    assert worker._get_client() is client


def test_output_waits_for_shards_being_stored() -> None:
    async def run() -> None:
        steps = []
        proceed = asyncio.Event()

        async def receive(data: Any) -> None:
            await proceed.wait()
            steps.append("stored")

        async def flush() -> None:
            steps.append("flushed")

        async def release() -> None:
            proceed.set()

        shuffle = SimpleNamespace(receive=receive, flush_receive=flush, _exception=None)
        await_receives(shuffle)
        await asyncio.gather(shuffle.receive([]), shuffle.flush_receive(), release())
        assert steps == ["stored", "flushed"]

    asyncio.run(run())
