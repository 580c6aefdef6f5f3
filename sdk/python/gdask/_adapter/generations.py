"""Keep the lives of a key apart, and make calls take effect before they return.

The scheduler's reports name only a key. If the program releases or cancels a key and submits it again,
reports about its earlier life may still be on their way. So the client numbers its submissions, each state
remembers the number that created it, and the scheduler repeats a number before anything that it reports
afterwards. A report applies only to a state whose number has come back.
"""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from typing import Any

import distributed
from distributed.protocol.pickle import loads

from gdask._session.outbox import Key, Message
from gdask.admission import AdmissionError

OPERATION = "gdask-generation"
DELETIONS = frozenset(["variable_delete", "queue_release"])  # stream messages that later requests must not overtake
STATUS_INTERVAL = 0.05  # seconds after which a wait checks again whether the client is still connected

# Set while the current task scatters: whether the program chose the keys.
scattering: contextvars.ContextVar[bool | None] = contextvars.ContextVar("gdask_scattering", default=None)


class ValuesLostError(OSError):
    """A worker no longer had scattered values when the scheduler claimed them."""


def generation_of(state: Any) -> int:
    """Return the generation of a state. Those that Dask creates have none, so all reports apply to them."""
    return getattr(state, "generation", 0)


class Generations(distributed.Client):
    """A client that ignores reports about the earlier lives of its keys."""

    _repeats_generations = False  # the scheduler does; otherwise every report is taken to be current
    _in_event_handler = False  # no messages are read until the program's handler returns

    def __init__(self, *args: Any, **options: Any) -> None:
        self._latest_generation = 0  # changed only with _refcount_lock, which must be held until its message is queued
        self._acknowledged = 0  # the latest that the scheduler has repeated; it moves back when a connection is lost
        self._last_cancel = 0  # the generation that was sent after the latest cancellation
        self._last_deletion = 0  # the first generation to follow the latest message in DELETIONS
        self._catching_up = 0  # number of tasks in _catch_up
        self._has_acknowledged = asyncio.Event()  # wakes them
        super().__init__(*args, **options)

    def _next_generation(self) -> int:
        self._latest_generation += 1
        return self._latest_generation

    def _send_generation(self) -> int:
        """Start a new generation, and have the scheduler repeat it."""
        with self._refcount_lock:
            self._release_now()
            generation = self._next_generation()
            if self._repeats_generations:
                self._send_to_scheduler({"op": OPERATION, "generation": generation})
        return generation

    def _generation_before(self, messages: Iterable[Message]) -> int:
        """Return the latest generation that precedes all the given messages."""
        for message in messages:
            if generation := message.get("generation" if message["op"] == OPERATION else "gdask_generation"):
                return int(generation) - 1
        return self._latest_generation

    def _is_acknowledged(self, generation: int) -> bool:
        return generation <= self._acknowledged or not self._repeats_generations

    def _is_reusable(self, key: Key) -> bool:
        """Return whether a new future can share the key's state without asking the scheduler."""
        state = self.futures.get(key)
        if state is None or state.status == "cancelled":
            return False
        if state.status == "error" and isinstance(state.exception, AdmissionError):  # there is no task, and the plugin may accept it now
            return False

        # A cancellation also reaches dependents, and until it is acknowledged the client does not know which.
        return self._is_acknowledged(self._last_cancel) or generation_of(state) > self._last_cancel

    def _has_later_life(self, future: Any) -> bool:
        """Return whether a future is cancelled, and its key has been submitted again."""
        state = self.futures.get(future.key)
        return bool(future.cancelled()) and state is not None and state.status != "cancelled"

    async def _catch_up(self, statuses: tuple[str, ...] = ("running", "connecting")) -> None:
        """Wait until the scheduler has handled all messages so far, and this client all that it sent until then."""
        generation = 0
        sent_in = None
        self._catching_up += 1
        try:
            while self.status in statuses and self._repeats_generations and not self._in_event_handler:
                session = self._session()
                if session is not None and session != sent_in:  # reports that a connection lost have been requested again
                    sent_in = session
                    generation = self._send_generation()
                    self._flush_now()
                elif session is not None and self._is_acknowledged(generation):
                    return

                self._has_acknowledged.clear()
                with suppress(asyncio.TimeoutError):
                    await asyncio.wait_for(self._has_acknowledged.wait(), STATUS_INTERVAL)
        finally:
            self._catching_up -= 1

    def _session(self) -> int | None:
        """Return a number that changes with each reconnect, or None during one."""
        return 0

    def _flush_now(self) -> None:
        """Flush pending messages because a caller is blocked on them."""

    def _release_now(self) -> None:
        """Release the keys of futures that the program has dropped."""

    def _may_redefine(self, key: Key, generation: int) -> None:
        """Note that a submission gives the key a new definition if an unanswered cancellation has reached it."""

    def _end_life(self, key: Key) -> None:
        """Forget a cancelled state, so that the key's next future gets a new one."""
        self.futures.pop(key, None)

    def _end_if_cancelled(self, key: Key) -> None:
        with self._refcount_lock:
            state = self.futures.get(key)
            if state is not None and state.status == "cancelled":
                self._end_life(key)

    # Reports. These do not call Dask's handlers, which would look up the key again, and might find a later state.

    def _handle_generation(self, generation: int) -> None:
        self._acknowledged = max(self._acknowledged, generation)
        if self._catching_up:  # a thread that waits for a result handles these too
            loop: Any = self.loop
            loop.add_callback(self._has_acknowledged.set)

    def _reported_state(self, key: Key) -> Any:
        state = self.futures.get(key)
        return state if self._is_acknowledged(generation_of(state)) else None

    def _handle_key_in_memory(self, key: Any = None, type: Any = None, workers: Any = None) -> None:
        if state := self._reported_state(key):
            finish(state, type)

    def _handle_task_erred(self, key: Any = None, exception: Any = None, traceback: Any = None) -> None:
        # Queue.get and Variable.get call this without the exception, and then set it themselves.
        if exception is not None and (state := self._reported_state(key)):
            state.set_error(exception, traceback)

    def _handle_lost_data(self, key: Any = None) -> None:
        if state := self._reported_state(key):
            state.lose()

    def _handle_retried_key(self, key: Any = None) -> None:
        if state := self._reported_state(key):
            state.retry()

    def _handle_cancelled_keys(self, keys: list[Key], reason: str | None = None, msg: str | None = None) -> None:
        for key in keys:
            if state := self._reported_state(key):
                state.cancel(reason=reason, msg=msg)

    # Calls

    async def _cancel(self, futures: Any, reason: Any = None, msg: Any = None, force: bool = False) -> None:
        with self._refcount_lock:
            keys = {future.key for future in distributed.futures_of(futures) if not self._has_later_life(future)}
            self._send_to_scheduler({"op": "cancel-keys", "keys": list(keys), "force": force, "reason": reason, "msg": msg})
            for key in keys:
                if state := self.futures.get(key):
                    self._end_life(key)
                    state.cancel(reason=reason, msg=msg)
            self._last_cancel = self._send_generation()

        await self._catch_up(statuses=("running",))  # an outage need not delay the caller

    async def _restart(self, *args: Any, **options: Any) -> None:
        try:
            await super()._restart(*args, **options)
        finally:
            await self._catch_up(statuses=("running",))  # the notice of the restart cancels all futures

    async def _register_scattered(self, request: Callable[..., Awaitable[Any]], **arguments: Any) -> Any:
        """Send the request with which Dask's scatter makes its keys known. Dask creates their futures as soon as it returns."""
        keys = list(arguments.get("data") or arguments.get("who_has") or ())
        if scattering.get() and self._repeats_generations:
            arguments["gdask_replace"] = True

        # These references keep the release of an earlier future from following the request.
        restarts = self.generation
        for key in keys:
            self._inc_ref(key)

        def release() -> None:
            for key in keys if self.generation == restarts else ():
                self._dec_ref(key)

        try:
            response = await request(**arguments)
            await self._catch_up()  # an attempt that failed may have caused reports
            for key in keys:
                self._end_if_cancelled(key)
        finally:
            asyncio.get_running_loop().call_soon(release)

        if isinstance(response, dict) and response.get("status") == "partial-fail":
            raise ValuesLostError(f"{len(response['keys'])} scattered values were lost before their worker confirmed them")
        return response


def finish(state: Any, pickled_type: Any) -> None:
    """Mark a state as finished, with the type that its worker reported."""
    result_type = None
    if pickled_type and not state.type:
        with suppress(Exception):  # a worker sends the name of a type that it cannot pickle
            result_type = loads(pickled_type)
    state.finish(result_type)
