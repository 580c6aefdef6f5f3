"""Tests that client messages are sent immediately, and combined while a write is in progress."""

from __future__ import annotations

import asyncio
from typing import Any

from distributed.comm import CommClosedError

from gdask._fast import stream


class Comm:
    """A fake comm that records writes."""

    peer_address = "tcp://nowhere"

    def __init__(self) -> None:
        self.batches: list[list[Any]] = []
        self.written = asyncio.Event()
        self.is_closed = False

    def closed(self) -> bool:
        return self.is_closed

    async def write(self, batch: list[Any], on_error: str) -> None:
        if any(message.get("unsendable") for message in batch):
            raise TypeError("a message")
        self.batches.append(batch)
        self.written.set()

    async def close(self) -> None:
        self.is_closed = True

    def abort(self) -> None:
        self.is_closed = True


def call(n: int) -> dict[str, Any]:
    return {"op": "update-graph", "n": n}


def test_send_batches_messages() -> None:
    async def run() -> None:
        comm = Comm()
        messages = stream.Stream(comm)  # type: ignore[arg-type]
        for n in range(1000):
            messages.send(call(n))
        await messages.close()
        assert [message["n"] for batch in comm.batches for message in batch] == list(range(1000))
        assert len(comm.batches) <= 2 and comm.closed()

    asyncio.run(run())


def test_close_with_stalled_scheduler() -> None:
    class Frozen(Comm):
        async def write(self, batch: list[Any], on_error: str) -> None:
            await asyncio.Event().wait()

    async def run() -> None:
        comm = Frozen()
        messages = stream.Stream(comm)  # type: ignore[arg-type]
        messages.send(call(1))
        await messages.close(timeout=0.01)
        assert comm.closed()

    asyncio.run(asyncio.wait_for(run(), 60))


def test_flush_skips_timer(monkeypatch: Any) -> None:
    monkeypatch.setattr(stream, "RELEASE_DELAY", 3600)

    async def run() -> None:
        comm = Comm()
        messages = stream.Stream(comm)  # type: ignore[arg-type]
        for n in range(5):
            messages.send({"op": "client-releases-keys", "n": n}, call(n))
            messages.flush()
            await asyncio.wait_for(comm.written.wait(), 60)
            comm.written.clear()
        assert len(comm.batches) == 5
        messages.send({"op": "client-releases-keys", "n": 5})
        messages.flush()
        await asyncio.wait_for(comm.written.wait(), 60)

    asyncio.run(run())


def test_releases_deferred_to_next_call(monkeypatch: Any) -> None:
    monkeypatch.setattr(stream, "RELEASE_DELAY", 3600)

    async def run() -> None:
        comm = Comm()
        messages = stream.Stream(comm)  # type: ignore[arg-type]
        messages.send({"op": "client-releases-keys", "n": 0})
        await asyncio.sleep(0)
        assert not comm.batches
        messages.send(call(1))
        await asyncio.wait_for(comm.written.wait(), 60)
        assert [message["n"] for message in comm.batches[0]] == [0, 1]

    asyncio.run(run())


def test_send_failure_closes_connection() -> None:
    async def run() -> None:
        comm = Comm()
        messages = stream.Stream(comm)  # type: ignore[arg-type]
        messages.send({"op": "update-graph", "unsendable": True})
        while not messages.closed():
            await asyncio.sleep(0)
        try:
            messages.send(call(1))
        except CommClosedError:
            return
        raise AssertionError("a closed connection takes messages")

    asyncio.run(run())
