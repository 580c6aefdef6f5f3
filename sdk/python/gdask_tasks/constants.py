"""Unpickle the constants that the tasks of a graph share only once. gdask_pickle/groups.py describes the format."""

from __future__ import annotations

import functools
import io
import pickle
import sys
import types
from collections.abc import Sequence
from operator import attrgetter
from typing import Any

from . import definitions
from .definitions import PROTOCOL, REMEMBER

MARK = b"\x80\x05\x8c\x05gdask0J"  # followed by the size of the constants and a POP opcode
START = len(MARK) + 5

MAX_CACHE_ENTRIES = 128  # pickles
MAX_CACHED_SIZE = 128 << 10  # bytes


class Constants(pickle.Unpickler):
    """The objects in a pickle, and where those that were imported came from."""

    def __init__(self, data: bytes) -> None:
        super().__init__(io.BytesIO(data[:-1] + pickle.STOP))
        self._imported: list[tuple[str, attrgetter[Any], Any]] = []
        self.load()
        memo: Any = self.memo
        self.objects = [value for _, value in sorted(memo.copy().items())]
        self.opcodes = PROTOCOL + REMEMBER * len(self.objects)
        modules = (value for value in self.objects if type(value) is types.ModuleType)
        self._imported += [(module.__name__, attrgetter("__dict__"), vars(module)) for module in modules]

    def find_class(self, module: str, name: str) -> Any:
        value = super().find_class(module, name)
        self._imported.append((module, attrgetter(name), value))
        return value

    def is_current(self) -> bool:
        """Return whether unpickling would find the same objects. It would not after a module was reloaded or patched."""
        try:
            for module, get, value in self._imported:
                if get(sys.modules[module]) is not value:
                    return False
        except (KeyError, AttributeError):
            return False
        return True


@functools.lru_cache(MAX_CACHE_ENTRIES)
def _cached(data: bytes) -> list[Constants]:
    return [Constants(data)]  # a list, so that one entry can be replaced


def loads(data: bytes, buffers: Sequence[Any] = ()) -> Any:
    """Return what pickle.loads returns."""
    if not data.startswith(MARK) or (size := int.from_bytes(data[len(MARK) : START - 1], "little")) > MAX_CACHED_SIZE:
        return definitions.loads(data, buffers)
    pickled = data[START : START + size]
    entry = _cached(pickled)
    if not entry[0].is_current():
        entry[0] = Constants(pickled)
    [constants] = entry
    return pickle.loads(constants.opcodes + data[START + size :], buffers=[*constants.objects, *buffers])
