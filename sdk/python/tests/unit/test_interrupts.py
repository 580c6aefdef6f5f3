"""Tests that the connection to the scheduler stays usable wherever Ctrl-C lands."""

import asyncio
import itertools
import select
import socket
import sys
import time

import pytest
from distributed.comm import CommClosedError
from distributed.comm.tcp import TCP
from distributed.protocol.core import dumps
from tornado.iostream import IOStream

from gdask._fast import directtcp, ownedlock, stream

pytestmark = pytest.mark.skipif(not hasattr(select, "epoll"), reason="threads use the socket only on Linux")

FILES = {module.__file__ for module in (directtcp, ownedlock, stream)}
PATIENCE = 60  # seconds; reached only if a test fails


def interrupted(step, function, *args):
    """Call a function, and raise KeyboardInterrupt before its given bytecode instruction. Return whether it got that far."""
    steps = itertools.count()

    def trace(frame, event, _):
        if frame.f_code.co_filename not in FILES:
            return None
        frame.f_trace_opcodes = True
        if event == "opcode" and next(steps) == step:
            raise KeyboardInterrupt
        return trace

    previous = sys.gettrace()
    sys._getframe().f_trace_opcodes = True  # Python 3.12 needs this before tracing starts
    sys.settrace(trace)
    try:
        function(*args)
    except KeyboardInterrupt:
        return True
    finally:
        sys.settrace(previous)
    return False


async def connected(test, *args):
    """Run a test with a DirectTCP, Dask's comm at the other end, and the socket of that."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        ours = socket.create_connection(server.getsockname())
        theirs, _ = server.accept()

    near = directtcp.DirectTCP(TCP(IOStream(ours), "tcp://near", "tcp://far"))
    far = TCP(IOStream(theirs), "tcp://far", "tcp://near")
    try:
        return await asyncio.wait_for(test(near, far, theirs, *args), PATIENCE)
    finally:
        near.abort()
        far.abort()


def at_every_step(test):
    async def run():
        step = 0
        while await connected(test, step):
            step += 1
        assert step > 50, "the trace function saw too little"

    asyncio.run(run())


def encoded(*messages):
    return b"".join(part for message in messages for part in directtcp.with_lengths(dumps(message)))


def test_receive_interrupted_anywhere():
    async def test(near, far, far_socket, step):
        seen = []

        def handle(message):
            seen.append(message)
            return message == "for the thread"

        async def read_until(last):
            while (message := await near.read()) != last:
                seen.append(message)

        reader = asyncio.create_task(read_until("for the loop"))
        await asyncio.sleep(0)

        # The event loop is blocked meanwhile, so that it cannot read first.
        far_socket.sendall(encoded("for the thread", "for the loop"))
        was_interrupted = interrupted(step, near.receive_until, lambda: "for the loop" in seen, handle, None)
        try:
            await reader
            await far.write("later")
            await read_until("later")
        except CommClosedError:  # the client reconnects
            assert was_interrupted
            return True

        assert "for the thread" in seen
        assert await asyncio.to_thread(near._order.acquire, blocking=False)
        return was_interrupted

    at_every_step(test)


@pytest.mark.parametrize("op", ["update-graph", "client-releases-keys"], ids=["immediate", "batched"])
def test_send_interrupted_anywhere(op, monkeypatch):
    monkeypatch.setattr(stream, "RELEASE_DELAY", 0)

    async def test(near, far, _, step):
        messages = stream.Stream(near)
        was_interrupted = interrupted(step, messages.send, {"op": op})

        last = {"op": "client-releases-keys", "last": True}  # only a timer sends it
        try:
            messages.send(last)
            while last not in await far.read():
                pass
        except CommClosedError:  # the client reconnects and sends both again
            assert was_interrupted
            with pytest.raises(CommClosedError):
                await near.read()
        return was_interrupted

    at_every_step(test)


def test_receive_with_distant_deadline():
    async def test(near, far, far_socket):
        far_socket.sendall(encoded("result"))
        near.receive_until(lambda: bool(near._incoming), lambda _: False, time.monotonic() + 30 * 86400)
        assert await near.read() == "result"

    asyncio.run(connected(test))
