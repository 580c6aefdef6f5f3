"""The client side of a comm plugin's socket. The messages are documented in gdask's pluginsocket package."""

from __future__ import annotations

import asyncio
import json
import os
import socket
import stat
import struct
import threading
import time
import weakref
from contextlib import suppress
from pathlib import Path
from typing import Any

REQUEST_TIMEOUT = 10  # seconds for a plugin to describe itself or an address
CONNECT_TIMEOUT = 1  # seconds, in case a frozen plugin has a full backlog
KEEP_TIME = 2  # seconds that a plugin without connections stays running

worker_security: dict[str, Any] | None = None  # set in the process of a worker, which keeps its plugin running itself


class Plugin:
    """The process of a comm plugin, which all of the user's programs on this machine share."""

    def __init__(self, scheme: str) -> None:
        self.scheme = scheme
        self.comms: weakref.WeakSet[Any] = weakref.WeakSet()
        self._process: Any = None  # a gdask.protocolprocess.ProtocolProcess
        self._used_at = 0.0
        self._starting = threading.Lock()

    def allows_unauthenticated(self) -> bool:
        """Return whether gdask's configuration has `allow-unauthenticated`."""
        if worker_security is not None:
            return bool(worker_security.get("allow_unauthenticated"))
        return self._process is not None and bool(self._process.allows_unauthenticated)

    def request(self, operation: str, address: str = "") -> dict[str, Any]:
        """Send a request that involves no other machine, and wait for the response."""
        with self._connect() as connection:
            connection.settimeout(REQUEST_TIMEOUT)
            connection.sendall(_encode({"operation": operation, "address": address}))
            response = _Response(self.scheme)
            while not response.receive(connection):
                pass
        return response.content()

    async def dial(self, request: dict[str, Any]) -> tuple[dict[str, Any], int]:
        """Return a new connection's description and file descriptor. Cancelling the call cancels the request."""
        loop = asyncio.get_running_loop()
        readable = asyncio.Event()
        response = _Response(self.scheme)

        with self._connect() as connection:
            connection.setblocking(False)
            await loop.sock_sendall(connection, _encode({"operation": "dial", **request}))
            loop.add_reader(connection, readable.set)
            try:
                while not response.receive(connection):
                    readable.clear()
                    await readable.wait()

                description = response.content()["connection"]
                if not response.descriptors:
                    raise OSError(f"comm plugin {self.scheme} sent no file descriptor; raise this process's limit with `ulimit -n`")
                return description, response.descriptors.pop()
            finally:
                loop.remove_reader(connection)
                for descriptor in response.descriptors:
                    os.close(descriptor)

    def _connect(self) -> socket.socket:
        """Connect to the process that gdask chose, or else to the newest one, as Go's program hosts do."""
        self._used_at = time.monotonic()
        self._start()

        inherited = dict(pair.partition("=")[::2] for pair in os.environ.get("GDASK_COMM_PLUGINS", "").split(os.pathsep))
        chosen = self._process.socket if self._process else inherited.get(self.scheme)
        for path in _sockets(self.scheme, chosen):
            connection = socket.socket(socket.AF_UNIX)
            connection.settimeout(CONNECT_TIMEOUT)
            with suppress(OSError):
                connection.connect(str(path))
                return connection
            connection.close()

        raise ConnectionRefusedError(
            f"comm plugin {self.scheme} is not running on this machine; `gdask plugin list` shows the installed protocols, "
            "which gdask's schedulers, workers and Python package start")

    def _start(self) -> None:
        if worker_security is not None or (self._process and self._process.is_running()):
            return

        try:
            from gdask.protocolprocess import ProtocolProcess
        except ImportError:  # without the package, only a running plugin can be used
            return

        with self._starting:
            if not (self._process and self._process.is_running()):
                self._process = ProtocolProcess(self.scheme, self._is_used)
                self._used_at = time.monotonic()

    def _is_used(self) -> bool:
        try:
            return time.monotonic() - self._used_at < KEEP_TIME or any(not comm.closed() for comm in self.comms)
        except RuntimeError:  # another thread has added a connection
            return True


class _Response:
    """A response that arrives in pieces, and the file descriptors that come with it."""

    def __init__(self, scheme: str) -> None:
        self.scheme = scheme
        self.data = b""
        self.descriptors: list[int] = []

    def receive(self, connection: socket.socket) -> bool:
        """Read what has arrived, and return whether the response is complete."""
        try:
            data, descriptors, _, _ = socket.recv_fds(connection, 2**16, 1)
        except BlockingIOError:
            return False

        for descriptor in descriptors:
            os.set_inheritable(descriptor, False)
        self.descriptors += descriptors
        if not data:
            raise ConnectionResetError(f"comm plugin {self.scheme} exited during a request")

        self.data += data
        return len(self.data) >= 4 + int.from_bytes(self.data[:4], "big")

    def content(self) -> dict[str, Any]:
        """Return the response, or raise its error. Dask tries again only after an OSError."""
        response: dict[str, Any] = json.loads(self.data[4:])
        error = response.get("error")
        if not error:
            return response

        message = f"comm plugin {self.scheme}: {error['text']}"
        if error.get("address"):
            raise ValueError(message)
        if error.get("permanent"):
            raise RuntimeError(message)
        if error.get("timeout"):
            raise asyncio.TimeoutError(message)
        raise OSError(error["errno"], message) if error.get("errno") else OSError(message)


def _encode(request: dict[str, Any]) -> bytes:
    text = json.dumps(request).encode()
    return struct.pack(">I", len(text)) + text


def _sockets(scheme: str, chosen: str | None) -> list[Path]:
    """Return the chosen socket, and then the plugin's others, newest first. Requests hold keys, so all are in private directories."""
    first = [Path(chosen)] if chosen else []
    directories = [path.parent for path in first] + [Path(f"/tmp/gdask-{os.getuid()}/comm")]
    if os.path.isabs(runtime := os.environ.get("XDG_RUNTIME_DIR", "")):
        directories.append(Path(runtime, "gdask", "comm"))

    private = {directory for directory in directories if _is_private(directory.parent) and _is_private(directory)}
    modified: dict[Path, float] = {}
    for directory in private:
        with suppress(OSError):  # a plugin has just exited
            modified |= {path: path.lstat().st_mtime for path in directory.glob("*.sock") if path.stem.rpartition("-")[0] == scheme}
    return [path for path in first if path.parent in private] + sorted(modified, key=modified.__getitem__, reverse=True)


def _is_private(directory: Path) -> bool:
    try:
        status = directory.lstat()
    except OSError:
        return False
    return stat.S_ISDIR(status.st_mode) and not status.st_mode & 0o077 and status.st_uid in (0, os.getuid())
