"""Handle Dask protocol messages forwarded by the Go worker."""

from __future__ import annotations

import asyncio
import contextvars
import os
import pickle
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

from distributed.comm.core import Comm, CommClosedError
from distributed.core import error_message
from distributed.protocol.core import dumps, loads
from distributed.versions import get_versions

from gdask_program import forks
from gdask_tasks import credentials, importreports, mainthread, outages, startup

UNCOMPRESSED = {"compression": None}  # replies only go to the local Go worker, which sends them on

# A Dask worker gets these over one pooled connection, so each sees the context variables that the previous one set.
SHARING_CONTEXT = ("run", "plugin-add", "plugin-remove")

# One-way messages, which are ignored unless the distributed.Worker has been created.
NOTICES: dict[str, Callable[[Any, dict[str, Any]], None]] = {
    "shuffle-fail": lambda worker, message: worker.stream_handlers["shuffle-fail"](**message),
    "remove-worker": lambda worker, message: worker.links.remove(message["worker"]),  # otherwise shard transfers to it would time out
    "gdask-scheduler-lost": lambda worker, message: worker.extensions["shuffle"].shuffle_runs.fail_all(),
    "gdask-continue-shuffles": lambda worker, message: worker.extensions["shuffle"].shuffle_runs.keep(message["runs"], message["last"]),
    "gdask-connected": lambda worker, message: worker.use_scheduler(message["scheduler"]),
}


class ForwardedComm(Comm):
    """An in-memory comm that delivers one message and captures the reply."""

    def __init__(self, message: dict[str, Any], peer: str) -> None:
        super().__init__()
        self.message: dict[str, Any] | None = message
        self.peer = peer
        self.pid = os.getpid()
        self.response: Future[tuple[Any, Any]] = Future()  # (reply, serializers)
        self.context: contextvars.Context | None = None  # the handler's, when it replied

    async def read(self, deserializers: Any = None) -> dict[str, Any]:
        message, self.message = self.message, None
        if message is None:
            raise CommClosedError
        return message

    async def write(self, msg: Any, serializers: Any = None, on_error: Any = None) -> int:
        if os.getpid() != self.pid:  # a child of the handler, whose exception Dask has caught and logged
            forks.exit_with(SystemExit(isinstance(msg, dict) and "exception" in msg))
        self.context = contextvars.copy_context()
        self.response.set_result((msg, serializers))
        return 1

    async def close(self) -> None:
        self.abort()

    def abort(self) -> None:
        if not self.response.done():
            self.response.set_result((None, None))

    def closed(self) -> bool:
        return self.response.done()

    @property
    def local_address(self) -> str:
        return self.peer

    @property
    def peer_address(self) -> str:
        return self.peer


def handle(worker: Any, frames: list[bytes]) -> list[bytes]:
    """Handle an operation that the Go worker does not implement. `worker` is the process's LazyWorker.

    Both lists are frames as used by distributed.protocol.loads and dumps. The argument is the message as received from
    a client, scheduler or other worker, including the frames of its large values. An exception is converted to the
    error response that a Dask worker would send.
    """
    try:
        message = mainthread.decode(loads, frames) if len(frames) > 1 else loads(frames)  # pickles are in the later frames
    except Exception as e:
        return encode(error_message(e, status="uncaught-error"))

    message.pop("gdask_program", None)  # the Go worker has checked it

    if message["op"] == "gdask-start":
        return encode(startup.start(worker, list(message["preload"] or ()), list(message["preload_argv"] or ())))
    if message["op"] in ("gdask-class-variables", "gdask-load-classes"):
        return encode(startup.handle_classes(worker, worker.process, message))
    if message["op"] in ("gdask-execute", "gdask-resume", "gdask-abandon", "gdask-seceded", "gdask-rejoined"):
        return encode(worker.process.user_classes.step(message))
    if message["op"] == "gdask-teardown":
        return encode(worker.process.user_classes.close())
    if message["op"] == "versions":  # does not need the distributed.Worker
        return encode(get_versions(message.get("packages")))
    if message["op"] == "gdask-ping":  # probes the event loop, which refreshes lock leases
        return encode(worker.instance and worker.instance.wait_for(asyncio.sleep(0)))
    if message["op"] == "worker-status-change":
        worker.process.status = message["status"]
        return encode(None)
    if message["op"] == "gdask-outage-began":
        outages.begin()
        return encode(None)

    if message["op"] == "gdask-connected":
        outages.end(message["outage"])
        credentials.use_scheduler(worker.process.welcome, message["scheduler"])

    if message["op"] == "actor_execute":  # the Go worker has filtered out repeated calls
        message.pop("gdask_lane", None)
        message.pop("gdask_number", None)

    if message["op"] in NOTICES:
        if worker.instance is not None:
            worker.instance.loop.add_callback(NOTICES[message.pop("op")], worker.instance, message)
        return encode(None)
    return encode(*call_handler(worker.get(), message))


def call_handler(worker: Any, message: dict[str, Any]) -> tuple[Any, Any]:
    """Run the Dask worker's handler on the event loop. Return its reply and the serializers to use."""
    comm = ForwardedComm(message, worker.scheduler.address)
    shares_context = message["op"] in SHARING_CONTEXT
    worker.handler_context.copy().run(worker.loop.add_callback, worker.handle_comm, comm)
    reply = comm.response.result()
    worker.process.idle.note_activity()
    if shares_context and comm.context is not None:
        worker.handler_context = comm.context
    if shares_context and isinstance(reply[0], dict):
        explain_missing_module(reply[0], worker.address)
    return reply


def explain_missing_module(reply: dict[str, Any], address: str) -> None:
    """Add the note that tasks get to an error for a missing module or file in a handler's reply."""
    pickled = getattr(reply.get("exception"), "data", None)
    if isinstance(pickled, bytes) and str(reply.get("exception_text")).startswith(("ModuleNotFoundError", "FileNotFoundError")):
        error = pickle.loads(pickled)
        importreports.explain(error, address)
        reply["exception"] = error_message(error)["exception"]


def encode(message: Any, serializers: Any = None) -> list[bytes]:
    return list(dumps(message, serializers=serializers, on_error="message", context=UNCOMPRESSED))
