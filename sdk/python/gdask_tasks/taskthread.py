"""Run tasks, using one thread per work connection."""

from __future__ import annotations

import errno
import math
import threading
import time
from collections import deque
from typing import TYPE_CHECKING, Any, Protocol

import msgpack
from distributed.exceptions import Reschedule

from gdask_program import forks
from gdask_program.failures import encode_errors
from gdask_program.frames import FILES_LOST

from . import earlierruns, importreports, messages, outages, partsums, results, stopping, subprocesses, taskworker, threads
from .processapi import ProcessAPI
from .progressfile import ProgressFile
from .run import Run

if TYPE_CHECKING:
    from queue import SimpleQueue

    from gdask_program.allocators import IdleRelease

    from .contract import Result, RunSpec, ToHost
    from .memory import Heap

SHORT_TASK = 0.01  # maximum seconds that a task may take for others to be queued behind it
RETURN_DELAY = 0.016  # seconds before unstarted runs are returned, since other threads or workers may be idle

CONNECT_DELAY = 0.1  # seconds between connection attempts while this process is out of file descriptors

RESULTS = msgpack.packb({"results": None})[:-1]  # encoded prefix of a results message
ARRAY = b"\xdd"  # msgpack array32 marker, followed by a four-byte length

MAX_PREFIXES = 10_000  # limit on the short task prefixes that a thread remembers


class ThreadHost(ProcessAPI, Protocol):
    """What a task thread needs from its process. host.Process implements and documents it."""

    heap: Heap
    idle: IdleRelease
    imports: importreports.Reporter
    groups: SimpleQueue[tuple[TaskThread, int, float]]
    cancelled: dict[int, None]

    def connect(self, hello: dict[str, Any]) -> messages.Connection: ...
    def handle(self, connection: messages.Connection, message: ToHost) -> None: ...
    def take_cancellation(self, run: int) -> bool: ...
    def call(self, run: Run) -> Any: ...
    def keep(self, run: Run, value: Any) -> None: ...
    def keep_inputs(self, runs: tuple[RunSpec, ...], frames: list[Any]) -> None: ...
    def encode_values(self, get: ToHost) -> messages.Message: ...


class TaskThread:
    """A thread that reads tasks from a work connection and runs them sequentially."""

    def __init__(self, process: ThreadHost) -> None:
        self.process = process
        self.group = 0  # sequence number of the current batch
        self.waiting: deque[RunSpec] = deque()  # runs in the batch that have not started
        self.results: deque[bytes] = deque()  # encoded results not yet sent
        self.flush_each = False  # send each result immediately instead of batching
        self.sending = threading.Lock()
        self.short_prefixes: set[Any] = set()  # task prefixes whose last run on this thread was short
        self.memory_target = process.welcome.get("memory_target") or math.inf
        self.pack = msgpack.Packer(unicode_errors="surrogatepass").pack  # not thread-safe

    def serve(self) -> None:
        """Handle messages until the worker closes the connection."""
        threading.current_thread().name = f"{self.process.welcome['name']}-Dask-Default-Threads-{threading.get_native_id()}"
        subprocesses.task_threads.add(threading.get_native_id())
        self.progress = ProgressFile(self.process.welcome["local_directory"])
        self.connection = self.connect()
        while self.handle_next():
            pass

    def connect(self) -> messages.Connection:
        while True:
            try:
                return self.process.connect({"connection": "work", "progress_file": self.progress.path})
            except OSError as e:
                if e.errno not in (errno.EMFILE, errno.ENFILE):
                    raise
                time.sleep(CONNECT_DELAY)  # the worker keeps waiting, and a task may close files

    def handle_next(self) -> bool:
        """Handle one message. This is a separate method so that its values are freed before the next receive."""
        message = self.connection.receive()
        if message is None:
            return False

        self.process.handle(self.connection, message)
        runs = message.get("runs")
        frames = message["frames"]
        if runs and message.get("files_lost"):
            lost = {"outcome": "not-received", "failure": {"text": FILES_LOST}}
            self.send([self.pack({"run": run["id"], **lost}) for run in runs])
        elif runs:
            self.process.heap.release_excess()
            self.process.keep_inputs(runs, frames)
            self.run_all(runs, frames)

        if message.get("get"):
            self.connection.send_encoded(self.process.encode_values(message))

        self.process.idle.note_activity()
        return True

    def send(self, results: list[bytes]) -> None:
        message = messages.Message()
        message.out = b"".join((RESULTS, ARRAY, len(results).to_bytes(4, "big"), *results))
        self.connection.send_encoded(message)

    def report(self, run: int, outcome: str) -> None:
        """Queue a result that has no value. Safe to call from any thread."""
        self.results.append(msgpack.packb({"run": run, "outcome": outcome}))

    def flush(self) -> None:
        """Send the queued results."""
        with self.sending:
            ready = []
            while self.results:
                ready.append(self.results.popleft())
            if ready:
                self.send(ready)

    def run_all(self, runs: tuple[RunSpec, ...], frames: list[Any]) -> None:
        self.group += 1
        self.flush_each = False
        self.progress.clear_results()
        self.waiting.extend(runs)
        if len(runs) > 1:
            self.process.groups.put((self, self.group, time.monotonic() + RETURN_DELAY))

        while self.waiting:
            try:
                message = self.waiting.popleft()
            except IndexError:
                break  # another thread just returned it to the worker

            prefix = prefix_of(message["key"])
            if prefix not in self.short_prefixes:
                self.return_unstarted()  # the task may hold the GIL and keep other threads from doing this
            elif message.get("timeout"):
                self.flush()  # the worker assumes that the first run without a result is the current one

            result = self.result_of(Run(message, frames, self))
            packed = self.pack(result)
            self.results.append(packed)
            self.note_duration(prefix, result)
            if self.flush_each or not self.progress.add_result(packed):
                self.flush()
        self.flush()

    def note_duration(self, prefix: Any, result: Result) -> None:
        if "stop" not in result:
            return
        if result["stop"] - result["start"] > SHORT_TASK * 1e9:
            self.short_prefixes.discard(prefix)
        elif prefix not in self.short_prefixes:
            if len(self.short_prefixes) >= MAX_PREFIXES:
                self.short_prefixes.clear()
            self.short_prefixes.add(prefix)

    def return_unstarted(self, group: int | None = None) -> None:
        """Return unstarted runs to the worker and send the queued results. Safe to call from any thread."""
        if group not in (None, self.group):
            return

        self.flush_each = True
        while self.waiting:
            try:
                self.report(self.waiting.pop()["id"], "not-begun")
            except IndexError:
                break
        self.flush()

    def result_of(self, run: Run) -> Result:
        """Run a task and return its result."""
        process = self.process
        if (process.cancelled and process.take_cancellation(run.id)) or not self.progress.begin(run.id, run.key):
            return {"run": run.id, "outcome": "not-begun"}

        start = time.time_ns()
        run.start = start / 1e9
        ident = threading.get_ident()
        process.running[ident] = run

        try:
            taskworker.begin(process, run)
            try:
                value = forks.call(process.call, run)
            finally:
                taskworker.end(process, run)
                del process.running[ident]
                process.imports.task_finished()
                earlierruns.run_finished(process, run)

            if run.is_cancelled:
                threads.wait(run, was_interrupted=False)
            if run.hidden_error:
                raise run.hidden_error
            if issubclass(type(value), dict) or run.part_sum is not None:
                partsums.check(process, run, value)

            result = results.describe(run, value, start, self.memory_target)
            if "kept" in result:
                process.keep(run, value)
            taskworker.finished(run, result, value)
        except BaseException as e:  # includes SystemExit, which must only fail the task
            if run.id in stopping.requested:
                self.return_unstarted()  # the worker may not want them to run in this process anymore
                subprocesses.wait(run)
                threads.wait(run, was_interrupted=True)
            may_run_again = run.id in stopping.requested or threads.wait_after_failure(run, e)
            importreports.explain(e, process.welcome["worker"])
            runs_again = isinstance(run.hidden_error, Reschedule) or outages.caused(e, run)
            result = results.describe_error(run.id, Reschedule() if runs_again else e, start)
            if "failure" in result and not may_run_again:
                result["failure"]["errors"] = encode_errors({"gdask.ErrPermanent": b""})
            if "failure" in result and hasattr(run, "unreadable"):
                result["failure"]["input"] = run.unreadable
            taskworker.finished(run, result, e)

        self.progress.end()
        return result


def prefix_of(key: Any) -> Any:
    """Return the first word of a key, usually the function name. Dask's key_split is slower than a short task."""
    if type(key) is tuple and key:
        key = key[0]
    return key.partition("-")[0] if type(key) is str else None
