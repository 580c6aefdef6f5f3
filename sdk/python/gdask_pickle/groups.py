"""Pickle a group of similar tasks, so that their common structure, such as functions and options, is pickled only once.

The pickle of each task consists of three consecutive sections:

1. Shared constants: strings, code, and whatever is pickled by name. Workers may cache them.
2. All other shared objects. They may be mutable, so each task gets its own copies, as in Dask.
3. The task, which refers to the first two sections through the pickle memo.

Together, they are an ordinary pickle that needs no gdask module to load.
"""

from __future__ import annotations

import copyreg
import pickle
import sys
import types
from collections.abc import Sequence
from operator import attrgetter
from typing import Any

import cloudpickle  # type: ignore[import-untyped]
from dask._task_spec import Task

from gdask_pickle.single import MAX_INLINE, PLAIN, is_importable, size_with

# These opcodes have no effect. They are followed by the size of section 1; see gdask_tasks/constants.py.
MARK = b"\x80\x05\x8c\x05gdask0J"

SMALL_BUFFER = 4096  # bytes; smaller shared buffers stay in the pickle, because the scheduler lists frames for each task
SHORT_TEXT = 200  # characters; a task may carry a shorter string that it does not use
MAX_UNSHARED = 0.75  # the largest part of a task that may be its own for sharing to pay

Memo = dict[int, tuple[int, Any]]  # the index and the object, by its id


class Template:
    """The objects that the tasks of a group share."""

    def __init__(self, samples: Sequence[Any], by_value: bool) -> None:
        """Pickle the objects that all samples refer to. `by_value` says that they need cloudpickle."""
        registered = bool(cloudpickle.list_registry_pickle_by_value())
        common = _common_objects(samples, by_value)
        shared = _Output(by_value, in_band=SMALL_BUFFER)
        constants, _ = shared.dump(tuple(value for value in common if is_constant(value, registered)))
        others, self.buffers = shared.dump(tuple(common))
        self.data = b"".join((MARK, len(constants).to_bytes(4, "little"), pickle.POP, constants[:-1], pickle.POP, others[:-1], pickle.POP))

        # The standard pickler is several times as fast, and suffices unless a module is pickled by value.
        self._own = _Output(registered)
        if not registered:
            self._own.pickler.dispatch_table = _FAST_REDUCERS | copyreg.dispatch_table
        self._checks_main = not registered
        if registered:
            self._own.pickler.globals_ref = shared.pickler.globals_ref  # functions of one module keep sharing their globals

        memo: Memo = shared.pickler.memo.copy()
        self._start = _Output(False).pickler
        self._start.memo = dict(_without_main(memo))
        self._references: list[bytes] = []
        first = self.dumps(samples[0])
        if first is None or (not by_value and b"__main__" in self.data):
            raise pickle.PicklingError("the tasks have their own functions or classes, which must be pickled by value")

        references = (reference(index) for index, value in memo.values() if not _is_negligible(value))
        self._references = [reference for reference in references if reference in first[0]]

    def dumps(self, node: Any) -> tuple[bytes, list[Any]] | None:
        """Return section 3 of a task's pickle and its out-of-band buffers, or None if the task does not fit the template."""
        self._own.pickler.memo = self._start.memo  # copies it
        try:
            data, buffers = self._own.dump(node)
        except Exception:
            return None

        if self._checks_main and b"__main__" in data:  # workers have a different __main__
            return None
        # A task must not load objects that it does not use: they may be large, or need modules that its worker lacks.
        return (data, buffers) if all(map(data.__contains__, self._references)) else None


def template_of(samples: Sequence[Any], by_value: bool) -> Template | None:
    """Return a template for tasks like the samples, or None if they share too little or too much, or need Dask's serializers."""
    try:
        output = _Output(by_value)
        alone, after_another = (size_with(*output.dump(sample)) for sample in samples[:2])
        return Template(samples, by_value) if after_another <= MAX_UNSHARED * alone and alone - after_another <= MAX_INLINE else None
    except Exception:
        return None


class _Output:
    """A pickler that keeps its memo from one object to the next."""

    def __init__(self, by_value: bool, in_band: int = 0) -> None:
        chunks: list[Any] = []
        buffers: list[Any] = []

        def keeps(buffer: pickle.PickleBuffer) -> bool:
            if not (small := memoryview(buffer).nbytes < in_band):
                buffers.append(buffer)
            return small

        self._chunks = chunks
        self._buffers = buffers
        file = types.SimpleNamespace(write=chunks.append)
        self.pickler: Any = (cloudpickle.Pickler if by_value else pickle.Pickler)(file, 5, buffer_callback=keeps)

    def dump(self, value: Any) -> tuple[bytes, list[Any]]:
        try:
            self.pickler.dump(value)
            return b"".join(self._chunks), self._buffers.copy()
        finally:
            self._chunks.clear()
            self._buffers.clear()


def _fast_reducers() -> dict[type, Any]:
    """Return a faster way to reduce a Task, provided that it has the same result as Dask's."""
    try:
        state = attrgetter(*Task.get_all_slots())
        new = vars(copyreg)["__newobj__"]
        probe = Task("key", len, "argument", keyword=1)
        if probe.__reduce_ex__(5) == (new, (Task,), state(probe), None, None):
            return {Task: lambda task: (new, (Task,), state(task))}
    except (AttributeError, KeyError):
        pass
    return {}


_FAST_REDUCERS = _fast_reducers()


def _common_objects(samples: Sequence[Any], by_value: bool) -> list[Any]:
    """Return the objects that are part of all samples, in the order in which pickle finds them."""
    memos: list[Memo] = []  # they keep temporary objects alive, so that no id is reused
    for sample in samples:
        output = _Output(by_value)
        output.dump(sample)
        memos.append(output.pickler.memo.copy())
    return [value for _, value in sorted(memos[0][address] for address in set(memos[0]).intersection(*memos[1:]))]


def _without_main(memo: Memo) -> list[tuple[int, tuple[int, Any]]]:
    """Hide the name of the main module, so that a task that refers to that module has to spell it out."""
    entries = [(index, object() if type(value) is str and value == "__main__" else value) for index, value in memo.values()]
    return [(id(value), (index, value)) for index, value in entries]


def reference(index: int) -> bytes:
    """Return the opcode that refers to an entry of the memo."""
    return pickle.BINGET + bytes([index]) if index < 256 else pickle.LONG_BINGET + index.to_bytes(4, "little")


def _is_negligible(value: Any) -> bool:
    """Return whether an object is as small and harmless as a key."""
    if type(value) is tuple or type(value) is frozenset:
        return len(value) <= 8 and all(map(_is_negligible, value))
    return len(value) <= SHORT_TEXT if type(value) in (str, bytes) else type(value) in PLAIN


def is_constant(value: Any, registered: bool) -> bool:
    """Return whether tasks cannot tell if they share an object. `registered` says that some modules are pickled by value."""
    kind = type(value)
    if kind in PLAIN or value is Ellipsis:
        return True
    if kind is types.CodeType:
        return is_constant(value.co_consts, registered)
    if kind is tuple or kind is frozenset:
        return PLAIN.issuperset(map(type, value)) or all(is_constant(item, registered) for item in value)
    if registered:
        return False
    if kind is types.ModuleType:
        return sys.modules.get(value.__name__) is value
    return callable(value) and _is_pickled_by_name(value) and is_importable(value)


def _is_pickled_by_name(value: Any) -> bool:
    try:
        if reduce := copyreg.dispatch_table.get(type(value)):
            return isinstance(reduce(value), str)
        return isinstance(value, (type, types.FunctionType)) or isinstance(value.__reduce_ex__(5), str)
    except TypeError:  # only cloudpickle supports it
        return False
