"""Tests for recognizing a paused scheduler."""

import asyncio
import socket

import pytest
from distributed.core import ConnectionPool

from gdask import pauses


@pytest.mark.parametrize("listens", [True, False])
def test_silent_listener_is_paused(listens: bool) -> None:
    async def probe(port: int) -> bool:
        return await pauses.is_paused(ConnectionPool()(f"tcp://127.0.0.1:{port}"))

    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        if listens:
            server.listen()
        assert asyncio.run(probe(server.getsockname()[1])) == listens
