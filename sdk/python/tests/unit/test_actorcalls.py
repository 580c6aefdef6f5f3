"""Tests of a client's actor calls over connections that fail."""

from __future__ import annotations

import asyncio
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
from distributed.core import PooledRPCCall

from gdask._adapter import actorcalls, requests
from gdask._session.session import Session

WORKER = "tcp://worker:1"


def call_through_scheduler(monkeypatch: pytest.MonkeyPatch, send: AsyncMock) -> Any:
    monkeypatch.setattr(PooledRPCCall, "__getattr__", lambda *_: send)
    connection = Mock(session=Session(), wait_until=AsyncMock())
    sender = requests.Requests(Mock(futures={}), connection, Mock(), Mock())
    monkeypatch.setattr(sender, "_has_reconnected", AsyncMock(return_value=True))
    scheduler = requests.SchedulerProxy(Mock(), sender, connection)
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
