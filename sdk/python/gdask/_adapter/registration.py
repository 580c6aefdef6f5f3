"""Extend a client's registration, which takes no extra fields in Dask, and read the reply, which Dask discards."""

from __future__ import annotations

import asyncio
import contextvars
import functools
import logging
from collections.abc import Awaitable, Callable
from typing import Any

import distributed.client

from gdask import _protocol
from gdask._adapter.weight import describe_program
from gdask._session.link import Epoch, SchedulerLink
from gdask._session.outbox import Message

logger = logging.getLogger("distributed.client")

_HANDSHAKE_TIMEOUT = 10  # seconds that a new client waits beyond its timeout, which Dask applies only to opening the socket
_ADDRESS_HINT = '\n  use the address that the scheduler prints as "Scheduler at"'

_current: contextvars.ContextVar[Registration | None] = contextvars.ContextVar("gdask_registration", default=None)


def _not_a_scheduler(address: str) -> ConnectionError:
    return ConnectionError(f"{address} is a worker or its nanny, not a scheduler{_ADDRESS_HINT}")


def _explain_timeout(error: BaseException) -> None:
    """Add a hint to Dask's error, and drop the frames of its causes.

    Those describe only the last attempt, which the deadline may have cut short, so the message does not repeat them.
    """
    error.args = (f'{error}\n  check that the scheduler is running, and prints this address as "Scheduler at"',)

    cause = error.__cause__
    while cause is not None:
        cause.__traceback__ = None
        cause.__suppress_context__ = True
        cause = cause.__cause__


class Registration:
    """Takes part in the first exchange on each of a client's streams."""

    def __init__(self, client: Any, link: SchedulerLink, weight: float) -> None:
        self._client = client
        self._link = link
        self._weight = weight
        self._environment = ""  # of the attempt in progress
        self._is_gdask: bool | None = None  # set when that attempt gets its reply
        self._has_refused = False  # the client has refused a scheduler since it last connected

    async def connect(self, dask_connect: Callable[[], Awaitable[None]], environment: str) -> bool | None:
        """Have Dask open the stream. Return whether the scheduler is gdask's, or None if there is no new stream."""
        _wrap_connect()
        for arguments in (self._client.connection_args, self._client.rpc.connection_args):
            arguments["handshake_overrides"] = {**arguments.get("handshake_overrides", {}), "gdask-sends-tasks": _protocol.VERSION}

        self._environment = environment
        self._is_gdask = None
        token = _current.set(self)
        try:
            await dask_connect()
        except TypeError as error:
            if not str(error).startswith(("Worker.identity()", "Server.identity()")):  # Dask's workers and nannies take no n_workers
                raise
            raise _not_a_scheduler(self._client.scheduler.address) from None
        finally:
            _current.reset(token)
        return self._is_gdask

    async def open(self, connecting: Awaitable[Any], address: str, timeout: float | None) -> Any:
        """Return the stream's connection. Only the first has a deadline, since a known scheduler may pause for any time."""
        if self._link.connection > 0 or timeout is None:
            return await connecting

        seconds = timeout + _HANDSHAKE_TIMEOUT
        try:
            return await asyncio.wait_for(connecting, seconds)
        except asyncio.TimeoutError:
            problem = f"{address} accepted the connection, but did not answer like a scheduler within {seconds:g} s"
            raise ConnectionError(problem + _ADDRESS_HINT) from None
        except OSError as error:
            if str(error).startswith("Timed out trying to connect"):
                _explain_timeout(error)
            raise

    async def write(self, comm: Any, message: Message, *args: Any, **options: Any) -> Any:
        """Write the first message, with gdask's fields."""
        del comm.write
        if self._client._scheduler_identity.get("type") in ("Worker", "Nanny"):
            comm.abort()
            raise _not_a_scheduler(comm.peer_address)

        if "gdask" in comm.remote_info:
            message = {**message, "gdask_process": describe_program(self._client.id)}
            if self._weight != 1:
                message["gdask_weight"] = self._weight
            if worker := self._client._worker:  # the scheduler releases the client's futures as soon as it has lost the worker
                message["gdask_worker"] = worker.contact_address or worker.address
            if self._environment:
                message["gdask_environment"] = self._environment
        elif self._weight != 1:
            logger.warning("The weight %g has no effect, because %s is a Dask scheduler", self._weight, comm.peer_address)
        return await comm.write(message, *args, **options)

    async def read(self, comm: Any, *args: Any, **options: Any) -> Any:
        """Read the reply, and raise ConnectionError to refuse the scheduler."""
        del comm.read
        try:
            messages = await comm.read(*args, **options)
            if "gdask" in comm.remote_info:
                self._check(messages[0])
        except BaseException:  # Dask would leave the connection open
            comm.abort()
            raise

        self._is_gdask = "gdask" in comm.remote_info
        return messages

    def _check(self, start: Message) -> None:
        if self._link.connection > 0 and self._client.status in ("closing", "closed"):  # Dask would mark the client as running again
            raise ConnectionError("the client was closed while it was reconnecting")

        fields = start.get("gdask_epoch", {})
        epoch = Epoch(fields.get("cluster", ""), fields.get("number", 0))
        if self._link.stream_started(epoch, start.get("gdask_lost", "")):
            self._has_refused = False
            return

        error = ConnectionError(
            f"its epoch is {epoch.number}, but this client has seen {self._link.newest.number}: the scheduler has been replaced by a "
            "later one; stop it, or start it with the current state directory"
        )
        if not self._has_refused:
            address = self._client.scheduler.address
            logger.warning("Refusing the outdated scheduler at %s, and still trying to reconnect: %s", address, error)
        self._has_refused = True
        raise error


def _check_version(comm: Any) -> None:
    """Refuse a gdask scheduler with another protocol version. Dask raises ImportError for such a mismatch too, and stops reconnecting."""
    theirs = comm.remote_info.get("gdask", _protocol.VERSION)
    if theirs == _protocol.VERSION:
        return

    advice = "upgrade the package to the cluster's release"
    if theirs < _protocol.VERSION:
        advice = "restart the cluster with this release of gdask; if this program starts it, check that GDASK_BIN is unset or current"
    problem = f"this gdask package has protocol version {_protocol.VERSION}, but the cluster at {comm.peer_address} has version {theirs}"
    comm.abort()
    raise ImportError(f"{problem}; {advice}")


@functools.cache
def _wrap_connect() -> None:
    module: Any = distributed.client
    connect = module.connect

    @functools.wraps(connect)
    async def connect_and_register(address: str, timeout: float | None = None, **options: Any) -> Any:
        connecting = connect(address, timeout=timeout, **options)
        if not (registration := _current.get()):
            return await connecting

        comm = await registration.open(connecting, address, timeout)
        _check_version(comm)
        comm.write = functools.partial(registration.write, comm)
        comm.read = functools.partial(registration.read, comm)
        return comm

    module.connect = connect_and_register
