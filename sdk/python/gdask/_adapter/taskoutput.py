"""Show what a client's tasks print, unless their workers already write to this program's streams."""

from __future__ import annotations

import os
import socket
import sys
from contextlib import suppress
from typing import Any

import dask.config

from gdask._clusters import childprocess

TOPIC = "gdask-output:own"  # see sendTaskOutput in core/scheduler/loop/events.go
SETTING = "gdask.task-output"


def subscribe(client: Any) -> None:
    """Ask for the output of a client's tasks. Nested tasks' output goes to the client of the outermost one."""
    shown_by_run = os.environ.get("GDASK_OUTPUT_SHOWN") == client.scheduler.address
    shown_by_cluster = getattr(getattr(client.cluster, "scheduler", None), "shows_output", False) is True  # a proxy has every attribute
    if client._worker is None and not shown_by_run and not shown_by_cluster and dask.config.get(SETTING, True):
        client.subscribe_topic(TOPIC, _show)


def _show(event: tuple[float, dict[str, Any]]) -> None:
    host, ancestors = event[1]["source"]
    is_own_worker = host == socket.gethostname() and not childprocess.pids().isdisjoint(ancestors)
    if not is_own_worker and dask.config.get(SETTING, True) and sys.stderr:
        with suppress(OSError, ValueError):  # it is closed
            sys.stderr.write(event[1]["text"])
