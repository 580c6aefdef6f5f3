"""Tells the worker which task a thread was running when this process died."""

from __future__ import annotations

import mmap
import os
import tempfile
from typing import Any

import msgpack

SIZE = 4096  # bytes for a key
NO_TASK = msgpack.packb(None)
UNKNOWN = b"\xc1"  # which msgpack never uses: the worker then blames all of its tasks


class RunningKey:
    """A file with the key of one thread's task. It is mapped, so that writing takes no system call."""

    def __init__(self, local_directory: str) -> None:
        self.pack = msgpack.Packer(unicode_errors="surrogateescape").pack
        self.memory: Any = bytearray(SIZE)
        try:
            directory = os.path.join(local_directory, "python", "running")
            os.makedirs(directory, exist_ok=True)
            with open(tempfile.mkstemp(dir=directory)[0], "r+b") as f:
                f.write(NO_TASK * SIZE)  # on a full disk, the first write to an empty page would end the process
                f.flush()
                self.memory = mmap.mmap(f.fileno(), SIZE)
        except OSError:
            pass  # tasks can run without it

    def set(self, key: Any) -> None:
        packed = self.pack(key)
        if len(packed) > SIZE:
            packed = UNKNOWN
        self.memory[: len(packed)] = packed

    def clear(self) -> None:
        self.memory[:1] = NO_TASK
