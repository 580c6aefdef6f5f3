"""An established TLS connection that several threads can use like a plain socket."""

from __future__ import annotations

import errno
import os
import ssl
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from gdask._fast.ownedlock import OwnedLock
from gdask._fast.writing import Socket

MAX_HOLD_TIME = 10  # seconds to wait for another thread's call; none blocks, so only an abandoned lock takes that long


class _Caller:
    """The owner of the session during one call."""

    def __init__(self) -> None:
        self.thread = threading.get_ident()


class EncryptedSocket(Socket):
    """A non-blocking socket whose data passes through a TLS session.

    Polling, options and `shutdown` use a separate descriptor, because an SSLSocket that was shut down
    sends plaintext. Each read must ask for a whole record of 16 KiB, since polling does not see the rest of one.
    """

    def __init__(self, session: ssl.SSLSocket) -> None:
        super().__init__(fileno=os.dup(session.fileno()))
        self._session = session
        self._in_use = OwnedLock()  # OpenSSL does not allow a read during a write

    def recv(self, size: int, flags: int = 0) -> Any:
        """Return the content of the next record."""
        return self._call(self._session.read, size)

    def recv_into(self, buffer: Any, size: int = 0, flags: int = 0) -> Any:
        """Read the next record into a buffer, and return its size."""
        return self._call(self._session.read, len(buffer), buffer)

    def send_some(self, data: Any) -> int:
        """Write without blocking, and return the number of bytes written. The next write must start with the rest."""
        rest = memoryview(data)
        with suppress(BlockingIOError):
            while rest:  # OpenSSL returns after each record
                rest = rest[self._call(self._session.write, rest) :]
        return len(data) - len(rest)

    def close(self) -> None:
        """Close the connection's descriptors."""
        super().close()
        self._close_session()

    def _call(self, method: Callable[..., Any], *args: Any) -> Any:
        owner = _Caller()
        try:
            self._take_session(owner)
            result = method(*args)
            self._release(owner)
            return result
        except BaseException as error:
            self._release(owner)
            if isinstance(error, (ssl.SSLWantReadError, ssl.SSLWantWriteError)):
                raise BlockingIOError from None
            raise

    def _take_session(self, owner: _Caller) -> None:
        """Wait for another thread's call. Reporting a full socket instead would leave the message to the event loop."""
        deadline = time.monotonic() + MAX_HOLD_TIME
        while self.fileno() >= 0:
            if self._in_use.acquire(owner):
                return

            holder = self._in_use.owner()
            is_nested = isinstance(holder, _Caller) and holder.thread == owner.thread  # as in a signal handler
            if is_nested or time.monotonic() > deadline:
                raise BlockingIOError
            time.sleep(0)  # the holder needs the GIL
        raise OSError(errno.EBADF, "the connection is closed")

    def _release(self, owner: object) -> None:
        self._in_use.release(owner)
        if self.fileno() < 0:
            self._close_session()

    def _close_session(self) -> None:
        # If OpenSSL were about to write, the descriptor could belong to another file by then. That thread closes it afterward.
        if self._in_use.acquire(object()):
            self._session.close()
