"""A client with low-latency task submission."""

from __future__ import annotations

import gc
import inspect
import logging
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from importlib.metadata import version
from typing import Any

import dask.config
import distributed
from dask._task_spec import Task, parse_input
from dask.core import validate_key
from distributed.batched import BatchedSend

from gdask import delayedgraphs, functions, tasks
from gdask.directtcp import DirectTCP
from gdask.futures import Future, State, all_done, find, has_small_result, load
from gdask.stream import RELEASE_DELAY, Stream

logger = logging.getLogger(__name__)

# The methods of distributed.Client that this module overrides, with their expected parameters.
REPLACED = {
    "_ensure_connected": ["timeout"],
    "_graph_to_futures": ["expr", "keys", "span_metadata", "workers", "allow_other_workers", "internal_priority", "user_priority",
                          "resources", "retries", "fifo_timeout", "actors"],
    "_handle_key_in_memory": ["key", "type", "workers"],
    "_gather": ["futures", "errors", "direct", "local_worker"],
}  # fmt: skip

SUBMIT_OPTIONS = frozenset(inspect.signature(distributed.Client.submit).parameters)  # all other keywords go to the function


def check_distributed() -> None:
    """Raise ImportError if the installed distributed has different signatures than this module expects."""
    for name, known in REPLACED.items():
        method = getattr(distributed.Client, name, None)
        if method is None or list(inspect.signature(method).parameters)[1:] != known:
            raise ImportError(f"Client.{name} has an unsupported signature in distributed {version('distributed')}")


check_distributed()


@contextmanager
def _without_collections() -> Iterator[None]:
    """Pause the garbage collector, which would otherwise run repeatedly while thousands of futures are created."""
    enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if enabled:
            gc.enable()


class ShortCalls(distributed.Client):
    """A client that pre-encodes calls for the workers and has small results pushed to it.

    This applies to `submit`, `map` and `delayed`. Anything that cannot be encoded this way is sent
    as a graph, as `distributed.Client` does. With a Dask scheduler, everything is sent as a graph.
    """

    _takes_tasks = False  # the scheduler accepts this class's encoded tasks

    def __init__(self, *args: Any, **options: Any) -> None:
        self._released: deque[Any] = deque()  # keys of released futures, not yet processed
        self._release_planned = False
        super().__init__(*args, **options)

    async def _ensure_connected(self, timeout: Any = None) -> None:
        before = self.scheduler_comm
        await super()._ensure_connected(timeout)
        stream = self.scheduler_comm
        if stream is before or not isinstance(stream, BatchedSend):
            return
        comm: Any = stream.comm
        self._takes_tasks = bool(comm.remote_info.get("gdask-takes-tasks"))
        if self._takes_tasks:
            stream.please_stop = True  # it has not started sending yet
            self.scheduler_comm: Any = Stream(comm)
            if getattr(self.cluster, "processes", True):  # otherwise results are read directly from in-process workers
                self.scheduler_comm.send({"op": "send-small-results"})

    def _hurry(self) -> None:
        """Flush pending messages because a caller is blocked on them."""
        if isinstance(self.scheduler_comm, Stream):
            self.scheduler_comm.hurry()

    def _wake_receiver(self) -> None:
        """Make the thread that is reading scheduler messages check whether its result has arrived."""
        if isinstance(comm := getattr(self.scheduler_comm, "comm", None), DirectTCP):
            comm.wake_receiver()

    def _receive_until(self, done: Callable[[], bool], deadline: float | None) -> None:
        """Read scheduler messages until `done()` returns true. May return early."""
        if isinstance(comm := getattr(self.scheduler_comm, "comm", None), DirectTCP):
            comm.receive_until(done, self._handle_results, deadline)

    def _handle_results(self, messages: Any) -> bool:
        """Handle a batch that only reports finished tasks. Return False to leave it to the event loop."""
        if any(message["op"] != "key-in-memory" for message in messages):
            return False
        handle: Any = self._stream_handlers["key-in-memory"]
        for message in messages:
            del message["op"]
            try:
                handle(**message)
            except Exception:
                logger.exception("Failed to handle a task result")
        return True

    def submit(self, func: Any, *args: Any, **options: Any) -> Any:
        """Submit a function call. See `distributed.Client.submit`."""
        if self._takes_tasks and (function := functions.pickled(func)):
            if SUBMIT_OPTIONS.isdisjoint(options):
                return self._submit_call(func, function, args, options)
            if options.get("key") is None and options.get("pure", True) and not options.get("actor") and not options.get("actors"):
                keywords = {name: value for name, value in options.items() if name not in SUBMIT_OPTIONS}
                options["key"] = function.key(args, keywords)
        return super().submit(func, *args, **options)

    def map(self, func: Any, *iterables: Any, **options: Any) -> Any:
        """Submit a function call for each element. See `distributed.Client.map`."""
        with _without_collections():
            return super().map(func, *iterables, **options)

    def _submit_call(self, func: Any, function: functions.Pickled, args: tuple[Any, ...], keywords: dict[str, Any]) -> Any:
        """Submit a call without options. This is the fast path for the most common case."""
        key = function.key(args, keywords)
        with self._refcount_lock:
            if key in self.futures:
                return Future(key, self)
            message = None if keywords else tasks.short_message(key, function, args)
            if message is None:
                parsed: Any = {name: parse_input(value) for name, value in keywords.items()}
                message = self._describe_calls(lambda: {key: Task(key, func, *map(parse_input, args), **parsed)}, [key], {})
            if message:
                return self._send_calls(message)[key]
        return super().submit(func, *args, key=key, **keywords)

    def _graph_to_futures(self, expr: Any, keys: Any, *args: Any, **options: Any) -> Any:
        if self._takes_tasks and not args:
            with self._refcount_lock:
                for key in keys:
                    validate_key(key)
                with _without_collections():
                    message = self._describe_graph(expr, keys, options)
                if message:
                    return self._send_calls(message)
                new = [key for key in keys if key not in self.futures]
                self.futures.update((key, State(key, self)) for key in new)
                try:
                    return super()._graph_to_futures(expr, keys, *args, **options)
                except BaseException:
                    for key in new:
                        if key not in self.refcount:
                            self.futures.pop(key, None)
                    raise
        return super()._graph_to_futures(expr, keys, *args, **options)

    def _describe_graph(self, expr: Any, keys: Any, options: dict[str, Any]) -> dict[str, Any] | None:
        if options.get("internal_priority") is not None:  # called from submit or map
            return self._describe_calls(getattr(expr, "_layer", None), keys, options)
        # Only graphs can carry the source code that is recorded for computations.
        if delayedgraphs.is_delayed(expr) and not dask.config.get("distributed.diagnostics.computations.nframes"):
            return self._describe_calls(lambda: delayedgraphs.read(expr), keys, options)
        return None

    def _describe_calls(self, nodes: Any, keys: Any, options: dict[str, Any]) -> dict[str, Any] | None:
        """Return the message that submits the calls, or None if they must be sent as a graph."""
        try:
            return tasks.message(nodes, keys, options)
        except Exception:  # the graph path raises the familiar error
            logger.debug("Falling back to sending calls as a graph", exc_info=True)
            return None

    def _send_calls(self, message: dict[str, Any]) -> dict[Any, Future]:
        for key in message["keys"]:
            if key not in self.futures:
                self.futures[key] = State(key, self)
        futures = {key: Future(key, self) for key in message["keys"]}
        self._release_now()  # send pending releases in the same batch
        self._send_to_scheduler(message)
        return futures

    def _release_soon(self, key: Any) -> None:
        """Release a key with the next call or after a short delay, to avoid waking the event loop for each key."""
        self._released.append(key)
        if not self._release_planned:
            self._release_planned = True
            loop: Any = self.loop
            with suppress(TypeError):  # raised during interpreter shutdown; distributed ignores it too
                loop.add_callback(loop.call_later, RELEASE_DELAY, self._release_planned_keys)

    def _release_planned_keys(self) -> None:
        self._release_planned = False
        self._release_now()

    def _release_now(self) -> None:
        while self._released:
            with suppress(IndexError):  # another thread took the last key
                self._dec_ref(self._released.popleft())

    def _handle_key_in_memory(self, key: Any = None, type: Any = None, workers: Any = None, gdask_value: bytes | None = None) -> None:
        state = self.futures.get(key)
        if isinstance(state, State):
            state.small_result = gdask_value
        super()._handle_key_in_memory(key=key, type=type, workers=workers)

    async def _gather(self, futures: Any, errors: str = "raise", direct: bool | None = None, local_worker: Any = None) -> Any:
        found = list(find(futures))
        if all(future.client is self for future in found):
            self._hurry()
            await all_done([future._state for future in found if isinstance(future._state, State)])
            if all(has_small_result(future) for future in found):
                return load(futures)
            if errors == "raise" and isinstance(futures, list) and len(found) == len(futures):
                others = [future for future in found if not has_small_result(future)]
                fetched = iter(await super()._gather(others, direct=direct, local_worker=local_worker))
                return [load(future) if has_small_result(future) else next(fetched) for future in futures]
        return await super()._gather(futures, errors=errors, direct=direct, local_worker=local_worker)
