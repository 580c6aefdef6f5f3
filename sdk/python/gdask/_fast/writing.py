"""Encode messages in distributed's format, and write them to a socket."""

from __future__ import annotations

import ctypes
import socket
import struct
from typing import Any

import msgpack
from distributed.protocol.core import dumps
from distributed.protocol.serialize import Pickled
from distributed.utils import nbytes

from gdask._adapter.packed import Packed

SMALL = 2**16  # bytes; copying less is faster than another system call

_BYTES = frozenset([bytes])


class Socket(socket.socket):
    """A non-blocking socket that keeps the GIL during small writes.

    A thread that gives up the GIL may wait 5 ms to get it back, which is the time of a hundred submissions.
    """

    # ctypes reads this during the call, so no other thread can close the descriptor before it is used.
    _as_parameter_ = property(socket.socket.fileno)

    def send_some(self, data: Any) -> int:
        """Write without blocking, and return the number of bytes written."""
        if type(data) is bytes and len(data) < SMALL:
            written: int = _send(self, data, len(data), _FLAGS)
            if written >= 0:
                return written

        try:
            return self.send(data)  # after a failure above, this raises the error
        except (BlockingIOError, InterruptedError):
            return 0


_FLAGS = int(getattr(socket, "MSG_NOSIGNAL", 0))

try:
    _send: Any = ctypes.PyDLL(None).send
    _send.argtypes = ctypes.c_int, ctypes.c_char_p, ctypes.c_size_t, ctypes.c_int
except (OSError, TypeError, AttributeError):  # Windows, or a static build of Python

    def _send(*_: Any) -> int:
        return -1


class Encoder:
    """Produces the frames of distributed's `dumps`, which creates a packer for each task. Calls must not overlap."""

    def __init__(self, context: dict[str, Any]) -> None:
        self._context = context
        self._frames: list[Any] = []
        self._new_packers()

    def _new_packers(self) -> None:
        self._pack = msgpack.Packer(default=self._add_frames).pack
        self._pack_header = msgpack.Packer().pack

    def encode(self, message: Any) -> list[Any]:
        """Return the buffers to write for a message."""
        frames = self._frames = [b""]
        try:
            frames[0] = self._pack(message)
        except TypeError:  # it has a value that needs Dask's serializers
            frames = dumps(message, on_error="raise", context=self._context)
        finally:
            self._frames = []

        parts = with_lengths(frames)
        if len(parts) > 1:
            self._new_packers()  # their buffers never shrink
        return parts

    def _add_frames(self, value: Any) -> dict[str, int]:
        frames = self._frames
        position = len(frames)
        if type(value) is Packed:
            frames.append(value.packed)
        elif type(value) is Pickled:
            value.header["num-sub-frames"] = len(value.frames)
            frames.append(self._pack_header(value.header))
            frames += value.frames
        else:
            raise TypeError
        return {"__Pickled__": position}


def with_lengths(frames: list[Any]) -> list[Any]:
    """Prefix frames with the length header of distributed's protocol, and coalesce small frames."""
    sizes = list(map(len if _BYTES.issuperset(map(type, frames)) else nbytes, frames))
    count = len(sizes)
    total = sum(sizes)
    small = [struct.pack(f"{2 + count}Q", 8 + 8 * count + total, count, *sizes)]
    if total < SMALL:
        return [b"".join(small + frames)]

    parts: list[Any] = []
    for frame, size in zip(frames, sizes):
        if size < SMALL:
            small.append(frame)
        else:
            parts += [b"".join(small), memoryview(frame).cast("B")]
            small = []
    return [*parts, b"".join(small)] if small else parts
