"""Requests of Dask's Queue, Variable, Event, Lock, Semaphore and MultiLock that survive a scheduler crash.

Both gdask.Client and the process that runs tasks use this module, so it is in a package that both
can import. The protocol is described in core/scheduler/coord/receipts.go and claims.go.
"""

from __future__ import annotations

import asyncio
import functools
import logging
import math
import time
import uuid
import weakref
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, ClassVar

import distributed
from dask.utils import parse_timedelta
from distributed.comm.core import Comm, CommClosedError
from distributed.core import PooledRPCCall, send_recv

logger = logging.getLogger("distributed.client")

Fields = dict[str, Any]
Method = Callable[..., Awaitable[Any]]

CLAIMS = {"semaphore_acquire": "semaphore_claim", "multi_lock_acquire": "multi_lock_claim"}
RELEASES = frozenset(["semaphore_release", "multi_lock_release"])
REFRESH = "semaphore_refresh_leases"
CHANGES = frozenset(["queue_create", "queue_put", "queue_get", "variable_set", "event_set", "event_clear", "semaphore_close"])
NUMBERED = frozenset([*CHANGES, *CLAIMS, *RELEASES])
OPERATIONS = NUMBERED | {REFRESH, "queue_qsize", "variable_get", "event_wait", "event_is_set", "semaphore_register", "semaphore_value"}
# A backlog on the stream must not delay these, or a lease could expire.
UNORDERED = frozenset([*CLAIMS, REFRESH, "semaphore_register", "coordination_confirm", "coordination_epoch"])
FALSE_ON_TIMEOUT = frozenset([*CLAIMS, "event_wait"])
TIMED = FALSE_ON_TIMEOUT | {"queue_put", "queue_get", "variable_get"}  # the timeout of variable_set applies only to its future
EPOCH_FIELDS = {"without_journal": True}  # a connection can also break while the scheduler keeps running

WATCH_INTERVAL = 2  # seconds between checks for a new scheduler while locks are held
MAX_DIAL_TIMEOUT = 16  # seconds after which a scheduler that does not accept a connection counts as unreachable
MAX_OUTAGE = 3600  # seconds; normally the client or worker gives up first
MAX_PAUSE = 300  # seconds for which other requests wait for a paused scheduler
MAX_DROPS = 5  # times in a row that one scheduler may drop a request's connection
RETURN_TIMEOUT = 5  # seconds for which a cancelled get waits until its items are back in the queue
KEPT_LIMITS = 10_000  # semaphores whose limits are remembered


class _Unreachable(Exception):
    """The scheduler was unreachable at a request's deadline."""


class _NoJournal(Exception):
    """The scheduler cannot recognize a repeated request."""


@dataclass
class _Request:
    operation: str
    fields: Fields
    deadline: float = math.inf
    sent: bool = False  # a scheduler may have applied it
    epoch: str = ""  # the scheduler that it was last sent to
    comm: Comm | None = None  # the connection that it was last sent on

    def current_fields(self) -> Fields:
        """Return the fields, with the time that is left as the timeout."""
        if self.deadline == math.inf:
            return self.fields
        return {**self.fields, "timeout": max(self.deadline - time.monotonic(), 0)}

    def is_overdue(self) -> bool:
        if self.sent and self.operation == "queue_put":  # TimeoutError means that the item was not added, which is not known yet
            return False
        return time.monotonic() >= self.deadline or (self.sent and self.operation == REFRESH)  # its list of leases goes stale


class Coordinator:
    """Send coordination requests, waiting out scheduler restarts. Must be used on the event loop of `rpc`.

    `is_open` reports whether the scheduler may still come back. `is_connected` returns False while
    requests must be held back. `await_earlier_calls` takes the key that a request
    stores, if any, and waits for the stream messages that the request must follow.
    """

    def __init__(
        self,
        rpc: PooledRPCCall,
        is_open: Callable[[], bool] = lambda: True,
        is_connected: Callable[[], bool] = lambda: True,
        await_earlier_calls: Callable[[Any], Awaitable[None]] | None = None,
    ) -> None:
        self.worker_id = ""  # set in a worker, so that the scheduler releases what its tasks hold once it is lost
        self._rpc = rpc
        self._is_open = is_open
        self._is_connected = is_connected
        self._await_earlier_calls = await_earlier_calls
        self._epochs: weakref.WeakKeyDictionary[Comm, str] = weakref.WeakKeyDictionary()  # empty if it cannot recognize repeats
        self._free: list[Fields] = []  # the latest request ID of each lane that is not in use
        self._abandoned: list[Fields] = []  # request IDs that the scheduler has yet to be told about
        self._held: dict[str, _Request] = {}  # the claim for each lock that is held, by lease or multi-lock ID
        self._limits: dict[str, Fields] = {}  # by semaphore, in case the scheduler loses its registration
        self._watcher: asyncio.Future[None] | None = None
        _send_while_reconnecting()
        _return_items_of_cancelled_gets()

    def method(self, operation: str, plain: Method) -> Method:
        """Return the RPC method for one of OPERATIONS. It falls back on `plain` if the scheduler cannot recognize repeats."""

        async def send(**fields: Any) -> Any:
            return await self._request(operation, plain, fields)

        return send

    async def _request(self, operation: str, plain: Method, fields: Fields) -> Any:
        if not self._is_open():
            return await plain(**fields)

        request = _Request(operation, fields | self._prepare(operation, fields))
        if operation in TIMED and (timeout := parse_timedelta(fields.get("timeout"))) is not None:
            request.deadline = time.monotonic() + timeout

        try:
            return await (self._send_numbered(request) if operation in NUMBERED else self._send(request))
        except _Unreachable as unreachable:
            if operation == REFRESH:  # the next one follows soon, and the outage does not count against leases
                return None
            if operation in FALSE_ON_TIMEOUT:
                return False
            text = f"{operation} for {fields['name']!r} timed out after {fields['timeout']} s: scheduler {self._rpc.addr} is unreachable"
            raise TimeoutError(text) from unreachable.__cause__
        except _NoJournal:
            fields = {name: value for name, value in request.current_fields().items() if name in fields and name != "gdask_front"}
        return await plain(**fields)

    def _prepare(self, operation: str, fields: Fields) -> Fields:
        """Update what is known about locks, and return additional fields for the request."""
        if operation == "semaphore_register":
            self._limits[repr(fields["name"])] = {name: fields.get(name) for name in ("max_leases", "lease_timeout")}
            if len(self._limits) > KEPT_LIMITS:
                del self._limits[next(iter(self._limits))]
        elif operation == "semaphore_acquire":
            return self._limits.get(repr(fields["name"]), {})
        elif operation == "semaphore_close":
            self._held = {key: claim for key, claim in self._held.items() if claim.fields.get("name") != fields["name"]}
        elif operation in RELEASES:
            self._held.pop(_lock_id(fields), None)
        return {}

    async def _send_numbered(self, request: _Request) -> Any:
        last: Fields = self._free.pop() if self._free else {"gdask_lane": uuid.uuid4().hex, "gdask_number": 0}
        number = {**last, "gdask_number": last["gdask_number"] + 1}
        request.fields |= number

        lanes = self._free
        try:
            response = await self._send(request)
            while request.operation == "queue_get" and response and not await self._confirm_despite_cancel(number):
                response = await self._send(request)
        except (_Unreachable, CommClosedError, asyncio.CancelledError):
            if request.sent:
                lanes = self._abandoned
                self._start_watching()
            raise
        finally:
            lanes.append(number)

        if request.operation not in CLAIMS or not response:
            return response

        fields = request.fields | {"locks": response} if "locks" in request.fields else request.fields
        self._held[_lock_id(fields)] = _Request(CLAIMS[request.operation], fields, epoch=request.epoch, comm=request.comm)
        self._start_watching()
        return True

    async def _confirm_despite_cancel(self, number: Fields) -> bool:
        """Confirm a get. If it is cancelled meanwhile, this process may have the only copy of the items, so `_Get` must receive them."""
        confirmation = asyncio.ensure_future(self._confirm(number))
        try:
            return await asyncio.shield(confirmation)
        except asyncio.CancelledError:
            if await confirmation:
                return True
            raise

    async def _confirm(self, number: Fields) -> bool:
        """Take the items of a get permanently. Return False if they have gone back to the queue."""
        try:
            return bool(await self._send(_Request("coordination_confirm", number)))
        except _NoJournal:
            return True

    async def _send(self, request: _Request) -> Any:
        """Repeat a request until a scheduler answers it."""
        dial_timeout = 1.0
        drops = 0
        reached = time.monotonic()
        failure: BaseException = CommClosedError("the client lost its connection and did not reconnect")

        while True:
            if self._await_earlier_calls and self._is_connected() and request.operation not in UNORDERED:
                await self._await_earlier_calls(request.fields.get("key"))

            slow = False
            if self._is_connected():
                comm = None
                is_new = False
                epoch = request.epoch
                started = time.monotonic()

                try:
                    comm = await self._rpc.pool.connect(self._rpc.addr, timeout=dial_timeout)
                    is_new = comm not in self._epochs
                    return await self._send_on(comm, request)
                except (OSError, asyncio.TimeoutError) as error:
                    if comm is not None and not _is_lost(comm, error):
                        raise

                    failure = error
                    if comm is None:
                        slow = isinstance(error.__cause__, asyncio.TimeoutError) and dial_timeout < MAX_DIAL_TIMEOUT
                        dial_timeout *= 2 if slow else 1
                    else:
                        comm.abort()
                        reached = time.monotonic()
                        if is_new and comm in self._epochs:  # unlike a pooled connection, it led to a live scheduler
                            drops = drops + 1 if request.epoch == epoch and reached - started < MAX_DIAL_TIMEOUT else 0
                finally:
                    if comm is not None:
                        self._rpc.pool.reuse(self._rpc.addr, comm)

            if not self._is_open() or drops >= MAX_DROPS or time.monotonic() - reached > MAX_OUTAGE:
                raise CommClosedError(f"Scheduler {self._rpc.addr} did not answer {request.operation}: {failure}") from failure
            if not slow and request.is_overdue():
                raise _Unreachable from failure
            await asyncio.sleep(0.05)

    async def _send_on(self, comm: Comm, request: _Request) -> Any:
        if comm not in self._epochs:
            self._epochs[comm] = await self._fetch_epoch(comm)
        if not self._epochs[comm]:
            self._held.clear()
            self._abandoned.clear()
            raise _NoJournal

        for number in list(self._abandoned):  # first, because they may give back the items or locks that this request wants
            await self._call(comm, "coordination_abandon", number)
            if number in self._abandoned:
                self._abandoned.remove(number)
                self._free.append(number)

        request.sent = True
        request.comm = comm
        request.epoch = self._epochs[comm]
        return await self._call(comm, request.operation, request.current_fields())

    async def _fetch_epoch(self, comm: Comm) -> str:
        if "gdask" not in comm.remote_info:
            return ""
        try:
            return str(await self._call(comm, "coordination_epoch", EPOCH_FIELDS))
        except Exception as error:
            if _is_lost(comm, error):
                raise
            return ""  # the handler is blocked

    async def _call(self, comm: Comm, operation: str, fields: Fields) -> Any:
        message = {"serializers": self._rpc.serializers, "deserializers": self._rpc.deserializers, **fields}
        if self.worker_id:
            message["gdask_worker_id"] = self.worker_id
        return await send_recv(comm=comm, op=operation, **message)

    def _start_watching(self) -> None:
        if self._watcher is None or self._watcher.done():
            self._watcher = asyncio.ensure_future(self._watch())

    async def _watch(self) -> None:
        """Report abandoned requests, and claim the held locks from each new scheduler."""
        while self._held or self._abandoned:
            await asyncio.sleep(0 if self._abandoned else WATCH_INTERVAL)
            if not self._is_open():
                return

            try:
                with suppress(_NoJournal):
                    await self._claim(await self._send(_Request("coordination_epoch", EPOCH_FIELDS)))
            except Exception:
                logger.debug("Failed to claim locks from scheduler %s", self._rpc.addr, exc_info=True)
                await asyncio.sleep(WATCH_INTERVAL)

    async def _claim(self, epoch: str) -> None:
        for key, claim in list(self._held.items()):
            is_stale = claim.epoch != epoch or (claim.comm is not None and claim.comm.closed())  # the connection owns the lock
            if is_stale and self._held.get(key) is claim and not await self._send(claim) and self._held.get(key) is claim:
                del self._held[key]
                name = claim.fields.get("name", claim.fields.get("locks"))
                logger.warning("Lock %r is no longer held after reconnecting to scheduler %s; others can acquire it", name, self._rpc.addr)


class WaitingScheduler(PooledRPCCall):
    """A scheduler RPC proxy for tasks, whose coordination requests survive a scheduler restart."""

    def __init__(
        self, scheduler: PooledRPCCall, on_lost_lock: Callable[[Exception], None] = lambda error: None, worker_id: str = ""
    ) -> None:
        super().__init__(scheduler.addr, scheduler.pool, scheduler.serializers, scheduler.deserializers)
        self._coordinator = Coordinator(self)
        self._coordinator.worker_id = worker_id
        self._on_lost_lock = on_lost_lock

    def __getattr__(self, operation: str) -> Any:
        plain = super().__getattr__(operation)
        method = self._coordinator.method(operation, plain) if operation in OPERATIONS else plain

        async def call(**fields: Any) -> Any:
            deadline = time.monotonic() + MAX_PAUSE
            while True:
                try:
                    return await method(**fields)
                except RuntimeError as error:
                    if operation == "semaphore_release":  # Dask hides this error, except for a MultiLock
                        self._on_lost_lock(error)
                    raise
                except OSError as error:
                    if not is_stalled(error) or time.monotonic() > deadline:
                        raise

        return call


class _Get:
    """One call of Queue.get, which returns its items to the queue if they do not reach the caller."""

    _returning: ClassVar[set[asyncio.Future[None]]] = set()  # the loop holds only weak references to tasks

    def __init__(self, queue: Any, get: Method, is_batch: bool) -> None:
        self._queue = queue
        self._get = get
        self._is_batch = is_batch
        self._request: asyncio.Future[Any] | None = None  # set by `run`, which Ctrl-C can overtake
        self._undoing: asyncio.Future[None] | None = None  # set by the first `undo`

    async def run(self) -> Any:
        if self._undoing:
            return None

        self._request = asyncio.ensure_future(self._get())
        try:
            return await asyncio.shield(self._request)
        except asyncio.CancelledError:
            await self.undo()
            raise

    async def undo(self) -> None:
        """Cancel the request, and wait for its items to be back, so that the next call or closing the client cannot overtake them."""
        if not self._undoing:
            self._undoing = asyncio.ensure_future(self._return_items())
            self._returning.add(self._undoing)
            self._undoing.add_done_callback(self._returning.discard)
        await asyncio.wait([self._undoing], timeout=RETURN_TIMEOUT)

    async def _return_items(self) -> None:
        if not self._request:
            return

        self._request.cancel()
        await asyncio.wait([self._request])
        if self._request.cancelled() or self._request.exception():
            return

        result = self._request.result()
        for item in reversed(result) if self._is_batch else [result]:
            fields = {"key": item.key} if isinstance(item, distributed.Future) else {"data": item}
            try:
                await self._queue.client.scheduler.queue_put(name=self._queue.name, gdask_front=True, **fields)
            except Exception as error:
                logger.warning("Failed to return the item of a cancelled get to queue %r: %s", self._queue.name, error)


def is_stalled(error: BaseException) -> bool:
    """Return whether Dask gave up on a connection that was not refused, as it does with TLS during a pause."""
    return isinstance(error.__cause__, asyncio.TimeoutError) and str(error).startswith("Timed out trying to connect")


def _lock_id(fields: Fields) -> str:
    return str(fields.get("lease_id", fields.get("id")))


def _is_lost(comm: Comm, error: BaseException) -> bool:
    """Return whether the scheduler has gone or is stopping, as opposed to having answered with an error."""
    return comm.closed() or isinstance(error, (CommClosedError, ConnectionError))


@functools.cache
def _return_items_of_cancelled_gets() -> None:
    """Make Queue.get take nothing if it is cancelled or interrupted, also after the event loop has received the items."""
    original = distributed.Queue.get

    @functools.wraps(original)
    def get(self: Any, timeout: Any = None, batch: Any = False, **options: Any) -> Any:
        client = self.client
        if not client or not isinstance(getattr(client.scheduler, "_coordinator", None), Coordinator):
            return original(self, timeout, batch, **options)

        call = _Get(self, functools.partial(original, self, timeout, batch, asynchronous=True), batch is not False)
        try:
            return client.sync(call.run, **options)
        except BaseException:
            if not client.asynchronous:
                with suppress(RuntimeError, asyncio.TimeoutError, TimeoutError):  # the event loop has stopped, or is blocked
                    client.sync(call.undo, callback_timeout=RETURN_TIMEOUT)
            raise

    distributed.Queue.get = get  # type: ignore[method-assign]


@functools.cache
def _send_while_reconnecting() -> None:
    """Make Queue.close and Variable.delete queue their message while the client reconnects. Dask drops it silently."""

    def patch(cls: type, name: str, operation: str) -> None:
        original = getattr(cls, name)

        @functools.wraps(original)
        def method(self: Any) -> None:
            if self.client and self.client.status == "connecting":
                self.client._send_to_scheduler({"op": operation, "name": self.name})
            else:
                original(self)

        setattr(cls, name, method)

    patch(distributed.Queue, "close", "queue_release")
    patch(distributed.Variable, "delete", "variable_delete")
