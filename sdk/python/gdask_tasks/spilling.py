"""Write a value to the worker's spill file, so that spilling does not need memory for a copy.

The worker creates the file, completes its header and reads it. See sdk/worker/internal/spill/format.go.
"""

from __future__ import annotations

import contextlib
import os
import struct
import time
from typing import TYPE_CHECKING, Any

import msgpack

from gdask_program.frames import write_all
from gdask_program.sharedmemory import pool

from . import messages

if TYPE_CHECKING:
    from collections.abc import Callable

    from .contract import ToHost

ALIGNMENT = 8  # of the parts of a file, in bytes


def write_value(encode_values: Callable[[ToHost], messages.Message], request: dict[str, Any]) -> dict[str, int]:
    """Handle write-value. If this raises an exception, the worker fetches the value instead."""
    pool.trim(0)
    message = encode_values({"get": (request["handle"],), "exact": True})
    [encoded] = messages.unpack(message.out)["values"]
    if encoded != {"value": {messages.SERIALIZED: 1}}:
        raise ValueError(encoded.get("error", "the value has no frames"))

    buffers = lay_out([msgpack.packb({messages.SERIALIZED: 0}), *message.frames])
    start = disk_clock()
    file = os.open(request["path"], os.O_WRONLY)
    try:
        try:
            write_all(lambda batch: os.writev(file, batch), buffers)
        finally:
            os.close(file)  # network file systems report a full disk here
    except OSError as e:
        if not e.errno:
            raise
        return {"errno": e.errno}
    return {"nanoseconds": max(0, disk_clock() - start)}


def disk_clock() -> int:
    """Return nanoseconds that exclude this thread's waits for a CPU, so that a busy machine does not look like a slow disk."""
    now = time.monotonic_ns()
    waited = 0
    with contextlib.suppress(OSError, IndexError), open("/proc/thread-self/schedstat", "rb", buffering=0) as stats:
        waited = int(stats.read(100).split()[1])
    return now - waited


def lay_out(parts: list[Any]) -> list[memoryview]:
    """Return the contents of an uncompressed file without magic bytes and checksum."""
    header = struct.pack("<8xI4x", len(parts)) + b"".join(struct.pack("<8xQQ", len(part), len(part)) for part in parts)
    buffers = [memoryview(header)]
    for part in parts:
        buffers.append(memoryview(part))
        if padding := -len(part) % ALIGNMENT:
            buffers.append(memoryview(bytes(padding)))
    return buffers
