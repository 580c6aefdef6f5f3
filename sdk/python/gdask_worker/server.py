"""The services of the worker class dask."""

from __future__ import annotations

import asyncio
import logging
import queue
import sys
from collections.abc import Iterator

import grpc

from gdask_plugin import codec, parentprogram, server
from gdask_worker import changes
from gdask_worker.options import StartRequest
from gdask_worker.workers import Info, State, Workers

log = logging.getLogger("gdask_worker")

CLOSE_TIMEOUT = 5  # seconds for workers to end when the process was asked to, or its host is gone


class Python(server.Plugin):
    """Starts and ends workers of Dask, which live in the main thread's event loop."""

    kind, name = "worker", "dask"
    runtimes = ("python",)
    packages = ("dask", "distributed")
    config_schema = """{"type": "object", "additionalProperties": false, "properties": {
        "class": {"type": "string", "description": "import path of a subclass of distributed.Worker"},
        "options": {"type": "object", "description": "additional keyword arguments for the class"}}}"""

    def __init__(self) -> None:
        super().__init__(log)
        self.loop = asyncio.new_event_loop()
        self.stopped = asyncio.Event()
        self.workers = Workers()

    def services(self) -> dict[str, dict]:
        return {
            "gdask.worker.v1.Worker": {
                "Start": server.unary(self.start),
                "Watch": server.stream(self.watch),
                "Drain": server.unary(self.drain),
                "Stop": server.unary(self.stop_worker),
                "List": server.unary(self.list),
            }
        }

    def problems(self, config: dict) -> list[tuple[str, str]]:
        found = []
        for name, value in config.items():
            if name == "class" and not isinstance(value, str):
                found.append((name, f"{value!r} is not a string; expected the import path of a class, such as package.Worker"))
            elif name == "options" and not isinstance(value, dict):
                found.append((name, f"{value!r} is not an object; expected keyword arguments for the class"))
            elif name not in ("class", "options"):
                found.append((name, "unknown field; valid fields are class and options"))
        return found

    def run(self) -> None:
        try:
            self.workers.changes = changes.apply()
        except Exception:
            log.exception("failed to apply changes from nanny plugins; starting the worker without them")
        # Imports take most of a second: done after the host knows that the process is there.
        import distributed  # noqa: F401

        for name in ("distributed", "tornado", "bokeh"):  # their own handlers write text
            logger = logging.getLogger(name)
            logger.handlers.clear()
            logger.propagate = True
        logging.getLogger("distributed.worker").addFilter(self.is_news)
        asyncio.set_event_loop(self.loop)
        self.loop.run_until_complete(self.serve_workers())

    def is_news(self, record: logging.LogRecord) -> bool:
        """Leave out that a heartbeat fails which was under way when its worker ended."""
        return not self.workers.any_closing() or "during heartbeat" not in str(record.msg)

    async def serve_workers(self) -> None:
        await self.stopped.wait()
        await self.workers.stop_all(CLOSE_TIMEOUT)
        for watcher in self.workers.watchers:
            watcher.put(None)

    def stop(self) -> None:
        super().stop()
        self.loop.call_soon_threadsafe(self.stopped.set)

    def end_work(self, grace: float) -> None:
        self.call(self.workers.stop_all(grace))

    def call(self, coroutine, context=None, timeout: float | None = None):
        """Run a coroutine in the event loop. It is cancelled when the host cancels its call, or after the timeout."""
        future = asyncio.run_coroutine_threadsafe(asyncio.wait_for(coroutine, timeout), self.loop)
        if context and not context.add_callback(future.cancel):
            future.cancel()
        return future.result()

    # gdask.worker.v1.Worker

    def start(self, request: bytes, context) -> bytes:
        r = StartRequest.read(request)
        if not r.scheduler:
            context.abort(grpc.StatusCode.INVALID_ARGUMENT, "start: no scheduler address")
        try:
            info = self.call(self.workers.start(r, self.config), context)
        except Exception as e:
            log.debug("failed to start worker", exc_info=True)
            context.abort(grpc.StatusCode.FAILED_PRECONDITION, f"{type(e).__name__}: {e.__cause__ or e}")
        return codec.Message().text(1, info.id).text(2, info.address).text(3, info.name).encode()

    def watch(self, request: bytes, context) -> Iterator[bytes]:
        watcher: queue.SimpleQueue[Info | None] = queue.SimpleQueue()

        async def subscribe() -> list[Info]:
            self.workers.watchers.add(watcher)
            return list(self.workers.infos.values())

        for info in self.call(subscribe()):
            yield codec.Message().bytes(1, encode(info)).encode()
        yield codec.Message().integer(2, 1).encode()
        if context.add_callback(lambda: watcher.put(None)):
            while info := watcher.get():
                yield codec.Message().bytes(1, encode(info)).encode()
        self.loop.call_soon_threadsafe(self.workers.watchers.discard, watcher)

    def drain(self, request: bytes, context) -> bytes:
        r = dict(codec.fields(request))
        id = bytes(r.get(1, b"")).decode()
        try:
            known = self.call(self.workers.drain(id), context, r.get(2, 0) / 1000 or None)
        except TimeoutError:
            context.abort(grpc.StatusCode.DEADLINE_EXCEEDED, f"drain: worker {id} still has tasks or results after {r[2]} ms")
        if not known:
            context.abort(grpc.StatusCode.NOT_FOUND, f"drain: no worker {id!r} in this process")
        return b""

    def stop_worker(self, request: bytes, context) -> bytes:
        r = dict(codec.fields(request))
        reason = bytes(r.get(3, b"")).decode() or "stopped by the host"
        self.call(self.workers.stop(bytes(r.get(1, b"")).decode(), r.get(2, 0) / 1000, reason), context)
        return b""

    def list(self, request: bytes, context) -> bytes:
        async def running() -> list[Info]:
            return [info for info in self.workers.infos.values() if info.state != State.EXITED]

        return codec.Message().all_bytes(1, map(encode, self.call(running()))).encode()


def encode(info: Info) -> bytes:
    """WorkerInfo."""
    m = codec.Message().text(1, info.id).text(2, info.name).text(3, info.address)
    return m.integer(4, info.state).text(5, info.error).encode()


def main() -> None:
    parentprogram.adopt()
    if sys.argv[1:] == ["nanny"]:
        from gdask_worker import nannyserver

        nannyserver.main()
    else:
        server.main(Python())
