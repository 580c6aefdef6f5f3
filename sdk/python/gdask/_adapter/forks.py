"""Keep a forked child away from the connections of its parent.

The child shares their sockets and epoll objects with the parent, but has none of the threads that
run the event loops. Anything it reads is lost to the parent, and anything it leaves to an event
loop never happens.
"""

from __future__ import annotations

import os
import threading
import weakref
from typing import Any, NoReturn, Protocol

import distributed
from distributed.comm.core import Comm


class Connection(Protocol):
    """A connection that threads use without going through the event loop."""

    def abandon(self) -> None:
        """Stop using the connection without affecting other processes that share it."""


connections: weakref.WeakSet[Connection] = weakref.WeakSet()  # abandoned in forked children
clients: weakref.WeakSet[Any] = weakref.WeakSet()  # those that this process has started

_inherited: list[distributed.Client] = []  # never freed, so that none of their cleanup code runs


class InheritedClient(distributed.Client):
    """The behavior of a client in a forked child. Its class is changed after the fork, so that the parent needs no checks."""

    def _refuse(self, *_: Any) -> NoReturn:
        raise RuntimeError(
            f"this Client and its futures belong to the process that created them, not to its forked child {os.getpid()}; "
            "create a new Client in the child, or get the results before forking"
        )

    loop: Any = property(_refuse)
    scheduler_comm: Any = property(_refuse)
    _send_to_scheduler: Any = _refuse

    def close(self, timeout: Any = None) -> None:
        """Leave the connection and the cluster to the parent. Exit handlers and with blocks call this in the child too."""
        self.status = "closed"


def _after_fork() -> None:
    for connection in list(connections):
        connection.abandon()

    while clients:
        client = clients.pop()
        _inherited.append(client)
        client.generation += 1  # futures of an earlier generation release nothing
        client._refcount_lock = threading.RLock()  # a thread of the parent may have held it
        client.__class__ = type(type(client).__name__, (InheritedClient, type(client)), {})

    if _inherited:
        for comm in list(getattr(Comm, "_instances", ())):
            if finalizer := getattr(comm, "_finalizer", None):
                finalizer.detach()  # at exit, a WebSocket's finalizer would tell the scheduler to close the parent's connection


if hasattr(os, "register_at_fork"):  # not on Windows
    os.register_at_fork(after_in_child=_after_fork)
