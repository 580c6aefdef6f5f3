"""The process of a nanny that runs the Python code of Dask's clients."""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Coroutine
from typing import Any

from gdask_plugin import codec, server
from gdask_worker.changes import CHANGED_WORKER
from gdask_worker.options import StartRequest

log = logging.getLogger("gdask_worker")


class NannyProcess(server.Plugin):
    """Serves gdask.worker.v1.Nanny. The nanny lives in the main thread's event loop."""

    kind, name = "worker", "dask"
    packages = ("dask", "distributed")
    max_message = -1  # directories that clients upload may be large
    threads = 1000  # each call takes one for as long as its code runs

    def __init__(self) -> None:
        super().__init__(log)
        self.loop = asyncio.new_event_loop()
        self.stopped = asyncio.Event()
        self.nanny: Any = None  # gdask_worker.nanny.Nanny

    def services(self) -> dict[str, dict]:
        return {
            "gdask.worker.v1.Nanny": {
                "Begin": server.unary(self.begin),
                "Call": server.unary(self.call),
                "Changes": server.unary(self.changes),
            }
        }

    def run(self) -> None:
        import distributed  # noqa: F401

        for name in ("distributed", "tornado", "bokeh"):  # their own handlers write text
            logger = logging.getLogger(name)
            logger.handlers.clear()
            logger.propagate = True
        logging.getLogger("distributed.nanny").setLevel(logging.INFO)
        asyncio.set_event_loop(self.loop)
        self.loop.run_until_complete(self.stopped.wait())

    def stop(self) -> None:
        super().stop()
        self.loop.call_soon_threadsafe(self.stopped.set)

    def end_work(self, grace: float) -> None:
        if self.nanny:
            self.run_in_loop(asyncio.wait_for(self.nanny.close_plugins(), grace))

    def run_in_loop(self, coroutine: Coroutine) -> Any:
        return asyncio.run_coroutine_threadsafe(coroutine, self.loop).result()

    # gdask.worker.v1.Nanny

    def begin(self, request: bytes, context) -> bytes:
        async def new_nanny() -> Any:
            import dask

            from gdask_worker.nanny import Nanny

            r = StartRequest.read(request)
            dask.config.set(r.config())
            nanny = Nanny(r)
            await nanny.rpc.start()
            return nanny

        self.nanny = self.run_in_loop(new_nanny())
        return b""

    def call(self, request: bytes, context) -> bytes:
        from gdask_worker.nanny import call

        frames, fields = [], {}
        for number, value in codec.fields(request):
            if number == 1:
                frames.append(value)
            else:
                fields[number] = value
        self.nanny.set_worker(bytes(fields.get(2, b"")).decode(), fields.get(3, 0))
        answer = self.run_in_loop(call(self.nanny, frames, bool(fields.get(4))))
        return codec.Message().all_bytes(1, answer).encode()

    def changes(self, request: bytes, context) -> bytes:
        """In the thread of the call: the event loop may be busy with a plugin that wants a restart."""
        from distributed.protocol.pickle import dumps

        before, after = self.nanny.first_environ, self.nanny.environ()
        changes = self.nanny.changes()
        changes.write(os.path.dirname(self.nanny.local_directory), dumps)
        if changes.arguments or changes.worker:
            after[CHANGED_WORKER] = ", ".join([*changes.arguments, *(["Worker"] if changes.worker else [])])
        m = codec.Message()
        for name, value in after.items():
            if before.get(name) != value:
                m.bytes(1, codec.Message().text(1, name).text(2, value).encode())
        for name in before.keys() - after.keys():
            m.text(2, name)
        return m.encode()


def main() -> None:
    server.main(NannyProcess())
