"""The services of the graph reader."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import logging
import os
import pickle
import sys
import threading
import traceback
from collections.abc import Iterable, Iterator

import gdask_pickle  # noqa: F401  # before the program's sys.path is adopted, which may have another release
from gdask_graph import codec
from gdask_plugin import parentprogram, server
from gdask_plugin.codec import Message

log = logging.getLogger("gdask_graph")

BLOCKED = 0.5  # seconds that user code may keep the main thread after the process was told to stop

# What the signal and asyncio modules say when they are used outside the main thread.
NEEDS_MAIN_THREAD = ("only works in main thread", "no current event loop in thread")


class Graph(server.Plugin):
    """Reads graphs, and runs the Python code of clients."""

    kind, name = "graph", "python"
    packages = ("dask", "distributed")
    max_message = 256 << 20  # frames travel in parts, but a task may have large annotations

    def __init__(self, log: logging.Logger) -> None:
        super().__init__(log)
        self.loop = asyncio.new_event_loop()

    def run(self) -> None:
        """Run user code on the main thread, as Dask does: only there can it install signal handlers."""
        # Imports take most of a second: done before the first graph comes, and
        # after the host knows that the process is there.
        threading.Thread(target=warm, daemon=True).start()
        returned = threading.Event()
        threading.Thread(target=self.stop_loop, args=(returned,), daemon=True).start()
        asyncio.set_event_loop(self.loop)
        while not self.stopping.is_set():
            with contextlib.suppress(SystemExit, KeyboardInterrupt):  # raised by a callback of user code
                self.loop.run_forever()
        returned.set()

    def stop_loop(self, returned: threading.Event) -> None:
        """Make run return when the process is told to stop, or exit without it if user code blocks the loop."""
        self.stopping.wait()
        self.loop.call_soon_threadsafe(self.loop.stop)
        if returned.wait(BLOCKED):
            return
        if self.host_has_died():
            server.remove_directories()
            server.end_process()
        os._exit(0)

    def services(self) -> dict[str, dict]:
        return {
            "gdask.graph.v1.Graph": {"Read": server.unary(self.read)},
            "gdask.graph.v1.LargeGraph": {"Read": server.streams(self.read_parts)},
            "gdask.graph.v1.Scheduler": {"Connect": server.streams(self.connect)},
            "gdask.graph.v1.Shuffle": {"NewRun": server.unary(self.new_run)},
        }

    def read(self, request: bytes, context) -> bytes:
        return b"".join(self.read_parts([request], context, sys.maxsize))

    def read_parts(self, requests: Iterable[bytes], context, size: int = codec.PART) -> Iterator[bytes]:
        gc.disable()  # it would look for cycles again and again among the new tasks
        try:
            yield from codec.read_responses(self.tasks_of(codec.read_request(requests)), size)
        except Exception as e:
            log.info("failed to read graph: %r", e)
            yield codec.read_error(
                f"{type(e).__name__}: {e}", *pickled(e), "".join(traceback.format_exception(e))
            )
        finally:
            gc.enable()

    def tasks_of(self, frames: list) -> Iterator:
        """Read a graph in this thread, where user code cannot delay it, unless its imports need the main thread."""
        from gdask_graph import reader

        async def read_again() -> Iterator:
            return reader.read(frames)

        try:
            return reader.read(frames)
        except Exception as e:
            if not any(text in str(e.__cause__ or e) for text in NEEDS_MAIN_THREAD):
                raise
        return asyncio.run_coroutine_threadsafe(read_again(), self.loop).result()  # the host limits the time for a graph

    def connect(self, requests, context):
        """Run the Python code of clients until the scheduler or this process ends."""
        # Always the reader first: two threads that import the modules of distributed in
        # different orders get modules that are half done.
        from gdask_graph import reader  # noqa: F401
        from gdask_graph.scheduler import Scheduler

        calls = Scheduler(self.loop).calls
        if not context.add_callback(calls.close):
            return iter(())  # it has ended already
        return calls.serve(requests)

    def new_run(self, request: bytes, context) -> bytes:
        try:
            from gdask_graph import reader, shuffle  # noqa: F401  # the reader first, as in connect

            return shuffle.new_run(request)
        except Exception as e:
            log.info("failed to prepare shuffle: %r", e, exc_info=True)
            return Message().bytes(4, Message().text(1, f"{type(e).__name__}: {e}").encode()).encode()


def pickled(error: Exception) -> tuple[bytes, bytes]:
    """The exception and its traceback for the client; at least its text."""
    from distributed.core import error_message

    try:
        msg = error_message(error)
        found = [getattr(msg[k], "data", msg[k]) for k in ("exception", "traceback")]
        exception, trace = (v if isinstance(v, bytes) else pickle.dumps(v, 4) for v in found)
        return exception, trace
    except Exception:
        return pickle.dumps(RuntimeError(f"{type(error).__name__}: {error}"), 4), b""


def warm() -> None:
    try:
        from gdask_graph import reader  # noqa: F401
    except Exception as e:
        log.warning("failed to import dask and distributed: %r", e)


def main() -> None:
    parentprogram.adopt(output=True)
    server.main(Graph(log))
