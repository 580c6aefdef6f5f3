"""Finish a cluster's fire-and-forget tasks and batches before it closes. Go does the same in sdk/helper/acceptedwork."""

from __future__ import annotations

import asyncio
import atexit
import concurrent.futures
import enum
import os
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from types import FrameType
from typing import Any

import distributed
from dask.utils import parse_timedelta
from distributed.core import Status
from distributed.deploy.spec import SpecCluster

from gdask import notices

REPLY_TIMEOUT = 20  # seconds; more than the scheduler holds a request
COUNT_TIMEOUT = 1  # seconds for a request of a program that does not wait

_INTERRUPTS = (KeyboardInterrupt, asyncio.CancelledError)
_LIBRARIES = ("gdask", "distributed", "contextlib")


class Work(enum.Enum):
    """What has become of a cluster's accepted work."""

    OPEN = enum.auto()
    SETTLED = enum.auto()  # it has finished, or is given up on request
    DROPPED = enum.auto()


class FinishesWork(SpecCluster):
    """A cluster with a gdask scheduler, which waits for its accepted work when it is closed normally."""

    scheduler: Any
    _gdask_work = Work.OPEN
    _gdask_pid = 0  # of the process that started the scheduler

    def close(self, timeout: Any = None) -> Any:
        """Wait for fire-and-forget tasks and batches, unless an exception is propagating, and close the cluster."""
        # Dask's client closes its cluster for `shutdown`, and after gdask.Client has waited.
        of_client = {frame.f_code.co_name for frame in _callers() if frame.f_globals.get("__name__") == "distributed.client"}
        if of_client & {"_shutdown", "_close"}:
            settle(self)

        close = super().close
        return finish_then(self, self, lambda: close(timeout), current_error(self), timeout)

    def __exit__(self, kind: Any, error: Any, frames: Any) -> None:
        leave = super().__exit__
        finish_then(self, self, lambda: leave(kind, error, frames), error)

    async def __aexit__(self, kind: Any, error: Any, frames: Any) -> None:
        leave = super().__aexit__
        await finish_then(self, self, lambda: leave(kind, error, frames), error)


def adopt(cluster: Any) -> None:
    """Make the cluster of a gdask scheduler wait, even if its class is another library's."""
    if cluster is None:
        return
    if not isinstance(cluster, FinishesWork):
        cls = type(cluster)
        bases = (FinishesWork,) if cls is SpecCluster else (FinishesWork, cls)
        cluster.__class__ = type(cls.__name__, bases, {"__module__": cls.__module__})
    cluster._gdask_pid = os.getpid()


def own_cluster(client: Any) -> Any:
    """Return the cluster that closes with an open client, or None."""
    return client.cluster if client.status in ("running", "connecting") and client._start_arg is None else None


def settle(cluster: Any) -> None:
    """Let a cluster close without waiting."""
    if _is_open(cluster):
        cluster._gdask_work = Work.SETTLED


def _is_open(cluster: Any) -> bool:
    if not isinstance(cluster, FinishesWork) or cluster._gdask_work != Work.OPEN or cluster._gdask_pid != os.getpid():
        return False
    return bool(cluster.status == Status.running and cluster.scheduler_comm and cluster.scheduler.status == Status.running)


def _callers() -> Iterator[FrameType]:
    frame: FrameType | None = sys._getframe(1)
    while frame:
        yield frame
        frame = frame.f_back


def current_error(closer: Any) -> BaseException | None:
    """Return the exception because of which `close` is being called, as in a finally block.

    One that an outer function is handling does not count: a whole program can run as the fallback for an ImportError. Neither
    does one that was being handled when the client or cluster was created.
    """
    _, error, frames = sys.exc_info()
    if error is getattr(closer, "_gdask_earlier_error", None):
        return None
    if frames is None or isinstance(error, _INTERRUPTS):
        return error

    caller = next((frame for frame in _callers() if str(frame.f_globals.get("__name__")).partition(".")[0] not in _LIBRARIES), None)
    return error if frames.tb_frame is caller else None


def finish_then(cluster: Any, closer: Any, close: Callable[[], Any], error: BaseException | None, timeout: Any = None) -> Any:
    """Finish the work of a cluster, or drop it after an error, and call `close` regardless.

    `closer` is the client or cluster that is closing. If it is asynchronous, so are `close` and the result.
    """
    if not _is_open(cluster):
        return close()

    wait = _Wait(cluster, error, timeout)

    async def finish_later() -> None:
        try:
            await wait.run()
        finally:
            await close()

    if closer.asynchronous:
        return finish_later()

    try:
        wait.block()
    finally:
        close()
    return None


class _Wait:
    """One wait for a cluster's work."""

    def __init__(self, cluster: Any, error: BaseException | None, timeout: Any = None, releases: bool = True) -> None:
        self._cluster = cluster
        self._timeout = parse_timedelta(timeout, "s")
        self._releases = releases  # whether the program has no more use for its futures
        self._tasks = ""  # as last reported

        # A generator that is closed early has not failed, and neither has a program that exits with 0.
        is_normal = error is None or isinstance(error, GeneratorExit) or (isinstance(error, SystemExit) and not error.code)
        self._error = None if is_normal else error

    def block(self) -> None:
        """Call `run` from another thread than the event loop's."""
        loop = self._cluster.loop.asyncio_loop
        if not loop.is_running() or sys.is_finalizing():
            return

        def ends(future: concurrent.futures.Future[None]) -> bool:
            return bool(concurrent.futures.wait([future], REPLY_TIMEOUT).done)

        waiting = asyncio.run_coroutine_threadsafe(self._run(), loop)
        try:
            while not ends(waiting):
                if not ends(asyncio.run_coroutine_threadsafe(asyncio.sleep(0), loop)):
                    raise RuntimeError(f"cannot wait for fire-and-forget tasks: the event loop has been blocked for {REPLY_TIMEOUT} s")
        except BaseException as error:  # usually Ctrl-C
            waiting.cancel()
            ends(asyncio.run_coroutine_threadsafe(self._drop(error), loop))
            raise
        waiting.result()

    async def run(self) -> None:
        """Wait until the work has finished. Raise an exception if it cannot."""
        try:
            await self._run()
        except asyncio.CancelledError as error:
            await self._drop(error)
            raise

    async def _run(self) -> None:
        if self._error:
            await self._drop(self._error)
            return

        try:
            problem = await asyncio.wait_for(self._wait(), self._timeout or None)
        except asyncio.TimeoutError:
            self._tasks = self._tasks or await self._count()
            problem = f"they did not finish within the timeout of {self._timeout:g} s"

        if self._tasks:
            self._cluster._gdask_work = Work.DROPPED
            raise RuntimeError(f"dropping {self._tasks}: {problem}")
        if self._releases:
            settle(self._cluster)

    async def _wait(self) -> str:
        """Return once the work has finished, or with the reason why it will not."""
        await self._confirm(None)
        while True:
            try:
                report = await asyncio.wait_for(self._cluster.scheduler_comm.accepted_work(wait=True), REPLY_TIMEOUT)
            except Exception as error:  # the cluster must close anyway
                return f"the scheduler stopped responding: {error!r}"

            is_first = not self._tasks
            self._tasks = report["tasks"] if self._cluster._gdask_work == Work.OPEN else ""  # another thread may call `shutdown`
            if not self._tasks or (report["problem"] and (report["final"] or not self._expects_workers())):
                return str(report["problem"])

            if is_first:
                _say(f"waiting for {self._tasks} to finish; interrupt to stop waiting")
                self._release_futures()

    async def _drop(self, error: BaseException) -> None:
        self._cluster._gdask_work = Work.DROPPED
        if tasks := await self._count():
            _say(f"dropping {tasks}: {'interrupted' if isinstance(error, _INTERRUPTS) else 'the program failed'}")

    async def _count(self) -> str:
        with suppress(Exception):  # the cluster must close anyway
            await self._confirm(COUNT_TIMEOUT)
            report = await asyncio.wait_for(self._cluster.scheduler_comm.accepted_work(wait=False), COUNT_TIMEOUT)
            return str(report["tasks"])
        return self._tasks

    def _clients(self) -> list[Any]:
        """Return this program's open clients of the cluster."""
        cluster = self._cluster
        clients: list[Any] = list(distributed.Client._instances)
        return [
            client for client in clients
            if client.status in ("running", "connecting") and client.loop.asyncio_loop.is_running()
            and (client.cluster is cluster or getattr(client.scheduler, "address", "") == cluster.scheduler_address)]

    async def _confirm(self, timeout: float | None) -> None:
        """Make sure that the scheduler counts what gdask's clients have just sent. It looks out for Dask's by itself."""
        for client in self._clients():
            connection = client._gdask.connection if "_gdask" in vars(client) else None
            if connection and connection.has_unconfirmed_changes():
                seconds = timeout or client._timeout
                confirmed = asyncio.run_coroutine_threadsafe(connection.confirm_changes(seconds), client.loop.asyncio_loop)
                await asyncio.wait([asyncio.wrap_future(confirmed)], timeout=seconds + COUNT_TIMEOUT)

    def _release_futures(self) -> None:
        """Give up the tasks that only the program's futures want, as closing does, so that they do not delay the rest."""

        def release(client: Any) -> None:
            for key, state in list(client.futures.items()):
                if state.status == "pending":
                    client._release_key(key)

        for client in self._clients():
            if self._releases and not client.id.startswith("Client-worker-"):  # with processes=False, tasks have clients here too
                client.loop.add_callback(release, client)

    def _expects_workers(self) -> bool:
        """Return whether Dask is starting workers of which the scheduler knows nothing, such as queued jobs."""
        cluster = self._cluster
        joined = len(cluster.scheduler_info["workers"])
        is_adaptive = getattr(getattr(cluster, "_adaptive", None), "periodic_callback", None) is not None
        return len(cluster.plan) > joined or (is_adaptive and not joined)


def _say(text: str) -> None:
    with suppress(OSError, ValueError):  # standard error may be closed
        notices.in_cell(lambda: print(f"gdask: {text}", file=sys.stderr, flush=True))


def _finish_at_exit(threads_only: bool = False) -> None:
    # In an interactive session, the last exception belongs to an earlier command.
    error: BaseException | None = None if hasattr(sys, "ps1") else getattr(sys, "last_value", None)

    for cluster in list(SpecCluster._instances):
        if not _is_open(cluster) or cluster.asynchronous or not cluster.shutdown_on_close:
            continue
        if threads_only and getattr(cluster, "processes", True):
            continue

        try:
            _Wait(cluster, error, releases=not threads_only).block()
        except KeyboardInterrupt as interrupt:
            error = interrupt
        except RuntimeError as failure:  # an exit handler cannot change the exit code
            _say(str(failure))


atexit.register(_finish_at_exit)  # after Dask's handlers, so it runs before they close the clusters
if threading.main_thread().is_alive():  # workers in this process need its thread pools, which shut down before any handler runs
    getattr(threading, "_register_atexit", atexit.register)(_finish_at_exit, True)
