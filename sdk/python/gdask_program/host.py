"""The program host: the process that runs the functions of a program for a worker."""

from __future__ import annotations

import errno
import logging
import os
import queue
import signal
import sys
import threading
import time
import traceback
from typing import Any, NoReturn, Optional

from . import forks
from .allocators import IdleRelease, collect_garbage
from .codec import Unencodable, decode, hashable
from .failures import encode_errors, errors_for_go, failure_of, is_ours, shorten, text_of, traceback_of
from .frames import FILES_LOST, SENDING_TIME, Connection
from .functions import Functions, ProgramError
from .logs import log_to_worker
from .profile import Profile, current_frames
from .sharedmemory import AVAILABLE, pool, share_value
from .values import Framed, MessageEncoder, load, settle, size_of, type_name

VERSION = 1  # of the contract with the worker; also the oldest one that this package speaks

SOCKET_ENV = "GDASK_PROGRAM_SOCKET"
TOKEN_ENV = "GDASK_PROGRAM_TOKEN"

# Results of up to so many bytes travel with the answer unless they have to be pickled, so that the
# worker can give them to other processes without asking.
SMALL = 4 << 10

# Some libraries take long to import. After so many seconds the program connects to the worker all the
# same, which would give up otherwise; the list of its functions is empty then.
IMPORT_TIME = 10.0

# Runs that have not begun after so many seconds are given back, since another process may be free.
GIVE_BACK = 0.001

CONNECT_PAUSE = 0.1  # seconds between two attempts to connect while this process has too many open files

SIGNAL_PAUSE = 0.05  # seconds between two signals that are to end one function

LOST_PATIENCE = 2.0  # seconds for a function to end when the worker has ended

MOST_CANCELLED = 10_000  # runs to remember that were cancelled before they arrived

log = logging.getLogger("gdask")


class Reschedule(Exception):
    """Raised by a function to have its task run again, perhaps on another worker."""


class Cancelled(BaseException):
    """Ends a function whose result is no longer wanted. Its text is the cause."""


class Group:
    """Runs that arrived in one message."""

    def __init__(self, connection: Connection, runs: list) -> None:
        self.connection = connection
        self.lock = threading.Lock()
        self.waiting = runs[::-1]  # the next one is the last
        self.running = False
        self.results: list = []
        self.at_once = False  # whether each result is sent by itself, and not with those after it

    def next(self) -> Optional[dict]:
        with self.lock:
            self.running = bool(self.waiting)
            return self.waiting.pop() if self.waiting else None

    def add(self, result: dict) -> None:
        with self.lock:
            self.running = False
            self.results.append(result)
            if self.at_once or not self.waiting or self.waiting[-1].get("timeout"):
                self.send()  # while the next function runs, nothing may be sent, and the worker watches its time

    def give_back(self) -> None:
        """Send what is ready, and give back what has not begun, except the next one if none runs."""
        with self.lock:
            self.at_once = True
            keep = [] if self.running or not self.waiting else [self.waiting.pop()]
            self.results += ({"run": r["id"], "outcome": "not-begun"} for r in reversed(self.waiting))
            self.waiting = keep
            if self.results:
                self.send()

    def send(self) -> None:
        self.connection.send({"results": self.results})
        self.results = []


class Host:
    """Serves the functions of a program. They run in the main thread, one at a time.

    Only the main thread can be interrupted while it sleeps or waits. Other threads read the
    connections, so that values can be fetched while a function runs.
    """

    def __init__(self, functions: Functions, path: str, token: str) -> None:
        self.functions, self.path, self.token = functions, path, token
        self.values: dict[int, Any] = {}  # by handle
        self.shares_memory = False  # the worker can read it
        self.imported = threading.Event()
        self.log_level: queue.SimpleQueue = queue.SimpleQueue()  # that of the worker, once
        self.groups: queue.SimpleQueue = queue.SimpleQueue()  # None ends the main thread
        self.lock = threading.Lock()  # guards the fields below
        self.run: Optional[dict] = None  # the run whose function is called
        self.cause: Optional[tuple] = None  # the run that is to end, and why
        self.cancelled: dict[int, str] = {}  # causes of runs that have not begun
        self.profile = Profile(lambda: self.run)
        self.idle = IdleRelease()
        self.operations = {
            "run": self.run_outside_of_tasks, "call_stack": self.call_stacks, "profile": self.profile.answer,
            "collect-garbage": collect_garbage,
        }

    def serve(self, module: str) -> None:
        """Import the module and run its functions until the worker stops the program."""
        signal.signal(signal.SIGURG, self.interrupted)
        forks.keep_for_children(pool)
        start_thread(self.control)
        start_thread(self.idle.watch)
        self.functions.load(module)
        self.imported.set()
        log_to_worker(self.log_level.get())  # after the import, since the program may have decided otherwise
        group = self.groups.get()
        while group is not None:
            run = group.next()
            while run is not None:
                try:
                    group.add(self.result_of(run))
                except ConnectionError:
                    pass  # the worker has ended, and the thread of the control connection ends the program
                run = group.next()
            self.idle.note_activity()
            group = self.groups.get()

    def connect(self, hello: dict) -> Connection:
        c = Connection(self.path)
        forks.sockets.add(c.socket)
        c.send({"hello": {"token": self.token, "shared_memory": AVAILABLE, "large_values": True, "notes": True, **hello}})
        c.shares_memory = self.shares_memory
        return c

    def add_connections(self, n: int) -> None:
        for _ in range(n):
            start_thread(self.work)

    def control(self) -> None:
        """Serve the control connection. The process ends with it."""
        self.imported.wait(IMPORT_TIME)
        c = self.connect({
            "connection": "control", "version": VERSION, "oldest_version": VERSION, "pid": os.getpid(), "language": "python",
            "functions": self.functions.described() if self.imported.is_set() else [], "max_runs": 1, "operations": list(self.operations),
        })
        try:
            message = c.receive()
            if message is None:
                exit_now("the worker rejected the connection; see the worker's log for details")
            self.welcome(message["welcome"])
            c.shares_memory = self.shares_memory
            while message is not None:
                self.handle(c, message)
                message = c.receive()
        except ConnectionError:
            pass  # the worker was killed
        self.stop(LOST_PATIENCE)

    def welcome(self, worker: dict) -> None:
        if worker["version"] != VERSION:
            exit_now(f"protocol version mismatch: the worker uses version {worker['version']}, this program uses {VERSION}; "
                     "rebuild the program with the worker's version of gdask")
        self.shares_memory = AVAILABLE and worker.get("shared_memory", False)
        self.log_level.put(worker.get("log_level") or "info")
        if worker.get("profile_interval"):
            start_thread(self.profile.record, worker["profile_interval"])
        self.add_connections(worker["connections"])

    def work(self) -> None:
        """Open a work connection and read it."""
        c = None
        while c is None:
            try:
                c = self.connect({"connection": "work"})
            except OSError as e:
                if e.errno not in (errno.EMFILE, errno.ENFILE):
                    raise
                time.sleep(CONNECT_PAUSE)  # the worker waits for the connection, and a function may close files
        while self.handle_work(c):
            pass

    def handle_work(self, c: Connection) -> bool:
        """Do what the next message says. Nothing refers to its values while the one after it is awaited.

        Return False when the worker has closed the connection.
        """
        message = c.receive()
        if message is None:
            return False
        self.handle(c, message)
        runs = message.get("runs")
        if runs and message.get("files_lost"):
            log.warning("task inputs must be resent: %s", FILES_LOST)
            c.send({"results": [{"run": r["id"], "outcome": "not-received", "failure": {"text": FILES_LOST}} for r in runs]})
        elif runs:
            for i in (i for r in runs for i in r.get("inputs") or ()):
                if i.get("handle") and "value" in i:  # for this run and later ones, also if this one does not begin
                    self.values[i["handle"]] = i["value"]
            group = Group(c, runs)
            self.groups.put(group)
            if len(runs) > 1 and not c.readable_within(GIVE_BACK):
                group.give_back()
        if message.get("get"):
            if self.shares_memory:
                for handle in message["get"]:
                    if handle in self.values:  # and stays there until the worker has the answer
                        self.values[handle] = share_value(self.values[handle])
            c.send_encoded(self.encode_values(message["get"]))
        return True

    def handle(self, c: Connection, message: dict) -> None:
        """Do what may come over any connection."""
        for handle in message.get("release") or ():
            self.values.pop(handle, None)
            self.idle.note_activity()
        for m in message.get("cancel") or ():
            self.cancel(m["run"], m["cause"])
        if message.get("no_files"):
            c.paused_until = time.monotonic() + SENDING_TIME
        if message.get("heap_limit"):
            pool.limit = message["heap_limit"]
        if message.get("connect"):
            self.add_connections(message["connect"])
        if message.get("request"):
            start_thread(self.answer, c, message["request"], message.get("files_lost"))
        if message.get("stop"):
            self.stop(message["stop"]["patience"])

    def stop(self, patience: float) -> None:
        """End the function that runs, and the main thread. Kill the process if that takes long."""
        timer = threading.Timer(patience, exit_now, [f"a function did not return within {patience:g} s"])
        timer.daemon = True
        timer.start()
        self.groups.put(None)
        with self.lock:
            if self.run is not None:
                self.interrupt("closing")

    def encode_values(self, handles: list) -> MessageEncoder:
        e = MessageEncoder()
        e.map(1)
        e.text("values")
        e.array(len(handles))
        for handle in handles:
            start = len(e.out), len(e.frames)
            try:
                e.map(1)
                e.text("value")
                value = self.values[handle]
                if type(value) is Framed:
                    e.add_frames(value.header, value.frames)
                else:
                    e.user_value(load(value))
            except Exception as error:
                e.back_to(start)
                e.value({"error": f"the program has no value {handle}" if handle not in self.values else text_of(error)})
        return e

    def answer(self, c: Connection, request: dict, files_lost: bool) -> None:
        """Answer a request, in a thread of its own: some take long."""
        operation = self.operations.get(request["op"])
        answer = {"id": request["id"]}
        try:
            if operation is None:
                raise ProgramError(f"Python programs do not support operation {request['op']}")
            if files_lost:
                raise ProgramError(FILES_LOST)
            answer["body"] = operation(request.get("body") or {})
            encoded = MessageEncoder()
            encoded.value({"answer": answer})
        except Exception as e:
            encoded = MessageEncoder()
            encoded.value({"answer": {"id": request["id"], "error": text_of(e)}})
        if request["id"]:
            c.send_encoded(encoded)

    def run_outside_of_tasks(self, request: dict) -> dict:
        """Call a function for gdask.Run."""
        packed = request.get("gdask_call")
        if packed is None:
            return {"status": "error", "exception_text": "this program can only run its own functions"}
        call, *frames = decode(load(packed), lambda i: None)
        call = decode(call, lambda i: Framed([None, *frames], i + 1))
        if request.get("wait") is False:
            start_thread(self.call_function, call)
            return {"status": "OK", "result": None}
        return self.call_function(call)

    def call_function(self, call: list) -> dict:
        try:
            function = self.functions.get(call[0])
            return {"status": "OK", "result": settle(forks.call(function.call, *function.arguments(call[2:], {})))}
        except BaseException as e:
            log.warning("%s failed outside of a task: %s", call[0], text_of(e))
            return {"status": "error", "exception_text": text_of(e), "traceback_text": traceback_of(e), "gdask_errors": errors_for_go(e)}
        finally:
            self.idle.note_activity()

    def call_stacks(self, request: dict) -> dict:
        keys = request.get("keys")
        with self.lock:
            run = self.run
        if run is None or keys is not None and run["key"] not in keys:
            return {}
        frame = current_frames().get(threading.main_thread().ident)
        lines = [shorten(line) for f in traceback.extract_stack(frame) if not is_ours(f.filename) for line in traceback.format_list([f])]
        return {hashable(run["key"]): lines}

    # Running functions.

    def cancel(self, run: int, cause: str) -> None:
        """End a run, or remember that it is not to begin: a message may arrive before the run."""
        with self.lock:
            if self.run is None or self.run["id"] != run:
                self.cancelled[run] = cause
                if len(self.cancelled) > MOST_CANCELLED:
                    del self.cancelled[next(iter(self.cancelled))]
                return
            self.interrupt(cause)

    def expire(self, run: dict) -> None:
        with self.lock:
            if self.run is run:
                self.interrupt("timeout")

    def interrupt(self, cause: str) -> None:
        """Raise Cancelled in the main thread, soon."""
        self.cause = (self.run, cause)
        start_thread(self.signal_main_thread)

    def signal_main_thread(self) -> None:
        """Send a signal, which also ends waiting, such as time.sleep, until it was noticed.

        One that comes right before the waiting begins does not end it.
        """
        while self.cause is not None and self.cause[0] is self.run:
            signal.pthread_kill(threading.main_thread().ident, signal.SIGURG)
            time.sleep(SIGNAL_PAUSE)

    def interrupted(self, *_: Any) -> None:
        """Handle the signal, in the main thread."""
        if self.cause is not None and self.cause[0] is self.run is not None:
            cause, self.cause, self.run = self.cause[1], None, None
            raise Cancelled(cause)

    def result_of(self, run: dict) -> dict:
        """Call the function of a run and return the result."""
        result: dict = {"run": run["id"]}
        timeout = run.get("timeout")
        timer = threading.Timer(timeout, self.expire, (run,)) if timeout else None
        try:
            try:
                with self.lock:
                    if self.cancelled.pop(run["id"], None):
                        return {**result, "outcome": "not-begun"}
                    self.run = run
                if timer:
                    timer.start()
                function, arguments = self.prepare(run)
                result["start"] = time.time_ns()
                value = forks.call(function.call, *arguments)
            finally:
                self.run = self.cause = None
                result["stop"] = time.time_ns()
                result.setdefault("start", result["stop"])
            self.keep(run, settle(value), result)
        except Reschedule:
            result["outcome"] = "reschedule"
        except Cancelled as e:
            timed_out = str(e) == "timeout"
            result.update(outcome="failed", failure={
                "text": f"timeout of {timeout:g} s exceeded" if timed_out and timeout else str(e), "traceback": traceback_of(e),
                "errors": encode_errors({"context.DeadlineExceeded" if timed_out else "context.Canceled": b""}),
            })
        except BaseException as e:  # SystemExit, too: only the function ends
            result.update(outcome="failed", failure=failure_of(e))
        if timer:
            timer.cancel()
        return result

    def prepare(self, run: dict) -> tuple:
        """Return the function of a run and its arguments."""
        if run.get("actor"):
            raise ProgramError("Python programs do not support actors; return the object from a function and pass its future instead")
        inputs = {}
        for i in run.get("inputs") or ():
            handle = i.get("handle")
            if handle and handle not in self.values:
                raise ProgramError(f"the program has no value {handle} (the result of {i['key']})")
            inputs[hashable(i["key"])] = self.values[handle] if handle else i.get("value")
        name, _, *arguments = run["call"]
        function = self.functions.get(name)
        return function, function.arguments(arguments, inputs)

    def keep(self, run: dict, value: Any, result: dict) -> None:
        """Add a value to its result: small plain ones as they are, others as a handle."""
        result.update(type=type_name(value), nbytes=size_of(value))
        if result["nbytes"] <= SMALL:
            try:
                MessageEncoder().value(value)
            except Unencodable:
                pass  # other processes get it pickled
            else:
                result["value"] = value
                return
        self.values[run["id"]] = value
        result["kept"] = True


def start_thread(f: Any, *args: Any) -> None:
    threading.Thread(target=guarded, args=(f, *args), daemon=True).start()


def guarded(f: Any, *args: Any) -> None:
    """Call f. Without the thread that it is, the worker would wait for ever: so end the process."""
    try:
        f(*args)
    except ConnectionError:
        pass  # the worker has ended, and the thread of the control connection ends the program
    except BaseException as e:
        exit_now("".join(traceback.format_exception(type(e), e, e.__traceback__)))


def exit_now(why: str) -> NoReturn:
    """End the process, whatever the main thread does."""
    print("gdask: program is exiting:", why, file=sys.stderr)
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(1)
