"""Tests of a client's actor calls over connections that fail."""

from __future__ import annotations

import asyncio
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
from distributed.core import PooledRPCCall

from gdask._adapter import actorcalls, reconnect

WORKER = "tcp://worker:1"


def call_through_scheduler(monkeypatch: pytest.MonkeyPatch, send: AsyncMock) -> Any:
    monkeypatch.setattr(PooledRPCCall, "__getattr__", lambda *_: send)
    scheduler = reconnect._Scheduler(Mock(_connected_after=AsyncMock(return_value=True)), Mock())
    return asyncio.run(scheduler.proxy(worker=WORKER, msg={"op": "actor_execute", "actor": "a"}))


def test_proxy_repeats_numbered_call(monkeypatch: pytest.MonkeyPatch) -> None:
    send = AsyncMock(side_effect=[{"gdask_actor_lanes": True}, OSError(), {"status": "OK"}])
    assert call_through_scheduler(monkeypatch, send) == {"status": "OK"}

    _, first, second = send.call_args_list
    assert first == second
    assert first.kwargs["msg"]["gdask_number"] == 1


@pytest.mark.parametrize("error", [OSError, TypeError])
def test_proxy_returns_error_without_repeating(monkeypatch: pytest.MonkeyPatch, error: type[Exception]) -> None:
    send = AsyncMock(side_effect=[{}, error(), {"status": "OK"}])
    assert isinstance(call_through_scheduler(monkeypatch, send)["exception"], error)


def test_direct_call_returns_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(PooledRPCCall, "__getattr__", lambda *_: AsyncMock(side_effect=TypeError))
    reply = asyncio.run(actorcalls.DirectPool()(WORKER).actor_execute(actor="a"))
    assert isinstance(reply["exception"], TypeError)
