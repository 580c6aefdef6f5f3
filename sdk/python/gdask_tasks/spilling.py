"""Write a value to the worker's spill file, so that spilling does not need memory for a copy.

The worker creates the file, completes its header and reads it. See sdk/worker/internal/spill/format.go.
"""

from __future__ import annotations

import contextlib
import os
import struct
import time
from collections import deque
from itertools import islice
from typing import TYPE_CHECKING, Any

import msgpack

from gdask_program.frames import MOST_BUFFERS
from gdask_program.sharedmemory import pool

from . import messages

if TYPE_CHECKING:
    from .host import Process

ALIGNMENT = 8  # of the parts of a file, in bytes
MOST_BYTES = 1 << 30  # per buffer; macOS rejects writes of 2 GiB or more


def write_value(process: Process, request: dict[str, Any]) -> dict[str, int]:
    """Handle write-value. If this raises an exception, the worker fetches the value instead."""
    pool.trim(0)
    message = process.encode_values({"get": (request["handle"],), "exact": True})
    [encoded] = messages.unpack(message.out)["values"]
    if encoded != {"value": {messages.SERIALIZED: 1}}:
        raise ValueError(encoded.get("error", "the value has no frames"))
    buffers = lay_out([msgpack.packb({messages.SERIALIZED: 0}), *message.frames])
    start = disk_clock()
    file = os.open(request["path"], os.O_WRONLY)
    try:
        try:
            write_all(file, buffers)
        finally:
            os.close(file)  # network file systems report a full disk here
    except OSError as e:
        if not e.errno:
            raise
        return {"errno": e.errno}
    return {"nanoseconds": max(0, disk_clock() - start)}


def disk_clock() -> int:
    """Return nanoseconds that exclude this thread's waits for a CPU, so that a busy machine does not look like a slow disk."""
    now, waited = time.monotonic_ns(), 0
    with contextlib.suppress(OSError, IndexError), open("/proc/thread-self/schedstat", "rb", buffering=0) as stats:
        waited = int(stats.read(100).split()[1])
    return now - waited


def lay_out(parts: list[Any]) -> deque[memoryview]:
    """Return the contents of an uncompressed file without magic bytes and checksum."""
    header = struct.pack("<8xI4x", len(parts)) + b"".join(struct.pack("<8xQQ", len(part), len(part)) for part in parts)
    buffers = deque([memoryview(header)])
    for part in parts:
        buffers.extend(memoryview(part)[at : at + MOST_BYTES] for at in range(0, len(part), MOST_BYTES))
        if padding := -len(part) % ALIGNMENT:
            buffers.append(memoryview(bytes(padding)))
    return buffers


def write_all(file: int, buffers: deque[memoryview]) -> None:
    """Write with few system calls, because each may have to wait for the GIL afterwards."""
    while buffers:
        batch, size = [], 0
        for buffer in islice(buffers, MOST_BUFFERS):
            if size >= MOST_BYTES:
                break
            batch.append(buffer)
            size += len(buffer)
        written = os.writev(file, batch)
        while buffers and written >= len(buffers[0]):
            written -= len(buffers.popleft())
        if written:
            buffers[0] = buffers[0][written:]
