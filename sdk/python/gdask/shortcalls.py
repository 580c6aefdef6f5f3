"""A client whose calls do not wait."""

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

# What this module replaces in distributed.Client, with the arguments that it knows.
REPLACED = {
    "_ensure_connected": ["timeout"],
    "_graph_to_futures": ["expr", "keys", "span_metadata", "workers", "allow_other_workers", "internal_priority", "user_priority",
                          "resources", "retries", "fifo_timeout", "actors"],
    "_handle_key_in_memory": ["key", "type", "workers"],
    "_gather": ["futures", "errors", "direct", "local_worker"],
}  # fmt: skip

SUBMIT_OPTIONS = frozenset(inspect.signature(distributed.Client.submit).parameters)  # all others are arguments of the function


def check_distributed() -> None:
    """Raise ImportError if the installed release of distributed differs from those that this module knows."""
    for name, known in REPLACED.items():
        method = getattr(distributed.Client, name, None)
        if method is None or list(inspect.signature(method).parameters)[1:] != known:
            raise ImportError(f"distributed {version('distributed')} has another Client.{name} than gdask knows")


check_distributed()


@contextmanager
def _without_collections() -> Iterator[None]:
    """Keep Python from looking for garbage again and again among thousands of new futures."""
    enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if enabled:
            gc.enable()


class ShortCalls(distributed.Client):
    """Sends the calls of `submit`, `map` and `delayed` in the form in which workers take them, and gets small results without asking.

    What cannot be said so goes as a graph, as with `distributed.Client`; with a scheduler of Dask, all does.
    """

    _takes_tasks = False  # the scheduler is one of gdask that understands what only this class sends

    def __init__(self, *args: Any, **options: Any) -> None:
        self._released: deque[Any] = deque()  # keys of futures that their owners have let go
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
            stream.please_stop = True  # it has not begun yet
            self.scheduler_comm: Any = Stream(comm)
            if getattr(self.cluster, "processes", True):  # else the client takes results of its own process as they are
                self.scheduler_comm.send({"op": "send-small-results"})

    def _hurry(self) -> None:
        """Have all messages sent without delay, since somebody waits."""
        if isinstance(self.scheduler_comm, Stream):
            self.scheduler_comm.hurry()

    def _wake_receiver(self) -> None:
        """Have the thread that reads messages of the scheduler look whether it has what it waits for."""
        if isinstance(comm := getattr(self.scheduler_comm, "comm", None), DirectTCP):
            comm.wake_receiver()

    def _receive_until(self, done: Callable[[], bool], deadline: float | None) -> None:
        """Read messages of the scheduler until done() is true. This may return earlier."""
        if isinstance(comm := getattr(self.scheduler_comm, "comm", None), DirectTCP):
            comm.receive_until(done, self._handle_results, deadline)

    def _handle_results(self, messages: Any) -> bool:
        """Handle messages if they only say that tasks have finished. False if only the event loop may handle them."""
        if any(message["op"] != "key-in-memory" for message in messages):
            return False
        handle: Any = self._stream_handlers["key-in-memory"]
        for message in messages:
            del message["op"]
            try:
                handle(**message)
            except Exception:
                logger.exception("A result could not be handled")
        return True

    def submit(self, func: Any, *args: Any, **options: Any) -> Any:
        """Submit a call: see `distributed.Client.submit`."""
        if self._takes_tasks and (function := functions.pickled(func)):
            if SUBMIT_OPTIONS.isdisjoint(options):
                return self._submit_call(func, function, args, options)
            if options.get("key") is None and options.get("pure", True) and not options.get("actor") and not options.get("actors"):
                keywords = {name: value for name, value in options.items() if name not in SUBMIT_OPTIONS}
                options["key"] = function.key(args, keywords)
        return super().submit(func, *args, **options)

    def map(self, func: Any, *iterables: Any, **options: Any) -> Any:
        """Submit a call for each element: see `distributed.Client.map`."""
        with _without_collections():
            return super().map(func, *iterables, **options)

    def _submit_call(self, func: Any, function: functions.Pickled, args: tuple[Any, ...], keywords: dict[str, Any]) -> Any:
        """Submit a call without options, as most are, by a shorter way than that of distributed.Client."""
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
        if options.get("internal_priority") is not None:  # of submit and map
            return self._describe_calls(getattr(expr, "_layer", None), keys, options)
        if delayedgraphs.is_delayed(expr) and not dask.config.get("distributed.diagnostics.computations.nframes"):  # only graphs have code
            return self._describe_calls(lambda: delayedgraphs.read(expr), keys, options)
        return None

    def _describe_calls(self, nodes: Any, keys: Any, options: dict[str, Any]) -> dict[str, Any] | None:
        """The message that submits calls, or None if they have to go as a graph."""
        try:
            return tasks.message(nodes, keys, options)
        except Exception:  # a graph has the error that users know
            logger.debug("Calls are sent as a graph", exc_info=True)
            return None

    def _send_calls(self, message: dict[str, Any]) -> dict[Any, Future]:
        for key in message["keys"]:
            if key not in self.futures:
                self.futures[key] = State(key, self)
        futures = {key: Future(key, self) for key in message["keys"]}
        self._release_now()  # so that the scheduler gets that with the same batch
        self._send_to_scheduler(message)
        return futures

    def _release_soon(self, key: Any) -> None:
        """Release a key together with the next call, or in a moment. distributed wakes the event loop for each key."""
        self._released.append(key)
        if not self._release_planned:
            self._release_planned = True
            loop: Any = self.loop
            with suppress(TypeError):  # as distributed, when Python ends
                loop.add_callback(loop.call_later, RELEASE_DELAY, self._release_planned_keys)

    def _release_planned_keys(self) -> None:
        self._release_planned = False
        self._release_now()

    def _release_now(self) -> None:
        while self._released:
            with suppress(IndexError):  # another thread does the same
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
