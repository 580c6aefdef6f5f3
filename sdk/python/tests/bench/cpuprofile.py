"""Divide the CPU time of a process tree by activity, with Linux's perf. Kernel stacks need root."""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path

import psutil

FREQUENCY = 997  # samples per CPU second

# A sample belongs to the first activity that matches its stack, which has a line "symbol (file)" for each
# call, innermost first. Python has no frame pointers, so only its innermost call is known.
ACTIVITIES = {
    "Spilling": re.compile(r"ext4_|xfs_|btrfs_|iomap_|/internal/spill\."),
    "Transfers": re.compile(r"shmem_|memfd|/sharedmemory\."),
    "Page faults": re.compile(r"page_fault|sys_(madvise|munmap|mmap|brk)"),
    "Copies": re.compile(r"\A\S*mem(move|cpy)\S* \(.*libc"),
    "Serialization": re.compile(r"\A.*(_pickle|msgpack)"),
    "NumPy": re.compile(r"\A.*\(.*(numpy|libm\.)"),
    "Python": re.compile(r"\A.*\(.*(python|libc\.)"),
    "Scheduling": re.compile(""),  # the Go processes, sockets and context switches
}


class Profile:
    """The CPU time of each activity between `start` and `stop`."""

    def __init__(self, path: Path) -> None:
        if not shutil.which("perf"):
            raise SystemExit("--profile needs the perf command; install your distribution's linux-perf or linux-tools package")
        self.path = path
        self.seconds = dict.fromkeys(ACTIVITIES, 0.0)

    def start(self, root: int) -> None:
        self.pids = {root, *(child.pid for child in psutil.Process(root).children(recursive=True))}

        # Attaching to processes fails if one of their threads exits meanwhile, so the whole machine is recorded.
        record = ["perf", "record", "--quiet", "--all-cpus", "--no-buildid", "-g", "-e", "cpu-clock", "-F", str(FREQUENCY)]
        command = [*record, "-o", str(self.path), "--", "sh", "-c", "echo; read line"]
        self.perf = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self.perf.stdout
        if not self.perf.stdout.readline():
            raise SystemExit("perf could not record; run the benchmark as root")

    def stop(self) -> None:
        self.perf.communicate(b"\n", timeout=60)

        script = subprocess.check_output(["perf", "script", "--no-inline", "-F", "pid,ip,sym,dso", "-i", str(self.path)], text=True)
        for sample in script.strip().split("\n\n"):
            pid, *calls = sample.strip().splitlines()
            if int(pid) in self.pids:
                stack = "\n".join(call.split(maxsplit=1)[1] for call in calls)
                activity = next(name for name, pattern in ACTIVITIES.items() if pattern.search(stack))
                self.seconds[activity] += 1 / FREQUENCY
