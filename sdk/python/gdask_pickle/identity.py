"""Find the large objects that several tasks of a graph refer to, by identity.

The search follows the references that pickle follows, so it sees arguments, attributes, closures and globals alike.
"""

from __future__ import annotations

import math
import sys
import types
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

import cloudpickle  # type: ignore[import-untyped]

from gdask_pickle.single import PLAIN

MIN_SIZE = 4096  # bytes; a reference to a smaller object would save too little

# Visiting an object takes several times as long as pickling it, so the search of a task has a budget. It can
# only miss objects that are small compared with the number of the task's own objects.
MIN_VISITS = 1000
BYTES_PER_VISIT = 100

# An object inside another is stored separately if it has this size, or this share of the outer one's.
# Otherwise, each task that uses a list of a thousand documents would need a thousand references.
SEPARATE_SIZE = 64 << 10  # bytes
SEPARATE_SHARE = 1 / 16

_SIZED = (str, bytes, bytearray, list, tuple, dict, set, frozenset)


@dataclass(eq=False)
class Shared:
    """An object that several tasks refer to. It also stands for all others in the same reference cycle."""

    value: Any
    size: int = 0  # bytes, with everything that it refers to
    inside: dict[int, Any] = field(default_factory=dict)  # the shared objects that it refers to, by id
    separate: list[Shared] | None = None  # the cached result of Search.separate


class Search:
    """The objects of one graph. Add all tasks before asking what they share."""

    def __init__(self) -> None:
        self._first_found: dict[int, list[Any]] = {}  # the first result of `add` with each object, which keeps its id in use
        self._repeated: set[int] = set()
        self._measured: dict[int, Shared] = {}

    def add(self, node: Any, size: int) -> list[Any]:
        """Return the objects of a task with about `size` bytes, without entering those that an earlier task has."""
        found: list[Any] = []
        budget = MIN_VISITS + size // BYTES_PER_VISIT

        def enters(value: Any) -> bool:
            nonlocal budget
            budget -= 1
            kind = type(value)
            if kind in PLAIN and (kind not in _SIZED or len(value) < MIN_SIZE):
                return False

            first = self._first_found.get(id(value))
            if first is found:
                return False

            found.append(value)
            if first is not None:
                self._repeated.add(id(value))
                return False

            self._first_found[id(value)] = found
            return _length(value) < budget

        with suppress(Exception):  # pickling the task reports it, unless one of Dask's serializers applies
            Walker(enters).dump(node)
        return found

    def large_among(self, values: Iterable[Any]) -> list[Shared]:
        """Return the large shared objects among `values`, from the largest to the smallest."""
        shared = dict.fromkeys(self._measure(value) for value in values if id(value) in self._repeated)
        large = [one for one in shared if one.size >= MIN_SIZE]

        # Sizes depend slightly on the order of the tasks, which varies between processes. Run specs should not.
        return sorted(large, key=lambda one: -one.size.bit_length())

    def functions_among(self, values: Iterable[Any]) -> list[Shared]:
        """Return the shared functions among `values`."""
        return [self._measure(value) for value in values if type(value) is types.FunctionType and id(value) in self._repeated]

    def separate(self, outer: Shared) -> list[Shared]:
        """Return the shared objects inside another that are worth storing separately."""
        if outer.separate is None:
            least = min(SEPARATE_SIZE, outer.size * SEPARATE_SHARE)
            outer.separate = [one for one in self.large_among(outer.inside.values()) if one is not outer and one.size >= least]
        return outer.separate

    def is_large(self, value: Any) -> bool:
        """Return whether an object is known to be large and shared."""
        known = self._measured.get(id(value))
        return known is not None and known.size >= MIN_SIZE

    def _measure(self, root: Any) -> Shared:
        if known := self._measured.get(id(root)):
            return known

        shared = Shared(root)
        cycle: Shared | None = None

        def enters(value: Any) -> bool:
            nonlocal cycle
            if cycle or id(value) not in self._repeated:
                return not cycle

            if not self.is_large(value):
                shared.inside[id(value)] = value
                return True

            inner = self._measured[id(value)]
            if id(root) in inner.inside:
                cycle = inner
            elif id(value) not in shared.inside:
                shared.size += inner.size
                shared.inside.update(inner.inside)
            return False

        walker = Walker(enters)
        walker.dump(root)
        shared.size += sum(walker.sizes)
        return self._measured.setdefault(id(root), cycle or shared)


class Walker(cloudpickle.Pickler):  # type: ignore[misc]
    """A pickler that only counts bytes, and skips each object for which `enters` returns false."""

    def __init__(self, enters: Callable[[Any], bool]) -> None:
        sizes: list[int] = []

        def count(data: Any) -> None:
            sizes.append(memoryview(data).nbytes)

        self.sizes = sizes
        self._enters = enters
        super().__init__(types.SimpleNamespace(write=count), 5, buffer_callback=count)

    def persistent_id(self, value: Any) -> int | None:
        return None if self._enters(value) else 0


def _length(value: Any) -> float:
    """Return the number of items in a container, or infinity if it cannot contain other objects."""
    kind = type(value)
    if kind in _SIZED:
        return len(value)
    if kind is getattr(sys.modules.get("numpy"), "ndarray", None):  # reducing it may copy its data
        return int(value.size) if value.dtype.hasobject else math.inf
    return 0
