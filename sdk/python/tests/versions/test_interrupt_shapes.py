"""Interrupt generated functions at each of their statements, and check that no cleanup is skipped.

The bytecode differs between Python versions, so `make versions-test` runs this file on each supported one.
"""

import ast
import asyncio
import contextlib
import itertools
import logging
import pathlib
import queue
import random
import sys
import textwrap
import threading
import time
import types
import weakref

import pytest

from gdask_program.host import Cancelled
from gdask_tasks import safepoints, stopping, tracing
from gdask_tasks.run import Run

PATIENCE = 60  # seconds; reached only if a test fails
IDS = itertools.count(10**6)

# In these templates, BODY is another shape and N is unique. `hold` and `free` are C functions, like those of a lock.
GUARDS = [
    "hold(N)\ntry:\n    BODY\nfinally:\n    free(N)",
    "hold(N)\nheld = True\ntry:\n    BODY\nfinally:\n    step()\n    for _ in range(2):\n        step()\n    free(N)",
    "got = not hold(N)\nif got:\n    try:\n        BODY\n    finally:\n        give_back(N)",
    "take(N)\ntry:\n    BODY\nexcept KeyError:\n    pass\nelse:\n    step()\nfinally:\n    free(N)",
    "hold(N)\ntry:\n    BODY\nfinally:\n    step()\n    try:\n        fail()\n    except KeyError:\n        step()\n    free(N)",
    "with Guard(N):\n    BODY",
    "with Guard(N) as first, Guard(-N):\n    BODY",
    "with (\n    Guard(N),\n    Aliased(-N),\n):\n    BODY",
    "with generated(N):\n    BODY",
    "with locks[N]:\n    BODY",
    "with contextlib.ExitStack() as stack:\n    stack.enter_context(locks[N])\n    BODY",
    "with contextlib.suppress(KeyError), Guard(N):\n    BODY\n    fail()",
    "try:\n    fail()\nexcept KeyError as error:\n    BODY",
]
LOOPS = [
    "for i in range(2):\n    BODY",
    "for i in range(2):\n    BODY\n    if i == 5:\n        x += 1",
    "for i in range(3):\n    if i == 1:\n        continue\n    BODY\nelse:\n    step()",
    "cN = 0\nwhile cN < 2:\n    cN += 1\n    BODY",
    "cN = 0\nwhile True:\n    cN += 1\n    BODY\n    if cN >= 2:\n        break",
]
LEAVES = [
    "step()",
    "[step() for _ in range(2)]",
    "step(); step()",
    "with Guard(N): step()",
    "with locks[N]: x = [step() for _ in range(2)]",
    "if x: return step() if x else x",
    "if x: step(); return 1",
]
ENDLESS = [
    "while True: pass",
    "while x: pass",
    "while x:\n    x += 1",
    "for i in count():\n    if i < 0:\n        x += 1",
    "while True:\n    x += 1\n    if x < 0:\n        break",
    "while True:\n    try:\n        x = abs(x)\n    except KeyError:\n        continue",  # without a call, 3.10 keeps the GIL
    "while True:\n    try:\n        x += 1\n    finally:\n        time.sleep(0.001)",
    "[i for i in count() if i < 0]",
    "sum(i for i in count())",
    "max(map(lambda i: -i, count()))",
    "list(map(lambda i: time.sleep(0.002), count()))",
    "with Guard(N): recurse(100)",
]

HELPERS = """
def take(n):
    hold(n)
    step()
    return n

def give_back(n):
    step()
    free(n)

def fail():
    raise KeyError

def recurse(n):
    return n and recurse(n - 1) + recurse(n - 1)

class Guard:
    def __init__(self, n):
        self.n = n

    def __enter__(self):
        take(self.n)

    def __exit__(self, *_):
        give_back(self.n)

class Aliased(Guard):
    def close(self, *_):
        give_back(self.n)

    __exit__ = close

@contextlib.contextmanager
def generated(n):
    take(n)
    try:
        yield
    finally:
        give_back(n)
"""


def nest(*templates):
    text = "BODY"
    for n, template in enumerate(templates, 1):
        indent = next(line.partition("BODY")[0] for line in text.splitlines() if "BODY" in line)
        text = text.replace(indent + "BODY", textwrap.indent(template.replace("N", str(n)), indent))
    return "def task(x):\n" + textwrap.indent(text, "    ")


class Subject:
    """A generated function, and what it holds."""

    def __init__(self, source, step):
        self.source = source
        self.held = []
        self.locks = [threading.Lock() for _ in range(10)]
        names = {"__name__": "subject", "contextlib": contextlib, "time": time, "count": itertools.count, "locks": self.locks}
        names.update(hold=self.held.append, free=self.held.remove, step=step)
        exec(HELPERS + source, names)
        self.task = names["task"]

    def check(self):
        assert not self.held and not any(lock.locked() for lock in self.locks), self.source


def new_run():
    return Run({"id": next(IDS), "key": "key"}, [], None)


def interrupt(run):
    stopping.interrupt(run.id, {run.id: run}.get)


@pytest.fixture(autouse=True)
def frequent_switches():
    previous = sys.getswitchinterval()
    sys.setswitchinterval(1e-5)
    yield
    sys.setswitchinterval(previous)
    stopping.requested.clear()


def shapes():
    blocks = GUARDS + LOOPS
    for outer, inner in itertools.product(blocks, blocks):
        yield nest(outer, inner, "step()")
    for block, leaf in itertools.product(blocks, LEAVES):
        yield nest(GUARDS[0], block, leaf)
    for guard, jump in itertools.product(GUARDS, ["break", "continue"]):
        yield nest(LOOPS[0], guard, f"step()\nif x:\n    {jump}")

    rng = random.Random(1)
    for _ in range(100):
        yield nest(*rng.choices(blocks, k=3), rng.choice(LEAVES))


def test_cleanup_runs_wherever_the_interrupt_arrives(monkeypatch):
    """The thread is traced from the start, and the request takes effect at each of its safe points in turn."""
    monkeypatch.setattr(stopping, "COURTESY", PATIENCE)
    raised = 0
    for source in shapes():
        subject = Subject(source, int)
        for skipped in itertools.count():
            run = new_run()
            points = itertools.count(-skipped)

            def at_point(frame, run=run, points=points):
                if next(points) >= 0:
                    stopping._raise_if_safe(run, frame)

            try:
                stopping.call(run, call_traced, subject, at_point)
            except Cancelled:
                raised += 1
            subject.check()
            if not run.is_interrupted:
                break
    assert raised > 2000


def functions_of(code):
    yield code
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from functions_of(constant)


def call_traced(subject, callback):
    """Call a generated function, and trace each of its frames as if it had been on the stack at the time of the interrupt."""
    thread = tracing.current.thread

    def on_call(frame, event, _):
        if event == "call" and frame.f_globals["__name__"] in ("subject", "contextlib"):
            thread.trace([frame], callback)

    sys.setprofile(on_call)
    try:
        subject.task(1)
    finally:
        sys.setprofile(None)
        thread.stop_tracing()


@pytest.mark.parametrize("endless", ENDLESS)
def test_endless_function_stops(endless, monkeypatch):
    monkeypatch.setattr(stopping, "COURTESY", 0.01)
    for guard in GUARDS:
        run = new_run()
        started = threading.Event()
        subject = Subject(nest(guard, f"started()\n{endless}"), int)
        subject.task.__globals__["started"] = started.set
        stop_when(started, run, subject.task, 1)
        subject.check()


def stop_when(event, run, function, *args, then=lambda: None):
    """Run a function in a thread, interrupt it once an event is set, and wait for the exception."""
    outcome = queue.Queue()

    def serve():
        try:
            outcome.put(stopping.call(run, function, *args))
        except BaseException as error:
            outcome.put(error)

    threading.Thread(target=serve, daemon=True).start()
    assert event.wait(PATIENCE)
    time.sleep(0.002)
    interrupt(run)
    then()
    assert isinstance(outcome.get(timeout=PATIENCE), Cancelled) and run.is_interrupted


def until_traced(run):
    thread = run.caller
    while stopping._stopping.get(thread.id) is not run:
        time.sleep(0.001)
    with stopping._arming:
        pass


def acquire_then_try(lock, waiting):
    waiting.set()
    lock.acquire()
    try:
        spin()
    finally:
        lock.release()


def with_statement(lock, waiting):
    waiting.set()
    with lock:
        spin()


def spin():
    while True:
        pass


@pytest.mark.parametrize("function", [acquire_then_try, with_statement])
@pytest.mark.parametrize("kind", [threading.Lock, threading.RLock, threading.Semaphore, threading.Condition])
def test_awaited_lock_is_released(function, kind):
    lock, waiting, run = kind(), threading.Event(), new_run()
    lock.acquire()
    stop_when(waiting, run, function, lock, waiting, then=lambda: (until_traced(run), lock.release()))
    assert lock.acquire(blocking=False)


def test_no_statement_starts_after_a_blocking_call():
    lock, waiting, run, done = threading.Lock(), threading.Event(), new_run(), []

    def task():
        waiting.set()
        lock.acquire()
        done.append("opened the output")
        try:
            spin()
        finally:
            done.append("closed it")

    lock.acquire()
    stop_when(waiting, run, task, then=lambda: (until_traced(run), lock.release()))
    assert not done


def test_except_block_may_finish(monkeypatch):
    monkeypatch.setattr(stopping, "COURTESY", PATIENCE)
    lock, waiting, run, done = threading.Lock(), threading.Event(), new_run(), []

    def task():
        try:
            raise KeyError
        except KeyError:
            waiting.set()
            lock.acquire()
            done.append("rolled back")
        spin()

    lock.acquire()
    stop_when(waiting, run, task, then=lambda: (until_traced(run), lock.release()))
    assert done


def test_starting_thread_is_not_hit():
    finished = []

    def task(started, threads):
        started.set()
        while True:
            threads.append(threading.Thread(target=finished.append, args=[1]))
            threads[-1].start()
            threads[-1].join()

    for _ in range(100):
        started, threads = threading.Event(), []
        finished.clear()
        stop_when(started, new_run(), task, started, threads)
        for thread in threads:
            if thread.ident:
                thread.join()
        assert len(finished) == sum(bool(thread.ident) for thread in threads)


def test_logging_stays_unlocked(tmp_path):
    logger = logging.getLogger("endless")
    logger.propagate = False
    logger.addHandler(logging.FileHandler(tmp_path / "log"))

    def task(started):
        started.set()
        while True:
            logger.error("again")

    for _ in range(50):
        started = threading.Event()
        stop_when(started, new_run(), task, started)
        assert logger.handlers[0].lock.acquire(blocking=False)
        logger.handlers[0].lock.release()


def test_discarded_exception_is_raised_again():
    started = threading.Event()

    def task():
        value = set()
        _reference = weakref.ref(value, lambda _: (started.set(), spin()))
        del value
        spin()

    stop_when(started, new_run(), task)


def test_neighbor_in_the_same_function_is_spared_and_untraced():
    rounds = [0, 0]
    stop, started, run = [], threading.Event(), new_run()

    def task(i):
        while not stop:
            rounds[i] += 1
            if all(rounds):
                started.set()

    neighbor = threading.Thread(target=stopping.call, args=(new_run(), task, 0))
    neighbor.start()
    stop_when(started, run, task, 1)
    if sys.version_info >= (3, 12):
        assert sys.monitoring.get_local_events(tracing._tool, task.__code__) == 0

    before = rounds[0]
    while rounds[0] == before:
        assert neighbor.is_alive()
    stop.append(True)
    neighbor.join()


def test_next_task_of_the_thread_is_untraced():
    run = new_run()

    def task():
        try:
            interrupt(run)
        finally:
            until_traced(run)

    with pytest.raises(Cancelled):
        stopping.call(run, task)
    assert sys.gettrace() is None


@pytest.mark.skipif(sys.version_info < (3, 12), reason="only sys.monitoring affects other threads")
def test_blocked_thread_does_not_slow_down_others(monkeypatch):
    monkeypatch.setattr(tracing, "SHARED_TIME", 0)
    events = []
    monkeypatch.setattr(tracing, "layout_of", lambda code: events.append(code) or safepoints.layout_of(code))

    def task():
        for _ in range(10_000):
            abs(1)

    blocked = tracing.Thread()
    blocked.id = -1
    blocked.trace([types.SimpleNamespace(f_code=task.__code__)], pytest.fail)
    task()
    blocked.stop_tracing()
    assert 0 < len(events) < 100


def test_coroutine_finishes_its_cleanup():
    async def main():
        run, cleaning, proceed, done = new_run(), asyncio.Event(), asyncio.Event(), []

        async def task():
            try:
                await asyncio.sleep(0)
            finally:
                cleaning.set()
                await proceed.wait()
                done.append(True)
            await asyncio.Event().wait()

        running = asyncio.create_task(stopping.call_async(run, task))
        await cleaning.wait()
        interrupt(run)
        await asyncio.sleep(0)
        proceed.set()
        await asyncio.wait([running], timeout=PATIENCE)
        assert running.cancelled() and done

    asyncio.run(main())


@pytest.mark.parametrize("module", [asyncio.base_events, asyncio.tasks, contextlib, threading, logging, pathlib, queue])
def test_cleanup_matches_the_source(module):
    """The lines that the bytecode gives for finally blocks are those of the syntax tree."""
    source = pathlib.Path(module.__file__).read_text()
    tree = ast.parse(source)
    blocks = [node.finalbody for node in ast.walk(tree) if getattr(node, "finalbody", None)]
    expected = {line for block in blocks for line in range(block[0].lineno, block[-1].end_lineno + 1)}

    found, executable = set(), set()
    for code in functions_of(compile(tree, "", "exec")):
        found.update(safepoints._Function(code).finally_lines())
        executable.update(line for _, _, line in code.co_lines())
    assert found == expected & executable


@pytest.mark.skipif(sys.version_info < (3, 12), reason="only sys.monitoring affects other threads")
def test_function_stays_traced_for_another_thread():
    def task():
        abs(1)

    points = []
    ours, other = tracing.current.thread, tracing.Thread()
    other.id = -1
    for thread in ours, other:
        thread.trace([types.SimpleNamespace(f_code=task.__code__)], points.append)

    other.stop_tracing()
    task()
    ours.stop_tracing()
    assert points
