"""Linux's files in memory, also on a Python that was built for a C library without them, as conda's are."""

from __future__ import annotations

import errno
import os
import sys

# These are the same on all architectures.
MFD_CLOEXEC = 0x1
MFD_ALLOW_SEALING = 0x2

F_ADD_SEALS = 1033
F_GET_SEALS = 1034

F_SEAL_SEAL = 0x1
F_SEAL_SHRINK = 0x2
F_SEAL_GROW = 0x4
F_SEAL_FUTURE_WRITE = 0x10  # only the mappings that exist may write


def create(name: str, flags: int = MFD_CLOEXEC) -> int:
    """Return the descriptor of a new file, as os.memfd_create does. Raise OSError if the system has none."""
    if hasattr(os, "memfd_create"):
        return os.memfd_create(name, flags)

    try:
        return _create_with_libc(name, flags)
    except (AttributeError, ImportError) as error:
        raise OSError(errno.ENOSYS, "memfd_create is not available") from error


def _create_with_libc(name: str, flags: int) -> int:
    if sys.platform != "linux":
        raise OSError(errno.ENOSYS, "memfd_create needs Linux")

    import ctypes  # takes long, so other builds of Python avoid it

    descriptor: int = ctypes.CDLL(None, use_errno=True).memfd_create(os.fsencode(name), flags)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor
