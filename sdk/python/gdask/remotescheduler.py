"""Start a gdask scheduler on the remote side of an SSH connection. See sshcluster.py."""

from __future__ import annotations

import json
import os
import sys

from gdask import command


def main() -> None:
    """Exec `gdask scheduler` with the arguments and environment given in the first line of stdin."""
    given = json.loads(sys.stdin.readline())
    lifeline = os.dup(sys.stdin.fileno())  # makes the scheduler exit when the connection closes
    os.set_inheritable(lifeline, True)
    environment = {"GDASK_PYTHON": sys.executable, **os.environ, **given["environment"], "GDASK_LIFELINE": str(lifeline)}
    path = command.find()
    os.execve(path, [path, "scheduler", *given["arguments"]], environment)


if __name__ == "__main__":
    main()
