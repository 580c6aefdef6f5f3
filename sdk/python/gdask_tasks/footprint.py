"""Measure this process's memory. sdk/helper/sysusage is the Go counterpart."""

from __future__ import annotations

import ctypes
import functools
import os
import struct
import sys

import psutil

RUSAGE_INFO_V0 = 0
RUSAGE = struct.Struct("=72xQ16x")  # ri_phys_footprint in struct rusage_info_v0, from macOS's <sys/resource.h>


def footprint() -> int:
    """Return the resident bytes, or the physical footprint on macOS, where freed pages remain resident."""
    if sys.platform == "darwin":
        info = ctypes.create_string_buffer(RUSAGE.size)
        if _libproc().proc_pid_rusage(os.getpid(), RUSAGE_INFO_V0, info) == 0:
            return int(RUSAGE.unpack(info.raw)[0])
    return int(psutil.Process().memory_info().rss)


@functools.cache
def _libproc() -> ctypes.CDLL:
    return ctypes.CDLL("/usr/lib/libproc.dylib")
