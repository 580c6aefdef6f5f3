"""Test helpers: a scheduler that can be stopped and restarted, and a network that can fail."""

from __future__ import annotations

import os
import pathlib
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from conftest import reserve_port, until
from gdask import command

ENDING = 30  # seconds to wait for a process to exit


class Scheduler:
    """A `gdask scheduler` process that can be restarted at the same address."""

    def __init__(self, directory: pathlib.Path, *options: str, python: str = sys.executable) -> None:
        self.port = reserve_port()
        self.address = f"tcp://127.0.0.1:{self.port}"
        self.log = directory / "scheduler.log"
        self.options = [f"--port={self.port}", "--host=127.0.0.1", "--dashboard-address=:0", *options]
        self.environment = {**os.environ, "GDASK_PYTHON": python, "XDG_CACHE_HOME": str(directory / "cache")}
        self.environment["XDG_STATE_HOME"] = str(directory / "state")
        self.start()

    def start(self) -> None:
        with self.log.open("a") as log:
            self.process = subprocess.Popen([command.find(), "scheduler", *self.options], stdout=log, stderr=log, env=self.environment)
        until(self._listens, what="the scheduler to start")

    def _listens(self) -> bool:
        assert self.process.poll() is None, self.log.read_text()
        try:
            socket.create_connection(("127.0.0.1", self.port)).close()
        except ConnectionRefusedError:
            return False
        return True

    def end(self, how: signal.Signals = signal.SIGTERM) -> None:
        self.process.send_signal(how)
        self.process.wait(ENDING)

    def lose_state(self) -> None:
        """Kill the scheduler and delete its journal."""
        self.end(signal.SIGKILL)
        shutil.rmtree(self.log.parent / "state" / "gdask" / "schedulers")


@contextmanager
def worker(address: str, *options: str) -> Iterator[subprocess.Popen[bytes]]:
    """Run `dask worker`, which waits for its scheduler to come up."""
    arguments = [
        sys.executable,
        "-m",
        "distributed.cli.dask_worker",
        address,
        "--nthreads=2",
        "--no-dashboard",
        "--host=127.0.0.1",
        *options,
    ]
    process = subprocess.Popen(arguments, start_new_session=True)
    try:
        yield process
    finally:
        process.terminate()
        try:
            process.wait(ENDING)
        finally:
            try:
                os.killpg(process.pid, signal.SIGKILL)  # a nanny's worker may still be running
            except ProcessLookupError:
                pass


class Network:
    """A TCP proxy to a local server that can drop its connections or silently stall them."""

    def __init__(self, address: str) -> None:
        self.target = ("127.0.0.1", int(address.rpartition(":")[2]))
        self.connections: list[socket.socket] = []
        self.flowing = threading.Event()
        self.flowing.set()
        self.listener: socket.socket | None = None
        self.port = reserve_port()
        self.mend()

    @property
    def address(self) -> str:
        return f"tcp://127.0.0.1:{self.port}"

    def mend(self) -> None:
        """Resume forwarding and accept connections at the same address as before."""
        self.flowing.set()
        if self.listener is None:
            self.listener = socket.create_server(("127.0.0.1", self.port))
            threading.Thread(target=self._accept, args=(self.listener,), daemon=True).start()

    def cut(self) -> None:
        """Close all connections, but keep accepting new ones."""
        connections, self.connections = self.connections, []
        for connection in connections:
            _end(connection)

    def down(self) -> None:
        """Close all connections and refuse new ones until mend() is called."""
        if self.listener is not None:
            _end(self.listener)
            self.listener.close()
            self.listener = None
        self.cut()

    def freeze(self) -> None:
        """Keep connections open, but forward nothing until mend() is called."""
        self.flowing.clear()

    def _accept(self, listener: socket.socket) -> None:
        while True:
            try:
                client, _ = listener.accept()
            except OSError:
                return
            try:
                server = socket.create_connection(self.target)
            except OSError:
                client.close()
                continue
            self.connections += [client, server]
            threading.Thread(target=self._copy, args=(client, server), daemon=True).start()
            threading.Thread(target=self._copy, args=(server, client), daemon=True).start()

    def _copy(self, source: socket.socket, target: socket.socket) -> None:
        try:
            while data := source.recv(1 << 16):
                self.flowing.wait()
                target.sendall(data)
        except OSError:
            pass
        _end(source)
        _end(target)


def _end(connection: socket.socket) -> None:
    try:
        connection.shutdown(socket.SHUT_RDWR)
    except OSError:
        pass


class Gate:
    """Blocks tasks until a file exists, and records each run."""

    def __init__(self, directory: pathlib.Path) -> None:
        directory.mkdir(exist_ok=True)
        self.opened, self.runs = directory / "opened", directory / "runs"

    def task(self) -> Callable[[int], int]:
        opened, runs = str(self.opened), str(self.runs)

        def wait_and_double(n: int) -> int:
            with open(runs, "a") as file:
                file.write(f"{n}\n")
            while not pathlib.Path(opened).exists():
                time.sleep(0.01)
            if n < 0:
                raise ValueError(f"{n} is negative")
            return 2 * n

        return wait_and_double

    def open(self) -> None:
        self.opened.touch()

    def run(self) -> list[int]:
        return sorted(map(int, self.runs.read_text().split())) if self.runs.exists() else []
