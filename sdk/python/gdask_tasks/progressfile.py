"""Record a thread's progress where the worker can read it even if this process dies or a task holds the GIL."""

from __future__ import annotations

import faulthandler
import mmap
import os
import sys
import tempfile
import threading
from contextlib import suppress
from typing import Any

import msgpack

# The file layout is specified in sdk/programhost/CONTRACT.md. The file starts with three
# integers.
STARTED, WITHDRAWN, RESULTS_SIZE = range(3)
KEY_AT = 24
RESULTS_AT = 4096
SIZE = 32768

NO_TASK = msgpack.packb(None)
UNKNOWN = b"\xc1"  # invalid in msgpack; makes the worker suspect all of its tasks

STACK_SIGNAL = 60  # a real-time signal


def dump_stacks_on_signal(local_directory: str) -> None:
    """Let the worker ask a thread for its stack, without the GIL."""
    if sys.platform == "linux":
        with suppress(OSError):
            file = os.open(os.path.join(local_directory, "python", "stack"), os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
            faulthandler.register(STACK_SIGNAL, file, all_threads=False)


class ProgressFile:
    """The progress file of the calling thread. It is memory-mapped so that writes need no system call."""

    def __init__(self, local_directory: str) -> None:
        self.pack = msgpack.Packer(unicode_errors="surrogateescape").pack
        self.path = ""
        self.memory: Any = bytearray(SIZE)

        try:
            directory = os.path.join(local_directory, "python", "running")
            os.makedirs(directory, exist_ok=True)
            descriptor, path = tempfile.mkstemp(prefix=f"{threading.get_native_id()}-", dir=directory)
            with open(descriptor, "r+b") as f:
                f.write(bytes(KEY_AT).ljust(SIZE, NO_TASK))  # on a full disk, writing to a sparse page would crash the process
                f.flush()
                self.memory = mmap.mmap(f.fileno(), SIZE)
                self.path = path
        except OSError:
            pass  # tasks can run without the file
        self.numbers = memoryview(self.memory)[:KEY_AT].cast("Q")

    def begin(self, run: int, key: Any) -> bool:
        """Record that a run is starting. Return False if the worker has withdrawn it."""
        self.numbers[STARTED] = run
        packed = self.pack(key)
        if len(packed) > RESULTS_AT - KEY_AT:
            packed = UNKNOWN
        if self.numbers[WITHDRAWN] >= run:
            return False
        self.memory[KEY_AT : KEY_AT + len(packed)] = packed
        return True

    def end(self) -> None:
        self.memory[KEY_AT : KEY_AT + 1] = NO_TASK

    def add_result(self, packed: bytes) -> bool:
        """Record a result that has not been sent yet. Return False if it does not fit."""
        at = RESULTS_AT + self.numbers[RESULTS_SIZE]
        if at + len(packed) > SIZE:
            return False
        self.memory[at : at + len(packed)] = packed
        self.numbers[RESULTS_SIZE] += len(packed)
        return True

    def clear_results(self) -> None:
        self.numbers[RESULTS_SIZE] = 0
