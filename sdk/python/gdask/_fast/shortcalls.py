"""Lower the latency of short calls, by bypassing Dask's submit, gather, stream and event loop."""

from __future__ import annotations

import logging
import pickle
from collections.abc import Callable
from typing import Any

from dask._task_spec import Task, parse_input
from dask.base import get_annotations
from distributed.protocol.serialize import Pickled

from gdask import taskoptions
from gdask._adapter import graphs, submissions, tasks
from gdask._adapter.adapter import Adapter
from gdask._adapter.speedups import Speedups
from gdask._fast import functions, lending, results
from gdask._fast.directtcp import DirectTCP
from gdask._fast.stream import Stream
from gdask._session import generations
from gdask._session.capabilities import Capabilities
from gdask._session.outbox import Message
from gdask_pickle.runspecs import LARGE_TASK
from gdask_pickle.single import PLAIN, Call

logger = logging.getLogger("gdask.shortcalls")

_PLAIN_OR_FUTURE = PLAIN | {results.Future}


class ShortCalls(Speedups):
    """The speedups of one client. The base class describes its methods."""

    future_class = results.Future

    def __init__(self, adapter: Adapter) -> None:
        self._adapter = adapter
        self._client = adapter.client

    def replace_stream(self, capabilities: Capabilities) -> bool:
        if not capabilities.takes_tasks:
            return False

        client = self._client
        client.scheduler_comm.please_stop = True  # it has not started sending yet
        client.scheduler_comm = Stream(client.scheduler_comm.comm)

        # Small results are always pickled, which in-process workers and custom deserializers avoid.
        # Without generations, one could come from an earlier life of its key.
        if getattr(client.cluster, "processes", True) and not client._deserializers and capabilities.repeats_generations:
            client.scheduler_comm.send({"op": "send-small-results"})
        return True

    def flush(self) -> None:
        if isinstance(stream := self._client.scheduler_comm, Stream):
            stream.flush()

    def flush_now(self) -> None:
        if isinstance(stream := self._client.scheduler_comm, Stream):
            stream.flush_now()

    def submit(self, func: Any, args: tuple[Any, ...], options: dict[str, Any]) -> Any:
        if not submissions.SUBMIT_OPTIONS.isdisjoint(options) or get_annotations() or submissions.recorded_frames():
            return None
        function = functions.pickled(func)
        if function is None:
            return None

        key = function.key(args, options)
        if key in self._client.futures and (future := self._adapter.submissions.reuse(key)):
            return future

        has_task_options = taskoptions.in_use and taskoptions.Search().functions_in(func)
        task = (not options and not has_task_options and encode_plain_call(key, function, args)) or _encode_call(key, func, args, options)
        if task is None:  # Dask's path reports the error or the warning, and need not hash the arguments again
            options["key"] = key
            return None
        return self._adapter.submissions.send_tasks(tasks.message([task], [key]))[key]

    def key_of(self, func: Any, args: tuple[Any, ...], keywords: dict[str, Any]) -> str | None:
        function = functions.pickled(func)
        return function.key(args, keywords) if function else None

    def pickle_of(self, func: Any) -> bytes | None:
        return functions.stateless_pickle(func)

    def gather(self, dask_gather: Callable[..., Any], futures: Any, errors: str, **options: Any) -> Any:
        self.flush_now()
        return results.gather(self._client, dask_gather, futures, errors, options)

    def get(self, dask_get: Callable[..., Any], /, *args: Any, **options: Any) -> Any:
        is_blocked = len(args) <= 2 and options.get("sync", True) and not options.get("asynchronous") and not self._client.asynchronous
        completed = False
        with lending.lending(is_blocked) as loans:
            try:
                values = dask_get(*args, **options)
                completed = True
                return values
            finally:
                for loan in loans:
                    self._adapter.lives.release_now()
                    loan.end(self._client.futures, completed)

    def lend(self, message: Message, size: int) -> Message:
        return lending.lend(message, size)

    def wake_receiver(self) -> None:
        """Make the thread that is reading scheduler messages check whether its result has arrived."""
        if isinstance(comm := getattr(self._client.scheduler_comm, "comm", None), DirectTCP):
            comm.wake_receiver()

    def receive_until(self, done: Callable[[], bool], deadline: float | None) -> None:
        """Read scheduler messages until `done()` returns true. May return early."""
        if isinstance(comm := getattr(self._client.scheduler_comm, "comm", None), DirectTCP):
            comm.receive_until(done, self._handle_results, deadline)

    def _handle_results(self, messages: Any) -> bool:
        """Handle a batch that only reports finished tasks. Return False to leave it to the event loop."""
        if any(message["op"] not in ("key-in-memory", generations.OPERATION) for message in messages):
            return False

        handle = self._client._stream_handlers["key-in-memory"]
        for message in messages:
            if message.pop("op") == generations.OPERATION:
                self._adapter.connection.handle_generation(**message)
                continue

            try:
                handle(**message)
            except Exception:
                logger.exception("Failed to handle a task result")
        return True


def _encode_call(key: str, func: Any, args: tuple[Any, ...], keywords: dict[str, Any]) -> Message | None:
    try:
        parsed: Any = {name: parse_input(value) for name, value in keywords.items()}
        graph = graphs.Graph({key: Task(key, func, *map(parse_input, args), **parsed)})
        [task], large = tasks.encode(graph, {}, (), cached=functions.stateless_pickle)
    except Exception:
        return None
    return None if large and large > submissions.large_graph_threshold() else task


def encode_plain_call(key: str, function: functions.Pickled, args: tuple[Any, ...]) -> dict[str, Any] | None:
    """Encode a call without options. Return None unless all arguments are futures or small, plain values."""
    if not key.isascii() or not _PLAIN_OR_FUTURE.issuperset(map(type, args)):
        return None

    task: dict[str, Any] = {"key": key, "runtime": "python"}
    if not PLAIN.issuperset(map(type, args)):
        task["dependencies"] = list({arg.key for arg in args if type(arg) is results.Future})
        args = tuple(map(parse_input, args))

    data = pickle.dumps(Call(key, function.in_calls, args, {}), 5)
    task["run_spec"] = Pickled({"pickled-obj": data, "compression": []}, [])
    return task if len(data) <= LARGE_TASK else None
