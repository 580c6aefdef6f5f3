"""Reduce the time that this process spends allocating and freeing memory.

The worker monitors the process, and asks it to collect garbage and release free memory before
memory runs low.
"""

from __future__ import annotations

import contextlib
import ctypes
import gc
import os

M_TRIM_THRESHOLD, M_MMAP_THRESHOLD = -1, -3  # mallopt parameters in glibc
OF_NANNIES = "65536"  # Dask's default for MALLOC_TRIM_THRESHOLD_
REUSED = 16 << 20  # largest block size in bytes that malloc keeps for reuse

YOUNG_OBJECTS = 20_000  # allocations between garbage collections, each of which pauses all threads


def tune() -> None:
    """Tune malloc and the garbage collector, unless the user has changed their defaults."""
    if os.environ.get("MALLOC_TRIM_THRESHOLD_") == OF_NANNIES and "MALLOC_MMAP_THRESHOLD_" not in os.environ:
        # With Dask's default, every array of 128 kB or more gets fresh pages from the
        # kernel, and each page costs a fault.
        with contextlib.suppress(AttributeError):  # not glibc
            mallopt = ctypes.CDLL(None).mallopt
            mallopt(M_MMAP_THRESHOLD, REUSED)
            mallopt(M_TRIM_THRESHOLD, 2 * REUSED)
    young, *older = gc.get_threshold()
    if young in (700, 2000):  # Python's defaults
        gc.set_threshold(YOUNG_OBJECTS, *older)
    gc.freeze()  # imported modules are never collected
