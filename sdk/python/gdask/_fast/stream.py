"""The message stream from the client to the scheduler."""

from __future__ import annotations

import asyncio
import logging
import threading
import time
from collections import deque
from typing import Any

from distributed.comm.core import Comm, CommClosedError

from gdask._adapter.lives import RELEASE_DELAY
from gdask._fast.directtcp import MAX_WRITE_TIME, DirectTCP, take_over
from gdask._fast.ownedlock import OwnedLock

logger = logging.getLogger("gdask.stream")

CLOSE_TIMEOUT = 5  # seconds to flush on close; the scheduler may be unresponsive


class _Turn:
    """The owner of a stream's lock for one write."""

    __slots__ = ("thread",)

    def __init__(self) -> None:
        self.thread: int | None = threading.get_ident()  # None once the rest is left to the event loop


class Stream:
    """Send messages immediately, from the calling thread, so that they arrive even if the program then holds the GIL.

    This replaces distributed's BatchedSend, which delays each message by up to 10 ms. Messages are combined
    while a write is in progress, and by DirectTCP in a burst. Releases, which no caller waits for, are sent with the next message.
    """

    def __init__(self, comm: Comm) -> None:
        self.comm = comm = take_over(comm)
        comm.allow_offload = False  # skip distributed's size check; large payloads are already pickled

        self._unsent: deque[Any] = deque()
        self._writing = OwnedLock()  # the holder writes for all threads
        self._loop = asyncio.get_running_loop()
        self._loop_thread = threading.get_ident()
        self._has_timer = False  # for the releases in _unsent
        self._broken = False  # a message was lost, so later ones must not be sent

    def __repr__(self) -> str:
        return f"<Stream to {self.comm.peer_address}: {len(self._unsent)} pending messages>"

    def closed(self) -> bool:
        """Return whether the connection is closed."""
        return self._broken or bool(self.comm.closed())

    def is_used_by_caller(self) -> bool:
        """Return whether the calling thread is in the middle of a write or a read."""
        thread = threading.get_ident()
        return getattr(self._writing.owner(), "thread", None) == thread or (type(self.comm) is DirectTCP and self.comm.receiver == thread)

    def send(self, *messages: Any) -> None:
        """Send messages now or with the next batch."""
        if self.closed():
            raise CommClosedError(f"{self.comm!r} is already closed")

        try:
            self._enqueue(messages)
        except BaseException:  # Ctrl-C may have left messages, or _has_timer, without a timer
            self._loop.call_soon_threadsafe(self._flush_on_timer)
            raise

    def _enqueue(self, messages: tuple[Any, ...]) -> None:
        self._unsent.extend(messages)
        for message in messages:
            if message["op"] != "client-releases-keys":
                self.flush()
                return

        if not self._has_timer:
            self._has_timer = True
            self._loop.call_soon_threadsafe(self._loop.call_later, RELEASE_DELAY, self._flush_on_timer)

    def _flush_on_timer(self) -> None:
        self._has_timer = False
        self.flush()

    def flush(self) -> None:
        """Start sending the pending messages."""
        owner = _Turn()
        try:
            self._write_unsent(owner)
            if self._writing.locked():
                self._wait_for_holder(owner)
        except BaseException as error:
            if self._writing.is_held_by(owner):  # a partial message may have been sent
                self._broken = True
                self._writing.release(owner)
                self._loop.call_soon_threadsafe(self._fail, error)
            else:  # other threads may have left their messages to this one
                self._loop.call_soon_threadsafe(self.flush)

            if not isinstance(error, Exception):
                raise

    def _wait_for_holder(self, owner: _Turn) -> None:
        """Yield the GIL to the thread that is writing, which would otherwise keep our messages while the program computes."""
        current = threading.get_ident()
        deadline = time.monotonic() + MAX_WRITE_TIME

        while current != self._loop_thread and time.monotonic() < deadline:
            holder = self._writing.owner()
            if isinstance(holder, _Turn):
                if holder.thread in (None, current):
                    return
                time.sleep(0)
            elif self._unsent and not self._broken:  # the holder lost the GIL before it saw them
                self._write_unsent(owner)
            else:
                return

    def _write_unsent(self, owner: _Turn) -> None:
        while self._unsent and self._writing.acquire(owner):
            if self._broken:  # checked with the lock, since the previous holder sets it
                self._writing.release(owner)
                return

            batch = []
            while self._unsent:
                batch.append(self._unsent.popleft())

            unwritten = self.comm.write_now(batch) if type(self.comm) is DirectTCP else None
            if unwritten != []:
                owner.thread = None
                self._loop.call_soon_threadsafe(self._start_write, owner, batch, unwritten)
                return
            self._writing.release(owner)

    def _start_write(self, owner: object, batch: list[Any], unwritten: list[Any] | None) -> None:
        self._writer = self._loop.create_task(self._write(owner, batch, unwritten))  # the loop holds only a weak reference

    async def _write(self, owner: object, batch: list[Any], unwritten: list[Any] | None) -> None:
        """Write what the sending thread could not: the remaining bytes, or else the whole batch."""
        try:
            if unwritten and isinstance(self.comm, DirectTCP):
                await self.comm.write_rest(unwritten)
            else:
                await self.comm.write(batch, on_error="raise")
        except Exception as error:
            self._fail(error)
        finally:
            self._writing.release(owner)
        self.flush()

    def abort_threadsafe(self) -> None:
        """Stop sending, and have the event loop close the connection."""
        self._broken = True
        self._loop.call_soon_threadsafe(self.abort)

    def _fail(self, error: BaseException) -> None:
        self._broken = True
        if isinstance(error, (CommClosedError, OSError, KeyboardInterrupt)) or self.comm.closed():
            logger.info("Connection to scheduler closed: %r", self.comm)
        else:
            logger.error("Failed to send a message to the scheduler", exc_info=error)
        self.abort()

    async def close(self, timeout: Any = None) -> None:
        """Flush pending messages and close the connection."""
        self.flush()
        deadline = self._loop.time() + (CLOSE_TIMEOUT if timeout is None else timeout)
        while self._writing.locked() and self._loop.time() < deadline:
            await asyncio.sleep(0.001)
        if self._writing.locked():
            self.abort()
        await self.comm.close()

    def abort(self) -> None:
        """Close the connection and discard pending messages."""
        self._unsent.clear()
        self.comm.abort()
