"""Processes that run for this Python process, and end with it."""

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

_LINES = 10_000  # of output that are kept: as many as servers of Dask keep

_running: weakref.WeakSet[ChildProcess] = weakref.WeakSet()


class ChildProcess:
    """Runs a command, and reads its output for as long as it runs.

    The command watches a pipe, the lifeline, whose number is in GDASK_LIFELINE. The kernel closes it when this Python process ends,
    in whatever way, and then the command ends, too. It has a session of its own, so that Ctrl-C in a terminal or notebook does not
    reach it.

    `on_line` gets each line of the output, with the number of the stream that has it, and `on_end` the exit status after the last
    line. Both run in threads of their own. The command inherits the file descriptors in `files`.
    """

    def __init__(
        self, arguments: Sequence[str], environment: Mapping[str, str], on_line: Callable[[str, int], None], on_end: Callable[[int], None],
        files: Sequence[int] = (),
    ) -> None:
        self.lines: collections.deque[str] = collections.deque(maxlen=_LINES)
        self._on_line, self._on_end = on_line, on_end
        self._lifeline: int | None = None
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
        self._lifeline = kept
        _running.add(self)
        assert self._process.stdout and self._process.stderr
        errors = threading.Thread(target=self._read, args=(self._process.stderr, 2), name=f"errors of {self.pid}", daemon=True)
        errors.start()
        threading.Thread(target=self._read_to_end, args=(self._process.stdout, errors), name=f"output of {self.pid}", daemon=True).start()

    @property
    def pid(self) -> int:
        """The number of the process."""
        return self._process.pid

    def end(self) -> None:
        """Ask the process to end. Commands of gdask kill themselves when that takes more than a few seconds."""
        kept, self._lifeline = self._lifeline, None
        if kept is not None:
            os.close(kept)

    def kill(self) -> None:
        """End the process and everything that it has started at once."""
        with suppress(ProcessLookupError):  # it has ended
            os.killpg(self.pid, signal.SIGKILL)
        self.end()

    def _read(self, stream: IO[str], number: int) -> None:
        for line in stream:
            self.lines.append(line.rstrip("\n"))
            self._on_line(self.lines[-1], number)

    def _read_to_end(self, output: IO[str], errors: threading.Thread) -> None:
        self._read(output, 1)
        errors.join()
        self._on_end(self._process.wait())


def _let_go() -> None:
    """Close the lifelines in a copy of this process, which may run for longer."""
    for process in list(_running):
        process.end()


os.register_at_fork(after_in_child=_let_go)
