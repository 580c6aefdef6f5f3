"""Child processes that exit together with this Python process."""

from __future__ import annotations

import base64
import collections
import json
import os
import signal
import subprocess
import threading
import weakref
from collections.abc import Callable, Container, Mapping, Sequence
from contextlib import suppress
from typing import IO

from gdask._clusters import programinfo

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
    file descriptors in `files`, and a file for `share_changes`.
    """

    def __init__(
        self, arguments: Sequence[str], environment: Mapping[str, str], on_line: Callable[[str, int], None], on_exit: Callable[[int], None],
        files: Sequence[int] = (),
    ) -> None:
        self.lines: collections.deque[str] = collections.deque(maxlen=_MAX_LINES)
        self._on_line = on_line
        self._on_exit = on_exit

        self._first_variables, self._first_directory = programinfo.surroundings()
        self._changes = programinfo.unnamed_file()
        weakref.finalize(self, os.close, self._changes).atexit = False

        watched, kept = os.pipe()
        descriptors = {"GDASK_LIFELINE": str(watched), "GDASK_PYTHON_WORKER_CHANGES": str(self._changes)}
        try:
            self._process = subprocess.Popen(
                arguments, env={**environment, **descriptors}, pass_fds=[watched, self._changes, *files], start_new_session=True,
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

    def share_changes(self, fixed: Container[str]) -> None:
        """Give this program's directory and variables, except the `fixed` ones, to the workers that the command starts from now on."""
        variables, directory = programinfo.surroundings()
        changed = {name for name, _ in variables.items() ^ self._first_variables.items() if name not in fixed}
        entries = [f"{name}={variables[name]}" if name in variables else name for name in changed]

        changes = {"directory": _encode("" if directory == self._first_directory else directory), "variables": [*map(_encode, entries)]}
        os.write(self._changes, f"{json.dumps(changes)}\n".encode())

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


def _encode(text: str) -> str:
    return base64.b64encode(os.fsencode(text)).decode()  # it need not be UTF-8


def pids() -> set[int]:
    """Return the IDs of the processes whose output this one reads."""
    return {process.pid for process in list(_running)}


def _close_inherited_lifelines() -> None:
    """Close the lifelines in a forked child, which may outlive its parent."""
    for process in list(_running):
        process.stop()


if hasattr(os, "register_at_fork"):  # not on Windows
    os.register_at_fork(after_in_child=_close_inherited_lifelines)
