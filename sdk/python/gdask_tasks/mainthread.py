"""The main thread, which runs the event loop and imports the modules of tasks, as in a Dask worker.

Some code works only there, such as signal.signal and asyncio.get_event_loop. Dask also unpickles
every task there. Switching threads twice would take longer than a short task, so task threads
unpickle for themselves, and hand over the whole load only if it needs the main thread. A load never
continues on another thread, because the code that it runs may hold locks.
"""

from __future__ import annotations

import asyncio
import atexit
import contextvars
import os
import pickle
import re
import signal
import sys
import threading
import traceback
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from typing import Any, NoReturn, TypeVar

from gdask_program import forks

T = TypeVar("T")

MAX_SEARCHED = 1 << 20  # bytes; see _buffers_in

# Each task runs in a copy of task_context. It starts as a copy of startup_context, and
# collects the context variables that preloads and the modules of tasks set.
startup_context = contextvars.Context()
task_context = contextvars.Context()

_loop: asyncio.AbstractEventLoop | None = None  # None before start and in forked children
_main = threading.main_thread().ident

# Dask unpickles in one thread, so user code may rely on it. This also hides partially
# imported modules from other threads.
_decoding = threading.RLock()


class _Restart(BaseException):
    """Abandons a load. Handlers for Exception must not take it for a missing module."""


class _ImportGuard:
    """An import hook that abandons a task thread's load before the unpickler imports a module.

    It leaves alone the imports of other code, such as a `__setstate__` method. That code may have set
    a flag or filled half a cache, and would then skip work when the load is repeated.
    """

    def __init__(self) -> None:
        self.thread: int | None = None  # the one that is loading; guarded by _decoding, like the other fields
        self.arguments: tuple[Any, ...] = ()
        self.abandoned = False

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> None:
        if self.thread == threading.get_ident() and not _is_importing() and _refers_to(self.arguments, name):
            self.abandoned = True
            raise _Restart


_guard = _ImportGuard()


def start() -> asyncio.AbstractEventLoop:
    """Create the event loop. Call this from the main thread, after the program's main module has run."""
    global _loop, startup_context, task_context
    startup_context = contextvars.copy_context()
    task_context = contextvars.copy_context()
    loop = _loop = asyncio.new_event_loop()
    asyncio.set_event_loop(loop)

    # Once the loop handles any signal, every signal wakes it. Otherwise the handler of a
    # signal that another thread received would not run while the loop is idle.
    if signal.getsignal(signal.SIGURG) == signal.SIG_DFL:
        loop.add_signal_handler(signal.SIGURG, lambda: None)
    os.register_at_fork(after_in_child=_abandon_loop)
    sys.meta_path.insert(0, _guard)
    return loop


def run(loop: asyncio.AbstractEventLoop) -> NoReturn:
    """Run the event loop. The process exits if user code stops the loop, or calls sys.exit from it."""
    try:
        forks.call(loop.run_forever)
    except BaseException as e:
        atexit._run_exitfuncs()
        forks.exit_with(e)
    forks.exit_with(SystemExit("gdask: the Python task process is exiting because its event loop was stopped"))


def decode(load: Callable[..., T], /, *args: Any) -> T:
    """Call a function that unpickles. If the pickle refers to a new module, repeat the call on the main thread.

    The pickle must be among `args`, possibly inside lists, tuples and dicts.
    """
    thread = threading.get_ident()
    if _loop is None or thread == _main:  # the main thread must not wait for the lock, whose holder may be waiting for it
        return load(*args)
    if thread == _guard.thread:  # part of another load
        return load(*args)

    with _decoding:
        if sys.meta_path[0] is not _guard:  # another hook could find the module first
            sys.meta_path = [_guard, *(finder for finder in sys.meta_path if finder is not _guard)]

        _guard.thread = thread
        _guard.arguments = args
        _guard.abandoned = False
        try:
            value = load(*args)
            if not _guard.abandoned:  # a bare except clause can swallow _Restart
                return value
        except (ValueError, RuntimeError):  # what signal and asyncio raise in other threads, for example in __setstate__
            pass
        except BaseException:
            if not _guard.abandoned:
                raise
        finally:
            _guard.thread = None
            _guard.arguments = ()

        return call(load, *args)


def call(function: Callable[..., T], *args: Any) -> T:
    """Call a function on the main thread, in task_context, and wait for its result."""
    if _loop is None:
        return function(*args)
    future: Future[T] = Future()

    def run() -> None:
        try:
            future.set_result(forks.call(function, *args))
        except BaseException as e:  # includes SystemExit, which must only fail the task
            future.set_exception(e)

    _loop.call_soon_threadsafe(run, context=task_context)
    return future.result()


def _is_importing() -> bool:
    """Return whether the calling thread is in the middle of running a module's code."""
    return any(frame.f_code.co_name in ("create_module", "exec_module") for frame, _ in traceback.walk_stack(None))


def _refers_to(arguments: tuple[Any, ...], module: str) -> bool:
    """Return whether a pickle among the arguments holds the name of a module, or of one of its submodules."""
    name = module.encode(errors="surrogatepass")
    exact = re.escape(bytes([len(name) % 256]) + name)
    as_string = re.compile(rb"\x8c(?:%b|.%b\.)" % (exact, re.escape(name)), re.DOTALL)  # SHORT_BINUNICODE, in protocols 4 and 5
    as_global = re.compile(rb"c%b(?:\.[\w.]+)?\n" % re.escape(name))  # GLOBAL, in earlier ones
    return any(as_string.search(data) or as_global.search(data) for data in _buffers_in(arguments))


def _buffers_in(value: Any) -> Iterator[memoryview]:
    """Yield the buffers in a value, except large ones that do not begin like a pickle, such as arrays."""
    if isinstance(value, (list, tuple, dict)):
        for item in value.values() if isinstance(value, dict) else value:
            yield from _buffers_in(item)
    elif isinstance(value, (bytes, bytearray, memoryview)):
        view = memoryview(value)
        if view.c_contiguous and (view.nbytes < MAX_SEARCHED or view[:1].tobytes() == pickle.PROTO):
            yield view


def _abandon_loop() -> None:
    """Make a forked child exit if it returns to the event loop, where it would consume the parent's events and repeat its writes."""
    global _loop
    loop, _loop = _loop, None
    if loop is not None:
        signal.set_wakeup_fd(-1)  # the child's signals must not reach the parent's handlers
        loop.set_exception_handler(_exit_if_requested)
        loop.call_soon_threadsafe(forks.exit_with, None)
        getattr(loop, "_ready", deque()).rotate()  # ahead of the parent's callbacks


def _exit_if_requested(loop: asyncio.AbstractEventLoop, details: dict[str, Any]) -> None:
    """Let sys.exit or Ctrl-C end a child in a coroutine. Since Python 3.14, asyncio replaces them with an error about the parent's loop."""
    replaced = getattr(details.get("exception"), "__context__", None)
    if isinstance(replaced, (SystemExit, KeyboardInterrupt)):
        forks.exit_with(replaced)
    loop.default_exception_handler(details)
