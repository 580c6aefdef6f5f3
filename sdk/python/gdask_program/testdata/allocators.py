"""Functions that leave freed memory in malloc's heap."""

import os

BLOCK = 64 << 10  # too small for a mapping of its own

kept: list = []


def resident():
    with open("/proc/self/statm") as f:
        return int(f.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")


def allocate_and_free(n):
    """Return the process ID and the resident bytes at the peak."""
    blocks = [b"x" * BLOCK for _ in range(n // BLOCK)]
    kept.extend(blocks[::100])  # live blocks keep the heap from shrinking
    return [os.getpid(), resident()]
