"""Has this process spend less time on getting and freeing memory.

The worker measures the process, and has it collect garbage and return free memory before that gets short.
"""

from __future__ import annotations

import contextlib
import ctypes
import gc
import os
import time

M_TRIM_THRESHOLD, M_MMAP_THRESHOLD = -1, -3  # options of glibc's malloc
OF_NANNIES = "65536"  # Dask's default for MALLOC_TRIM_THRESHOLD_
REUSED = 16 << 20  # bytes: the largest blocks that are kept for the next array

IDLE = 0.01  # seconds of processor time between two heartbeats

YOUNG_OBJECTS = 20_000  # new objects between two looks for cycles; each look stops all threads


def tune() -> None:
    """Change what users have left at its default."""
    if os.environ.get("MALLOC_TRIM_THRESHOLD_") == OF_NANNIES and "MALLOC_MMAP_THRESHOLD_" not in os.environ:
        # With that default, each array of 128 kB gets new pages from the system, and each page costs a fault.
        with contextlib.suppress(AttributeError):  # another C library
            mallopt = ctypes.CDLL(None).mallopt
            mallopt(M_MMAP_THRESHOLD, REUSED)
            mallopt(M_TRIM_THRESHOLD, 2 * REUSED)
    young, *older = gc.get_threshold()
    if young in (700, 2000):  # Python's defaults
        gc.set_threshold(YOUNG_OBJECTS, *older)
    gc.freeze()  # the modules stay


class Trimmer:
    """Returns free memory to the system once the process has come to rest."""

    def __init__(self) -> None:
        self.used = time.process_time()  # at the last look
        self.needed = False

    def look(self) -> None:
        """Trim if the process was busy, and has been nearly idle since the last call."""
        before, self.used = self.used, time.process_time()
        if self.used - before > IDLE:
            self.needed = True
        elif self.needed:
            self.needed = False
            with contextlib.suppress(AttributeError):  # another C library
                ctypes.CDLL(None).malloc_trim(0)
            self.used = time.process_time()
