"""Have another thread call a function at its safe points, so that the function can raise an exception in that thread.

Nothing is traced until a task must stop, and then only the functions that are on its stack.
"""

from __future__ import annotations

import ctypes
import sys
import threading
import time
from collections.abc import Callable
from types import CodeType, FrameType
from typing import Any

from .safepoints import layout_of

Callback = Callable[[FrameType], None]

if sys.version_info >= (3, 12):
    # sys.monitoring instruments a function for all threads, and disables an instruction for all of them. Other threads
    # therefore put up with the events at first, so that the traced one cannot miss any. If that is still there after this
    # many seconds, it is blocked, and they disable the instructions that they pass until the next call of `trace`.
    SHARED_TIME = 0.25

    _monitoring = sys.monitoring
    _tool: int | None = None  # our ID; claimed on first use
    _traced: dict[int, Thread] = {}  # by ID

    class Thread:
        """A thread that can be traced. Callers of its methods must exclude each other, also across threads."""

        def __init__(self) -> None:
            self.id = threading.get_ident()
            self.codes: dict[int, CodeType] = {}  # the traced functions; by identity, since copies of their code are equal

        def trace(self, frames: list[FrameType], callback: Callback) -> None:
            """Trace the functions of some of this thread's frames, in addition to earlier ones."""
            self.callback = callback
            if self.id not in _traced:
                self.shared_until = time.monotonic() + SHARED_TIME
                _traced[self.id] = self

            for frame in frames:
                self.codes[id(frame.f_code)] = frame.f_code
                _monitoring.set_local_events(_claim_tool(), frame.f_code, _monitoring.events.INSTRUCTION)
            _monitoring.restart_events()

        def stop_tracing(self) -> None:
            """Undo `trace`. Only this thread may call it."""
            if _traced.pop(self.id, None):
                for key, code in self.codes.items():
                    if not any(key in other.codes for other in _traced.values()):
                        _monitoring.set_local_events(_claim_tool(), code, 0)
                self.codes = {}

    def _claim_tool() -> int:
        global _tool
        if _tool is None:
            _tool = next(tool for tool in (4, 3, 2, 1, 0, 5) if _monitoring.get_tool(tool) is None)  # 3 and 4 are not reserved
            _monitoring.use_tool_id(_tool, "gdask")
            _monitoring.register_callback(_tool, _monitoring.events.INSTRUCTION, _on_instruction)
        return _tool

    def _on_instruction(code: CodeType, offset: int) -> object:
        if offset not in layout_of(code).points:
            return _monitoring.DISABLE

        if thread := _traced.get(threading.get_ident()):
            return thread.callback(sys._getframe(1))

        now = time.monotonic()
        return None if any(now < thread.shared_until for thread in list(_traced.values())) else _monitoring.DISABLE

else:
    # Only a C function can be made another thread's trace function, and one from ctypes cannot raise an exception. So it
    # only calls sys.settrace in that thread.
    _TraceFunction = ctypes.PYFUNCTYPE(ctypes.c_int, ctypes.c_void_p, ctypes.c_void_p, ctypes.c_int, ctypes.c_void_p)
    _get_state = ctypes.PYFUNCTYPE(ctypes.c_void_p)(("PyThreadState_Get", ctypes.pythonapi))
    _set_trace = ctypes.PYFUNCTYPE(ctypes.c_int, ctypes.c_void_p, _TraceFunction, ctypes.c_void_p)(("_PyEval_SetTrace", ctypes.pythonapi))

    def _start_tracing(*_: object) -> int:
        sys.settrace(current.thread.on_event)
        return 0

    _start_tracing_in_c = _TraceFunction(_start_tracing)

    class Thread:
        """A thread that can be traced. Callers of its methods must exclude each other, also across threads."""

        def __init__(self) -> None:
            self.id = threading.get_ident()
            self.codes: dict[int, CodeType] = {}  # the traced functions, by identity
            self.state = _get_state()  # valid until the thread exits
            self.is_traced = False  # Python ends the tracing when the callback raises an exception

        def trace(self, frames: list[FrameType], callback: Callback) -> None:
            """Trace the functions of some of this thread's frames, in addition to earlier ones."""
            self.callback = callback
            for frame in frames:
                self.codes[id(frame.f_code)] = frame.f_code
                frame.f_trace_opcodes = True
                frame.f_trace = self.on_event

            if not self.is_traced:
                self.is_traced = True
                _set_trace(self.state, _start_tracing_in_c, None)

        def on_event(self, frame: FrameType, event: str, _: object) -> Any:
            if id(frame.f_code) not in self.codes or self.id != threading.get_ident():  # a generator can move to another thread
                return None

            if event == "call":  # if a C function has the loop, each round is a new frame
                frame.f_trace_opcodes = True
            elif event == "opcode" and frame.f_lasti in layout_of(frame.f_code).points:
                try:
                    self.callback(frame)
                except BaseException:
                    self.is_traced = False
                    raise
            return self.on_event

        def stop_tracing(self) -> None:
            """Undo `trace`. Only this thread may call it."""
            self.codes = {}
            if self.is_traced:
                self.is_traced = False
                sys.settrace(None)


class _Current(threading.local):
    def __init__(self) -> None:
        self.thread = Thread()


current = _Current()
