"""Measure the CPU time, memory and disk writes of a process tree on Linux."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

import psutil


def counters(path: str) -> dict[str, int]:
    """Parse the numeric `name: value` lines of a file in /proc."""
    rows = (line.split() for line in Path(path).read_text().splitlines())
    return {row[0].rstrip(":"): int(row[1]) for row in rows if len(row) > 1 and row[1].isdigit()}


def memory_files(pid: int) -> dict[int, int]:
    """Return the allocated bytes of a process's open in-memory files, by inode."""
    sizes = {}
    for entry in os.scandir(f"/proc/{pid}/fd"):
        with contextlib.suppress(OSError):  # closed in the meantime
            if os.readlink(entry.path).startswith("/memfd:"):
                status = os.stat(entry.path)
                sizes[status.st_ino] = status.st_blocks * 512
    return sizes


class Usage:
    """What a process and its descendants have used since this object was created.

    A process that exits counts up to the last sample.
    """

    def __init__(self, pid: int) -> None:
        self.root = psutil.Process(pid)
        self.seconds: dict[int, float] = {}
        self.bytes_written: dict[int, int] = {}
        self.peaks: dict[int, int] = {}  # anonymous memory only
        self.commands: dict[int, str] = {}
        self.peak = 0
        self.sample()
        self.earlier_seconds, self.earlier_bytes = dict(self.seconds), sum(self.bytes_written.values())

    def sample(self) -> None:
        private, mapped, files = 0, 0, {}
        for process in [self.root, *self.root.children(recursive=True)]:
            with contextlib.suppress(OSError, KeyError, psutil.Error):  # the process has exited
                pid, times = process.pid, process.cpu_times()
                self.seconds[pid] = times.user + times.system
                self.commands[pid] = self.commands.get(pid) or " ".join(process.cmdline())
                self.bytes_written[pid] = counters(f"/proc/{pid}/io")["write_bytes"]
                pages = counters(f"/proc/{pid}/smaps_rollup")
                self.peaks[pid] = max(self.peaks.get(pid, 0), pages["Pss_Anon"] << 10)
                private += pages["Pss_Anon"] << 10
                mapped += pages["Pss_Shmem"] << 10
                files.update(memory_files(pid))
        # Shared memory can be open without being mapped, and the reverse.
        self.peak = max(self.peak, private + max(mapped, sum(files.values())))

    def cpu_of(self, pid: int) -> float:
        return self.seconds[pid] - self.earlier_seconds.get(pid, 0)

    @property
    def cpu(self) -> float:
        return sum(map(self.cpu_of, self.seconds))

    @property
    def written(self) -> int:
        return sum(self.bytes_written.values()) - self.earlier_bytes

    def by_process(self) -> list[str]:
        return [f"{self.cpu_of(pid):6.2f} s {peak / 1e6:6.0f} MB  {self.commands[pid][-90:]!r}" for pid, peak in self.peaks.items()]
