"""Make the tracebacks of tasks name this program's files, instead of a worker's copies or "<dynamic-code>"."""

from __future__ import annotations

import linecache
import re
import sys
from types import TracebackType
from typing import Any

import tblib  # type: ignore[import-untyped]

from gdask._code import definitions
from gdask.taskoptions import TaskTimeoutError

# A path in a host's cache or in a working copy; see sdk/program/directory.go and sdk/python/interpreter/environmentsettings.go.
_COPY = re.compile(r".*/(?:unpacked\.\d+|working-directories)/(.+)")

_originals: dict[str, str] = {}  # by name in an environment; earlier environments stay, since their tasks may fail later


def remember(spec: dict[str, Any]) -> None:
    """Note where the modules of an environment come from."""
    _originals.update({name: source for layer in spec["layers"] for name, source, *_ in layer["files"] if name.endswith(".py")})


def localize_error(error: BaseException | None) -> None:
    """Replace the tracebacks of an error, its causes and the members of its groups."""
    pending = [error]
    seen = set()
    while pending:
        error = pending.pop()
        if isinstance(error, BaseException) and id(error) not in seen:
            seen.add(id(error))
            BaseException.with_traceback(error, localize(error.__traceback__))  # a frozen dataclass would refuse an assignment
            if isinstance(error, TaskTimeoutError) and hasattr(error, "stack"):
                error.stack = _localize_text(error.stack)
                error.args = (_localize_text(str(error)),)

            pending += [error.__cause__, error.__context__]
            if sys.version_info >= (3, 11) and isinstance(error, BaseExceptionGroup):  # noqa: F821
                pending += error.exceptions


def localize(traceback: TracebackType | None) -> TracebackType | None:
    """Return a traceback with this program's file names. Other frames are kept, with their variables."""
    entries = []
    while traceback:
        entries.append(traceback)
        traceback = traceback.tb_next

    for entry in reversed(entries):
        if file := _own_file(entry):
            editable = tblib.Traceback(TracebackType(None, entry.tb_frame, entry.tb_lasti, entry.tb_lineno))
            editable.tb_frame.f_code.co_filename = editable.tb_frame.f_globals["__file__"] = file
            entry = editable.as_traceback()
        entry.tb_next = traceback
        traceback = entry
    return traceback


def _own_file(entry: TracebackType) -> str:
    file = entry.tb_frame.f_code.co_filename
    if file == "<dynamic-code>":  # cloudpickle's name for all code that it pickles by value
        return _defining_file(entry.tb_frame.f_globals, entry.tb_frame.f_code.co_name, entry.tb_lineno)
    return _original_of(file)


def _localize_text(stack: str) -> str:
    return re.sub(r'(?<=File ")[^"]+', lambda file: _original_of(file[0]) or file[0], stack)


def _original_of(file: str) -> str:
    name = match[1] if (match := _COPY.fullmatch(file)) else ""
    while name and name not in _originals:
        name = name.partition("/")[2]
    return _originals.get(name, "")


def _defining_file(remote_globals: dict[str, Any], function: str, line: int) -> str:
    """Return the file or notebook cell that has a line of a function, or "" if that is uncertain."""
    module = str(remote_globals.get("__name__"))
    values = getattr(sys.modules.get(module), "__dict__", {})
    if file := remote_globals.get("__file__"):
        # Generated code, such as a dataclass's __init__, has the module's globals too.
        is_written = function.startswith("<") or any(f"def {function}" in text for text in linecache.getlines(file)[:line])
        return str(file) if is_written and file == values.get("__file__") else ""

    named = (code for code in definitions.code_of(module, values) if code.co_name == function and function.isidentifier())
    cells = {code.co_filename for code in named if any(number == line for _, _, number in code.co_lines())}
    return cells.pop() if len(cells) == 1 else ""
