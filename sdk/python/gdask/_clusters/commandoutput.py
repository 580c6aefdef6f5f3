"""Tell the gdask command's own messages from what user code prints through it."""

from __future__ import annotations

import os
import re
from contextlib import suppress

# Matches a log line, such as "2026-01-31T12:00:00.000Z [WARN]  gdask.scheduler: text".
MESSAGE = re.compile(r"\d{4}-\d\d-\d\dT\S+ \[(TRACE|DEBUG|INFO|WARN|ERROR)\] +(gdask\b.*)")

REPLY = "Cluster: "  # followed by the JSON of pythonClusterReply in cmd/gdask/pythoncluster.go
NOTE = "gdask: "  # begins a note about the configuration; its further lines are indented


def show(line: str, stream: int) -> None:
    """Write a line to this process's standard output (1) or standard error (2), unless that is closed."""
    data = f"{line}\n".encode()
    with suppress(OSError):
        while data:
            data = data[os.write(stream, data):]
