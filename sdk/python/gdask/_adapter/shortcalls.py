"""A client with low-latency task submission."""

from __future__ import annotations

import contextvars
import functools
import gc
import inspect
import logging
import os
import pickle
import threading
import warnings
from collections import deque
from collections.abc import Callable, Collection, Hashable, Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Any

import dask.config
import distributed
from dask._task_spec import Task, parse_input
from dask.base import get_annotations, tokenize
from dask.core import validate_key
from dask.utils import format_bytes, funcname, parse_bytes
from distributed.batched import BatchedSend
from distributed.protocol.serialize import serialize, to_serialize
from distributed.utils import nbytes
from distributed.utils_comm import pack_data, unpack_remotedata

from gdask import mismatches, notices
from gdask._adapter import earlierkeys, generations, graphs, keysalt, tasks
from gdask._adapter.futures import Future, State, all_done
from gdask._fast import functions
from gdask._fast.directtcp import DirectTCP
from gdask._fast.stream import RELEASE_DELAY, Stream
from gdask._session import loans

logger = logging.getLogger(__name__)

SUBMIT_OPTIONS = frozenset(inspect.signature(distributed.Client.submit).parameters)  # all other keywords go to the function
OWN_FRAMES = 8  # an upper bound on this package's frames between the program and Dask
BLOCKED_LOOP_TIMEOUT = 1  # seconds for which a submission waits for releases on the event loop

_bytes = functools.cache(parse_bytes)
_is_persisting = contextvars.ContextVar("gdask_persisting", default=False)


@contextmanager
def _gc_paused() -> Iterator[None]:
    """Pause the garbage collector, which would otherwise run repeatedly while thousands of futures are created."""
    enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if enabled:
            gc.enable()


class ShortCalls(generations.Generations):
    """A client that sends tasks already encoded for the workers, and has small results pushed to it.

    With a Dask scheduler, it sends expressions, as `distributed.Client` does.
    """

    _has_new_policy = False  # a reload has added one, which the scheduler's identity shows only when it is next refreshed
    _parent_task: Callable[[], Any] | None = None  # set by a worker; returns the key of the calling task or actor

    # See sending.py and following.py.
    _environment = ""
    _salt = ""
    _snapshot: Any = None
    _earlier_keys = earlierkeys.EarlierKeys()
    _follow_edits: Callable[[], None]

    _takes_tasks = False  # the scheduler accepts this class's encoded tasks
    _takes_shared_parts = False  # and run specs that refer to a part of an earlier one
    _takes_repeated_frames = False  # and parts that refer to frames of earlier ones

    def __init__(self, *args: Any, **options: Any) -> None:
        self._released: deque[tuple[Any, int, State | None]] = deque()  # futures whose release is pending; see _release_soon
        self._set_aside: dict[Any, Any] = {}  # states that _submit_through_dask hides from Dask; guarded by _refcount_lock
        self._release_scheduled = False
        self._comparison = mismatches.Comparison()
        super().__init__(*args, **options)

    async def _start(self, *args: Any, **options: Any) -> Any:
        started = await super()._start(*args, **options)
        if self._takes_tasks:
            self.subscribe_topic("gdask-admission", self._note_new_policy)
        return started

    def _note_new_policy(self, _event: Any) -> None:
        self._has_new_policy = True

    async def _ensure_connected(self, timeout: Any = None) -> None:
        before = self.scheduler_comm
        await super()._ensure_connected(timeout)
        stream = self.scheduler_comm
        if stream is before or not isinstance(stream, BatchedSend):
            return

        comm: Any = stream.comm
        self._takes_tasks = bool(comm.remote_info.get("gdask-takes-tasks"))
        self._takes_shared_parts = bool(self._scheduler_identity.get("gdask_shared_parts"))
        self._takes_repeated_frames = bool(self._scheduler_identity.get("gdask_repeated_frames"))

        if self._takes_tasks:
            stream.please_stop = True  # it has not started sending yet
            self.scheduler_comm: Any = Stream(comm)
            # Small results are always pickled, which in-process workers and custom deserializers avoid.
            # Without generations, one could come from an earlier life of its key.
            if getattr(self.cluster, "processes", True) and not self._deserializers and self._repeats_generations:
                self.scheduler_comm.send({"op": "send-small-results"})

    def _flush_now(self) -> None:
        """Flush pending messages because a caller is blocked on them."""
        if isinstance(self.scheduler_comm, Stream):
            self.scheduler_comm.flush_now()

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
        if any(message["op"] not in ("key-in-memory", generations.OPERATION) for message in messages):
            return False

        handle: Any = self._stream_handlers["key-in-memory"]
        for message in messages:
            if message.pop("op") == generations.OPERATION:
                self._handle_generation(**message)
                continue

            try:
                handle(**message)
            except Exception:
                logger.exception("Failed to handle a task result")
        return True

    def sync(self, *args: Any, **options: Any) -> Any:
        """Run a coroutine function on the event loop, after sending pending releases."""
        self._release_now()
        self._flush_now()

        # The loop holds Dask's arguments until after the caller wakes up. Futures among them would
        # outlive the call, and an identical next call would get their results.
        if len(args) > 1:
            args = (_bind_once(*args),)
        if self.asynchronous or options.get("asynchronous"):
            return super().sync(*args, **options)

        try:
            return super().sync(*args, **options)
        finally:
            self._comparison.report()

    # Submitting

    def submit(self, func: Any, *args: Any, **options: Any) -> Any:
        """Submit a function call. See `distributed.Client.submit`."""
        self._follow_edits()
        if self._salt != keysalt.current():  # another client of this process has sent an environment
            with keysalt.using(self._salt):
                return ShortCalls.submit(self, func, *args, **options)

        self._release_now()  # otherwise the call could get the result of an identical, released one
        function = functions.pickled(func) if self._takes_tasks else None
        if function and SUBMIT_OPTIONS.isdisjoint(options) and not get_annotations() and not _recorded_frames():
            return self._submit_call(func, function, args, options)

        # Dask would choose the same key, but share its state without checking whether that life is over.
        is_pure = options.get("pure", True) and not options.get("actor") and not options.get("actors")
        if self._takes_tasks and options.get("key") is None and is_pure and callable(func):
            keywords = {name: value for name, value in options.items() if name not in SUBMIT_OPTIONS}
            options["key"] = function.key(args, keywords) if function else f"{funcname(func)}-{tokenize(func, keywords, *args)}"
        return self._submit_through_dask(func, args, options)

    def _submit_through_dask(self, func: Any, args: tuple[Any, ...], options: dict[str, Any]) -> Any:
        key = options.get("key")
        if key in self._earlier_keys:  # Dask would return the future of the earlier code
            key = options["key"] = self._earlier_keys.renamed(key)
        if isinstance(key, Hashable) and key in self.futures:
            self._release_lingering([key])
        if not isinstance(key, Hashable) or key not in self.futures:
            return super().submit(func, *args, **options)
        if self._is_reusable(key):
            self._comparison.reuse()
            return super().submit(func, *args, **options)

        # The key is or may be cancelled, and Dask would only return another future for it.
        with self._refcount_lock:  # reentrant; the key must not seem to be unknown to other threads
            self._end_if_cancelled(key)
            if state := self.futures.pop(key, None):
                self._set_aside[key] = state
            try:
                return super().submit(func, *args, **options)
            finally:
                if state := self._set_aside.pop(key, None):
                    self.futures.setdefault(key, state)

    def map(self, func: Any, *iterables: Any, **options: Any) -> Any:
        """Submit a function call for each element. See `distributed.Client.map`."""
        self._follow_edits()
        with _gc_paused(), keysalt.using(self._salt):
            return super().map(func, *iterables, **options)

    def persist(self, *args: Any, **options: Any) -> Any:
        """Compute collections and keep their results on the workers. See `distributed.Client.persist`."""
        token = _is_persisting.set(True)
        try:
            return super().persist(*args, **options)
        finally:
            _is_persisting.reset(token)

    def get(self, dsk: Any, keys: Any, *args: Any, **options: Any) -> Any:
        """Compute a graph. See `distributed.Client.get`."""
        is_blocked = not args and options.get("sync", True) and not options.get("asynchronous") and not self.asynchronous
        completed = False
        with loans.lending(is_blocked) as lent:
            try:
                results = super().get(dsk, keys, *args, **options)
                completed = True
                return results
            finally:
                for loan in lent:
                    self._release_now()
                    loan.end(self.futures, completed)

    def _submit_call(self, func: Any, function: functions.Pickled, args: tuple[Any, ...], keywords: dict[str, Any]) -> Any:
        """Submit a call without options. This is the fast path for the most common case."""
        key = function.key(args, keywords)
        if key in self.futures:
            self._release_lingering([key])

        with self._refcount_lock:
            if self._is_reusable(key):
                self._comparison.reuse()
                if self._comparison.subscribe(self):  # the result may be from before a module was reloaded
                    self._send_to_scheduler({"op": "report-key", "key": key})
                return self._new_future(key)

        if not keywords and (task := tasks.encode_plain_call(key, function, args)):
            return self._send_tasks(tasks.message([task], [key]))[key]

        try:
            parsed: Any = {name: parse_input(value) for name, value in keywords.items()}
            encoded, large = tasks.encode(graphs.Graph({key: Task(key, func, *map(parse_input, args), **parsed)}), {}, ())
        except Exception:
            encoded = []
            large = 0

        if not encoded or (large and large > _large_graph_threshold()):
            return self._submit_through_dask(func, args, {**keywords, "key": key})  # reports the error or the warning
        return self._send_tasks(tasks.message(encoded, [key]))[key]

    def _graph_to_futures(self, expr: Any, keys: Any, *args: Any, **options: Any) -> Any:
        if not self._takes_tasks or args:
            return super()._graph_to_futures(expr, keys, *args, **options)

        keys = list(dict.fromkeys(keys))
        annotations = annotations_of(options)
        for key in keys:
            validate_key(key)
        tasks.check_keys(keys)
        self._release_lingering(keys)

        actors = options.get("actors")
        actors = () if actors is None or actors is False else set(keys if actors is True else self._expand_key(actors))

        with _gc_paused():
            try:  # this can take minutes, so it must not hold a lock that the event loop needs
                graph = graphs.materialize(expr, keys, options.get("internal_priority"))
            except Exception as error:
                return self._fail_graph(expr, keys, error)

            self._follow_edits()  # only now, since it may change the salt from which the expression derives its keys
            graph, renamed = self._without_earlier_keys(graph, keys)
            try:
                encoded, large = tasks.encode(graph, annotations, actors, self._takes_shared_parts, self._takes_repeated_frames)
                if self._has_new_policy or self._scheduler_identity.get("gdask_admission"):
                    tasks.add_steps(graph, encoded)
            except Exception as error:
                return self._fail_graph(expr, keys, error)
            if large > _large_graph_threshold():
                _warn_large_graph(expr)

            wanted = [renamed.get(key, key) for key in keys] if renamed else keys
            message = tasks.message(encoded, wanted, options.get("fifo_timeout", 0), code=self._code(), annotations=annotations)
            futures = self._send_tasks(loans.lend(message, large))
            return {key: futures[new] for key, new in zip(keys, wanted)} if renamed else futures

    def _without_earlier_keys(self, graph: graphs.Graph, keys: list[Any]) -> tuple[graphs.Graph, dict[Any, Any]]:
        """Rename the tasks whose keys the program has used with earlier code, and return their new keys."""
        if not self._earlier_keys:
            return graph, {}

        # Dask identifies a persisted collection by its name, so it would mix up two versions of it.
        reused = {key for key in keys if key in self._earlier_keys and key in self.futures and key in graph.nodes and _is_persisting.get()}
        if reused:
            notices.warn(
                "This collection was built and persisted before an edit, so it keeps the results of the earlier code; "
                "to compute it with the current code, build it again")

        graph, renamed = self._earlier_keys.apply(graph, keys, reused)
        self._release_lingering([renamed[key] for key in keys if key in renamed])
        return graph, renamed

    def _fail_graph(self, expr: Any, keys: Collection[Any], error: Exception) -> dict[Any, Future]:
        """Report an error as Dask does: raise it if the graph cannot be pickled, or else fail the futures."""
        _pickled_size(expr)
        with self._refcount_lock:
            self._release_now()
            new = [key for key in keys if not self._is_reusable(key)]
            futures = self._new_futures(keys, 0)
            for key in new:
                self.futures[key].set_error(error, error.__traceback__)
        return futures

    def _code(self) -> tuple[Any, ...]:
        """Return the source code of the program's innermost frames, for performance reports."""
        if not (count := _recorded_frames()):
            return ()
        frames = self._get_computation_code(nframes=count + OWN_FRAMES)
        return tuple(frame for frame in frames if os.path.dirname(frame.filename) != os.path.dirname(__file__))[-count:]

    def _send_tasks(self, message: dict[str, Any]) -> dict[Any, Future]:
        if self._parent_task is not None:
            message["submitting_task"] = self._parent_task() or message["submitting_task"]

        with self._refcount_lock:
            self._release_now()
            self._comparison.subscribe(self)
            if self._snapshot:  # the message may be sent again after an edit
                message["gdask_binding"] = self._environment or "own"
            generation = message["gdask_generation"] = self._next_generation()
            futures = self._new_futures(message["keys"], generation)
            self._send_to_scheduler(message)
        return futures

    def _new_futures(self, keys: Collection[Any], generation: int) -> dict[Any, Future]:
        if self._set_aside:
            self.futures.update(self._set_aside)
            self._set_aside.clear()

        for key in keys:
            if key in self.futures:
                self._end_if_cancelled(key)

            state = self.futures.get(key)
            if state is None:
                self.futures[key] = State(key, self, generation)
                continue

            self._comparison.reuse()
            if isinstance(state, State) and not self._is_reusable(key):
                state.generation = max(state.generation, generation)  # this submission undoes a pending cancellation
                self._may_redefine(key, generation)
                if state.done():  # the scheduler reports the outcome again if it still holds
                    state.small_result = None
                    state.retry()
        return {key: self._new_future(key) for key in keys}

    def _new_future(self, key: Any) -> Future:
        future = Future(key, self)
        if isinstance(state := future._state, State):
            state.futures += 1
            future.counted_in = state
        return future

    # Releasing

    def _end_life(self, key: Any) -> None:
        # Dask counts references by key, so the futures of this life would keep the next one from being released.
        state = self.futures.pop(key, None)
        if isinstance(state, State):
            count, state.futures = state.futures, 0
            for _ in range(count):
                self._dec_ref(key)

    def _release_lingering(self, keys: Collection[Any]) -> None:
        """Release the futures that the program has dropped but the client still holds, before their keys are submitted again.

        The caller must not hold _refcount_lock if any of the keys is known.
        """
        states = [state for key in keys if (state := self.futures.get(key))]

        # Raising an error adds the callers' frames to it, and with them their futures.
        failed = [state for state in states if state.status == "error" and state.exception is not None]
        raised = [state for state in failed if state.exception.__traceback__ is not state.traceback]
        for state in raised:
            state.exception.__traceback__ = state.traceback

        # The futures that Dask creates, as for actors and queue items, are dropped and released on the event loop.
        if raised or any(self.refcount.get(state.key, 0) > getattr(state, "futures", 0) for state in states):
            self._yield_to_loop()

        self._release_now()
        if any(state.key in self.futures for state in raised):
            gc.collect()  # those frames are often part of cycles
            self._release_now()

    def _yield_to_loop(self) -> None:
        """Wait until the event loop has run its pending callbacks, and those that they add."""
        if not self.asynchronous:
            loop: Any = self.loop
            has_run = threading.Event()
            loop.add_callback(loop.add_callback, has_run.set)
            has_run.wait(BLOCKED_LOOP_TIMEOUT)

    def _release_soon(self, key: Any, counted_in: State | None) -> None:
        """Release a key before the next call or after a short delay, to avoid waking the event loop for each key."""
        self._released.append((key, self.generation, counted_in))
        if not self._release_scheduled:
            loop: Any = self.loop
            try:
                self._release_scheduled = True
                with suppress(TypeError):  # raised during interpreter shutdown; distributed ignores it too
                    loop.add_callback(loop.call_later, RELEASE_DELAY, self._release_on_timer)
            except BaseException:  # after Ctrl-C, no timer may be set
                self._release_scheduled = False
                raise

    def _release_on_timer(self) -> None:
        self._release_scheduled = False
        self._release_now()
        if isinstance(self.scheduler_comm, Stream):
            self.scheduler_comm.flush()

    def _release_now(self) -> None:
        if not self._released:
            return

        with self._refcount_lock:  # a key leaves the queue and `futures` in one step, as seen by threads that submit
            while self._released:
                key, restarts, state = self._released.popleft()
                if restarts != self.generation:  # a restart has reset the reference counts
                    continue

                if state is None:
                    self._dec_ref(key)
                elif state.futures > 0:  # otherwise _end_life has released it
                    state.futures -= 1
                    self._dec_ref(key)

    # Receiving results

    def _handle_key_in_memory(self, key: Any = None, type: Any = None, workers: Any = None, gdask_value: bytes | None = None) -> None:
        if state := self._reported_state(key):
            if isinstance(state, State):
                state.small_result = gdask_value
            generations.finish(state, type)

    def run(self, function: Any, *args: Any, **options: Any) -> Any:
        """Run a function on workers. See `distributed.Client.run`."""
        for state in list(self.futures.values()):
            if isinstance(state, State):
                state.small_result = None  # the function may modify the value through worker.data

        self._follow_edits()
        if not self._snapshot and self._comparison.subscribe(self):  # the function may be from a module that was edited
            self._comparison.reuse()
        return super().run(function, *args, **options)

    async def _gather(self, futures: Any, errors: str = "raise", direct: bool | None = None, local_worker: Any = None) -> Any:
        is_flat = type(futures) is list and {Future}.issuperset(map(type, futures))  # Dask's traversal is slow
        shape, found = (None, futures) if is_flat else unpack_remotedata(futures)
        if all(isinstance(future, distributed.Future) and future._client is self for future in found):
            self._flush_now()
            states = [future._state for future in found if type(future._state) is State]
            await all_done(states)
            if self.asynchronous:
                self._comparison.report()

            small = {state.key: data for state in states if state.status == "finished" and (data := state.small_result) is not None}
            others = [future for future in found if future.key not in small or future._state.status != "finished"]
            if not others or (small and errors == "raise"):
                with self._comparison.explaining():
                    fetched = await super()._gather(others, direct=direct, local_worker=local_worker) if others else []
                results = {key: pickle.loads(data) for key, data in small.items()}
                results.update(zip([future.key for future in others], fetched))
                return [results[future.key] for future in found] if is_flat else pack_data(shape, results)

        with self._comparison.explaining():
            return await super()._gather(futures, errors=errors, direct=direct, local_worker=local_worker)


def annotations_of(options: Mapping[str, Any]) -> dict[str, Any]:
    """Merge the annotations from `dask.annotate` with the options of a call, which take precedence."""
    if options.get("allow_other_workers") not in (True, False, None):
        raise TypeError(f"allow_other_workers= must be True, False, or None, got {options['allow_other_workers']!r}")
    given = {name: options.get(name) for name in ("workers", "retries", "allow_other_workers", "resources")}
    if given["workers"] and not isinstance(given["workers"], (list, tuple, set)):
        given["workers"] = [given["workers"]]
    given["priority"] = options.get("user_priority")
    return {**get_annotations(), **{name: value for name, value in given.items() if value}}


def _recorded_frames() -> int:
    return int(dask.config.get("distributed.diagnostics.computations.nframes"))


def _large_graph_threshold() -> int:
    return _bytes(dask.config.get("distributed.admin.large-graph-warning-threshold"))


def _pickled_size(expr: Any) -> int:
    """Return the size of an expression as Dask's client sends it, or raise Dask's error if it cannot be pickled."""
    _, frames = serialize(to_serialize(expr), on_error="raise")
    return sum(map(nbytes, frames))


def _warn_large_graph(expr: Any) -> None:
    if (size := _pickled_size(expr)) > _large_graph_threshold():
        warnings.warn(  # starts like Dask's warning, so that existing filters match
            f"Sending large graph of size {format_bytes(size)}. To avoid the delay, load the data in tasks or use Client.scatter. "
            "The threshold is distributed.admin.large-graph-warning-threshold.",
            stacklevel=2)


def _bind_once(function: Any, *args: Any) -> Callable[..., Any]:
    """Like `functools.partial`, but the result can be called only once, and then no longer refers to the arguments."""
    calls = [functools.partial(function, *args)]

    def call(**keywords: Any) -> Any:
        return calls.pop()(**keywords)

    return call
