"""Child processes that exit together with this Python process."""

from __future__ import annotations

import collections
import os
import signal
import subprocess
import threading
import weakref
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import IO

_MAX_LINES = 10_000  # lines of output to keep, the same as Dask's servers

_running: weakref.WeakSet[ChildProcess] = weakref.WeakSet()


class ChildProcess:
    """Run a command and read its output until it exits.

    The command watches a pipe, the lifeline, whose file descriptor is passed in GDASK_LIFELINE. The
    kernel closes the pipe when this process exits for any reason, and the command then exits too.
    The command runs in a separate session so that Ctrl-C in a terminal or notebook does not reach
    it.

    `on_line` is called with each line of output and its stream number (1 or 2). `on_exit` is called
    with the exit code after the last line. Both run in background threads. The command inherits the
    file descriptors in `files`.
    """

    def __init__(
        self, arguments: Sequence[str], environment: Mapping[str, str], on_line: Callable[[str, int], None], on_exit: Callable[[int], None],
        files: Sequence[int] = (),
    ) -> None:
        self.lines: collections.deque[str] = collections.deque(maxlen=_MAX_LINES)
        self._on_line = on_line
        self._on_exit = on_exit

        watched, kept = os.pipe()
        try:
            self._process = subprocess.Popen(
                arguments, env={**environment, "GDASK_LIFELINE": str(watched)}, pass_fds=[watched, *files], start_new_session=True,
                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, encoding="utf-8", errors="replace")
        except BaseException:
            os.close(kept)
            raise
        finally:
            os.close(watched)

        self._lifeline = [kept]  # empty once closed
        _running.add(self)

        assert self._process.stdout and self._process.stderr
        errors = threading.Thread(target=self._read, args=(self._process.stderr, 2), name=f"stderr of {self.pid}", daemon=True)
        errors.start()
        threading.Thread(target=self._read_to_end, args=(self._process.stdout, errors), name=f"stdout of {self.pid}", daemon=True).start()

    @property
    def pid(self) -> int:
        """The process ID."""
        return self._process.pid

    def stop(self) -> None:
        """Ask the process to exit. A gdask command kills itself if shutdown takes more than a few seconds."""
        with suppress(IndexError):  # pop is atomic, so only one thread closes it
            os.close(self._lifeline.pop())

    def kill(self) -> None:
        """Kill the process and its process group immediately."""
        with suppress(ProcessLookupError):  # already exited
            os.killpg(self.pid, signal.SIGKILL)
        self.stop()

    def _read(self, stream: IO[str], number: int) -> None:
        with stream:
            for line in stream:
                line = line.rstrip("\n")
                self.lines.append(line)
                self._on_line(line, number)

    def _read_to_end(self, output: IO[str], errors: threading.Thread) -> None:
        self._read(output, 1)
        errors.join()
        status = self._process.wait()
        self.stop()
        self._on_exit(status)


def pids() -> set[int]:
    """Return the IDs of the processes whose output this one reads."""
    return {process.pid for process in list(_running)}


def _close_inherited_lifelines() -> None:
    """Close the lifelines in a forked child, which may outlive its parent."""
    for process in list(_running):
        process.stop()


if hasattr(os, "register_at_fork"):  # not on Windows
    os.register_at_fork(after_in_child=_close_inherited_lifelines)
