"""Tells the worker how far a thread has come, for when this process has died or a task holds the interpreter lock."""

from __future__ import annotations

import mmap
import os
import tempfile
from typing import Any

import msgpack

# The layout of the file, which CONTRACT.md in sdk/programhost describes. It begins with three numbers.
BEGUN, WITHDRAWN, RESULTS_SIZE = range(3)
KEY_AT, RESULTS_AT, SIZE = 24, 4096, 32768

NO_TASK = msgpack.packb(None)
UNKNOWN = b"\xc1"  # which msgpack never uses: the worker then blames all of its tasks


class ProgressFile:
    """The file of one thread. It is mapped, so that writing takes no system call."""

    def __init__(self, local_directory: str) -> None:
        self.pack = msgpack.Packer(unicode_errors="surrogateescape").pack
        self.path = ""
        self.memory: Any = bytearray(SIZE)
        try:
            directory = os.path.join(local_directory, "python", "running")
            os.makedirs(directory, exist_ok=True)
            descriptor, path = tempfile.mkstemp(dir=directory)
            with open(descriptor, "r+b") as f:
                f.write(bytes(KEY_AT).ljust(SIZE, NO_TASK))  # on a full disk, the first write to an empty page would end the process
                f.flush()
                self.memory, self.path = mmap.mmap(f.fileno(), SIZE), path
        except OSError:
            pass  # tasks can run without it
        self.numbers = memoryview(self.memory)[:KEY_AT].cast("Q")

    def begin(self, run: int, key: Any) -> bool:
        """Note that a run begins. False if it must not, because the worker has withdrawn it."""
        self.numbers[BEGUN] = run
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
        """Keep a result that is not sent yet. False if there is no room for it."""
        at = RESULTS_AT + self.numbers[RESULTS_SIZE]
        if at + len(packed) > SIZE:
            return False
        self.memory[at : at + len(packed)] = packed
        self.numbers[RESULTS_SIZE] += len(packed)
        return True

    def clear_results(self) -> None:
        self.numbers[RESULTS_SIZE] = 0
