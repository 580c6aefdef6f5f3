"""A TCP proxy in front of a scheduler that delays, holds back and resets each connection separately.

A client or worker has one stream for its messages, and other connections for its requests. Nothing orders
them with each other, so most races need one of them to be slower than the rest.
"""

import itertools
import random
import socket
import struct
import threading
import time
from contextlib import contextmanager, suppress
from dataclasses import dataclass

STREAM = "stream"
REQUEST = "request"
TO_SCHEDULER = "to the scheduler"
FROM_SCHEDULER = "from the scheduler"

REGISTRATIONS = (b"register-client", b"register-worker")  # a connection that carries one becomes a stream
DELAY_LIMITS = (0, 0, 0.001, 0.004, 0.015)  # seconds; each direction of each connection draws one


@dataclass(frozen=True)
class Reset:
    """Resets a connection instead of forwarding a chunk of data."""

    kind: str  # STREAM or REQUEST
    direction: str
    chunk: int = 1  # counted from 1, over all connections of this kind, in this direction
    everything: bool = False  # the proxy's other connections are reset too

    def __str__(self):
        return f"reset {'all connections' if self.everything else 'one connection'} at {self.kind} chunk {self.chunk} {self.direction}"


class Proxy:
    """Forwards connections to a local scheduler, without faults until it is told otherwise."""

    def __init__(self, scheduler):
        self._target = ("127.0.0.1", int(scheduler.rpartition(":")[2]))
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"tcp://127.0.0.1:{self._listener.getsockname()[1]}"
        self.performed = []  # the resets that have happened, each with its time

        self._lock = threading.Lock()  # guards the fields below
        self._connections = []
        self._delay_seed = None
        self._resets = []
        self._chunks = {}  # by kind and direction, since disturb was called
        self._held = {}  # by direction, the arguments of holding

        threading.Thread(target=self._accept, daemon=True).start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        with suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        self.reset_all()

    def disturb(self, resets=(), delay_seed=None):
        """Replace the faults. Without a seed, nothing is delayed."""
        with self._lock:
            self._resets = list(resets)
            self._delay_seed = delay_seed
            self._chunks = {}

    def calm(self):
        """Stop all faults."""
        self.disturb()

    def reset_all(self):
        """Reset the connections that are open now. Data that is held back is lost."""
        with self._lock:
            connections = list(self._connections)
        for connection in connections:
            connection.reset()

    @contextmanager
    def holding(self, direction, unless=(), until=None):
        """Hold back the data of all streams in one direction during a with block.

        If one of the names in `unless` is sent, it passes with everything before it. A call that waits for such
        a message therefore returns, while one that does not wait overtakes the stream. The bytes `until` end the
        hold early, for all streams.
        """
        with self._lock:
            self._held[direction] = (unless, until)
        try:
            yield
        finally:
            self._end_hold(direction)

    def is_holding(self, data):
        """Return whether the bytes are among those that are held back."""
        with self._lock:
            return any(data in pending for connection in self._connections for pending in connection.pending.values())

    def _end_hold(self, direction):
        with self._lock:
            self._held.pop(direction, None)
            connections = list(self._connections)
        for connection in connections:
            with suppress(OSError):
                connection.flush(direction)

    def _accept(self):
        for number in itertools.count():
            try:
                peer, _ = self._listener.accept()
            except OSError:
                return
            threading.Thread(target=self._serve, args=(peer, number), daemon=True).start()

    def _serve(self, peer, number):
        with peer, suppress(OSError), socket.create_connection(self._target) as scheduler:
            connection = _Connection(number, peer, scheduler)
            with self._lock:
                self._connections.append(connection)

            replies = threading.Thread(target=self._forward, args=(connection, FROM_SCHEDULER), daemon=True)
            replies.start()
            self._forward(connection, TO_SCHEDULER)
            replies.join()

            with self._lock:
                self._connections.remove(connection)

    def _forward(self, connection, direction):
        try:
            while (data := connection.sources[direction].recv(1 << 18)) and not connection.is_reset:
                if direction == TO_SCHEDULER and any(name in data for name in REGISTRATIONS):
                    connection.kind = STREAM

                self._delay(connection, direction)
                self._reset_if_due(connection, direction)
                self._deliver(connection, direction, data)

            connection.finish(direction)
        except OSError:
            connection.reset()

    def _delay(self, connection, direction):
        if (seed := self._delay_seed) is not None:
            if limit := random.Random(f"{seed} {connection.number} {direction}").choice(DELAY_LIMITS):
                time.sleep(connection.jitter[direction].uniform(0, limit))

    def _reset_if_due(self, connection, direction):
        place = (connection.kind, direction)
        with self._lock:
            chunk = self._chunks[place] = self._chunks.get(place, 0) + 1
            due = [reset for reset in self._resets if (reset.kind, reset.direction, reset.chunk) == (*place, chunk)]

        for reset in due:
            self.performed.append((time.monotonic(), reset))
            connection.reset()
            if reset.everything:
                self.reset_all()

    def _deliver(self, connection, direction, data):
        with connection.sending[direction]:
            pending = connection.pending[direction] = connection.pending[direction] + data
        with self._lock:
            hold = self._held.get(direction) if connection.kind == STREAM else None

        unless, until = hold or ((), None)
        if not hold or any(name in pending for name in unless):
            connection.flush(direction)
        elif until and until in pending:
            self._end_hold(direction)


class _Connection:
    def __init__(self, number, peer, scheduler):
        self.number = number
        self.kind = REQUEST
        self.is_reset = False
        self.sources = {TO_SCHEDULER: peer, FROM_SCHEDULER: scheduler}
        self.targets = {TO_SCHEDULER: scheduler, FROM_SCHEDULER: peer}
        self.pending = dict.fromkeys(self.sources, b"")
        self.sending = {direction: threading.Lock() for direction in self.sources}  # guards pending, and keeps it in order
        self.jitter = {direction: random.Random(f"{number} {direction}") for direction in self.sources}

        for end in (peer, scheduler):
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def flush(self, direction):
        with self.sending[direction]:
            data, self.pending[direction] = self.pending[direction], b""
            if data and not self.is_reset:
                self.targets[direction].sendall(data)

    def finish(self, direction):
        """Pass on the end of one direction."""
        if not self.is_reset:
            self.flush(direction)
            self.targets[direction].shutdown(socket.SHUT_WR)

    def reset(self):
        """Wake both forwarding threads, and make closing the sockets send RST instead of FIN."""
        self.is_reset = True
        for end in self.sources.values():
            with suppress(OSError):
                end.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                end.shutdown(socket.SHUT_RD)
