"""The main thread, which runs the event loop and imports the modules of tasks, as in a Dask worker.

Some code works only there, such as signal.signal and asyncio.get_event_loop. Dask also unpickles
every task there. Switching threads twice would take longer than a short task, so task threads
unpickle for themselves and hand over only what needs the main thread.
"""

from __future__ import annotations

import asyncio
import atexit
import contextvars
import importlib
import os
import signal
import sys
import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any, NoReturn, TypeVar

from gdask_program import forks

T = TypeVar("T")

# Each task runs in a copy of task_context. It starts as a copy of startup_context, and
# collects the context variables that preloads and the modules of tasks set.
startup_context = contextvars.Context()
task_context = contextvars.Context()

_loop: asyncio.AbstractEventLoop | None = None  # None before start and in forked children
_main = threading.main_thread().ident

# Dask unpickles in one thread, so user code may rely on it. This also hides partially
# imported modules from other threads.
_decoding = threading.RLock()
_decoder: int | None = None  # ID of the thread that holds _decoding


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
    _redirect_imports()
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
    """Call a function that unpickles. The modules that it is the first to import are imported on the main thread."""
    global _decoder
    thread = threading.get_ident()
    if _loop is None or thread == _main:  # the main thread must not wait for the lock, whose holder may be waiting for it
        return load(*args)

    with _decoding:
        outer, _decoder = _decoder, thread
        try:
            return load(*args)
        except (ValueError, RuntimeError):  # what signal and asyncio raise in other threads, for example in __setstate__
            pass
        finally:
            _decoder = outer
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


def _redirect_imports() -> None:
    """Move the first imports that `decode` causes to the main thread.

    Python's public import hooks are too late for this: they run with the module's lock held, which
    the main thread needs. Every import passes through _find_and_load before it takes that lock.
    """
    machinery: Any = importlib._bootstrap
    original = getattr(machinery, "_find_and_load", None)
    if original is None:
        return  # decode still repeats a failed import on the main thread

    def find_and_load(name: str, *args: Any) -> Any:
        if _decoder == threading.get_ident() and name not in sys.modules:
            return call(original, name, *args)
        return original(name, *args)

    # Tracebacks and the stacklevel of warnings skip the import machinery by its file name.
    find_and_load.__code__ = find_and_load.__code__.replace(co_filename=original.__code__.co_filename)
    machinery._find_and_load = find_and_load


def _abandon_loop() -> None:
    """Make a forked child exit if it returns to the event loop, where it would consume the parent's events and repeat its writes."""
    global _loop
    loop, _loop = _loop, None
    if loop is not None:
        signal.set_wakeup_fd(-1)  # the child's signals must not reach the parent's handlers
        loop.call_soon_threadsafe(forks.exit_with, None)
        getattr(loop, "_ready", deque()).rotate()  # ahead of the parent's callbacks
