"""Return freed memory to the operating system.

Allocators keep freed pages for reuse. Those count toward the worker's memory limit, so it would
spill, pause or be killed because of memory that nothing uses.
"""

from __future__ import annotations

import functools
import gc
import sys
import threading
import time
from typing import Any

from .sharedmemory import pool

QUIET = 0.5  # seconds without activity after which the process counts as idle

COLLECTION_SHARE = 50  # full garbage collections take at most 1/50 of the time

_next_collection = 0.0  # earliest monotonic time of the next full garbage collection


@functools.lru_cache(maxsize=None)
def glibc() -> Any:
    """Return the C library if it has glibc's allocator, or else None."""
    try:
        import ctypes  # slow to import, so programs start without it
    except ImportError:
        return None
    library = ctypes.CDLL(None)
    return library if hasattr(library, "malloc_trim") else None


def release() -> None:
    """Return the free pages of Arrow's allocator and of malloc, which NumPy and Python use.

    Any thread may call this, and other threads keep running.
    """
    if arrow_pool := getattr(sys.modules.get("pyarrow"), "default_memory_pool", None):  # absent during the import
        arrow_pool().release_unused()
    if library := glibc():
        library.malloc_trim(0)


def collect_garbage(_: object = None) -> None:
    """Handle the worker's collect-garbage request.

    A full collection stops all threads and rarely finds much, so frequent requests collect only young objects.
    """
    global _next_collection
    if time.monotonic() < _next_collection:
        gc.collect(1)
    else:
        start = time.thread_time()
        gc.collect()
        _next_collection = time.monotonic() + COLLECTION_SHARE * (time.thread_time() - start)
    pool.trim(0)
    release()


class IdleRelease:
    """Releases memory once after each period of activity."""

    def __init__(self) -> None:
        self.active = False  # since the last check
        self.needed = threading.Event()

    def note_activity(self) -> None:
        """Record that memory may have been freed. This is fast enough to call for every message."""
        if not self.active:
            self.active = True
            self.needed.set()

    def watch(self) -> None:
        """Run forever in a dedicated thread, which does not wake up while the process stays idle."""
        while self.needed.wait():
            self.needed.clear()
            self.active = False
            time.sleep(QUIET)
            if not self.active:
                if gc.isenabled():
                    gc.collect(1)
                release()
