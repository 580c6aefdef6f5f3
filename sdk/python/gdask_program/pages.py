"""Tells whether this process has written into a file that it has mapped privately.

If not, another process can get the file in place of a copy.
"""

from __future__ import annotations

import functools
import mmap
import os

ENTRY = 8  # bytes for each page in /proc/self/pagemap

PRESENT, SWAPPED, OF_FILE = 0x80, 0x40, 0x20  # in the highest byte of an entry

UNWRITTEN = bytes(b for b in range(256) if not b & SWAPPED and (b & OF_FILE or not b & PRESENT))


def is_unwritten(address: int, length: int) -> bool:
    """Report whether the system says that all pages of a private mapping between two addresses are still those of its file."""
    return sees_writes() and _is_unwritten(address, length)


def _is_unwritten(address: int, length: int) -> bool:
    first = address // mmap.PAGESIZE
    size = ((address + length - 1) // mmap.PAGESIZE - first + 1) * ENTRY
    try:
        with open("/proc/self/pagemap", "rb", buffering=0) as f:
            entries = os.pread(f.fileno(), size, first * ENTRY)
    except OSError:
        return False
    return len(entries) == size and not entries[ENTRY - 1 :: ENTRY].translate(None, UNWRITTEN)


@functools.lru_cache(maxsize=None)
def sees_writes() -> bool:
    """Try it with one page, since sandboxes may have such a file without the truth in it."""
    import ctypes  # takes long, and only this needs it

    with mmap.mmap(-1, mmap.PAGESIZE, mmap.MAP_PRIVATE) as page:
        page[0] = 1
        return not _is_unwritten(ctypes.addressof(ctypes.c_char.from_buffer(page)), 1)
