"""Access to the scheduler's reply to a client's registration, which Dask's client reads and discards."""

from __future__ import annotations

import contextvars
import functools
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import distributed.client

Check = Callable[[dict[str, Any]], None]

_check: contextvars.ContextVar[Check | None] = contextvars.ContextVar("gdask_stream_start", default=None)


@contextmanager
def checked_by(check: Check) -> Iterator[None]:
    """Pass the stream-start messages that the current task receives to `check`, which raises to refuse the connection."""
    _wrap_connect()
    token = _check.set(check)
    try:
        yield
    finally:
        _check.reset(token)


@functools.cache
def _wrap_connect() -> None:
    module: Any = distributed.client
    connect = module.connect

    @functools.wraps(connect)
    async def connect_and_check(*args: Any, **options: Any) -> Any:
        comm = await connect(*args, **options)
        check = _check.get()
        read = comm.read
        if check is None or "gdask" not in comm.remote_info:
            return comm

        async def read_first(*args: Any, **options: Any) -> Any:
            del comm.read
            try:
                messages = await read(*args, **options)
                check(messages[0])
            except BaseException:  # Dask would leave the connection open
                comm.abort()
                raise
            return messages

        comm.read = read_first
        return comm

    module.connect = connect_and_check
