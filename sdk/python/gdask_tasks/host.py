"""The process that runs tasks from Dask clients for a Go worker."""

from __future__ import annotations

import asyncio
import atexit
import concurrent.futures
import functools
import inspect
import itertools
import logging
import os
import queue
import sys
import threading
import time
import types
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from dask.base import annotate
from dask.utils import typename
from distributed.sizeof import safe_sizeof

from gdask_compat import steps
from gdask_program import forks, tables
from gdask_program.allocators import IdleRelease, collect_garbage
from gdask_program.failures import text_of
from gdask_program.frames import FILES_LOST, SENDING_TIME
from gdask_program.host import VERSION, exit_now, start_thread
from gdask_program.logs import log_to_worker
from gdask_program.sharedmemory import AVAILABLE, pool
from gdask_worker import unpickling

from . import codeidentity, comparing, importreports, mainthread, memory, messages, rebinding, shardstore, spilling, stopping, taskworker
from .arrived import NOT_LOADED, Arrived
from .localprogram import LocalProgram
from .movable import is_movable
from .pandascopies import copy_of, protect_fused_steps
from .profiles import Profile, call_stacks
from .programmodules import Modules
from .progressfile import dump_stacks_on_signal
from .results import ordinary
from .run import Run
from .slices import Slices
from .taskthread import TaskThread
from .threads import watch_threads
from .values import Actors, Values

if TYPE_CHECKING:
    from .contract import Answer, Input, Request, RunSpec, ToHost, Welcome
    from .userclass import UserClasses

LOST_WORKER_GRACE = 2.0  # seconds to let running tasks finish after the worker exits

LIST_STEPS = "list-steps"  # its body is a task
RUN_STACK = "run-stack"
FORWARDED = ("forward", "plugin-add", "plugin-remove")  # requests whose body is a Dask protocol message

COMPARISONS = {"encodes": comparing.encodes, "matches": comparing.matches}  # requests whose body is an encoded value

MAX_CANCELLED = 10_000  # limit on remembered runs that were cancelled before they arrived


def is_coroutine(task: Any) -> bool:
    """Return `task.is_coro`, which takes longer than a short call."""
    function = getattr(task, "func", None)
    if type(function) is types.FunctionType and not function.__dict__ and not function.__code__.co_flags & inspect.CO_COROUTINE:
        return False
    return getattr(task, "is_coro", False)


class Process:
    """The task threads of this process, and the values they keep in memory."""

    def __init__(self, path: str, token: str, program: LocalProgram | None = None) -> None:
        self.path = path
        self.token = token
        self.program = program
        self.welcome: Welcome = {}
        self.values = Values()
        self.actors = Actors(self.values)
        self.slices = Slices(self.values)
        self.spilled: set[int] = set()  # handles that were written to disk and are not released yet
        self.shares_memory = False  # the worker can read this process's shared memory
        self.running: dict[int, Run] = {}  # by thread ID
        self.cancelled: dict[int, None] = {}  # runs that were cancelled before they started, oldest first
        self.cancelling = threading.Lock()  # guards changes to cancelled
        self.groups: queue.SimpleQueue[tuple[TaskThread, int, float]] = queue.SimpleQueue()  # batches of several runs; see watch_groups
        self.actor_calls: dict[int, str] = {}  # names of running actor methods, by thread ID
        self.user_classes: UserClasses | None = None
        self.idle = IdleRelease()
        self.status = "running"  # status of the Go worker
        self.profile = Profile(self.work)
        self.operations = {
            "call_stack": lambda request: call_stacks(self.work(), request or {}),
            "profile": lambda request: self.profile.answer(request or {}),
            "collect-garbage": self.release_memory,
            "identify-code": lambda request: codeidentity.identify(request["names"] or ()),
            "rebind": lambda request: rebinding.rebind(self, self.imports, request),
            "write-value": self.write_value,
            "transitions": lambda changes: taskworker.transitions(self, changes),
        }
        self.own_handles = itertools.count(1 << 62)  # far above any handle that the worker assigns
        self.request_ids = itertools.count(1)
        self.pending_replies: dict[int, concurrent.futures.Future[Any]] = {}
        self.pid = os.getpid()
        self.imports: importreports.Reporter = importreports.Reporter(self)
        self.modules = Modules(self)

    # API for tasks, documented in processapi.py

    def current_run(self) -> Run | None:
        return self.running.get(threading.get_ident())

    def work(self) -> dict[int, Any]:
        """Return the task key or actor method name that each busy thread is running."""
        return {thread: run.key for thread, run in list(self.running.items())} | self.actor_calls

    def is_forked(self) -> bool:
        return os.getpid() != self.pid

    def request(self, op: str, body: Any = None, run: int | None = None) -> Any:
        if self.is_forked():
            raise RuntimeError(f"cannot send request {op!r} to the worker from a forked child; do this in the process that runs the task")

        number = next(self.request_ids)
        reply = self.pending_replies[number] = concurrent.futures.Future()
        message = messages.Message()
        request: Request = {"id": number, "op": op, "body": body if body is None or type(body) in (dict, list) else message.value(body)}
        if run is not None:
            request["run"] = run

        self.control.send_encoded(message.pack({"request": request}))
        return reply.result()

    def secede(self) -> None:
        run = self.current_run()
        if run is None:
            raise ValueError("secede must be called from the thread that runs a task")
        run.seceded = True
        run.thread.report(run.id, "seceded")
        run.thread.return_unstarted()

    def event_loop(self) -> asyncio.AbstractEventLoop:
        """Return the event loop, which runs in the main thread."""
        return self.loop

    # Messages from the worker

    def serve(self) -> None:
        """Serve the worker until it stops this process or disconnects. Must be called from the main thread."""
        self.control = self.connect({
            "connection": "control", "version": VERSION, "oldest_version": VERSION, "pid": os.getpid(), "language": "python",
            "functions": [{"name": "dask", "signature": "any function from a Dask client"}], "max_runs": 0,
            "operations": [*self.operations, *FORWARDED, *COMPARISONS, LIST_STEPS, RUN_STACK],
        })
        message = self.control.receive()
        if message is None:
            exit_now("the worker rejected the connection; see the worker's log for details")

        self.start(message["welcome"])
        start_thread(self.read_control, message)
        mainthread.run(self.loop)

    def read_control(self, message: ToHost | None) -> None:
        """Handle the control connection. This must never wait for the main thread, which may be waiting for a reply."""
        try:
            while message is not None:
                self.handle(self.control, message)
                message = self.control.receive()
        except ConnectionError:
            pass  # the worker was killed
        self.stop(LOST_WORKER_GRACE)

    def start(self, welcome: Welcome) -> None:
        self.welcome = welcome
        self.shares_memory = self.control.shares_memory = AVAILABLE and welcome.get("shared_memory", False)

        if self.program:
            self.program.started(welcome)
        else:
            for name in ("distributed", "tornado", "bokeh"):  # their default handlers write unstructured text
                logging.getLogger(name).handlers.clear()
                logging.getLogger(name).propagate = True
            log_to_worker(welcome.get("log_level") or "info")

        dump_stacks_on_signal(welcome["local_directory"])
        start_thread(self.watch_groups)
        start_thread(self.idle.watch)
        if welcome.get("profile_interval"):
            start_thread(self.profile.record, welcome["profile_interval"])

        protect_fused_steps()
        taskworker.started(self)
        self.loop = mainthread.start()
        memory.tune()
        self.heap = memory.Heap(welcome["threads"])
        watch_threads(self.current_run)
        self.add_threads(welcome["connections"])

    def connect(self, hello: dict[str, Any]) -> messages.Connection:
        connection = messages.Connection(self.path)
        forks.sockets.add(connection.socket)
        connection.send({"hello": {"token": self.token, "shared_memory": AVAILABLE, "large_values": True, **hello}})
        connection.shares_memory = self.shares_memory
        return connection

    def add_threads(self, count: int) -> None:
        for _ in range(count):
            start_thread(TaskThread(self).serve)

    def handle(self, connection: messages.Connection, message: ToHost) -> None:
        """Handle the message fields that are valid on any connection."""
        if handles := message.get("release"):
            self.release(handles)
        for value in message.get("keep") or ():
            self.receive(value, message["frames"])
        for cancel in message.get("cancel") or ():
            self.cancel(cancel["run"])
            if cancel["cause"] == "interrupt":
                stopping.interrupt(cancel["run"], self.find_run)

        if message.get("no_files"):
            connection.paused_until = time.monotonic() + SENDING_TIME
        if message.get("heap_limit"):
            pool.limit = message["heap_limit"]
        if message.get("connect"):
            self.add_threads(message["connect"])

        if request := message.get("request"):
            arguments = request, message["frames"], message.get("files_lost", False)
            if request["id"]:
                start_thread(self.handle_request, *arguments)
            else:  # one-way request: handle it before the next message
                self.handle_request(*arguments)

        if message.get("answer"):
            self.receive_reply(message["answer"], message["frames"], message.get("files_lost", False))
        if message.get("stop"):
            start_thread(self.stop, message["stop"]["patience"])  # shutdown may send requests to the worker

    def release(self, handles: tuple[int, ...]) -> None:
        for handle in handles:
            self.slices.discard(handle)
            self.values.release(handle)
        self.idle.note_activity()

        if not self.spilled.isdisjoint(handles):  # the worker counts on their memory
            self.spilled.difference_update(handles)
            self.slices.detach()

    def write_value(self, request: dict[str, Any]) -> dict[str, int]:
        self.spilled.add(request["handle"])
        return spilling.write_value(self.encode_values, request)

    def release_memory(self, request: dict[str, Any]) -> None:
        self.slices.detach()
        shardstore.release_memory()
        collect_garbage(request)

    def find_run(self, run: int) -> Run | None:
        return next((running for running in list(self.running.values()) if running.id == run), None)

    def cancel(self, run: int) -> None:
        """Keep a run from starting. As in Dask, this lets a running task finish."""
        if running := self.find_run(run):
            running.is_cancelled = True
            return
        with self.cancelling:
            self.cancelled[run] = None
            if len(self.cancelled) > MAX_CANCELLED:
                del self.cancelled[next(iter(self.cancelled))]

    def take_cancellation(self, run: int) -> bool:
        """Return whether a run was cancelled, and forget it."""
        if run not in self.cancelled:
            return False
        with self.cancelling:
            self.cancelled.pop(run, None)
        return True

    def receive_reply(self, reply: Answer, frames: list[Any], files_lost: bool) -> None:
        future = self.pending_replies.pop(reply["id"], None)
        if future is None:
            return

        if error := FILES_LOST if files_lost else reply.get("error"):
            future.set_exception(RuntimeError(error))
        else:
            future.set_result(messages.load_body(reply.get("body"), frames))

    def handle_request(self, request: Request, frames: list[Any], files_lost: bool) -> None:
        """Handle a request from the worker. Some are slow, so those that expect a reply get their own thread."""
        message = messages.Message()
        try:
            if files_lost:
                raise RuntimeError(FILES_LOST)

            if request["op"] in FORWARDED:
                body = self.handle_forwarded(message, request, frames)
            elif request["op"] in COMPARISONS:
                value = self.values.stored(request["run"])
                is_untouched = type(value) is Arrived and value.loaded is NOT_LOADED
                parts = messages.parts_of(request["body"], frames)
                body = is_untouched or COMPARISONS[request["op"]](self.values.get_handle(request["run"]), parts)
            elif request["op"] == LIST_STEPS:
                body = steps.names_of(messages.load_value(request["body"], frames))
            elif request["op"] == RUN_STACK:
                body = stopping.stack_of(self.find_run(request["run"]))
            elif request["op"] in self.operations:
                body = self.operations[request["op"]](messages.load_body(request.get("body"), frames))
            else:
                raise RuntimeError(f"the Python task process does not support operation {request['op']}")
            message.pack({"answer": {"id": request["id"], "body": body}})
        except Exception as e:
            message = messages.Message().pack({"answer": {"id": request["id"], "error": text_of(e)}})

        if request["id"]:
            self.control.send_encoded(message)

    def handle_forwarded(self, message: messages.Message, request: Request, frames: list[Any]) -> Any:
        """Return the reply to a Dask protocol message, either as frames or as a map that the worker can read."""
        from . import forwarding

        place = request["body"][messages.SERIALIZED]
        reply = forwarding.handle(taskworker.lazy_worker(), frames[place + 1 :])
        if request["op"] == "forward":
            return message.framed({"serializer": "frames"}, reply)
        message.frames += reply[1:]
        return messages.unpack(reply[0])

    def watch_groups(self) -> None:
        """Return runs to the worker when they have waited too long behind others in their batch."""
        while True:
            thread, group, deadline = self.groups.get()
            if group == thread.group:  # each sleep ends by taking the GIL from a task
                time.sleep(max(0.0, deadline - time.monotonic()))
                thread.return_unstarted(group)

    def stop(self, grace: float) -> None:
        """Exit once no tasks are running, or after `grace` seconds."""
        deadline = time.monotonic() + grace
        if self.user_classes is not None:
            self.user_classes.close(grace)  # the worker has already asked for this, unless it failed to start or was killed
        while stopping.may_finish(self.running) and time.monotonic() < deadline:
            time.sleep(0.01)

        keys = [str(run.key) for run in list(self.running.values()) if run.id not in stopping.requested]
        if keys and not self.program:  # a program's cluster has its own warning
            text = "the worker's exit cuts off %d running task(s), whose files may be incomplete: %s"
            logging.getLogger("gdask.worker").warning(text, len(keys), ", ".join(keys))
        taskworker.stop(self, max(0.1, deadline - time.monotonic()))

        # Skip interpreter finalization, which takes a third of a second with large
        # libraries loaded.
        atexit._run_exitfuncs()
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(0)

    # Values

    def keep_inputs(self, runs: tuple[RunSpec, ...], frames: list[Any]) -> None:
        """Store the inputs of a batch up front, because later runs need them even if the first never starts."""
        for run in runs:
            for i in run.get("inputs") or ():
                if i.get("handle") and "value" in i:
                    self.values.add(i["handle"], i["key"], Arrived(i["value"], frames))

    def receive(self, value: Input, frames: list[Any]) -> None:
        """Store a value that the worker has moved to this process."""
        handle = value["handle"]
        parts = messages.parts_of(value["value"], frames)
        if any(part is None for part in parts):  # its shared memory could not be opened
            start_thread(self.request, "resend", None, handle)
            return

        def report_copy(used: list[int]) -> None:
            if not self.is_forked():
                self.request("copied", used, run=handle)

        self.values.receive(handle, value["key"], Arrived({messages.SERIALIZED: 0}, parts, report_copy))

    def keep(self, run: Run, value: Any) -> None:
        """Store the result of a run until the worker releases it."""
        self.values.add(run.id, run.key, value)
        if run.is_actor:
            self.values.actors.add(run.id)
        else:
            self.slices.add(run.id, value)

    def scatter(self, key: Any, value: Any) -> int:
        """Register a value in this process with the worker, and return its size."""
        handle = next(self.own_handles)
        nbytes = safe_sizeof(value)
        self.values.add(handle, key, value)
        self.request("scatter", {"key": key, "type": typename(type(value)), "nbytes": nbytes}, run=handle)
        return nbytes

    def input_of(self, handle: int) -> Any:
        """Return a value as other tasks and clients see it. Actors stay here and are represented by a proxy."""
        value = self.values.get_handle(handle)
        return taskworker.actor(self, self.values.keys_of[handle], value) if handle in self.values.actors else value

    def encode_values(self, get: ToHost) -> messages.Message:
        """Return the reply to a request for values."""
        context = {"sender": {"address": self.welcome["worker"]}, "recipient": {"address": get.get("recipient")}}
        message = messages.Message(get.get("serializers"), context)
        exact = get.get("exact", False)
        encoded = []

        for handle in get["get"]:
            count = len(message.frames)
            try:
                encoded.append({"value": self.encode_value(message, handle, exact)})
            except Exception as e:
                del message.frames[count:]
                encoded.append({"error": text_of(e)})
        return message.pack({"values": encoded})

    def encode_value(self, message: messages.Message, handle: int, exact: bool) -> Any:
        if handle in self.values.actors:
            return message.value(self.input_of(handle), exact)

        value, is_unshared = self.values.for_sending(handle)
        if type(value) is Arrived:
            parts = value.parts
            if value.loaded is NOT_LOADED:  # it may be impossible to decode here
                return message.encoded(parts)
            value = value.loaded
            is_unshared = False

        # Whatever else refers to a mutable value would keep using the original. Exact values are being spilled.
        immutable = tables.is_arrow(value)
        moves = self.shares_memory and not exact and (immutable or (is_unshared and is_movable(value)))
        replace = functools.partial(self.values.replace, handle, immutable=immutable) if moves else None
        return message.value(value, exact, replace)

    # Tasks

    def call(self, run: Run) -> Any:
        """Call a task's function and return its result."""
        if self.user_classes is None:
            function = self.load(run)
            return taskworker.new_context(run).run(function)  # after unpickling, since a module may set context variables

        try:
            function = self.load(run)
        except BaseException as e:  # the classes get it from task.run
            function = functools.partial(self.fail_then_reload, run, [e])
        return taskworker.new_context(run).run(self.user_classes.execute, run, function)

    def fail_then_reload(self, run: Run, errors: list[BaseException]) -> Any:
        """Stand in for a function that could not be unpickled. A class that retries may have removed the cause."""
        if errors:
            raise errors.pop()
        if hasattr(run, "unreadable"):
            del run.unreadable
        return self.load(run)()

    def load(self, run: Run) -> Callable[[], Any]:
        """Unpickle a task and its inputs, and return a function that runs it."""
        self.modules.admit(run)
        try:
            task = messages.load_value(run._message["call"], run._frames)
        except Exception as e:
            unpickling.mark(e)
            raise

        inputs = {}
        stored = []  # keys of the inputs with pandas objects that other tasks may use
        for i in run._message.get("inputs") or ():
            handle = i.get("handle")
            try:
                inputs[i["key"]] = self.input_of(handle) if handle else messages.load_value(i.get("value"), run._frames)
            except Exception as e:
                unpickling.mark(e)
                run.unreadable = i["key"]
                raise
            if handle and "pandas" in sys.modules and self.values.holds_pandas(handle, inputs[i["key"]]):
                stored.append(i["key"])

        if inputs:
            self.modules.admit(run, inputs.values())
        annotations = run.annotations if run._message.get("annotations") else None
        execute: Any = self.execute_in_span if annotations and "span" in annotations else self.execute
        if stored:  # copied for each call, since a worker class may repeat it
            return lambda: execute(run, task, inputs | {key: copy_of(inputs[key], {}) for key in stored}, annotations)
        return functools.partial(execute, run, task, inputs, annotations)

    def execute_in_span(self, run: Run, task: Any, inputs: dict[Any, Any], annotations: dict[str, Any]) -> Any:
        with annotate(span=annotations["span"]):  # tasks submitted by this one join its span
            return self.execute(run, task, inputs, annotations)

    def execute(self, run: Run, task: Any, inputs: dict[Any, Any], annotations: dict[str, Any] | None) -> Any:
        if is_coroutine(task):
            taskworker.ensure_worker()
            return asyncio.run_coroutine_threadsafe(self.execute_async(run, task, inputs), self.event_loop()).result()
        if annotations and annotations.get("executor", "default") != "default":
            return taskworker.execute(annotations["executor"], run, task, inputs)
        return stopping.call(run, task, inputs)

    async def execute_async(self, run: Run, task: Any, inputs: dict[Any, Any]) -> Any:
        try:
            return await stopping.call_async(run, task, inputs)
        except BaseException as e:
            if self.is_forked():  # the event loop would keep the exception, and the child would exit with code 0
                forks.exit_with(e)
            if isinstance(e, Exception) or (run.id in stopping.requested and not isinstance(e, (SystemExit, KeyboardInterrupt))):
                raise
            raise ordinary(e) from None  # it would stop the event loop, or count as a cancellation
