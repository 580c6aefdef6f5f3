"""Tests that threads use the client's connection directly and pass other messages to the event loop in order."""

from __future__ import annotations

import asyncio
import functools
import os
import socket
import threading
import time
from collections.abc import Awaitable, Callable
from types import SimpleNamespace
from typing import Any

import numpy
import pytest
from distributed import Security
from distributed.comm import Comm, CommClosedError, connect, listen
from distributed.protocol import dumps, to_serialize

from conftest import WAIT
from gdask._clusters import security
from gdask._fast.directtcp import DirectTCP, take_over
from gdask._fast.stream import Stream
from gdask._fast.writing import with_lengths

Test = Callable[[DirectTCP, Comm], Awaitable[None]]


@functools.cache
def certificates() -> Security:
    return security.temporary()


def with_connection(test: Test) -> None:
    """Run a test with both ends of a TCP and of a TLS connection, the first of which has been taken over by DirectTCP."""

    async def run(protocol: str, chosen: Security) -> None:
        accepted: asyncio.Future[Comm] = asyncio.get_running_loop().create_future()

        async def handle(comm: Comm) -> None:
            accepted.set_result(comm)

        async with listen(f"{protocol}://127.0.0.1:0", handle, **chosen.get_listen_args("scheduler")) as listener:
            comm = await connect(listener.contact_address, **chosen.get_connection_args("client"))
            other = await accepted
            await other.write("early")
            near = take_over(comm)
            assert isinstance(near, DirectTCP) and await near.read() == "early"
            await asyncio.wait_for(test(near, other), WAIT)
            near.abort()
            with pytest.raises(CommClosedError):
                await near.read()
            await other.close()

    asyncio.run(run("tcp", Security()))
    asyncio.run(run("tls", certificates()))


def leave(message: Any) -> bool:
    return False


def test_round_trip_all_sizes() -> None:
    async def test(near: DirectTCP, other: Comm) -> None:
        for size in (0, 1, 2**16 - 9, 2**16, 5_000_000):
            for sender, reader in ((near, other), (other, near)):
                message = {"size": size, "array": to_serialize(numpy.arange(size, dtype="u1")), "more": [to_serialize(numpy.ones(3))] * 2}
                written = asyncio.create_task(sender.write(message))
                received = await reader.read()
                await written
                assert received["size"] == size and (received["array"] == numpy.arange(size, dtype="u1")).all()
                received["array"] += 1  # tasks may modify their arguments

    with_connection(test)


def test_read_message_in_last_record_of_large_one() -> None:
    async def test(near: DirectTCP, other: Comm) -> None:
        messages = ["x" * 200_000, "next"]
        data = b"".join(part for message in messages for part in with_lengths(dumps(message)))
        written = other.stream.write(data)
        assert [await near.read(), await near.read()] == messages
        await written

    with_connection(test)


def test_write_while_other_thread_reads() -> None:
    async def test(near: DirectTCP, other: Comm) -> None:
        messages = [{"op": "echo", "data": f"{n} " * n} for n in range(3000)]
        stream = Stream(near)

        async def echo() -> None:
            count = 0
            while count < len(messages):
                batch = await other.read()
                count += len(batch)
                await other.write(batch)

        sent = asyncio.gather(asyncio.to_thread(lambda: list(map(stream.send, messages))), echo())
        received: list[Any] = []
        while len(received) < len(messages):
            received += await near.read()
        await sent
        assert received == messages

    with_connection(test)


def test_write_partial_completes_later() -> None:
    async def test(near: DirectTCP, other: Comm) -> None:
        messages = ["x" * 50_000 + str(n) for n in range(1000)]
        rest = await asyncio.to_thread(near.write_now, messages)
        assert rest
        written = asyncio.create_task(near.write_rest(rest))
        assert list(await other.read()) == messages
        await written

    with_connection(test)


def test_write_continues_while_peer_reads(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("gdask._fast.directtcp.MAX_WRITE_TIME", WAIT)

    async def test(near: DirectTCP, other: Comm) -> None:
        read = asyncio.create_task(other.read())
        assert not await asyncio.to_thread(near.write_now, bytes(50_000_000))  # nothing is left to the event loop
        assert len(await read) == 50_000_000

    with_connection(test)


def test_send_waits_for_thread_that_is_writing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("gdask._fast.stream.MAX_WRITE_TIME", WAIT)

    async def test(near: DirectTCP, other: Comm) -> None:
        stream = Stream(near)
        is_writing, has_yielded = threading.Event(), threading.Event()
        written: list[Any] = []

        def write_now(batch: list[Any]) -> list[Any]:
            is_writing.set()
            has_yielded.wait(WAIT)
            written.extend(batch)
            return []

        def send_second() -> list[Any]:
            is_writing.wait(WAIT)
            stream.send({"op": "second"})
            seen = written.copy()
            has_yielded.set()
            return seen

        monkeypatch.setattr(near, "write_now", write_now)
        monkeypatch.setattr("gdask._fast.stream.time", SimpleNamespace(monotonic=time.monotonic, sleep=lambda _: has_yielded.set()))
        _, seen = await asyncio.gather(asyncio.to_thread(stream.send, {"op": "first"}), asyncio.to_thread(send_second))
        assert seen == [{"op": "first"}, {"op": "second"}]

    with_connection(test)


def test_burst_stays_corked_while_gil_is_released(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("gdask._fast.directtcp.BURST_GAP", WAIT)
    monkeypatch.setattr("sys.getswitchinterval", lambda: WAIT)

    async def test(near: DirectTCP, other: Comm) -> None:
        def stays_corked() -> bool:
            for n in range(500):
                near.write_now(n)
            time.sleep(0.05)  # gives the event loop a chance
            is_corked = near._socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_CORK)
            near.end_burst()
            return bool(is_corked)

        if near.peer_address.startswith("tls:"):
            assert await asyncio.to_thread(stays_corked)
            assert [await other.read() for _ in range(500)] == list(range(500))

    with_connection(test)


def test_write_failure_blocks_later_messages() -> None:
    async def test(near: DirectTCP, other: Comm) -> None:
        messages = Stream(near)
        messages.send({"op": "unsendable", "lock": threading.Lock()})
        with pytest.raises(CommClosedError):  # otherwise the scheduler would count the next message as this one
            messages.send({"op": "next"})
        with pytest.raises(CommClosedError):
            await other.read()

    with_connection(test)


def test_receive_in_waiting_thread() -> None:
    async def test(near: DirectTCP, other: Comm) -> None:
        reader = asyncio.create_task(near.read())  # a client always has a read pending
        await asyncio.sleep(0)
        handled: list[tuple[int, int]] = []

        def handle(message: int) -> bool:
            handled.append((message, threading.get_ident()))
            return message < 3

        thread = asyncio.create_task(asyncio.to_thread(near.receive_until, lambda: len(handled) == 3, handle, None))
        while not near.receiver:
            await asyncio.sleep(0.01)

        for message in (1, 2, 3):
            await other.write(message)
        await thread
        assert [message for message, _ in handled] == [1, 2, 3]
        assert len({*(ident for _, ident in handled), threading.get_ident()}) == 2
        assert await reader == 3  # the thread left this message for the event loop
        await other.write(4)
        assert await near.read() == 4

    with_connection(test)


def test_receive_preserves_order_with_event_loop() -> None:
    async def test(near: DirectTCP, other: Comm) -> None:
        await other.write("busy")
        read = [await near.read()]  # the event loop is handling this message until its next read
        left = threading.Event()

        def handle(message: Any) -> bool:
            raise AssertionError("a thread has handled a message too early")

        thread = asyncio.create_task(asyncio.to_thread(near.receive_until, left.is_set, handle, None))
        await other.write("next")
        while not near._incoming:
            await asyncio.sleep(0.01)
        left.set()
        near.wake_receiver()
        await thread
        read.append(await near.read())
        assert read == ["busy", "next"]

    with_connection(test)


def test_receive_deadline_and_disconnect() -> None:
    async def test(near: DirectTCP, other: Comm) -> None:
        await asyncio.to_thread(near.receive_until, lambda: False, leave, 0.0)
        waiting = asyncio.create_task(asyncio.to_thread(near.receive_until, lambda: False, leave, None))
        while not near.receiver:
            await asyncio.sleep(0.01)
        await asyncio.to_thread(near.receive_until, lambda: False, leave, None)  # another thread is already reading
        await other.close()
        await waiting
        while not near.closed():
            await asyncio.sleep(0.01)

    with_connection(test)


def test_close_during_receive() -> None:
    async def test(near: DirectTCP, other: Comm) -> None:
        waiting = asyncio.create_task(asyncio.to_thread(near.receive_until, lambda: False, leave, None))
        while not near.receiver:
            await asyncio.sleep(0.01)
        near.abort()
        await waiting
        with pytest.raises(CommClosedError):
            await other.read()
        with pytest.raises(CommClosedError):
            await near.write("late")

    with_connection(test)


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_fork_child_cannot_use_connection() -> None:
    async def test(near: DirectTCP, other: Comm) -> None:
        await other.write("for the parent")
        if not (child := os.fork()):
            try:
                near.receive_until(lambda: False, leave, 0)
                near.abort()
                near.write_now("from the child")
            finally:
                os._exit(0)
        os.waitpid(child, 0)  # noqa: ASYNC222 (the parent must not read first)
        near.write_now("from the parent")
        assert await asyncio.gather(near.read(), other.read()) == ["for the parent", "from the parent"]

    with_connection(test)
