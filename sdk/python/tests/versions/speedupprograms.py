"""Generated programs on the futures API. test_speedups.py runs each in a new process.

A step may reenter the client only in ways that work with Dask's own client.
"""

import faulthandler
import gc
import itertools
import logging
import os
import pathlib
import pickle
import queue
import random
import signal
import sys
import threading
import time
import traceback
import warnings
import weakref
from concurrent.futures import CancelledError, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from unittest import mock

import dask
import distributed

import gdask
import speeduptasks
from gdask._adapter import connection

CONDITIONS = ("threads", "signals", "callbacks", "pause", "settings", "interruptions")
THREADS = 3
POLL = 0.005  # seconds
STRIDE = 7  # of the points at which a call can be interrupted, a program tries one in this many
LOCK = type(threading.Lock())
OPERATIONS = ("cancel", "submit", "result", "gather")  # with which a program reenters the client

SOURCE = compile(pathlib.Path(speeduptasks.__file__).read_text(), speeduptasks.__file__, "exec")
VALUES = [0, 1, True, 1.0, -0.0, None, "text", b"bytes", (1, 2), [1, [2]], {"key": 1}]
EDITS = [
    "OFFSET = {}", "with_defaults.__defaults__ = ({},)", "with_defaults.__kwdefaults__['second'] = {}",
    "closure.__closure__[0].cell_contents = {}", "def plain(value): return value, -{}",
    "annotated.__code__ = (lambda value: {}).__code__",
]  # fmt: skip
CLIENT_SETTINGS = {
    "distributed.diagnostics.computations.nframes": 1,
    "distributed.admin.large-graph-warning-threshold": "1 GB",
    "gdask.client.kept-graphs": "1 kB",
}

# The modules whose built-in functions read and change the state of the whole process.
STATEFUL_MODULES = ("gc", "_signal", "_warnings")
# Dask starts these threads once per process, and never stops them.
PERMANENT_THREADS = ("Dask-Callback-Thread", "Dask-Offload")


def conditions_of(seed):
    """Return the conditions of a seed. The first seeds have one each, and later ones add others."""
    rng = random.Random(seed)
    others = [name for name in CONDITIONS if seed >= len(CONDITIONS) and rng.random() < 0.3]
    return sorted({CONDITIONS[seed % len(CONDITIONS)], *others})


@dataclass
class Run:
    """One run of a seed's program."""

    seed: int
    mode: str  # "speedups", "plain", or "dask" for Dask's own client
    address: str
    scheduler_pid: int
    directory: pathlib.Path
    patience: int  # seconds after which a step is considered to hang


def outcome(function, *args):
    """Return the result of a call that may fail, or its error."""
    try:
        return function(*args)
    except CancelledError:
        return "cancelled"
    except ValueError as error:
        return type(error).__name__, error.args


def check(actual, expected):
    assert repr(actual) == repr(expected), f"got {actual!r:.200}, want {expected!r:.200}"  # == would confuse 1 with True
    return actual


def until(condition):
    while not condition():
        time.sleep(POLL)


class Gate:
    """Blocks the first task that calls `wait_at` with its path."""

    numbers = itertools.count()

    def __init__(self, run):
        self.path = run.directory / "gates" / str(next(self.numbers))
        self.reached = self.path.with_suffix(".reached")
        self.path.touch()

    def open(self):
        self.path.unlink(missing_ok=True)
        self.reached.unlink(missing_ok=True)


class Switcher:
    """A profile function that forces thread switches, especially between reading and changing the state of the process."""

    progress = threading.Condition()

    def __init__(self, seed):
        self.rng = random.Random(seed)

    def __call__(self, frame, event, function):
        if event != "c_return":
            return

        if getattr(function, "__module__", None) in STATEFUL_MODULES:
            with self.progress:
                self.progress.notify()
                if self.rng.random() < 0.5:
                    self.progress.wait(4 * POLL)  # the other threads may be done, or need a lock that this one holds
        elif self.rng.random() < 0.005:
            time.sleep(1e-5)


def holds_event_lock(frame):
    """Return whether a stack holds the lock of a `threading.Event`. A signal handler that waits there hangs Dask's client too."""
    waits = [caller for caller, _ in traceback.walk_stack(frame) if caller.f_code is threading.Event.wait.__code__]
    return any(wait.f_locals["self"]._cond._lock.locked() for wait in waits)


@contextmanager
def handling_signal(handler):
    """Call `handler` for the first SIGUSR1, and yield a function that returns whether it has started."""
    entered = threading.Lock()

    def handle(_, frame):
        if not holds_event_lock(frame) and entered.acquire(blocking=False):
            handler()

    signal.signal(signal.SIGUSR1, handle)
    yield entered.locked
    signal.signal(signal.SIGUSR1, signal.SIG_IGN)


@contextmanager
def signal_when_blocked(has_handled):
    """Send SIGUSR1 to the main thread once it waits for a socket or a lock."""
    blocked = threading.Event()

    def profile(frame, event, function):
        if event == "c_call" and (function.__name__ in ("poll", "select") or waits_for_lock(function)):
            sys.setprofile(None)
            blocked.set()

    def waits_for_lock(function):
        return function.__name__ == "acquire" and isinstance(function.__self__, LOCK) and function.__self__.locked()

    def send():
        blocked.wait()
        while not has_handled():  # a signal that arrives just before a system call does not interrupt it
            time.sleep(POLL)
            signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

    sender = threading.Thread(target=send, daemon=True)
    sender.start()
    sys.setprofile(profile)
    yield
    sender.join()


@contextmanager
def interrupted(position, interrupt):
    """Call `interrupt` at one of the points of the block where Python may run a signal handler or collect garbage."""
    points = itertools.count()

    def profile(frame, event, function):
        if event in ("call", "c_return") and not holds_event_lock(frame) and next(points) == position:
            sys.setprofile(None)
            print(f"interrupting {frame.f_code.co_filename}:{frame.f_lineno}", file=sys.stderr)
            interrupt()

    sys.setprofile(profile)
    yield
    sys.setprofile(None)


@contextmanager
def signalled(position, handler):
    """Like `interrupted`, but in a signal handler."""
    with handling_signal(handler), interrupted(position, lambda: signal.raise_signal(signal.SIGUSR1)):
        yield


class Program:
    """The steps of one thread. Each checks what it can, and returns what must be the same in every mode."""

    def __init__(self, run, client, name, notebook):
        self.run = run
        self.client = client
        self.name = name
        self.rng = random.Random(f"{run.seed} {name}")
        self.held = []  # of (future, result)
        self.notebook = notebook  # the globals of the functions that are pickled by value
        exec(SOURCE, notebook)
        notebook["evaluations"] = speeduptasks.evaluations

    def perform(self, steps):
        """Run the steps in a random order, and return their outcomes."""
        outcomes = []
        for step in self.rng.sample(steps, len(steps)):
            if self.name == "main":
                faulthandler.dump_traceback_later(self.run.patience, exit=True)
            outcomes.append(f"{self.name}, {step.__name__}: {step(self)!r}")
        return outcomes

    def function(self):
        name = self.rng.choice(speeduptasks.FUNCTIONS)
        is_imported = self.rng.random() < 0.5 or name == "names_missing_type"
        return getattr(speeduptasks, name) if is_imported else self.notebook[name]

    def call(self):
        """Submit a call, and return its future and expected result."""
        function = self.function()
        value = self.rng.choice(VALUES)
        options = self.rng.choice([{}, {}, {"pure": False}, {"priority": 1}])
        return self.client.submit(function, value, **options), function(value)

    def blocked_call(self):
        """Submit a call that does not finish before its gate is opened."""
        gate = Gate(self.run)
        return self.client.submit(speeduptasks.wait_at, gate.path, "passed"), gate

    # Ordinary steps

    def submit(self):
        future, expected = self.call()
        self.held.append((future, expected))
        return check(future.result(), expected)

    def submit_every_function(self):
        for name in speeduptasks.FUNCTIONS:
            function = getattr(speeduptasks, name)
            check(self.client.submit(function, 1).result(), function(1))

        # Pickling by value evaluates annotations, so Dask may fail too.
        results = []
        for name in speeduptasks.FUNCTIONS:
            try:
                results.append(self.client.submit(self.notebook[name], 1).result())
            except Exception as error:
                results.append(type(error).__name__)
        return results

    def map(self):
        function = self.function()
        values = range(self.rng.choice([0, 1, 3, 20]))
        futures = self.client.map(function, values, pure=self.rng.random() < 0.5)
        way = self.rng.choice(["gather", "wait", "as_completed"])
        if way == "wait":
            check(distributed.wait(futures).not_done, set())
        elif way == "as_completed":
            check(len(list(distributed.as_completed(futures))), len(futures))
        return check(self.client.gather(futures), [function(value) for value in values])

    def map_repeatedly(self):
        futures = [self.client.map(abs, [-i], pure=False) for i in range(10)]
        return check(self.client.gather(futures), [[i] for i in range(10)])

    def chain(self):
        future, expected = self.rng.choice([self.call(), *self.held])
        for _ in range(self.rng.randint(1, 3)):
            function = self.function()
            future = self.client.submit(function, future)
            expected = function(expected)
        return check(self.client.gather({"last": future}), {"last": expected})

    def fail(self):
        value = self.rng.randrange(3)
        failed = self.client.submit(speeduptasks.fail, value)
        dependent = self.client.submit(self.function(), failed)
        other, _ = self.call()
        check(outcome(dependent.result), ("ValueError", (value,)))
        return outcome(self.client.gather, [other, failed]), failed.status, len(self.client.gather([failed, other], errors="skip"))

    def cancel(self):
        future, gate = self.blocked_call()
        dependent = self.client.submit(speeduptasks.plain, future)
        future.cancel()
        outcomes = [outcome(future.result), outcome(dependent.result)]
        gate.open()
        return check(outcomes, ["cancelled", "cancelled"])

    def release(self):
        self.client.submit(self.function(), 1, pure=False)  # dropped before it finishes
        if self.held:
            future, _ = self.held.pop(self.rng.randrange(len(self.held)))
            if self.rng.random() < 0.5:
                future.release()

    def edit(self):
        functions = ["plain", "with_defaults", "annotated", "closure"]
        before = [self.client.submit(self.notebook[name], 1, pure=False) for name in functions]
        expected = [self.notebook[name](1) for name in functions]

        exec(self.rng.choice(EDITS).format(self.rng.randrange(100)), self.notebook)
        after = [self.client.submit(self.notebook[name], 1, pure=False) for name in functions]
        expected += [self.notebook[name](1) for name in functions]
        return check(self.client.gather(before + after), expected)

    def pass_watched_argument(self):
        function = self.function()
        value = self.rng.randrange(10**9)  # how often Dask pickles a repeated call depends on when the first is released
        pure = self.rng.random() < 0.5
        submitted = self.client.submit(function, speeduptasks.Watched(value), pure=pure)
        mapped = self.client.map(function, [speeduptasks.Watched(value + 1)], pure=pure)
        return check(self.client.gather([submitted, *mapped]), [function(value), function(value + 1)])

    # Steps that reenter the client

    def reenter(self, operation, future, gate):
        """Use the client while `future` is pending, and let that finish."""
        if operation == "cancel":
            future.cancel()
        gate.open()  # the next task may be assigned to the same thread

        if operation == "submit":
            return self.client.submit(abs, -1, pure=False).result()
        if operation == "result":
            return future.result()
        if operation == "gather":
            return self.client.gather([future, *self.client.map(abs, [-1, -2], pure=False)])
        return future.cancelled()

    def signal_while_waiting(self):
        waits = [lambda future: future.result(), self.client.gather]
        return [self.wait_with_signal(wait, operation) for wait in waits for operation in OPERATIONS]

    def wait_with_signal(self, wait, operation):
        outcomes = []
        future, gate = self.blocked_call()
        with handling_signal(lambda: outcomes.append(self.reenter(operation, future, gate))) as has_handled:
            with signal_when_blocked(has_handled):
                check(outcome(wait, future), "cancelled" if operation == "cancel" else "passed")
        return outcomes

    def signal_while_submitting(self):
        outcomes = []
        operation = self.rng.choice(OPERATIONS)

        # The handler runs while Dask holds its lock for tokens. Before Python 3.12, a submission also needs the lock
        # of a cached_property, which Dask's `map` in another thread takes first. That hangs Dask's client too.
        if operation in ("submit", "gather") and sys.version_info < (3, 12) and "threads" in conditions_of(self.run.seed):
            operation = "result"

        future, gate = self.blocked_call()
        with handling_signal(lambda: outcomes.append(self.reenter(operation, future, gate))):
            submitted = self.client.submit(speeduptasks.plain, speeduptasks.Signalling(self.rng.randrange(10**9)))
        check(len(outcomes), 1)
        return outcomes, submitted.result()

    def reenter_from_callback(self):
        outcomes = queue.SimpleQueue()
        operation = self.rng.choice(OPERATIONS)
        first, _ = self.call()
        first.result()

        future, gate = self.blocked_call()
        first.add_done_callback(lambda _: outcomes.put(self.reenter(operation, future, gate)))
        check(outcome(future.result), "cancelled" if operation == "cancel" else "passed")
        return outcomes.get()

    def reenter_from_finalizer(self):
        """The client must not keep a function alive, whose finalizer would then never run."""
        inner = queue.SimpleQueue()
        function = speeduptasks.enclose(self.rng.randrange(10**9))
        weakref.finalize(function, lambda: inner.put(self.client.submit(abs, -1, pure=False)))
        check(self.client.submit(function, 1).result(), function(1))

        del function
        while inner.empty():
            gc.collect()
            time.sleep(POLL)
        return inner.get().result()

    def interrupt_anywhere(self, interruption, reenter):
        """Repeat a call, and reenter the client at a later point each time, until the call returns before that point."""
        gc.collect()
        kept = []  # Dask's event loop would wait for the interrupted call if it had to release a future
        for position in itertools.count(self.rng.randrange(STRIDE), STRIDE):
            other = self.client.submit(abs, -1, pure=False)
            other.result()

            inner = []
            with interruption(position, lambda: inner.append(reenter(other))):  # noqa: B023
                outer = self.client.submit(abs, -2, pure=False)
                check(outer.result(), 2)
            if not inner:
                return

            check(inner[0].result(), 3)
            kept += [other, outer, *inner]

    def submit_anywhere(self):
        """This is all that a finalizer may do, since it can also run on the event loop."""
        self.interrupt_anywhere(interrupted, lambda _: self.client.submit(abs, -3, pure=False))

    def cancel_anywhere(self):
        def cancel(other):
            other.cancel()
            return finished

        finished = self.client.submit(abs, -3, pure=False)
        self.interrupt_anywhere(signalled, cancel)

    def wait_anywhere(self):
        def wait(_):
            future = self.client.submit(abs, -3, pure=False)
            future.result()
            return future

        self.interrupt_anywhere(signalled, wait)

    # Steps that affect the whole cluster

    def pause_scheduler(self):
        """Submit more than the sockets can buffer to a paused scheduler, and let the client give up its connection."""
        log = self.run.directory / "log"
        size = self.rng.randrange(16, 24) * 2**20
        earlier, expected = self.call()

        os.kill(self.run.scheduler_pid, signal.SIGSTOP)
        future = self.client.submit(len, bytes(size), pure=False)
        with mock.patch.object(connection, "HEARTBEAT_SPACING", 0):
            while self.run.mode != "dask" and "Lost connection" not in log.read_text():  # Dask's client never gives up
                self.client.loop.add_callback(self.client._heartbeat)
                time.sleep(POLL)
        os.kill(self.run.scheduler_pid, signal.SIGCONT)

        check(future.result(), size)
        check(earlier.result(), expected)
        return self.submit()

    def spread_calls(self):
        """While one call of a function that used to be fast takes long, the other worker must get most of the rest."""
        convert = self.notebook["convert"]
        convert.__name__ = f"convert_{self.run.mode}_{self.run.seed}"  # the scheduler remembers durations by name
        missing = self.run.directory / "missing"
        self.client.gather(self.client.map(convert, [missing] * 200, range(200)))

        other_work, other_gate = self.blocked_call()
        until(other_gate.reached.exists)
        gate = Gate(self.run)
        futures = self.client.map(convert, [gate.path] * 16, range(16))
        until(gate.reached.exists)

        other_gate.open()
        other_work.result()
        until(lambda: sum(future.done() for future in futures) >= 8)  # hangs if they wait behind the long call
        gate.open()
        return check(len(set(self.client.gather(futures))), 2)


ORDINARY_STEPS = [
    *[Program.submit] * 3, Program.submit_every_function, Program.map, Program.map, Program.map_repeatedly, Program.chain, Program.chain,
    Program.fail, Program.cancel, Program.release, Program.edit, Program.edit, Program.pass_watched_argument,
]  # fmt: skip
STEPS_OF_CONDITION = {
    "signals": [Program.signal_while_waiting, *[Program.signal_while_submitting] * 4],
    "callbacks": [*[Program.reenter_from_callback] * 4, Program.reenter_from_finalizer],
    "pause": [Program.pause_scheduler],
}


def perform_in_thread(run, client, name):
    program = Program(run, client, name, {"__name__": "__main__"})
    sys.setprofile(Switcher(f"{run.seed} {name}"))
    return program.perform([Program.map_repeatedly]) + program.perform(ORDINARY_STEPS)


def perform_all(run, client):
    conditions = conditions_of(run.seed)
    program = Program(run, client, "main", vars(sys.modules["__main__"]))
    steps = ORDINARY_STEPS + [step for name in conditions for step in STEPS_OF_CONDITION.get(name, [])]

    pool = ThreadPoolExecutor(THREADS)
    threads = [pool.submit(perform_in_thread, run, client, f"thread {i}") for i in range(THREADS) if "threads" in conditions]
    outcomes = program.perform(steps)
    for thread in threads:
        outcomes += thread.result()
    pool.shutdown()

    if "settings" in conditions:
        outcomes += program.perform([Program.spread_calls])
    if "interruptions" in conditions:
        outcomes += program.perform([Program.submit_anywhere, Program.cancel_anywhere, Program.wait_anywhere])
    return outcomes


def configure_process(run):
    """Choose the state of the process. Otherwise, resetting it to the defaults would go unnoticed."""
    rng = random.Random(run.seed)
    signal.signal(signal.SIGUSR1, signal.SIG_IGN)
    warnings.filterwarnings("ignore", "Sending large graph")
    logging.getLogger("distributed.protocol.pickle").disabled = True  # it logs the errors that it raises
    dask.config.set({"gdask.speedups": run.mode == "speedups"})

    # Dask draws from the global generator. With its own, any change is gdask's.
    for module in ("dask.sizeof", "distributed.comm.core", "distributed.utils_comm"):
        sys.modules[module].random = random.Random()

    if run.seed >= len(CONDITIONS):
        gc.set_threshold(rng.choice([100, 5000]))
        sys.setswitchinterval(rng.choice([1e-5, 0.001, 0.01]))
        if rng.random() < 0.2:
            gc.disable()
        if "settings" in conditions_of(run.seed):
            dask.config.set(dict(rng.sample(sorted(CLIENT_SETTINGS.items()), 2)))


def process_state():
    """Return the state that a client must not change."""
    return {
        "garbage collector": (gc.isenabled(), gc.get_threshold(), gc.get_debug(), gc.get_freeze_count(), list(gc.callbacks)),
        "signal handlers": {number: signal.getsignal(number) for number in signal.valid_signals()},
        "signal mask": signal.pthread_sigmask(signal.SIG_BLOCK, []),
        "switch interval": sys.getswitchinterval(),
        "recursion limit": sys.getrecursionlimit(),
        "hooks": (sys.gettrace(), sys.getprofile(), sys.excepthook, sys.unraisablehook, threading.excepthook, warnings.showwarning),
        "standard streams": (sys.stdin, sys.stdout, sys.stderr),
        "random state": hash(random.getstate()),
        "warnings filters": list(warnings.filters),
        "root logger": (logging.root.level, list(logging.root.handlers)),
        "environment": dict(os.environ),
        "directory": os.getcwd(),
        "import path": list(sys.path),
    }


def resources():
    """Return what a closed client must have given back."""
    threads = [thread.name for thread in threading.enumerate() if not thread.name.startswith(PERMANENT_THREADS)]
    return {"threads": threads, "file descriptors": sorted(os.listdir("/dev/fd"))}


def check_unchanged(before, after):
    changes = [f"{name} was {before[name]}, and is now {after[name]}" for name in before if before[name] != after[name]]
    assert not changes, "; ".join(changes)


def run_program(run):
    configure_process(run)
    ignored_errors = []  # in finalizers
    sys.unraisablehook = lambda error: ignored_errors.append(f"{error.exc_value!r} in {error.object!r}")
    state = process_state()
    owned = resources()

    client = (distributed if run.mode == "dask" else gdask).Client(run.address, timeout=run.patience)
    outcomes = perform_all(run, client)
    check_unchanged(state, process_state())

    client.close()
    check_unchanged(state, process_state())
    check_unchanged(owned, resources())
    check(ignored_errors, [])
    return outcomes, speeduptasks.evaluations


def main(run):
    """Write the program's outcomes to a file. If it fails or hangs, leave the stacks in its log."""
    with (run.directory / "log").open("w") as log:
        os.dup2(log.fileno(), 2)
    faulthandler.dump_traceback_later(run.patience, exit=True)

    try:
        (run.directory / "outcomes").write_bytes(pickle.dumps(run_program(run)))
    except BaseException:
        traceback.print_exc()
        os._exit(1)  # other threads may be blocked
