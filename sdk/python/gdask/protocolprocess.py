"""Keep a comm plugin running for this program. gdask_token/pluginsocket.py connects to it."""

from __future__ import annotations

import json
import os
import threading
from collections.abc import Callable

from gdask import command
from gdask._clusters.childprocess import ChildProcess
from gdask._clusters.commandoutput import show

START_TIMEOUT = 60  # seconds
IDLE_TIME = 1  # seconds between checks of whether the program still uses the plugin

_ROLES = ("GDASK_JOB_OPTIONS", "GDASK_PLUGIN", "GDASK_PROGRAM_SOCKET")  # if inherited, they would make the command ignore its arguments


class ProtocolProcess:
    """`gdask python-protocol`, which joins or starts a comm plugin, and restarts it if it crashes.

    It exits with this program, or once `is_used` returns false. So does the plugin, unless other
    programs use it. The constructor waits for the plugin, and raises an OSError if it does not start.
    """

    def __init__(self, scheme: str, is_used: Callable[[], bool]) -> None:
        self.socket = ""
        self.allows_unauthenticated = False

        self._parent = os.getpid()
        self._answered = threading.Event()
        self._stopped = threading.Event()
        environment = {name: value for name, value in os.environ.items() if name not in _ROLES}
        self._process = ChildProcess([command.find(), "python-protocol", "--", scheme], environment, self._read, self._handle_exit)

        try:
            if not self._answered.wait(START_TIMEOUT):
                raise TimeoutError(f"comm plugin {scheme} did not start within {START_TIMEOUT} s; run `gdask plugin test comm/{scheme}`")
            if not self.socket:
                raise OSError("\n".join(self._process.lines).removeprefix("Error: ") or f"gdask exited before it started {scheme}")
        except BaseException:
            self._process.stop()
            raise

        threading.Thread(target=self._stop_when_unused, args=(is_used,), name=f"comm plugin {scheme}", daemon=True).start()

    def is_running(self) -> bool:
        """Return whether the command still keeps the plugin running for this process, which a forked child cannot rely on."""
        return not self._stopped.is_set() and os.getpid() == self._parent

    def _read(self, line: str, stream: int) -> None:
        if self.socket:
            show(line, 2)
        elif stream == 1 and line.startswith("{"):
            reply = json.loads(line)
            self.allows_unauthenticated = reply["allow_unauthenticated"]
            self.socket = reply["socket"]
            self._answered.set()

    def _handle_exit(self, status: int) -> None:
        self._stopped.set()
        self._answered.set()

    def _stop_when_unused(self, is_used: Callable[[], bool]) -> None:
        while not self._stopped.wait(IDLE_TIME):
            if not is_used():
                self._stopped.set()
        self._process.stop()
