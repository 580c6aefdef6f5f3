"""Find the places in a function's bytecode where the exception that stops a task may be raised.

Python's own asynchronous exceptions arrive at instructions that the interpreter chooses, and some of those are outside of
the enclosing try block. Source code is often unavailable, since functions arrive pickled.
"""

from __future__ import annotations

import dis
import functools
import sys
from collections.abc import Iterable, Iterator
from types import CodeType
from typing import NamedTuple

_JUMPS = frozenset(dis.hasjrel + dis.hasjabs)
_LOADS = ("LOAD_", "EXTENDED_ARG")  # every statement that calls something has one before its call
_LEAVES = ("RETURN_VALUE", "RETURN_CONST", "RAISE_", "RERAISE", "JUMP_FORWARD", "JUMP_BACKWARD", "JUMP_ABSOLUTE")
_ENDS_STATEMENT = ("POP_", "STORE_", "DELETE_", *_LEAVES)


class Layout(NamedTuple):
    """Sets of offsets in one function's bytecode."""

    # The start of the function, of a loop's round, and of each statement that calls something. Code must expect an
    # exception there anyway, unlike between `lock.acquire()` and `try`.
    points: frozenset[int]
    cleanup: frozenset[int]  # finally blocks, and calls of __exit__
    setup: frozenset[int]  # the last call before each try or with block, which may acquire what that block releases


@functools.lru_cache(maxsize=1024)
def layout_of(code: CodeType) -> Layout:
    """Analyze a function."""
    function = _Function(code)
    exits = set(function.exits())
    finally_lines = set(function.finally_lines())
    cleanup = exits | {i for i, line in enumerate(function.lines) if line in finally_lines}

    calls = {i: statement for statement in function.statements for i in statement if "CALL" in function.names[i] and i not in exits}
    points = {next((i for i in statement if function.names[i].startswith(_LOADS)), None) for statement in calls.values()}
    points.update(function.loop_starts())

    setup: set[int] = set()
    for start in function.blocks:
        setup.update(next((calls[i] for i in reversed(calls) if i < start), ()))

    offsets = frozenset(function.instructions[i].offset for i in points - cleanup if i is not None)
    return Layout(offsets, function.extent(cleanup), function.extent(setup))


class _Function:
    """The instructions of a function. All numbers are their indexes."""

    def __init__(self, code: CodeType) -> None:
        bytecode = dis.Bytecode(code)
        self.instructions = list(bytecode)
        self.names = [instruction.opname for instruction in self.instructions]
        self.offsets = [instruction.offset for instruction in self.instructions] + [len(code.co_code)]

        line_at = {offset: line for start, end, line in code.co_lines() for offset in range(start, end, 2)}
        self.lines = [line_at.get(offset) for offset in self.offsets[:-1]]

        index = {offset: i for i, offset in enumerate(self.offsets)}
        self.jumps = {i: index[jump.argval] for i, jump in enumerate(self.instructions) if jump.opcode in _JUMPS}
        self.statements = list(self._split())

        # The handler of each try or with block, by the block's first instruction.
        self.blocks: dict[int, int] = {}
        if sys.version_info < (3, 11):
            self.blocks = {i + 1: handler for i, handler in self.jumps.items() if self.names[i].startswith("SETUP_")}
        else:
            starts = {index[entry.target]: index[entry.start] for entry in reversed(vars(bytecode)["exception_entries"])}
            self.blocks = {start: handler + 1 for handler, start in starts.items() if self.names[handler] == "PUSH_EXC_INFO"}

    def extent(self, indexes: Iterable[int]) -> frozenset[int]:
        """Return the offsets of instructions and of their inline caches, at which a calling frame can be."""
        return frozenset(offset for i in indexes for offset in range(self.offsets[i], self.offsets[i + 1], 2))

    def _split(self) -> Iterator[range]:
        """Yield the statements. Conditions, and the branches of an expression, count as statements too."""
        start = 0
        for i, name in enumerate(self.names):
            if name.startswith(_ENDS_STATEMENT) or i in self.jumps:
                yield range(start, i + 1)
                start = i + 1

    def loop_starts(self) -> Iterator[int]:
        """Yield the first load or iteration of the function and of each loop. An empty loop has only its jump."""
        loops = [range(target, i + 1) for i, target in self.jumps.items() if target <= i]
        for loop in [range(len(self.names)), *loops]:
            yield from [i for i in loop if self.names[i].startswith((*_LOADS, "FOR_ITER"))][:1]
            if all(name == "NOP" for name in self.names[loop.start : loop.stop - 1]):
                yield loop.stop - 1

    def exits(self) -> Iterator[int]:
        """Yield the instructions that call __exit__, with an exception or with three times None."""
        with_lines = {line for line, name in zip(self.lines, self.names) if name == "WITH_EXCEPT_START"}
        is_none = [i.opname == "DUP_TOP" or (i.opname.startswith("LOAD_") and i.argrepr == "None") for i in self.instructions]
        for statement in self.statements:
            for i in statement:
                if self.names[i] == "WITH_EXCEPT_START" or (self.lines[i] in with_lines and is_none[i : i + 3] == [True] * 3):
                    yield from range(i, statement.stop)

    def finally_lines(self) -> Iterator[int]:
        """Yield the lines of finally blocks. The compiler copies such a block for each way out, and one copy is a handler."""
        for handler in filter(self._is_finally, self.blocks.values()):
            yield from filter(None, (self.lines[i] for i in self._reachable(handler)))

    def _is_finally(self, handler: int) -> bool:
        """Return whether a handler belongs to neither `with`, `except` nor `async for`."""
        statement = next(statement for statement in self.statements if handler in statement)
        if self.names[handler] in ("WITH_EXCEPT_START", "POP_TOP", "END_ASYNC_FOR"):
            return False
        if any(self.names[i].endswith("_MATCH") for i in statement):
            return False

        # In Python 3.10, `except ... as name` has a hidden finally block, which assigns to the name and deletes it.
        kinds = [name.partition("_")[0] for name in self.names[handler : handler + 4]]
        return kinds != ["LOAD", "STORE", "DELETE", "RERAISE"]

    def _reachable(self, start: int) -> set[int]:
        found = set()
        pending = [start]
        while pending:
            i = pending.pop()
            if i not in found and i < len(self.names):
                found.add(i)
                pending += [targets[i] for targets in (self.jumps, self.blocks) if i in targets]
                if not self.names[i].startswith(_LEAVES):
                    pending.append(i + 1)
        return found
