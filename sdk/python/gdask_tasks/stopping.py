"""Stop a running task, by raising an exception in its thread or cancelling its coroutine.

The exception is raised once, so that finally blocks can run, and only inside `call`, so that it cannot reach the next
task. It is held back while the thread is in code whose state outlives the task. If that never ends, or the thread is in
a long C call, the scheduler replaces the worker.
"""

from __future__ import annotations

import asyncio
import gc
import opcode
import sys
import threading
import time
import traceback
from collections.abc import Awaitable, Callable
from concurrent.futures import CancelledError
from functools import partial
from operator import methodcaller
from types import FrameType, TracebackType
from typing import Any, TypeVar

from distributed.protocol import pickle as dask_pickle

from gdask_program import profile
from gdask_program.failures import sendable
from gdask_program.host import Cancelled, start_thread

from .outages import chain_of
from .results import task_frames
from .run import Run, context_run

T = TypeVar("T")

MAX_REQUESTED = 10_000  # limit on remembered requests, which can arrive before their run or after its end
MIN_DELAY, MAX_DELAY = 0.0005, 0.02  # seconds between attempts
MAX_FRAMES = 100  # in a reported stack; pickling a traceback is recursive

# An exception must not pass through these. It could leave a connection half written, a module half imported or a lock held.
SHARED_PACKAGES = {"distributed", "importlib", "gdask", "gdask_bundled", "gdask_compat", "gdask_program", "gdask_tasks", "gdask_worker"}
LOCK_METHODS = {"__enter__", "__exit__", "__del__", "acquire", "release", "_acquireLock", "_releaseLock", "_acquire_restore"}

# Python looks for a pending exception as part of these instructions.
CHECKING = frozenset(code for name, code in opcode.opmap.items() if any(word in name for word in ("CALL", "JUMP", "RESUME")))
ENDS_WITH_BLOCK = opcode.opmap["WITH_EXCEPT_START"]

requested: dict[int, None] = {}  # IDs of the runs that must stop, oldest first
_raising = threading.RLock()  # held from finding a run inside `call` until its exception is pending


def call(run: Run, function: Callable[..., T], *args: Any) -> T:
    """Call the function of a run, which can be stopped meanwhile."""
    try:
        run.caller = threading.get_ident()
        _raise_if_requested(run)
        value = function(*args)
    finally:
        run.caller = None
        if run.id in requested:
            with _raising:
                _receive_pending()

    _raise_if_requested(run)  # a function that has caught the exception may have returned a partial result
    return value


async def call_async(run: Run, function: Callable[..., Awaitable[T]], *args: Any) -> T:
    """Like `call`, for a coroutine function."""
    run.caller = asyncio.current_task()
    try:
        _raise_if_requested(run)
        value = await function(*args)
    finally:
        run.caller = None

    _raise_if_requested(run)
    return value


def _raise_if_requested(run: Run) -> None:
    if run.id in requested:
        raise Cancelled


def _receive_pending() -> None:
    """Do nothing. Python raises a pending exception at the start of a function at the latest."""


def interrupt(run_id: int, find: Callable[[int], Run | None]) -> None:
    """Stop a run without waiting. `find` returns a run if it is in progress."""
    # The request is recorded before the run is looked for, and `call` does the reverse, so one of them notices the other.
    requested[run_id] = None
    if len(requested) > MAX_REQUESTED:
        del requested[next(iter(requested))]

    run = find(run_id)
    if run is not None and (run.client is not None or not _try_to_stop(run)):
        start_thread(_keep_trying, run)


def may_finish(running: dict[int, Run]) -> bool:
    """Return whether any of the runs is worth waiting for."""
    return any(run.id not in requested for run in list(running.values()))


def _keep_trying(run: Run) -> None:
    def is_before_cleanup() -> bool:
        thread = run.caller
        return isinstance(thread, int) and not run.is_interrupted and not _handles_cancellation(thread)

    delay = MIN_DELAY
    while True:
        # A task that was in a call to the cluster may have submitted more since the last attempt. Its cleanup is allowed to.
        _interrupt_nested(run, is_before_cleanup)
        if _try_to_stop(run):
            return
        time.sleep(delay)
        delay = min(delay * 1.1, MAX_DELAY)


def _cancel_coroutine(run: Run, task: asyncio.Task[Any]) -> None:
    """Runs on the task's event loop, so that the task wakes up only once."""
    task.cancel()
    _interrupt_nested(run)


def _interrupt_nested(run: Run, condition: Callable[[], bool] = lambda: True) -> None:
    adapter = vars(run.client).get("_gdask") if run.client is not None else None
    if adapter and adapter.session.capabilities.interrupts:
        adapter.lives.interrupt_nested(run.key, condition)


def _handles_cancellation(thread: int) -> bool:
    """Return whether a thread is cleaning up because a nested task was cancelled. A second exception would cut that short."""
    steps = gc.disable, sys._current_exceptions, gc.enable if gc.isenabled() else gc.disable  # see profile.current_frames
    exceptions: Any
    _, exceptions, _ = map(methodcaller("__call__"), steps)

    error = exceptions.get(thread)
    if isinstance(error, tuple):  # before Python 3.12
        error = error[1]
    return any(isinstance(cause, CancelledError) for cause in chain_of(error))


def _try_to_stop(run: Run) -> bool:
    """Return whether nothing remains to be done."""
    with _raising:
        caller = run.caller
        if caller is None or run.is_interrupted:
            return True

        if isinstance(caller, asyncio.Task):
            caller.get_loop().call_soon_threadsafe(_cancel_coroutine, run, caller)
            run.is_interrupted = True
        elif frame := profile.current_frames().get(caller):
            position = frame.f_lasti
            run.is_interrupted = _is_safe(frame, position) and not _handles_cancellation(caller) and _raise_at(caller, frame, position)
        return run.is_interrupted


def check(frame: FrameType) -> None:
    """Raise the exception now if it is due, on behalf of the task's frame that has called this package.

    Other threads would find a loop that mostly prints only while it is in here, since that is when it releases the GIL.
    """
    run = context_run.get()
    if run is not None and run.id in requested and not _handles_cancellation(threading.get_ident()):
        with _raising:
            if run.caller == threading.get_ident() and not run.is_interrupted and _is_safe(frame, frame.f_lasti):
                run.is_interrupted = True
                raise Cancelled


def _is_safe(innermost: FrameType, position: int) -> bool:
    """Return whether an exception at this point would affect only the task."""
    # After another instruction, such as the subscript that reads from a file, it could arrive at the start of an __exit__ method.
    is_immediate = innermost.f_code.co_code[position] in CHECKING

    for frame, _ in traceback.walk_stack(innermost):
        code = frame.f_code
        if code is call.__code__:
            return frame is not innermost

        module = str(frame.f_globals.get("__name__"))
        is_shared = module.partition(".")[0] in SHARED_PACKAGES and module != "gdask.taskoptions"  # that only wraps the function
        if is_shared or code.co_name in LOCK_METHODS or (not is_immediate and ENDS_WITH_BLOCK in code.co_code[::2]):
            return False
    return False


def _raise_at(thread: int, frame: FrameType, position: int) -> bool:
    """Raise the exception in a thread, unless it has moved on since it was examined."""
    import ctypes  # most processes never need it

    raise_in_thread = partial(ctypes.pythonapi.PyThreadState_SetAsyncExc, ctypes.c_ulong(thread), ctypes.py_object(Cancelled))
    steps = gc.disable, sys._current_frames, gc.enable if gc.isenabled() else gc.disable  # see profile.current_frames

    # Python switches threads after calls and at jumps. Unpacking is neither, so the thread cannot move from here on.
    frames: Any
    _, frames, _ = map(methodcaller("__call__"), steps)
    try:
        return thread in frames and frames[thread] is frame and frame.f_lasti == position and raise_in_thread() == 1
    finally:
        frames.clear()  # it refers to this frame


def stack_of(run: Run | None) -> dict[str, Any]:
    """Return where a run is, as the traceback fields of a failure."""
    caller = run and run.caller
    frames = []
    if isinstance(caller, asyncio.Task):
        awaited: Any = caller.get_coro()
        while frame := getattr(awaited, "cr_frame", None):
            frames.append(frame)
            awaited = awaited.cr_await
    elif isinstance(caller, int) and (frame := profile.current_frames().get(caller)):
        frames = [frame for frame, _ in traceback.walk_stack(frame)][::-1]

    start = max((i for i, frame in enumerate(frames) if frame.f_code in (call.__code__, call_async.__code__)), default=len(frames))
    stack = None
    for frame in reversed(task_frames(frames[start:], lambda frame: frame.f_code.co_filename)[-MAX_FRAMES:]):
        stack = TracebackType(stack, frame, frame.f_lasti, frame.f_lineno or frame.f_code.co_firstlineno)

    if stack is None:
        return {}
    return {"traceback": sendable("".join(traceback.format_tb(stack))), "pickled_traceback": dask_pickle.dumps(stack)}
