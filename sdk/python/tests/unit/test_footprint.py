"""The memory of the process, as shuffles measure it."""

import ctypes
import mmap
import os
import types

from gdask_tasks import footprint


def test_footprint_counts_touched_memory():
    size = 64 << 20
    before = footprint.footprint()
    with mmap.mmap(-1, size, flags=mmap.MAP_PRIVATE) as block:
        block[::4096] = b"x" * (size // 4096)
        assert footprint.footprint() > before + size // 2


def test_footprint_macos(monkeypatch):
    names = "user_time system_time pkg_idle_wkups interrupt_wkups pageins wired_size resident_size phys_footprint start exit"

    class RusageInfoV0(ctypes.Structure):
        _fields_ = (("uuid", ctypes.c_uint8 * 16), *((name, ctypes.c_uint64) for name in names.split()))

    def proc_pid_rusage(pid, flavor, buffer):
        assert (pid, flavor, len(buffer)) == (os.getpid(), 0, ctypes.sizeof(RusageInfoV0))
        buffer.raw = bytes(RusageInfoV0(resident_size=9 << 30, phys_footprint=5 << 30))
        return 0

    monkeypatch.setattr(footprint, "sys", types.SimpleNamespace(platform="darwin"))
    monkeypatch.setattr(footprint, "_libproc", lambda: types.SimpleNamespace(proc_pid_rusage=proc_pid_rusage))
    assert footprint.footprint() == 5 << 30
