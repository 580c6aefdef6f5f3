"""Create, update and release a client's futures, so that nothing meant for one life of a key reaches the next."""

from __future__ import annotations

import gc
import pickle
import threading
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

from gdask._adapter import namedcalls
from gdask._adapter.futures import Future, State
from gdask._adapter.speedups import Speedups
from gdask._code import tracebacks
from gdask._session.generations import OPERATION, generation_of
from gdask._session.outbox import Key
from gdask._session.session import Recovery, Session
from gdask.admission import AdmissionError
from gdask.mismatches import Comparison

RELEASE_DELAY = 0.01  # seconds to batch releases, which no caller waits for; Dask batches for as long
BLOCKED_LOOP_TIMEOUT = 1  # seconds for which a submission waits for releases on the event loop
DISCONNECTED = "The task was cancelled or its data was lost while this client was disconnected from the scheduler"

_BUILTIN_TYPES = {pickle.dumps(kind, 5): kind for kind in (int, float, bool, str, bytes, tuple, list, dict, type(None))}


class Lives:
    """Maintains `Client.futures`. Any thread may submit and release; Dask's reentrant _refcount_lock orders them."""

    def __init__(self, client: Any, session: Session, comparison: Comparison, speedups: Speedups) -> None:
        self._client = client
        self._link = session.link
        self._generations = session.generations
        self._comparison = comparison
        self._speedups = speedups

        self._released: deque[tuple[Key, int, State | None]] = deque()  # futures whose release is pending
        self._release_scheduled = False
        self._hidden: dict[Key, Any] = {}  # states that `hiding` has taken out of Client.futures
        self._recovery = Recovery()  # of the last reconnect, to explain the cancellations that follow it

    # Submitting

    def send_generation(self) -> int:
        """Start a new generation, and have the scheduler repeat it."""
        with self._client._refcount_lock:
            self.release_now()
            generation = self._generations.next()
            if self._generations.are_repeated:
                self._client._send_to_scheduler({"op": OPERATION, "generation": generation})
        return generation

    def is_reusable(self, key: Key) -> bool:
        """Return whether a new future can share the key's state without asking the scheduler."""
        state = self._client.futures.get(key)
        if state is None or state.status == "cancelled":
            return False
        if state.status == "error" and (isinstance(state.exception, AdmissionError) or namedcalls.is_refusal(state.exception)):
            return False  # there is no task, and it may be accepted now
        return not self._generations.may_be_cancelled(state)

    def calls_of(self, key: Key) -> Any:
        """Return the named calls of the submission that began a key's life, or None if they are unknown or that life is over."""
        return getattr(self._client.futures.get(key), "calls", None) if self.is_reusable(key) else None

    @contextmanager
    def hiding(self, key: Key) -> Iterator[None]:
        """Make Dask submit a key again. It would only return another future for one that it knows."""
        states = self._client.futures
        with self._client._refcount_lock:  # the key must not seem to be unknown to other threads
            self.end_if_cancelled(key)
            if state := states.pop(key, None):
                self._hidden[key] = state
            try:
                yield
            finally:
                if state := self._hidden.pop(key, None):
                    states.setdefault(key, state)

    def new_futures(self, keys: Collection[Key], generation: int, has_spec: bool = False) -> dict[Any, Future]:
        """Return the futures of a submission. The caller must hold the lock."""
        states = self._client.futures
        if self._hidden:
            states.update(self._hidden)
            self._hidden.clear()

        for key in keys:
            if key in states:
                self.end_if_cancelled(key)

            state = states.get(key)
            if state is None:
                states[key] = State(key, generation, has_spec)
                continue

            self._comparison.reuse()
            if isinstance(state, State) and not self.is_reusable(key):
                state.generation = max(state.generation, generation)  # this submission undoes a pending cancellation
                if outbox := self._link.outbox:
                    outbox.redefined[key] = generation
                if state.done():  # the scheduler reports the outcome again if it still holds
                    state.small_result = None
                    state.retry()
        return dict(zip(keys, map(self.new_future, keys)))

    def new_future(self, key: Any) -> Future:
        """Return another future for a key's current life. The caller must hold the lock."""
        future = self._speedups.future_class(key, self._client)
        if isinstance(state := future._state, State):
            if self._client._parent_task is not None:
                state.parent = None if state.futures else self._client._parent_task()
            state.futures += 1
            future.counted_in = state
        return future

    # Cancelling

    def cancel(self, futures: Iterable[Any], reason: Any, msg: Any, force: bool, interrupt: bool = False) -> None:
        """Cancel futures, except those that are cancelled already and whose keys have been submitted again."""
        states = self._client.futures

        def has_later_life(future: Any) -> bool:
            return bool(future.cancelled() and future.key in states and states[future.key].status != "cancelled")

        with self._client._refcount_lock:
            keys = {future.key for future in futures if not has_later_life(future)}
            message = {"op": "cancel-keys", "keys": list(keys), "force": force, "reason": reason, "msg": msg}
            self._withdraw(message | {"gdask_interrupt": True} if interrupt else message, reason, msg)

    def interrupt_unshared(self, keys: Iterable[Key]) -> None:
        """Release the keys that have only one future, and stop the tasks that are then no longer wanted."""
        self._interrupt(keys, futures=1)

    def interrupt_released(self, keys: Iterable[Key]) -> None:
        """Stop the tasks that continue although they have been released, and that nobody has submitted again."""
        self._interrupt(keys, futures=0)

    def _interrupt(self, keys: Iterable[Key], futures: int) -> None:
        client = self._client
        with client._refcount_lock:
            self.release_now()
            unshared = [key for key in keys if client.refcount.get(key, 0) == futures]
            if unshared and client.status in ("running", "connecting"):
                self._withdraw({"op": "client-releases-keys", "keys": unshared, "client": client.id, "gdask_interrupt": True}, None, None)
        self._speedups.flush()

    def interrupt_nested(self, parent: Key, condition: Callable[[], bool]) -> None:
        """Stop the unfinished tasks that a task has submitted and that nobody else wants, if a condition holds."""
        with self._client._refcount_lock:  # keeps the task from submitting after the check
            if not condition():
                return

            states = list(self._client.futures.items())
            keys = [key for key, state in states if getattr(state, "parent", None) == parent and not state.done()]
            self.interrupt_unshared(keys)

    def _withdraw(self, message: dict[str, Any], reason: Any, msg: Any) -> None:
        """Send a message that ends the lives of its keys. The caller must hold the lock."""
        keys = list(message["keys"])
        self._client._send_to_scheduler(message)
        for key in keys:
            if state := self._client.futures.get(key):
                self._end(key)
                state.cancel(reason=reason, msg=msg)
        self._generations.last_cancel = self.send_generation()

    def end_if_cancelled(self, key: Key) -> None:
        """Forget a cancelled state, so that the key's next future gets a new one."""
        with self._client._refcount_lock:
            state = self._client.futures.get(key)
            if state is not None and state.status == "cancelled":
                self._end(key)

    def _end(self, key: Key) -> None:
        # Dask counts references by key, so the futures of this life would keep the next one from being released.
        state = self._client.futures.pop(key, None)
        if isinstance(state, State):
            count, state.futures = state.futures, 0
            for _ in range(count):
                self._client._dec_ref(key)

    def abandon(self, message: str, keys: Iterable[Key] | None = None) -> None:
        """Cancel futures, by default all, because the session is over."""
        for key in list(self._client.futures) if keys is None else keys:
            if state := self._client.futures.pop(key, None):
                state.cancel(reason="scheduler-connection-lost", msg=message)

    def recover(self, recovery: Recovery) -> None:
        """Update the futures after a reconnect. The caller must hold the lock."""
        states = self._client.futures
        self._recovery = Recovery(recovery.loss or DISCONNECTED, resubmitted=recovery.resubmitted, lost=recovery.lost)
        for key in recovery.unsendable.keys() & states.keys():
            states[key].cancel(reason="not-sent", msg=f"The task cannot be sent to the scheduler: {recovery.unsendable[key]}")
        for key in recovery.pending:
            states[key].retry()
        self._cancel_as_lost(recovery.lost)

        self.send_generation()
        if keys := [key for key in recovery.unreported if key in states]:
            self._client._send_to_scheduler({"op": "client-desires-keys", "keys": keys})

    def _cancel_as_lost(self, keys: Iterable[Key]) -> None:
        for state in filter(None, map(self._client.futures.get, keys)):
            state.cancel(reason="lost-data", msg=f"{self._recovery.loss}. This future cannot be recomputed; submit or scatter it again.")

    # Releasing

    def hold(self, keys: Collection[Key]) -> Callable[[], None]:
        """Keep keys from being released until the returned function is called."""
        restarts = self._client.generation
        for key in keys:
            self._client._inc_ref(key)

        def release() -> None:
            self._released.extend([(key, restarts, None) for key in keys])
            self.release_now()

        return release

    def release_lingering(self, keys: Collection[Key]) -> None:
        """Release the futures that the program has dropped but the client still holds, before their keys are submitted again.

        The caller must not hold the lock if any of the keys is known.
        """
        client = self._client
        states = [state for key in keys if (state := client.futures.get(key))]

        # Raising an error adds the callers' frames to it, and with them their futures.
        failed = [state for state in states if state.status == "error" and state.exception is not None]
        raised = [state for state in failed if state.exception.__traceback__ is not state.traceback]
        for state in raised:
            state.exception.__traceback__ = state.traceback

        # The futures that Dask creates, as for actors and queue items, are dropped and released on the event loop.
        if raised or any(client.refcount.get(state.key, 0) > getattr(state, "futures", 0) for state in states):
            self._yield_to_loop()

        self.release_now()
        if any(state.key in client.futures for state in raised):
            gc.collect()  # those frames are often part of cycles
            self.release_now()

    def _yield_to_loop(self) -> None:
        """Wait until the event loop has run its pending callbacks, and those that they add."""
        if not self._client.asynchronous:
            loop = self._client.loop
            has_run = threading.Event()
            loop.add_callback(loop.add_callback, has_run.set)
            has_run.wait(BLOCKED_LOOP_TIMEOUT)

    def release_soon(self, key: Key, counted_in: State | None) -> None:
        """Release a key before the next call or after a short delay, to avoid waking the event loop for each key."""
        self._released.append((key, self._client.generation, counted_in))
        if not self._release_scheduled:
            loop = self._client.loop
            try:
                self._release_scheduled = True
                with suppress(TypeError):  # raised during interpreter shutdown; distributed ignores it too
                    loop.add_callback(loop.call_later, RELEASE_DELAY, self._release_on_timer)
            except BaseException:  # after Ctrl-C, no timer may be set
                self._release_scheduled = False
                raise

    def _release_on_timer(self) -> None:
        self._release_scheduled = False
        self.release_now()
        self._speedups.flush()

    def release_now(self) -> None:
        """Release the keys of futures that the program has dropped."""
        if not self._released:
            return

        client = self._client
        unwanted: list[Key] = []
        with client._refcount_lock:  # a key leaves the queue and `futures` in one step, as seen by threads that submit
            try:
                self._drop_references(unwanted)
            finally:  # after Ctrl-C, the scheduler would otherwise keep the results until the client closes
                if unwanted and client.status != "closed":
                    client._send_to_scheduler({"op": "client-releases-keys", "keys": unwanted, "client": client.id})

    def _drop_references(self, unwanted: list[Key]) -> None:
        """Like Dask's _dec_ref for each pending release, but collect the keys instead of sending a message for each."""
        client = self._client
        counts = client.refcount
        while self._released:
            key, restarts, counted_in = self._released.popleft()
            if restarts != client.generation:  # a restart has reset the reference counts
                continue
            if counted_in is not None:
                if counted_in.futures == 0:  # _end has released it
                    continue
                counted_in.futures -= 1

            counts[key] -= 1
            if counts[key] == 0:
                del counts[key]
                unwanted.append(key)
                if state := client.futures.pop(key, None):
                    state.cancel()

    # Reports. These do not call Dask's handlers, which would look up the key again, and might find a later state.

    def _reported_state(self, key: Key) -> Any:
        state = self._client.futures.get(key)
        return state if self._generations.is_acknowledged(generation_of(state)) else None

    def handle_finished(self, key: Key, type: Any = None, gdask_value: bytes | None = None, **_: Any) -> None:
        """Mark a task as finished. A thread that waits for a result may call this too."""
        outbox = self._link.outbox
        if outbox is not None and key in outbox.actors:  # its future may be released before the graph is confirmed
            outbox.actors[key] = True

        if state := self._reported_state(key):
            if isinstance(state, State):
                state.small_result = gdask_value
            state.finish(_unpickled_type(type) if type and not state.type else None)

    def handle_erred(self, key: Key, exception: Any = None, traceback: Any = None, **_: Any) -> None:
        """Mark a task as failed. Queue.get and Variable.get call this without the exception, and then set it themselves."""
        if exception is not None and (state := self._reported_state(key)):
            state.set_error(exception, traceback)
            state.traceback = tracebacks.localize(state.traceback)
            tracebacks.localize_error(state.exception)
            self._comparison.explain(state.exception)

    def handle_lost(self, key: Key, **_: Any) -> None:
        """Mark a result as lost."""
        if state := self._reported_state(key):
            state.lose()

    def handle_retried(self, key: Key, **_: Any) -> None:
        """Mark a task as pending again."""
        if state := self._reported_state(key):
            state.retry()

    def handle_cancelled(self, keys: list[Key], reason: str | None = None, msg: str | None = None, **_: Any) -> None:
        """Mark tasks as cancelled."""
        if reason == "unknown":  # the reply to a gather, which has reset the futures that it could not fetch
            self._cancel_as_lost(self._recovery.lost.intersection(keys))
        elif reason == "lost dependencies" and not self._recovery.resubmitted.isdisjoint(keys):
            msg = f"{msg}. {self._recovery.loss}."

        for state in filter(None, map(self._reported_state, keys)):
            if reason != "unknown" or state.status != "cancelled":  # keep the more specific reason
                state.cancel(reason=reason, msg=msg)


def _unpickled_type(pickled: Any) -> Any:
    try:
        return _BUILTIN_TYPES.get(pickled) or pickle.loads(pickled)
    except Exception:  # a worker sends the name of a type that it cannot pickle
        return None
