"""Hide from every Python process what Windows lacks, and grpcio, which is not installed there."""

import functools
import multiprocessing.popen_spawn_posix
import multiprocessing.resource_tracker  # noqa: F401
import os
import select
import signal
import socket
import sys
import types

# Like multiprocessing, these find out about Windows in other ways.
import dask.array  # noqa: F401
import distributed.diskutils

distributed.diskutils.os = types.SimpleNamespace(**vars(os))
socket.socketpair = functools.partial(socket.socketpair, socket.AF_UNIX)  # Python emulates it on Windows

for module in ("fcntl", "resource", "pwd", "grp", "termios", "grpc"):
    sys.modules[module] = None

for module, names in {
    os: "register_at_fork fork getuid geteuid getpgrp killpg setsid pread pwrite memfd_create O_CLOEXEC O_NOFOLLOW O_NONBLOCK",
    select: "poll epoll",
    signal: "SIGKILL SIGHUP",
    socket: "AF_UNIX CMSG_SPACE",
}.items():
    for name in names.split():
        delattr(module, name)
