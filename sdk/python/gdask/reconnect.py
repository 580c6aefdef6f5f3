"""A client that keeps its futures when the connection to its scheduler breaks, or the scheduler starts again."""

from __future__ import annotations

import asyncio
import logging
import threading
import time
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import dask
import distributed
from dask.utils import parse_bytes
from distributed.comm.core import CommClosedError
from distributed.core import PooledRPCCall, Status
from distributed.protocol.core import dumps

from gdask.sentmessages import Key, Message, SentMessages
from gdask.stream import Stream

logger = logging.getLogger("distributed.client")  # where programs look for what happens to their client

RESTART_TIMEOUT = 300  # seconds for a scheduler that has said that it starts again, as long as its workers wait
KEPT_GRAPHS = "256 MiB"  # default of the configuration gdask.client.kept-graphs
MISSED_HEARTBEATS = 6  # so many without an answer mean that the connection is dead
UNCONFIRMED_SIZE = 16 * 2**20  # bytes of messages after which the client asks whether they have arrived
UNCONFIRMED_MESSAGES = 5000
NOTICE_TIMEOUT = 2  # seconds after a request has failed until the client notices that the scheduler is gone

ENDED = (Status.closing, Status.closed, Status.failed)  # of a cluster whose scheduler does not come back

# What can be asked twice without harm. The client asks again when the connection has broken meanwhile.
READS = ["gather", "who_has", "has_what", "ncores", "ncores_running", "nbytes", "processing", "variable_get", "publish_get", "publish_list"]
REPEATED = frozenset([*READS, "get_metadata", "get_task_status", "get_task_prefix_states", "scatter", "replicate", "rebalance"])

# The methods and attributes of distributed.Client that this module builds on, beside its public ones.
NEEDED = ["_send_to_scheduler_safe", "_ensure_connected", "_reconnect", "_heartbeat", "_adjust_heartbeat_intervals"]
NEEDED += ["_handle_restart", "_handle_retried_key", "_close"]


def is_supported(base: type = distributed.Client) -> bool:
    """Whether this release of distributed has the parts on which the client builds. Otherwise it behaves as distributed's."""
    return all(callable(getattr(base, name, None)) for name in NEEDED)


class _Scheduler(PooledRPCCall):
    """Asks the scheduler, and asks it again if the connection has broken meanwhile."""

    def __init__(self, client: ReconnectingClient, scheduler: PooledRPCCall) -> None:
        super().__init__(scheduler.addr, scheduler.pool, scheduler.serializers, scheduler.deserializers)
        self.client = client

    def __getattr__(self, operation: str) -> Any:
        ask = super().__getattr__(operation)

        async def ask_until_answered(**arguments: Any) -> Any:
            while True:
                connection = self.client._connections
                try:
                    return await ask(**arguments)
                except (OSError, asyncio.TimeoutError):
                    if not await self.client._connected_after(connection):
                        raise
                    if operation not in REPEATED and self.client._restarted != connection:  # else it surely has not handled the request
                        raise

        return ask if operation == "identity" else ask_until_answered  # the client asks for the identity while it connects


class ReconnectingClient(distributed.Client):
    """A client whose futures outlive its connection, with a scheduler of gdask."""

    def __init__(self, *args: Any, **options: Any) -> None:
        self._unsent: deque[Message] = deque()  # in the order in which threads have given them
        self._sending = threading.Lock()  # who has it sends the messages of all threads, and may use _sent
        self._threads_send = False  # themselves, without the event loop
        self._sent: SentMessages | None = None  # None with other schedulers
        self._answers = False  # the scheduler has said that it keeps the futures
        self._resuming = False  # messages wait for the answer of the scheduler
        self._connections = 0  # how many there were until now
        self._restarted = -1  # the connection at whose end the scheduler has said that it starts again
        self._stopped = False  # the scheduler has said that it ends for good
        self._silent = 0  # heartbeats without an answer
        self._lost_at = 0.0
        self._received_before = -1  # how many messages had arrived at the latest reconnect, if none was confirmed since
        super().__init__(*args, **options)

    @property
    def _address(self) -> str:
        return str(self.scheduler.address) if self.scheduler else ""

    @property
    def _comm(self) -> Any:
        return self.scheduler_comm

    def _cluster_ends(self) -> bool:
        return self.cluster is not None and self.cluster.status in ENDED

    def _why_cluster_ends(self) -> str:
        assert self.cluster
        return getattr(self.cluster.scheduler, "why_ended", "") or f"The scheduler of {self.cluster.name} has ended"

    # Sending

    def _send_to_scheduler(self, msg: Message) -> None:
        if self.status not in ("running", "closing", "connecting", "newly-created"):
            super()._send_to_scheduler(msg)  # says that this is an error
            return
        self._unsent.append(msg)
        if self._threads_send:
            self._send_unsent()
        else:
            loop: Any = self.loop
            loop.add_callback(self._send_unsent)

    def _send_unsent(self) -> None:
        """Send the messages of all threads in their order. If another thread does that already, it takes those of this one along.

        So nobody waits, which matters because Python may release futures in the middle of any function.
        """
        while self._unsent and self._sending.acquire(blocking=False):
            try:
                while self._unsent:
                    self._send_next()
            finally:
                self._sending.release()

    def _send_next(self) -> None:
        try:
            self._send_to_scheduler_safe(self._unsent[0])
        except Exception:
            self._unsent.popleft()  # so that the next ones do not wait for it
            raise
        except BaseException:  # Ctrl-C in the middle: the scheduler says on a new connection what it has got
            if isinstance(self._comm, Stream):
                self._comm.break_off()
            raise
        self._unsent.popleft()

    @contextmanager
    def _without_other_senders(self) -> Iterator[None]:
        """Keep all threads from sending. Only for the event loop."""
        with self._sending:
            yield
        self._send_unsent()

    def _send_to_scheduler_safe(self, msg: Message) -> None:
        if self._sent is None or self.status not in ("running", "connecting"):
            super()._send_to_scheduler_safe(msg)
            return
        msg = self._sent.add(msg)
        if self.status == "running" and not self._resuming:
            self._send(msg)
            if self._sent.unconfirmed_size > UNCONFIRMED_SIZE or len(self._sent.unconfirmed) > UNCONFIRMED_MESSAGES:
                self._ask_what_arrived()

    def _send(self, *messages: Message) -> None:
        try:
            self._comm.send(*messages)
        except CommClosedError:
            pass  # they are sent again after the reconnect

    def _ask_what_arrived(self) -> None:
        if self._sent and not self._sent.asked and (question := self._sent.question()):
            self._send(question)

    def _heartbeat(self) -> None:
        super()._heartbeat()
        if self._sent is None or self.status != "running" or self._resuming or self._cluster_ends():
            return
        with self._without_other_senders():
            self._ask_what_arrived()
        self._silent += 1
        if self._silent > MISSED_HEARTBEATS:
            logger.warning("The scheduler %s does not answer; closing the connection", self._address)
            self._comm.abort()

    def _adjust_heartbeat_intervals(self, interval: float) -> None:
        self._silent = 0
        if self._sent and not self._answers:  # a scheduler of an older release does not know the first message
            if self._resuming:
                self._cancel_futures(f"The scheduler {self._address} is of an older release now, which does not know the futures.")
            self._sent, self._resuming = None, False
        super()._adjust_heartbeat_intervals(interval)

    # Connecting

    async def _ensure_connected(self, timeout: float | None = None) -> None:
        if type(self.scheduler) is PooledRPCCall and is_supported():
            self.scheduler = _Scheduler(self, self.scheduler)
        before = self.scheduler_comm
        await super()._ensure_connected(timeout=timeout)
        if self.scheduler_comm is before or self.scheduler_comm is None or not is_supported():
            return
        self._connections += 1
        self._silent = 0
        with self._without_other_senders():
            self._resuming = False
            if "gdask" in self._comm.comm.remote_info:
                self._ask_to_resume()
            self._threads_send = isinstance(self._comm, Stream)

    def _ask_to_resume(self) -> None:
        """Say which futures there are. Messages wait for the answer, but not on the first connection."""
        if self._sent is None:
            self._sent = SentMessages(parse_bytes(dask.config.get("gdask.client.kept-graphs", KEPT_GRAPHS)))
            self._stream_handlers.update(
                {
                    "client-resumed": self._handle_client_resumed,
                    "messages-confirmed": self._handle_messages_confirmed,
                    "scheduler-restarts": self._handle_scheduler_restarts,
                    "close-stream": self._handle_close_stream,
                }
            )
        else:
            self._resuming = True
        self._answers = False
        self._sent.connection_lost()
        self._send({"op": "resume-client", "keys": self._kept_keys()})

    def _kept_keys(self) -> list[Key]:
        """The keys of all futures that the scheduler has heard of, but for those that have failed."""
        assert self._sent
        return [
            key
            for key, state in list(self.futures.items())
            if state.status == "finished" or state.status not in ("error", "cancelled") and key in self._sent.wanted
        ]

    def _handle_client_resumed(self, **answer: Any) -> None:
        with self._without_other_senders():
            self._resume(**answer)

    def _resume(self, known: bool, received: int, unknown: list[Key], unfinished: list[Key]) -> None:
        """Send again what the scheduler does not have."""
        assert self._sent
        self._answers = True
        if not self._resuming:
            return
        if known:
            again = self._sent.not_received(received)
        else:
            failed = [key for key, state in list(self.futures.items()) if state.status in ("error", "cancelled")]
            again = self._sent.start_again(failed)
        if received == self._received_before:  # perhaps the connection breaks because of a message
            again = self._without_unsendable(again)
        self._received_before = received
        computed = set(self._sent.keys_of(again))
        for key in (*unfinished, *computed.intersection(unknown)):
            if key in self.futures and self.futures[key].status != "pending":
                self._handle_retried_key(key)
        lost = [key for key in unknown if key not in computed and key in self.futures and self.futures[key].status != "cancelled"]
        for key in lost:
            self.futures[key].cancel(reason="lost-data", msg="The scheduler has lost it, and it cannot be computed again.")
        self._resuming = False
        self._send(*again)
        log = logger.warning if lost else logger.info
        seconds = time.monotonic() - self._lost_at
        text = "Connected to the scheduler %s again after %.1f s: %d futures go on, %d of them from the start, and %d are lost"
        log(text, self._address, seconds, len(self._kept_keys()), len(computed.intersection(unknown)), len(lost))

    def _without_unsendable(self, messages: list[Message]) -> list[Message]:
        """Leave out messages that cannot be written, such as those with an annotation that cannot be pickled. Their futures fail."""
        assert self._sent
        sendable = []
        for message in messages:
            try:
                dumps([message], on_error="raise")
                sendable.append(message)
            except Exception as error:
                logger.error("A message for the scheduler cannot be sent: %s", error)
                self._sent.remove(message)
                for key in self._sent.keys_of([message]):
                    if key in self.futures:
                        self.futures[key].cancel(reason="not-sent", msg=f"The task cannot be sent to the scheduler: {error}")
        return sendable

    def _handle_messages_confirmed(self, received: int, needed: list[Key]) -> None:
        self._silent, self._received_before = 0, -1
        if self._sent:
            with self._without_other_senders():
                self._sent.answered(received, needed)

    def _handle_cancelled_keys(self, keys: list[Key], reason: str | None = None, msg: str | None = None) -> None:
        if reason == "unknown":  # the answer to a gather that was under way; a future that is lost has a better reason already
            keys = [key for key in keys if key in self.futures and self.futures[key].status != "cancelled"]
        super()._handle_cancelled_keys(keys, reason=reason, msg=msg)

    def _handle_scheduler_restarts(self) -> None:
        self._restarted = self._connections

    def _handle_close_stream(self) -> None:
        self._stopped = True

    def _handle_restart(self) -> None:
        super()._handle_restart()
        if self._sent:
            with self._without_other_senders():
                self._sent.forget_tasks()

    # After the connection broke

    async def _reconnect(self) -> None:
        self._threads_send = False
        if self._sent is None or self._stopped:
            self._sent, self._resuming, self._stopped = None, False, False
            await super()._reconnect()
            return
        self._lost_at = time.monotonic()
        self._resuming = True  # before other threads see the next connection
        limit = max(self._timeout, RESTART_TIMEOUT) if self._restarted == self._connections else self._timeout
        address = self._address
        logger.warning("Lost the connection to the scheduler %s. The futures wait for it for %g s", address, limit)
        self.scheduler_comm = None
        self.rpc.remove(address, reason="the connection to the scheduler broke")
        if error := await self._connect_until(self._lost_at + limit):
            tried = time.monotonic() - self._lost_at
            message = (
                f"The client has lost the connection to the scheduler {address}, and could not connect again within {tried:.1f} s: {error}"
            )
            logger.error(message)
            self._cancel_futures(message)
            await self._close()

    async def _close(self, *args: Any, **options: Any) -> None:
        if self.cluster is not None and self.futures and self._cluster_ends():  # the cluster may have noticed that before the client
            self._cancel_futures(self._why_cluster_ends())
        await super()._close(*args, **options)

    def _cancel_futures(self, message: str) -> None:
        for state in list(self.futures.values()):
            state.cancel(reason="scheduler-connection-lost", msg=message)
        self.futures.clear()

    async def _connect_until(self, deadline: float) -> BaseException | str | None:
        """Try to connect. Return the last error if that has failed, and None if somebody closes the client meanwhile."""
        pause, patience = 0.01, 1.0
        while self.status == "connecting":
            if self.cluster is not None and self._cluster_ends():
                return self._why_cluster_ends()
            try:
                await self._ensure_connected(timeout=min(patience, max(deadline - time.monotonic(), 0.1)))
                return None
            except ImportError as error:  # the scheduler refuses this client
                return error
            except (OSError, asyncio.TimeoutError) as error:
                if time.monotonic() + pause > deadline:
                    return error
            await asyncio.sleep(pause)
            pause, patience = min(2 * pause, 1), 2 * patience
        return None

    async def _connected_after(self, connection: int) -> bool:
        """Wait until the client has another connection. False if it still has that one, or gives up."""
        noticed = time.monotonic() + NOTICE_TIMEOUT
        while self.status in ("running", "connecting"):
            if self._connections != connection and self.status == "running" and not self._resuming:
                return True
            if self._connections == connection and self.status == "running" and time.monotonic() > noticed:
                return False
            await asyncio.sleep(0.02)
        return False
