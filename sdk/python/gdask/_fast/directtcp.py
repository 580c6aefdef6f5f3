"""A TCP or TLS comm that any thread can use, with less overhead than distributed's."""

from __future__ import annotations

import asyncio
import os
import select
import socket
import struct
import sys
import threading
import time
from collections import deque
from collections.abc import Callable, Generator
from contextlib import suppress
from typing import Any, NamedTuple

from distributed.comm.core import Comm, CommClosedError
from distributed.comm.tcp import TCP, TLS
from distributed.comm.utils import from_frames, to_frames
from distributed.protocol.core import loads
from distributed.protocol.utils import host_array, unpack_frames
from distributed.utils import nbytes

from gdask._adapter import forks
from gdask._adapter.futures import set_result
from gdask._fast.encrypted import EncryptedSocket
from gdask._fast.ownedlock import OwnedLock
from gdask._fast.writing import Encoder, Socket, with_lengths

CHUNK = 2**16  # fewest bytes that a read asks for, which exceeds a TLS record; larger frames go directly into their final buffer
MAX_WAIT = 86400  # seconds for which a thread waits for a message; poll accepts at most 24 days
BURST = 8  # messages in a row, after which the program is probably submitting in a loop
BURST_GAP = 0.002  # seconds between two messages that end a burst
MAX_WRITE_TIME = 0.1  # seconds after which a thread leaves the rest of its message to the event loop
NOT_READY = (BlockingIOError, InterruptedError)


def take_over(comm: Comm) -> Comm:
    """Convert a comm to a DirectTCP. Return it unchanged if it has another protocol or epoll is unavailable."""
    return DirectTCP(comm) if isinstance(comm, TCP) and type(comm) in (TCP, TLS) and hasattr(select, "epoll") else comm


class Decoded(NamedTuple):
    """A message that a thread decoded but left for the event loop to handle."""

    message: Any


class DirectTCP(Comm):
    """A replacement for an established distributed TCP or TLS comm.

    Waking the event loop is slow, so a sending thread writes to the socket directly, and a thread
    that is waiting for a message reads from it directly. The event loop reads whenever no other
    thread is reading.
    """

    def __init__(self, comm: TCP) -> None:
        super().__init__(comm.deserialize)
        self.name = comm.name
        self.allow_offload = comm.allow_offload
        self.local_info = comm.local_info
        self.remote_info = comm.remote_info
        self.handshake_options = comm.handshake_options
        self._local_address = comm.local_address
        self._peer_address = comm.peer_address

        stream: Any = comm.stream
        read = stream.read_bytes(sys.maxsize, partial=True)  # data still in Tornado's read buffer
        self._bytes = bytearray(read.result() if read.done() else b"")
        self._socket: Socket
        if isinstance(comm, TLS):
            self._socket = EncryptedSocket(stream.socket)
            stream.close_fd = lambda: None  # a TLS session cannot be duplicated
        else:
            self._socket = Socket(fileno=os.dup(stream.socket.fileno()))
        self._socket.setblocking(False)
        self._encoder = Encoder(self._context())
        comm.abort()  # leaves the connection open

        self._loop = asyncio.get_running_loop()
        self._loop_thread = threading.get_ident()
        self.handle: Callable[[Any], bool] | None = None  # like the argument of receive_until, for the event loop's reads

        self._writes = 0  # length of the current burst
        self._written_at = 0.0
        self._can_cork = self._socket.family != socket.AF_UNIX  # a comm plugin's socket cannot; also False while it is corked

        self._room: asyncio.Future[None] | None = None  # awaited by write_rest while the socket is full

        self._closed = False
        self._incoming: deque[Any] = deque()  # received messages, as frames or Decoded
        # Held while taking from _incoming, so messages are handled in order. Only its holder can release an RLock.
        self._order = threading.RLock()
        self._reader: asyncio.Future[None] | None = None  # awaited by read(); None while the event loop is handling a message

        self._parser = self._parse()
        self._missing = next(self._parser)
        self._receiving = OwnedLock()  # held while reading from the socket
        self._torn = False  # bytes may have left the socket without reaching the parser; guarded by _receiving
        self.receiver = 0  # ID of the thread in receive_until, or 0

        self._wakeup = os.pipe()
        self._poll = select.poll()
        self._poll.register(self._socket, select.POLLIN)
        self._poll.register(self._wakeup[0], select.POLLIN)

        # The event loop watches this epoll object instead of the socket, so that a
        # thread can suspend the loop's reads while it reads itself.
        self._readiness = select.epoll()
        self._readiness.register(self._socket, select.EPOLLIN)
        self._loop.add_reader(self._readiness.fileno(), self._receive_in_loop)
        forks.connections.add(self)

    @property
    def local_address(self) -> str:
        """The local address of the connection."""
        return self._local_address

    @property
    def peer_address(self) -> str:
        """The remote address of the connection."""
        return self._peer_address

    def closed(self) -> bool:
        """Return whether the connection is closed."""
        return self._closed

    async def close(self) -> None:
        """Close the connection."""
        self.abort()

    def abort(self) -> None:
        """Close the connection. Must be called from the event loop."""
        if self._closed:
            return
        self._closed = True
        self._loop.remove_reader(self._readiness.fileno())
        self._wake_writer()  # before the close, or the next socket with this number would inherit the event loop's registration
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)  # wakes any thread that is polling the socket
        self._wake_reader()
        self._close_files()

    def abandon(self) -> None:
        """Close a forked child's file descriptors. Unlike `abort`, this leaves the parent's connection intact."""
        was_open = not self._closed
        self._closed = True
        self.receiver = 0
        if was_open:
            self._receiving = OwnedLock()  # a thread of the parent may have held it
            self._close_files()  # keeps the lock, so nothing reads again

    def _close_files(self) -> None:
        if not self._receiving.acquire(object()):
            return  # still in use; the reading thread calls this again when it is done
        self._readiness.close()
        self._socket.close()
        for end in self._wakeup:
            os.close(end)

    # Writing

    async def write(self, msg: Any, serializers: Any = None, on_error: str = "message") -> int:
        """Write a message."""
        options = {"serializers": serializers, "on_error": on_error, "context": self._context()}
        frames = await to_frames(msg, allow_offload=self.allow_offload, **options)
        await self.write_rest(with_lengths(frames))
        return sum(map(nbytes, frames))

    def write_now(self, message: Any) -> list[Any]:
        """Write as much of a message as the scheduler takes promptly, and return the rest.

        Any thread may call this, but calls must not overlap.
        """
        now = time.monotonic()
        self._writes = self._writes + 1 if now - self._written_at < BURST_GAP else 1
        self._written_at = now
        if self._writes >= BURST and self._can_cork:
            self._cork()

        parts = self._encoder.encode(message)
        deadline = time.monotonic() + MAX_WRITE_TIME
        while parts:
            written = self._socket.send_some(parts[0])
            if written == len(parts[0]):
                del parts[0]
                continue

            parts[0] = memoryview(parts[0])[written:]
            if not self._wait_for_room(deadline):
                break
        return parts

    def _cork(self) -> None:
        """Have the kernel combine messages until the program lets the event loop run.

        Unlike a buffer in this process, the kernel's is also sent while the program holds the GIL, after 200 ms.
        """
        self._can_cork = False
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, True)
        if isinstance(self._socket, EncryptedSocket) and threading.get_ident() != self._loop_thread:
            self._loop.call_soon_threadsafe(self._wait_for_burst)
        self._loop.call_soon_threadsafe(self._uncork)

    def _wait_for_burst(self) -> None:
        """Block the event loop for as long as the GIL would. OpenSSL releases the GIL, so the loop would run after each message."""
        deadline = time.monotonic() + sys.getswitchinterval()
        while self._writes >= BURST and time.monotonic() < min(deadline, self._written_at + BURST_GAP):
            time.sleep(0.001)

    def _uncork(self) -> None:
        if not self._closed:
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, False)
            self._can_cork = True

    def end_burst(self) -> None:
        """Record that the program waits for the scheduler, so that its next messages are sent immediately."""
        self._writes = 0

    def _wait_for_room(self, deadline: float) -> bool:
        # What is left to the event loop waits for as long as the program holds the GIL.
        seconds = deadline - time.monotonic()
        if seconds <= 0 or threading.get_ident() == self._loop_thread:
            return False

        poll = select.poll()
        poll.register(self._socket, select.POLLOUT)
        return bool(poll.poll(seconds * 1000))

    async def write_rest(self, parts: list[Any]) -> None:
        """Write the remaining parts returned by `write_now`."""
        try:
            for part in parts:
                rest = memoryview(part)
                while rest := rest[self._socket.send_some(rest) :]:
                    self._room = self._loop.create_future()
                    self._loop.add_writer(self._socket.fileno(), self._wake_writer)
                    await self._room
        except OSError as error:
            raise CommClosedError(f"in {self!r}: {error}") from error

    def _wake_writer(self) -> None:
        if self._room is not None:
            self._loop.remove_writer(self._socket.fileno())
            set_result(self._room)
            self._room = None

    def _context(self) -> dict[str, Any]:
        return {"sender": self.local_info, "recipient": self.remote_info, **self.handshake_options}

    # Reading

    async def read(self, deserializers: Any = None) -> Any:
        """Return the next message."""
        while (message := self._take_message()) is None:
            if self._closed:
                raise CommClosedError(f"in {self!r}: the connection is closed")
            await self._reader  # type: ignore[misc]
        if isinstance(message, Decoded):
            return message.message
        return await from_frames(message, deserialize=self.deserialize, deserializers=deserializers, allow_offload=self.allow_offload)

    def _take_message(self) -> Any:
        with self._order:
            self._reader = None if self._incoming else self._loop.create_future()
            return self._incoming.popleft() if self._incoming else None

    def _wake_reader(self) -> None:
        if self._reader is not None and not self._reader.done():
            self._reader.set_result(None)

    def _receive_in_loop(self) -> None:
        owner = object()
        try:
            if self._receiving.acquire(owner):
                self._receive()
                if self.handle:
                    self._hand_over(self.handle)
                self._receiving.release(owner)
                if self._incoming:
                    self._wake_reader()
        except BaseException:
            self._recover(owner)
            raise

    def _receive(self) -> bool:
        """Read the available data. At EOF or after an interrupted read, return False and have the event loop close the connection."""
        if not self._torn:
            self._torn = True
            try:
                if self._missing is None:
                    data = self._socket.recv(CHUNK)
                    self._bytes += data
                    count = len(data)
                else:
                    count = self._socket.recv_into(self._missing)
            except NOT_READY:
                self._torn = False
                return True
            except OSError:
                count = 0

            if count:
                self._missing = self._parser.send(count)
                self._torn = False
                return True

        self._loop.call_soon_threadsafe(self.abort)
        return False

    def _parse(self) -> Generator[memoryview | None, int, None]:
        """Assemble messages from the byte stream.

        Yields the buffer to receive into next, or None to append to `_bytes`. The caller sends back
        the number of bytes received.
        """
        while True:
            (size,) = struct.unpack("Q", (yield from self._take(8)))
            frames, further = unpack_frames((yield from self._take(size)), partial=True)
            for size in further:
                frames.append((yield from self._take(size)))
            self._incoming.append(frames)

    def _take(self, size: int) -> Generator[memoryview | None, int, memoryview]:
        """Return the next `size` bytes in a separate buffer, because arrays may keep a reference to it."""
        while len(self._bytes) < size:
            if size <= CHUNK:
                yield None
                continue

            memory = host_array(size)
            missing = memory[len(self._bytes) :]
            memory[: len(self._bytes)] = self._bytes
            self._bytes.clear()
            while len(missing) >= CHUNK:
                missing = missing[(yield missing) :]
            missing[:] = yield from self._take(len(missing))
            return memory

        taken = self._bytes[:size]
        del self._bytes[:size]
        return memoryview(taken)

    # Reading from other threads

    def receive_until(self, done: Callable[[], bool], handle: Callable[[Any], bool], deadline: float | None) -> None:
        """Read and handle messages in the calling thread until `done()` returns true.

        Messages for which `handle()` returns false are passed to the event loop. Returns early if
        the deadline or MAX_WAIT passes, the connection closes, or another thread is already reading.
        """
        owner = object()
        try:
            if self._receiving.acquire(owner):
                self._receive_in_thread(done, handle, deadline)
                self._stop_receiving(owner)
        except BaseException:
            self._recover(owner)
            raise

    def _receive_in_thread(self, done: Callable[[], bool], handle: Callable[[Any], bool], deadline: float | None) -> None:
        self.receiver = threading.get_ident()
        self.end_burst()
        if not self._closed:
            self._readiness.modify(self._socket, 0)

        while not done() and not self._closed:
            timeout = None if deadline is None else min(max(0, deadline - time.monotonic()), MAX_WAIT) * 1000
            ready = [file for file, _ in self._poll.poll(timeout)]
            if not ready:
                return
            if self._wakeup[0] in ready:
                os.read(self._wakeup[0], 100)

            if self._socket.fileno() in ready:
                if not self._receive():
                    return
                self._hand_over(handle)
                if self._incoming:
                    self._loop.call_soon_threadsafe(self._wake_reader)

    def _stop_receiving(self, owner: object) -> None:
        """Give the socket back to the event loop. This may be repeated, wherever an earlier call was interrupted."""
        if self._receiving.is_held_by(owner):
            self.receiver = 0
            if not self._closed:
                self._readiness.modify(self._socket, select.EPOLLIN)
            self._receiving.release(owner)
        if self._closed:
            self._close_files()

    def _recover(self, owner: object) -> None:
        """Clean up after an exception, such as KeyboardInterrupt, at any point of a read."""
        with suppress(RuntimeError):  # this thread does not hold it
            self._order.release()

        is_torn = self._receiving.is_held_by(owner) and self._torn
        self._stop_receiving(owner)
        if not self._closed:  # after an abort, the client reconnects and learns what it missed
            self._loop.call_soon_threadsafe(self.abort if is_torn else self._wake_reader)

    def wake_receiver(self) -> None:
        """Make `receive_until` check its `done` condition again."""
        if self.receiver not in (0, threading.get_ident()):
            with suppress(OSError):
                os.write(self._wakeup[1], b".")

    def _hand_over(self, handle: Callable[[Any], bool]) -> None:
        with self._order:
            while self._incoming and self._reader is not None and not isinstance(self._incoming[0], Decoded):
                if len(self._incoming[0]) > 1:  # it has serialized values, for which `read` has the settings
                    return

                message = loads(self._incoming[0])
                if handle(message):
                    self._incoming.popleft()
                else:
                    self._incoming[0] = Decoded(message)
