"""The stream on which the scheduler and this process call each other.

Python code of clients runs in one event loop, as it does in Dask's scheduler. What it
asks of the scheduler goes out by the same stream and may be waited for in the loop's
thread, since answers arrive in another one.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import itertools
import logging
import queue
import threading
from collections.abc import Awaitable, Callable, Iterable, Iterator

from gdask_graph import codec

log = logging.getLogger("gdask_graph")


class SchedulerClosedError(ConnectionError):
    """The scheduler has ended or has closed the stream."""


class Calls:
    """Both directions of the stream.

    answer is called in the event loop with each message of the scheduler, and returns
    the answer.
    """

    def __init__(self, answer: Callable[[dict], Awaitable], loop: asyncio.AbstractEventLoop) -> None:
        self.answer = answer
        self.loop = loop
        self.out: queue.SimpleQueue[tuple[int, bool, list] | None] = queue.SimpleQueue()
        self.waiting: dict[int, concurrent.futures.Future] = {}
        self.numbers = itertools.count(1)
        self.closed = False
        self.lock = threading.Lock()  # for closed together with waiting
        self.running: set = set()  # the event loop itself keeps tasks only weakly

    def serve(self, requests: Iterable[bytes]) -> Iterator[bytes]:
        """Yield what is to be sent, until the stream ends."""
        threading.Thread(target=self.receive, args=(requests,), daemon=True).start()
        for number, is_answer, frames in iter(self.out.get, None):
            yield from codec.scheduler_message(number, is_answer, frames)

    def receive(self, requests: Iterable[bytes]) -> None:
        try:
            for number, is_answer, frames in codec.read_scheduler_messages(requests):
                if not is_answer:
                    self.loop.call_soon_threadsafe(self.start, number, frames)
                elif future := self.waiting.pop(number, None):
                    future.set_result(frames)
        except Exception as e:
            log.debug("scheduler stream closed: %r", e)
        self.close()

    def close(self) -> None:
        with self.lock:
            self.closed = True
            waiting, self.waiting = self.waiting, {}
        for future in waiting.values():
            future.set_exception(SchedulerClosedError("the scheduler is closed"))
        self.out.put(None)

    def start(self, number: int, frames: list) -> None:
        task = self.loop.create_task(self.handle(number, frames))
        self.running.add(task)
        task.add_done_callback(self.running.discard)

    async def handle(self, number: int, frames: list) -> None:
        from distributed.core import error_message

        serializers = None  # those that the client reads
        try:
            message = decode(frames)
            serializers = message.pop("serializers", None)
            result = encode(await self.answer(message), serializers)
        except BaseException as e:  # sys.exit must not end the event loop
            if not isinstance(e, (Exception, SystemExit, KeyboardInterrupt)):
                raise
            result = encode(error_message(e, status="uncaught-error"), serializers)
        self.out.put((number, True, result))

    def call(self, op: str, fields: dict) -> concurrent.futures.Future:
        """Ask the scheduler for an operation. The future has the frames of the answer."""
        future: concurrent.futures.Future = concurrent.futures.Future()
        number = next(self.numbers)
        frames = encode({"op": op, **fields})
        with self.lock:
            if self.closed:
                raise SchedulerClosedError("the scheduler is closed")
            self.waiting[number] = future
        self.out.put((number, False, frames))
        return future

    def ask(self, op: str, **fields):
        """Have the scheduler do an operation and wait for its answer in this thread."""
        return result(self.call(op, fields).result())

    async def ask_async(self, op: str, **fields):
        """Have the scheduler do an operation. Other code of the event loop goes on."""
        return result(await asyncio.wrap_future(self.call(op, fields)))


def encode(message, serializers: list[str] | None = None) -> list:
    """The frames of the comm protocol; not compressed, since they stay on this machine."""
    from distributed.protocol.core import dumps

    return dumps(message, serializers=serializers, on_error="raise", context={"compression": None})


def decode(frames: list):
    from distributed.protocol.core import loads

    return loads(frames, deserialize=False)  # what is serialized is for workers and clients


def result(frames: list):
    """The answer in frames, or the exception that it reports."""
    answer = decode(frames)
    if isinstance(answer, dict) and answer.get("status") == "uncaught-error":
        from distributed.core import clean_exception

        _, error, traceback = clean_exception(**answer)
        if error is None:
            error = RuntimeError(answer.get("exception_text") or "the scheduler returned an error without a message")
        raise error.with_traceback(traceback)
    return answer
