"""A client whose futures survive a lost connection or a scheduler restart."""

from __future__ import annotations

import asyncio
import atexit
import functools
import logging
import os
import threading
import time
import weakref
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

import dask
import distributed
from dask.typing import no_default
from dask.utils import parse_bytes, parse_timedelta
from distributed.comm.core import CommClosedError
from distributed.core import ConnectionPool, PooledRPCCall, Status
from distributed.protocol.core import dumps

import gdask_compat
from gdask._adapter import actorcalls, findscheduler, generations, pauses, streamstart
from gdask._session.link import Epoch, SchedulerLink
from gdask._session.outbox import Key, Message, SentMessages, outlives_client, with_own_data
from gdask_compat import coordination  # crashsafequeues.py, by the name that every host has

logger = logging.getLogger("distributed.client")  # the logger that programs already watch for client events

RESTART_TIMEOUT = 300  # seconds to wait for a scheduler that has a journal or announced a restart; workers wait equally long
MAX_DIAL_TIMEOUT = 8  # seconds for an attempt to reach the scheduler; within a longer one, Dask pauses for too long
KEPT_GRAPHS = "256 MiB"  # default for the gdask.client.kept-graphs setting
KEPT_GRAPHS_OF_WORKER = "16 MiB"  # it counts toward the memory limit, and tasks can run again
MISSED_HEARTBEATS = 6  # unanswered heartbeats after which the connection is considered dead
HEARTBEAT_SPACING = 4  # minimum seconds between heartbeats that count as missed; programs may configure a much shorter interval
BLOCKED = 5  # seconds by which a timeout must be overrun to conclude that the event loop was blocked
UNCONFIRMED_SIZE = 16 * 2**20  # bytes sent before the client requests a confirmation
UNCONFIRMED_MESSAGES = 5000
DRAIN_TIMEOUT = 12  # seconds within which a restarting scheduler closes its other connections
NOTICE_TIMEOUT = 2  # seconds allowed after a failed request for the client to detect a lost connection
MAX_DROPS = 8  # how often a request is repeated because its own connection or worker failed

STOPPED_STATES = (Status.closing, Status.closed, Status.failed)  # cluster states in which the scheduler will not come back

# Idempotent requests, which the client retries if the connection breaks while they are
# in flight.
_IDEMPOTENT = """
    gather who_has has_what ncores ncores_running nbytes processing variable_get get_task_status get_task_prefix_states call_stack
    events logs worker_logs get_story get_task_stream get_cluster_state profile versions runtimes
    scatter update_data replicate rebalance retry get_metadata set_metadata
    publish_get publish_list publish_put publish_delete publish_wait_flush
    register_worker_plugin register_nanny_plugin register_scheduler_plugin
    unregister_worker_plugin unregister_nanny_plugin unregister_scheduler_plugin
"""
REPEATED = frozenset(_IDEMPOTENT.split())

# Requests that must not overtake the submissions and releases that the client has sent on its stream.
ORDERED = frozenset({"scatter", "update_data", "retry", "restart", "publish_put", "publish_delete"})


def _is_broken_connection(error: BaseException) -> bool:
    """Return whether a request failed on its way, as opposed to an OSError that its handler raised."""
    return isinstance(error, CommClosedError) or (isinstance(error, OSError) and str(error).startswith("Timed out "))


def _stays_failed(state: Any, handled: int) -> bool:
    """Return whether a future keeps its failure although the scheduler has lost its task. One that it never saved runs again."""
    return bool(state.status == "cancelled" or (state.status == "error" and generations.generation_of(state) <= handled))


class _Scheduler(PooledRPCCall):
    """A scheduler RPC proxy that retries requests after a reconnect."""

    def __init__(self, client: ReconnectingClient, scheduler: PooledRPCCall) -> None:
        super().__init__(scheduler.addr, scheduler.pool, scheduler.serializers, scheduler.deserializers)
        self.client = client
        self._coordinator = coordination.Coordinator(
            self,
            is_open=lambda: client.status in ("running", "connecting"),
            is_connected=lambda: client.status == "running" and not client._link.holding,
            await_earlier_calls=client._await_earlier_calls,
        )
        self.proxy = actorcalls.Proxy(self.__getattr__("proxy"))

    def __getattr__(self, operation: str) -> Any:
        call = super().__getattr__(operation)

        async def call_with_retries(**arguments: Any) -> Any:
            deadline = time.monotonic() + pauses.MAX_PAUSE
            drops = 0
            while True:
                while self.client._link.holding and self.client.status == "connecting":  # the next scheduler may be elsewhere, or outdated
                    await asyncio.sleep(0.02)

                connection = self.client._link.connection
                if operation in ORDERED:
                    await self.client._sync_stream()

                try:
                    return await call(**arguments)
                except (OSError, asyncio.TimeoutError) as error:
                    if pauses.is_stalled(error) and self.client.status == "running" and time.monotonic() < deadline:
                        continue

                    is_repeatable = operation in REPEATED or (operation == "proxy" and actorcalls.is_repeatable(arguments["msg"]))
                    if await self.client._connected_after(connection):
                        if not is_repeatable and self.client._link.restarted_on != connection:  # the request may have been handled
                            raise
                        continue

                    # A fault can break the request's connection, yet spare the stream.
                    drops += 1
                    is_open = self.client.status == "running" and self.client._sent is not None
                    if not (is_repeatable and is_open and _is_broken_connection(error)) or drops > MAX_DROPS:
                        raise

        if operation in ("scatter", "update_data") and generations.scattering.get() is not None:
            return functools.partial(self.client._register_scattered, call_with_retries)
        if operation in coordination.OPERATIONS:
            return self._coordinator.method(operation, call_with_retries)
        return call if operation == "identity" else call_with_retries  # identity is requested while connecting


class _Handlers(dict[str, Any]):
    """Stream handlers that take every message as a sign of life, since a heartbeat reply can wait behind a long backlog."""

    def __init__(self, handlers: dict[str, Any], link: SchedulerLink) -> None:
        super().__init__(handlers)
        self._link = link

    def __getitem__(self, operation: str) -> Any:
        self._link.missed_heartbeats = 0
        return dict.__getitem__(self, operation)


_clients: weakref.WeakKeyDictionary[ReconnectingClient, int] = weakref.WeakKeyDictionary()  # values are process IDs, for forks


def _confirm_at_exit() -> None:
    for client, process in list(_clients.items()):
        if process == os.getpid() and not client.asynchronous:
            for delay in client._until_confirmed(client._timeout):
                time.sleep(delay)


atexit.register(_confirm_at_exit)
if threading.main_thread().is_alive():  # also run before thread pools shut down, since reconnecting needs one to resolve a host name
    getattr(threading, "_register_atexit", atexit.register)(_confirm_at_exit)


class ReconnectingClient(generations.Generations):
    """A client whose futures survive the loss of its connection to a gdask scheduler."""

    # A worker sets these on the client of its tasks.
    _worker: Any = None
    _on_handover: Callable[[ReconnectingClient, Message], None] | None = None  # gets the messages that outlive the client

    def __init__(self, *args: Any, **options: Any) -> None:
        self._unsent: deque[Message] = deque()  # in submission order across all threads
        self._sending: Any = threading.RLock()  # the holder sends for all threads, and may access _sent
        self._threads_send = False  # threads send directly, bypassing the event loop

        self._link = SchedulerLink()
        self._counted_at = 0.0  # time of the last heartbeat that counted as missed
        self._stream: Any = None  # the connection on which resume-client was sent; set only with the send lock
        self._outdated = False  # the client has refused a scheduler since it last connected
        self._abandoned_changes = False  # the client has given up waiting for a confirmation
        self._confirmed = asyncio.Event()  # set by each confirmation
        self._confirmed_generation = 0  # the latest whose messages were all covered by the last confirmation

        self._loss = ""  # why the scheduler lacked the tasks of _resubmitted
        self._resubmitted: set[Key] = set()
        self._unrecoverable: set[Key] = set()  # lost in the last reconnect

        super().__init__(*args, **options)

    @property
    def _sent(self) -> SentMessages | None:
        return self._link.sent

    @property
    def _address(self) -> str:
        return str(self.scheduler.address) if self.scheduler else ""

    @property
    def _comm(self) -> Any:
        return self.scheduler_comm

    def _session(self) -> int | None:
        return self._link.connection if self.status == "running" and not self._link.holding else None

    def _on_gdask(self) -> bool:
        return "gdask" in self._comm.comm.remote_info

    def _replacement_reason(self) -> str:
        return f"The gdask scheduler at {self._address} was replaced by a Dask scheduler, which cannot resume futures; submit them again."

    def _cluster_is_stopping(self) -> bool:
        return self.cluster is not None and self.cluster.status in STOPPED_STATES

    def _cluster_stop_reason(self) -> str:
        assert self.cluster
        return getattr(self.cluster.scheduler, "why_ended", "") or f"The scheduler of cluster {self.cluster.name} exited"

    # Sending

    def _send_to_scheduler(self, msg: Message) -> None:
        if self.status not in ("running", "closing", "connecting", "newly-created"):
            super()._send_to_scheduler(msg)  # raises the usual error
            return

        if msg["op"] == "update-graph":  # now, since the program may reuse its arrays as soon as the call returns
            msg = with_own_data(msg)

        self._unsent.append(msg)
        if msg["op"] in generations.DELETIONS:
            self._last_deletion = self._latest_generation + 1
        if self._on_handover is not None and outlives_client(msg):
            self._on_handover(self, msg)

        if self._threads_send:
            self._send_unsent()
        else:
            loop: Any = self.loop
            loop.add_callback(self._send_unsent)

    def _send_unsent(self) -> None:
        """Send the queued messages of all threads in order.

        If another thread is already sending, it sends this thread's messages too. This method never
        blocks, which matters because garbage collection can release futures at any point.
        """
        if self._sending._is_owned():  # garbage collection has interrupted this thread's own sending
            return

        try:
            self._send_while_free()
        except BaseException:  # Ctrl-C can land between any two steps
            with suppress(RuntimeError):  # this thread does not hold it
                self._sending.release()
            loop: Any = self.loop
            loop.add_callback(self._send_unsent)
            raise

    def _send_while_free(self) -> None:
        while self._unsent and self._sending.acquire(blocking=False):
            while self._unsent:
                self._send_next()
            self._sending.release()

    def _send_next(self) -> None:
        try:
            self._send_to_scheduler_safe(self._unsent[0])
            self._unsent.popleft()
        except Exception:
            self._unsent.popleft()  # do not block the messages behind it
            raise
        except BaseException:  # Ctrl-C mid-send: reconnect to learn what the scheduler received
            if abort_threadsafe := getattr(self._comm, "abort_threadsafe", None):
                abort_threadsafe()
            raise

    @contextmanager
    def _exclusive_send(self) -> Iterator[None]:
        """Prevent other threads from sending. Must be called from the event loop."""
        with self._sending:
            yield
        self._send_unsent()

    def _send_to_scheduler_safe(self, msg: Message) -> None:
        sent = self._link.sent  # read once: the event loop can reset it without the lock
        if sent is None or self.status not in ("running", "connecting"):
            if "gdask_tasks" in msg and self.status == "running" and not self._on_gdask():
                self._cancel_keys(msg["keys"], self._replacement_reason())  # encoded for the previous scheduler
                return
            super()._send_to_scheduler_safe(msg)
            return

        msg = sent.add(msg)
        if self.status == "running" and not self._link.holding:
            self._send(msg)
            if sent.unconfirmed_size > UNCONFIRMED_SIZE or len(sent.unconfirmed) > UNCONFIRMED_MESSAGES:
                self._send_confirmation_request()

    def _send(self, *messages: Message) -> None:
        try:
            self._stream.send(*messages)  # not scheduler_comm, which Dask replaces before the session is resumed
        except CommClosedError:
            pass  # the messages are resent after reconnecting

    def _send_confirmation_request(self) -> None:
        sent = self._link.sent
        if sent and not sent.queried and (confirmation_request := sent.confirmation_request()):
            self._send(confirmation_request)

    def _heartbeat(self) -> None:
        super()._heartbeat()
        if self._sent is None or self.status != "running" or self._link.holding or self._cluster_is_stopping():
            return

        if self._worker and self._worker.scheduler.address != self._address:  # the old host may not have closed the connection
            self._comm.abort()
            return

        with self._exclusive_send():
            # Requests for only the count may be pending all the time, and free no graphs.
            if not any(self._sent.queried) and (confirmation_request := self._sent.confirmation_request()):
                self._send(confirmation_request)

        now = time.monotonic()
        if now - self._counted_at < HEARTBEAT_SPACING or self._in_event_handler:
            return

        self._counted_at = now
        self._link.heartbeat_sent()
        if self._link.missed_heartbeats > MISSED_HEARTBEATS:
            logger.warning("Scheduler %s is unresponsive; closing the connection", self._address)
            self._comm.abort()

    def _adjust_heartbeat_intervals(self, interval: float) -> None:
        if self._link.heartbeat_acknowledged():  # older schedulers do not support resume-client
            if self._link.holding:
                self._cancel_futures(f"The scheduler at {self._address} now runs an older version that cannot resume futures.")
            self._link.resume_abandoned()
        super()._adjust_heartbeat_intervals(interval)

    async def _handle_event(self, *args: Any, **fields: Any) -> None:
        self._in_event_handler = True
        try:
            await super()._handle_event(*args, **fields)
        finally:
            self._in_event_handler = False

    # Connecting

    async def _ensure_connected(self, timeout: float | None = None) -> None:
        if type(self.scheduler) is PooledRPCCall:
            self.scheduler = _Scheduler(self, self.scheduler)
        if type(self.rpc) is ConnectionPool:  # Dask creates and starts it in one step
            self.rpc.__class__ = actorcalls.DirectPool
        if not gdask_compat.problem("short calls"):  # the scheduler need not start Python for this client
            arguments: Any
            for arguments in (self.connection_args, self.rpc.connection_args):
                arguments["handshake_overrides"] = {**arguments.get("handshake_overrides", {}), "gdask-sends-tasks": True}

        self._stream_handlers[generations.OPERATION] = self._handle_generation
        before = self.scheduler_comm
        with streamstart.checked_by(self._check_stream_start):
            await super()._ensure_connected(timeout=timeout)
        if self.scheduler_comm is before or self.scheduler_comm is None:
            return

        with self._exclusive_send():
            self._link.connected()
            self._repeats_generations &= self._on_gdask()
            if self._on_gdask():
                self._request_resume()
            elif self._sent is not None:
                self._link.resume_abandoned()
                self._cancel_futures(self._replacement_reason())
            self._threads_send = hasattr(self._comm, "abort_threadsafe")  # a gdask.stream.Stream, whose module may not be importable

    def _check_stream_start(self, start: Message) -> None:
        if self._link.connection > 0 and self.status in ("closing", "closed"):  # Dask would mark the client as running again
            raise ConnectionError("the client was closed while it was reconnecting")
        self._check_epoch(start)
        self._repeats_generations = bool(start.get("gdask_generations"))

    def _check_epoch(self, start: Message) -> None:
        fields = start.get("gdask_epoch", {})
        epoch = Epoch(fields.get("cluster", ""), fields.get("number", 0))
        if self._link.stream_started(epoch, start.get("gdask_lost", "")):
            self._outdated = False
            return

        error = ConnectionError(
            f"its epoch is {epoch.number}, but this client has seen {self._link.newest.number}: the scheduler has been replaced by a "
            "later one; stop it, or start it with the current state directory"
        )
        if not self._outdated:
            logger.warning("Refusing the outdated scheduler at %s, and still trying to reconnect: %s", self._address, error)
        self._outdated = True
        raise error

    def _request_resume(self) -> None:
        """Send the keys of existing futures. After a reconnect, hold messages until the scheduler replies."""
        sent = self._sent
        if sent is None:
            limit = dask.config.get("gdask.client.kept-graphs", KEPT_GRAPHS_OF_WORKER if self._worker else KEPT_GRAPHS)
            sent = SentMessages(parse_bytes(limit))
            if self._worker is None:  # a worker's tasks wait for their own confirmations
                _clients[self] = os.getpid()

            self._stream_handlers = _Handlers(self._stream_handlers, self._link)
            self._stream_handlers.update(
                {
                    "client-resumed": self._handle_client_resumed,
                    "key-in-memory": self._handle_result,
                    "messages-confirmed": self._handle_messages_confirmed,
                    "scheduler-restarts": self._link.restart_announced,
                    "close-stream": self._link.shutdown_announced,
                }
            )

        self._link.resume_requested(sent)
        sent.connection_lost()

        # This scheduler may lack the unconfirmed messages, and report on the lives that they ended.
        self._acknowledged = min(self._acknowledged, self._generation_before(message for message, _ in sent.unconfirmed))

        keys = self._kept_keys()
        self._stream = self._comm
        for key in keys:  # scattered data is kept only while it is finished, and the reply can reset that
            sent.wanted.setdefault(key, None)

        failed = [key for key, state in list(self.futures.items()) if state.status == "error" and key in sent.wanted]
        self._send({"op": "resume-client", "keys": keys + failed})  # they may have been retried meanwhile

    def _may_redefine(self, key: Key, generation: int) -> None:
        if self._sent:
            self._sent.redefined[key] = generation

    def _kept_keys(self) -> list[Key]:
        """Return the keys of all futures already sent to the scheduler, except failed and cancelled ones."""
        assert self._sent
        return [
            key
            for key, state in list(self.futures.items())
            if state.status == "finished" or (state.status not in ("error", "cancelled") and key in self._sent.wanted)
        ]

    def _handle_client_resumed(self, **reply: Any) -> None:
        with self._exclusive_send():
            self._resume(**reply)

    def _resume(self, known: bool, received: int, unknown: list[Key], unfinished: list[Key]) -> None:
        """Resend the messages that the scheduler is missing."""
        assert self._sent
        if not self._link.resume_acknowledged():
            return

        confirmed = self._sent.confirmed > 0
        counted = self._sent.confirm(received)  # the count can outlast the client's removal
        only_removed = not known and (received > 0 or self._link.has_same_journal())
        if not (known and counted and self._link.has_same_epoch()):  # otherwise, the unconfirmed graphs never arrived
            self._sent.withdraw_lost_actors(surviving=set(self._kept_keys()).difference(unknown))

        handled = self._generation_before(message for message, _ in self._sent.unconfirmed)
        loss = self._link.explain_loss(known, known and counted, confirmed)
        if known and not loss:
            resend = self._sent.not_received()
        else:
            failed = [key for key, state in list(self.futures.items()) if _stays_failed(state, handled)]
            handed_over = self._sent.handed_over() if only_removed else set()
            resend = self._sent.replay(handed_over.union(failed), received)
        if self._link.resending(received):  # no progress: a message may be breaking the connection
            resend = self._without_unsendable(resend)

        computed = set(self._sent.keys_of(resend))
        resubmitted = [key for key in computed if generations.generation_of(self.futures.get(key)) > handled]
        for key in (*unfinished, *computed.intersection(unknown), *resubmitted):
            if (state := self.futures.get(key)) and state.status not in ("pending", "cancelled"):
                state.retry()

        terminal = ("error", "cancelled")  # a graph that could not be read has an error, but no tasks
        last_sent = self._generation_before(list(self._unsent))  # the reply says nothing about later submissions
        lost = [
            key
            for key in unknown
            if key not in computed
            and (state := self.futures.get(key))
            and state.status not in terminal
            and generations.generation_of(state) <= last_sent
        ]
        self._loss = loss or "The task was cancelled or its data was lost while this client was disconnected from the scheduler"
        self._resubmitted = computed.intersection(unknown)
        self._unrecoverable = set(lost)
        for key in lost:
            self._cancel_as_lost(key)

        self._link.resent()
        self._send(*resend)
        self._request_ignored_reports(computed.union(unknown))
        if known and not loss:  # a repeated request can overtake the stream, and what it causes must not be ignored
            self._acknowledged = max(self._acknowledged, min(handled, last_sent))

        seconds = time.monotonic() - self._link.lost_at
        text = "Reconnected to scheduler %s after %.1f s: %d futures resumed (%d resubmitted), %d lost%s"
        why = f". {loss}; datasets, queues, variables and locks may be lost too" if loss else ""
        log = logger.warning if lost or (loss and not self._worker) else logger.info
        log(text, self._address, seconds, len(self._kept_keys()), len(self._resubmitted), len(lost), why)

    def _request_ignored_reports(self, skipped: set[Key]) -> None:
        """Ask again about the futures to which the reports that came with the reply did not apply."""
        with self._refcount_lock:
            self._release_now()
            wanted = self._sent.wanted if self._sent else {}
            keys = [
                key
                for key, state in list(self.futures.items())
                if key in wanted and key not in skipped and state.status != "cancelled" and self._reported_state(key) is None
            ]
            self._send_generation()
            if keys:
                self._send_to_scheduler({"op": "client-desires-keys", "keys": keys})

    def _cancel_as_lost(self, key: Key) -> None:
        self.futures[key].cancel(reason="lost-data", msg=f"{self._loss}. This future cannot be recomputed; submit or scatter it again.")

    def _without_unsendable(self, messages: list[Message]) -> list[Message]:
        """Drop messages that cannot be serialized, and cancel their futures.

        An annotation that cannot be pickled is one example.
        """
        assert self._sent
        sendable = []
        for message in messages:
            try:
                dumps([message], on_error="raise")
                sendable.append(message)
            except Exception as error:
                logger.error("Failed to send a message to the scheduler: %s", error)
                self._sent.remove(message)
                for key in self._sent.keys_of([message]):
                    if key in self.futures:
                        self.futures[key].cancel(reason="not-sent", msg=f"The task cannot be sent to the scheduler: {error}")
        return sendable

    def _handle_result(self, key: Key, **fields: Any) -> None:
        sent = self._link.sent
        if sent is not None and key in sent.actors:  # its future may be released before the graph is confirmed
            sent.actors[key] = True
        self._handle_key_in_memory(key=key, **fields)

    def _handle_messages_confirmed(self, received: int, needed: list[Key]) -> None:
        self._link.messages_confirmed()
        if self._sent:
            with self._exclusive_send():
                self._sent.handle_confirmation(received, needed)
                unconfirmed = (message for message, _ in self._sent.unconfirmed)
                self._confirmed_generation = min(self._acknowledged, self._generation_before(unconfirmed))
        self._confirmed.set()

    def _handle_cancelled_keys(self, keys: list[Key], reason: str | None = None, msg: str | None = None) -> None:
        if reason == "unknown":  # reply to an in-flight gather; keep the more specific reason on lost futures
            for key in self._unrecoverable.intersection(keys):
                if key in self.futures:  # Dask's gather resets a future that it could not fetch
                    self._cancel_as_lost(key)
            keys = [key for key in keys if key in self.futures and self.futures[key].status != "cancelled"]
        elif reason == "lost dependencies" and not self._resubmitted.isdisjoint(keys):
            msg = f"{msg}. {self._loss}."
        super()._handle_cancelled_keys(keys, reason=reason, msg=msg)

    def _handle_restart(self) -> None:
        super()._handle_restart()
        if self._sent:
            with self._exclusive_send():
                self._sent.forget_tasks()

    def _is_saved(self, generation: int) -> bool:
        """Return whether the scheduler has the messages up to a generation, and its successors will too."""
        has_journal = self._repeats_generations and self._sent is not None and self._link.epoch.number > 0
        return not has_journal or generation <= self._confirmed_generation

    async def _sync_stream(self, statuses: tuple[str, ...] = ("running", "connecting")) -> None:
        """Make the next request, which uses another connection, follow all messages so far.

        If they were only handled, a crash could lose them, the request could reach the next scheduler before
        the client has noticed, and the messages would be sent again after it.
        """
        await self._catch_up(statuses)

        generation = self._acknowledged
        if not self._is_saved(generation):
            self._request_confirmation(urgent=True)

        while self.status in statuses and not self._in_event_handler and not self._is_saved(generation):
            await self._next_confirmation()

    async def _await_earlier_calls(self, key: Key | None) -> None:
        """Keep a request to a queue or variable from overtaking a deletion, or the submission of the key that it names."""
        generation = max(self._last_deletion, generations.generation_of(self.futures.get(key)))
        if not (self._is_acknowledged(generation) and self._is_saved(generation)):
            await self._sync_stream(statuses=("running",))

    async def _scatter(self, data: Any, *args: Any, **options: Any) -> Any:
        if isinstance(data, Iterator):
            data = list(data)
        direct = options.get("direct") or options.get("local_worker") or self.direct_to_workers
        token = generations.scattering.set(isinstance(data, dict))
        drops = 0
        try:
            while True:
                epoch = self._link.epoch
                try:
                    futures = await super()._scatter(data, *args, **options)
                except OSError as error:
                    drops += 1
                    is_lost = isinstance(error, generations.ValuesLostError) or (direct and _is_broken_connection(error))
                    if not is_lost or drops > MAX_DROPS or self.status not in ("running", "connecting"):
                        raise
                    await asyncio.sleep(0.05 * drops)
                    continue

                if not direct or self._link.epoch == epoch:  # a new scheduler makes workers drop the values that it does not know
                    return futures
        finally:
            generations.scattering.reset(token)

    async def _retry(self, futures: Any) -> None:
        """Retry tasks, without losing an outcome that arrives on the stream before the response does."""
        if self._sent is None:  # Dask's scheduler
            await super()._retry(futures)
            return

        # The request names no client, so that the scheduler does not repeat the outcomes on timers.
        assert self.scheduler is not None
        keys = list({future.key for future in distributed.futures_of(futures)})
        retried = await self.scheduler.retry(keys=keys)

        for key in retried:
            state = self.futures.get(key)
            if state is not None and state.done():  # with the old outcome or the new one; only the scheduler knows
                state.retry()
                self._send_to_scheduler({"op": "report-key", "key": key})
        await self._catch_up()  # their dependents are retried too

    # Closing

    def _has_unconfirmed_changes(self) -> bool:
        """Return whether messages whose effect outlives the client may still be lost. Any thread may call this."""
        sent = self._sent
        if sent is None or self._abandoned_changes or self.status not in ("running", "connecting") or self._cluster_is_stopping():
            return False
        unsent = list(self._unsent)  # first, since messages move from here to the others
        return any(map(outlives_client, unsent)) or any(outlives_client(message) for message, _ in list(sent.unconfirmed))

    def _until_confirmed(self, timeout: float) -> Iterator[float]:
        """Yield seconds to sleep until the scheduler has confirmed the changes that outlive the client."""
        deadline = time.monotonic() + timeout
        while self._has_unconfirmed_changes():
            if time.monotonic() > deadline:
                self._abandon_changes()
                return
            loop: Any = self.loop
            loop.add_callback(self._request_confirmation)
            yield 0.005

    def _request_confirmation(self, urgent: bool = False) -> None:
        with self._exclusive_send():
            if self.status == "running" and not self._link.holding and self._sent and (urgent or not self._sent.queried):
                self._send(self._sent.count_request(urgent))
        if self._threads_send:
            self._comm.flush()

    async def _wait_for_confirmation(self, message: Message) -> bool:
        """Wait until the scheduler has saved a message and those before it. Return False if they may be lost."""
        deadline = time.monotonic() + pauses.MAX_PAUSE
        while self._is_unconfirmed(message):
            if self.status == "connecting":  # reconnecting has its own limit
                deadline = time.monotonic() + pauses.MAX_PAUSE
            if self.status in ("closing", "closed") or time.monotonic() > deadline:
                return False

            await self._next_confirmation()
        return True

    async def _next_confirmation(self) -> None:
        self._confirmed.clear()
        self._request_confirmation()
        with suppress(asyncio.TimeoutError):  # the caller also checks for changes of the connection
            await asyncio.wait_for(self._confirmed.wait(), 0.05)

    def _is_unconfirmed(self, message: Message) -> bool:
        if self._link.connection == 0 or any(other is message for other in list(self._unsent)):
            return True
        return self._sent is not None and any(other is message for other, _ in list(self._sent.unconfirmed))

    def _abandon_changes(self) -> None:
        self._abandoned_changes = True
        logger.warning(
            "Scheduler %s did not confirm changes that outlive this client, such as fire-and-forget tasks, so they may be lost",
            self._address)

    def close(self, timeout: Any = no_default) -> Any:
        """Close this client, once the scheduler has confirmed fire-and-forget tasks or the timeout has passed."""
        close = super().close
        if not self._has_unconfirmed_changes():
            return close(timeout)

        delays = self._until_confirmed(self._timeout if timeout in (no_default, None) else parse_timedelta(timeout, "s"))

        async def close_later() -> None:
            for delay in delays:
                await asyncio.sleep(delay)
            await close(timeout)

        if self.asynchronous:
            return close_later()
        for delay in delays:
            time.sleep(delay)
        return close(timeout)

    async def __aexit__(self, *exception: Any) -> None:
        try:
            for delay in self._until_confirmed(self._timeout):
                await asyncio.sleep(delay)
        finally:
            await super().__aexit__(*exception)

    # Reconnecting

    async def _reconnect(self) -> None:
        self._threads_send = False
        link = self._link
        if not link.connection_lost(time.monotonic()):  # hold messages before other threads can see the new connection
            await super()._reconnect()
            return

        limit = parse_timedelta(dask.config.get("gdask.client.reconnect-timeout", None), "s")
        may_be_paused = limit is None and link.missed_heartbeats > 1
        if limit is None:
            limit = max(self._timeout, RESTART_TIMEOUT) if link.expects_successor() or self._worker else self._timeout

        address = self._address
        log = logger.info if self._worker else logger.warning  # a worker reports its own outages
        log("Lost connection to scheduler %s; keeping futures and trying to reconnect for %g s", address, limit)
        self.scheduler_comm = None
        if may_be_paused:
            await self._wait_while_paused()
        if link.restarted_on == link.connection:
            await self._wait_for_responses(address)
        self.rpc.remove(address, reason="lost connection to the scheduler")

        if error := await self._connect_until(link.lost_at + limit):
            tried = time.monotonic() - link.lost_at
            message = f"The client lost its connection to scheduler {address} and could not reconnect within {tried:.1f} s: {error}"
            logger.error(message)

            if self._has_unconfirmed_changes():
                self._abandon_changes()
            self._cancel_futures(message)
            await self._close()

    async def _wait_for_responses(self, address: str) -> None:
        """Let a restarting scheduler answer the requests that it has handled, since the others are sent again."""
        deadline = time.monotonic() + DRAIN_TIMEOUT
        while self.status == "connecting" and self.rpc.occupied.get(address) and time.monotonic() < deadline:
            await asyncio.sleep(0.02)

    async def _wait_while_paused(self) -> None:
        """Postpone reconnecting, which fails the requests in flight, until a paused scheduler has had time to answer them."""
        deadline = time.monotonic() + pauses.MAX_PAUSE
        while self.status == "connecting" and time.monotonic() < deadline and not self._cluster_is_stopping():
            self._follow_scheduler()
            if not isinstance(self.scheduler, PooledRPCCall) or not await pauses.is_paused(self.scheduler):
                break
            self._link.lost_at = time.monotonic()

        await asyncio.sleep(pauses.REPLY_DELAY)

    async def _close(self, *args: Any, **options: Any) -> None:
        if self.cluster is not None and self.futures and self._cluster_is_stopping():  # the cluster may notice before the client does
            self._cancel_futures(self._cluster_stop_reason())
        await super()._close(*args, **options)

    def _cancel_futures(self, message: str) -> None:
        self._cancel_keys(list(self.futures), message)

    def _cancel_keys(self, keys: list[Key], message: str) -> None:
        for key in keys:
            if state := self.futures.pop(key, None):
                state.cancel(reason="scheduler-connection-lost", msg=message)

    async def _connect_until(self, deadline: float) -> BaseException | str | None:
        """Retry connecting until the deadline.

        Return the last error on failure, or None on success or if the client is closed in the
        meantime.
        """
        delay = 0.01
        dial_timeout = 1.0
        while self.status == "connecting":
            if self.cluster is not None and self._cluster_is_stopping():
                return self._cluster_stop_reason()

            self._follow_scheduler()
            started = time.monotonic()
            timeout = min(dial_timeout, max(deadline - started, 0.1))
            try:
                await self._ensure_connected(timeout=timeout)
                return None
            except ImportError as error:  # the scheduler rejected this client
                return error
            except (OSError, asyncio.TimeoutError) as error:
                now = time.monotonic()
                if now > started + timeout + BLOCKED:  # the attempt says nothing about the scheduler
                    deadline = max(deadline, now + BLOCKED)
                    dial_timeout = BLOCKED
                elif now + delay > deadline:
                    return error
                reached = isinstance(error, asyncio.TimeoutError)  # the scheduler is there, but busy
                dial_timeout = 2 * dial_timeout if reached else min(2 * dial_timeout, MAX_DIAL_TIMEOUT)

            await asyncio.sleep(delay)
            delay = min(2 * delay, 1)
        return None

    def _follow_scheduler(self) -> None:
        """Ask the worker or read the scheduler file again, because the next scheduler may have another address."""
        before = self._address
        scheduler = self.scheduler
        address = findscheduler.current_address(self.scheduler_file) if self.scheduler_file else None
        if self._worker:
            address = self._worker.scheduler.address

        if address and address != before and isinstance(scheduler, PooledRPCCall):
            scheduler.addr = address
            self.rpc.remove(before, reason="the scheduler has a new address")

    async def _connected_after(self, connection: int) -> bool:
        """Wait for the client to reconnect. Return False if the old connection is intact or the client gives up."""
        noticed = time.monotonic() + NOTICE_TIMEOUT
        while self.status in ("running", "connecting"):
            if self._link.connection != connection and self.status == "running" and not self._link.holding:
                return True
            if self._link.connection == connection and self.status == "running" and time.monotonic() > noticed:
                return False
            await asyncio.sleep(0.02)
        return False
