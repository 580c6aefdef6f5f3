"""Connections that carry messages in frames, as those of Dask do.

A message begins with numbers of 8 bytes, the lowest byte first: the size of its leading
region, the number of frames, and the length of each frame. The frames follow. The leading
region begins behind its size, and ends here with frame 0, which is msgpack. The others are
the values that frame 0 points to.

Large frames can be in files that come with the message. In their place are 16 bytes, which say where in the file.
"""

from __future__ import annotations

import array
import collections
import io
import os
import select
import socket
import struct
import sys
import threading
import time
from typing import Any, Callable, Optional

from . import ledger, sharedmemory
from .codec import decode
from .values import MessageEncoder, in_frames

MOST_FRAMES = 1 << 20
MOST_BUFFERS = 512  # per system call; systems allow 1024
MOST_BYTES = 1 << 30  # per system call; macOS rejects 2 GiB or more
SOCKET_BUFFER = 1 << 20  # replaces defaults below an eighth of it, such as 8 KiB on macOS
MOST_FILES = 253  # of one message, which is Linux's limit

IS_PLACE = 1 << 63  # marks the length of a frame that is in a file
PLACE = struct.Struct("<QQ")  # where it begins there, and its length

SENDING_TIME = 60.0  # seconds in which the worker gets no files after it could not open some

FILES_LOST = "failed to receive a large value: this process has too many open files; close some files or raise the limit (ulimit -n)"


def write_all(write: Callable[[list], int], buffers: list) -> None:
    """Write buffers of bytes with a function like writev, within the limits of every system.

    It uses few calls, because each may have to wait for the GIL afterwards. It modifies the list.
    """
    at = 0
    while at < len(buffers):
        batch, room = buffers[at : at + MOST_BUFFERS], MOST_BYTES
        for i, buffer in enumerate(batch):
            if len(buffer) >= room:
                batch[i:] = [memoryview(buffer)[:room]]
                break
            room -= len(buffer)
        written = write(batch)
        while at < len(buffers) and written >= len(buffers[at]):
            written -= len(buffers[at])
            at += 1
        if written:
            buffers[at] = memoryview(buffers[at])[written:]


class Input(io.RawIOBase):
    """Reads a socket, and keeps the files that arrive with the bytes."""

    def __init__(self, s: socket.socket) -> None:
        self.socket = s
        self.files: collections.deque = collections.deque()  # with None in the place of those that are lost at the end of a message

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        if len(buffer) > MOST_BYTES:
            buffer = memoryview(buffer)[:MOST_BYTES]
        n, control, flags, _ = self.socket.recvmsg_into([buffer], CONTROL_BYTES, FLAGS)
        for level, kind, data in control:
            if (level, kind) == (socket.SOL_SOCKET, socket.SCM_RIGHTS):
                self.files.extend(array.array("i", data))
        if flags & TRUNCATED:  # this process cannot open so many
            self.files.append(None)
        return n

    def take_file(self) -> Optional[int]:
        """Return the next file of a message; None if it is lost."""
        return self.files[0] if self.files[0] is None else self.files.popleft()


CONTROL_BYTES = socket.CMSG_SPACE(4 * MOST_FILES)
TRUNCATED = int(socket.MSG_CTRUNC)  # operations on the enum are slow
FLAGS = getattr(socket, "MSG_CMSG_CLOEXEC", 0)


class Connection:
    """One connection to the worker. One thread reads, any thread sends."""

    maps_privately = False  # frames in shared memory can be written to, which no other process sees

    def __init__(self, path: str) -> None:
        if sharedmemory.AVAILABLE:
            ledger.start()
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.socket.connect(path)
        for option in (socket.SO_SNDBUF, socket.SO_RCVBUF):
            try:
                if self.socket.getsockopt(socket.SOL_SOCKET, option) < SOCKET_BUFFER // 8:
                    self.socket.setsockopt(socket.SOL_SOCKET, option, SOCKET_BUFFER)
            except OSError as error:  # a refusal only costs speed
                print(f"gdask: failed to enlarge socket buffer: {error}", file=sys.stderr)
        self.received = Input(self.socket)
        self.input = io.BufferedReader(self.received, 64 << 10)
        self.shares_memory = False  # the worker can read it
        self.paused_until = 0.0  # until when it cannot open files
        self.sending = threading.Lock()

    def receive(self) -> Optional[dict]:
        """Return the next message, or None if the worker has closed the connection.

        If this process could not open its files, the message has the field "files_lost", and no large values.
        """
        frames = self.receive_frames()
        if frames is None:
            return None
        message = decode(frames[0], lambda i: in_frames(frames, i))
        if type(message) is not dict:
            raise ValueError(f"invalid message: expected a map, got {type(message).__name__}")
        if any(f is None for f in frames):
            message["files_lost"] = True
        return message

    def receive_frames(self) -> Optional[list]:
        """Return the frames of the next message, with None for those in files that this process could not open."""
        head = self.input.read(16)
        if len(head) < 16:
            return None
        count = struct.unpack("<QQ", head)[1]
        if not 0 < count <= MOST_FRAMES:
            raise ValueError(f"invalid message: expected 1 to {MOST_FRAMES} frames, got {count}")
        frames = [self.read_frame(n) for n in struct.unpack(f"<{count}Q", self.read(8 * count))]
        if any(f is None for f in frames):
            self.received.files.popleft()  # the mark
        return frames

    def read_frame(self, n: int) -> Any:
        if n < IS_PLACE:
            return self.read(n)
        place = PLACE.unpack(self.read(PLACE.size))
        file = self.received.take_file()
        return None if file is None else sharedmemory.read_frame(file, place[0], place[1], self.maps_privately)

    def read(self, n: int) -> bytes:
        data = self.input.read(n)
        if len(data) < n:
            raise ConnectionError(f"the worker closed the connection in the middle of a message: {n - len(data)} more bytes expected")
        return data

    def readable_within(self, seconds: float) -> bool:
        """Wait for the next message. One that was read together with the last is not noticed."""
        poll = select.poll()
        poll.register(self.socket, select.POLLIN)
        return bool(poll.poll(seconds * 1000))

    def send(self, message: dict[str, Any]) -> None:
        e = MessageEncoder()
        e.value(message)
        self.send_encoded(e)

    def send_encoded(self, e: MessageEncoder) -> None:
        if not e.frames and len(e.out) < SOCKET_BUFFER:  # as for the results of short calls
            with self.sending:
                self.socket.sendall(struct.pack("<3Q", 16 + len(e.out), 1, len(e.out)) + e.out)
            return

        parts: list = [e.out]
        lengths, files = [len(e.out)], array.array("i")
        shares = self.shares_memory and time.monotonic() >= self.paused_until
        for frame in e.frames:
            shared = sharedmemory.share_frame(frame) if shares and len(frame) >= sharedmemory.SMALLEST and len(files) < MOST_FILES else None
            if shared is None:
                lengths.append(len(frame))
                parts.append(memoryview(frame))
            else:
                files.append(shared[0])
                lengths.append(PLACE.size | IS_PLACE)
                parts.append(memoryview(PLACE.pack(shared[1], len(frame))))
        parts[0] = memoryview(struct.pack(f"<{2 + len(lengths)}Q", 8 + 8 * len(lengths) + lengths[0], len(lengths), *lengths) + e.out)
        try:
            self.send_parts(parts, files)
        finally:
            for f in files:
                os.close(f)

    def send_parts(self, parts: list, files: array.array) -> None:
        """Send bytes, and files with the first of them."""
        control = [(socket.SOL_SOCKET, socket.SCM_RIGHTS, files)] if files else []

        def send(batch: list) -> int:
            sent = self.socket.sendmsg(batch, control)
            control.clear()
            return sent

        with self.sending:
            write_all(send, parts)
