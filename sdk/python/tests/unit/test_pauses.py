"""Tests for recognizing a paused scheduler."""

import asyncio
import socket
from typing import Any

import pytest
from distributed.comm import connect
from distributed.core import ConnectionPool

from gdask._adapter import pauses


@pytest.mark.parametrize("listens", [True, False])
def test_silent_listener_is_paused(listens: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    def connect_briefly(*args: Any, **options: Any) -> Any:
        monkeypatch.setattr(pauses, "PROBE_TIMEOUT", 0.5)
        return connect(*args, **options)

    # Only the wait for an answer may expire, and not the one for the host to accept the connection.
    monkeypatch.setattr(pauses, "PROBE_TIMEOUT", 60)
    monkeypatch.setattr(pauses, "connect", connect_briefly)

    async def probe(port: int) -> bool:
        return await pauses.is_paused(ConnectionPool()(f"tcp://127.0.0.1:{port}"))

    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        if listens:
            server.listen()
        assert asyncio.run(probe(server.getsockname()[1])) == listens
