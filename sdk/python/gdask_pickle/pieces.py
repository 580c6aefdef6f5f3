"""Pickle each large object of a graph once, as a piece that any of its tasks can load.

A task's pickle calls `pickle.loads` on each piece that it needs, and then on the rest of the task. The pieces
are out-of-band buffers, which the scheduler stores once and sends without copying. Each task loads its own
copy of the objects, as in Dask, and needs no gdask module to do so.

An object that occurs in several of these pickles must still be one object in the task. The first pickle
exports it from its memo, and the later ones import it: they begin by reading it from their `buffers`
argument, which accepts any object, into their own memo.
"""

from __future__ import annotations

import functools
import operator
import pickle
import sys
import types
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import cloudpickle  # type: ignore[import-untyped]

from gdask_pickle.groups import Memo, is_constant, reference
from gdask_pickle.identity import MIN_SIZE, Search, Shared, Walker
from gdask_pickle.single import PLAIN, size_with

PROTOCOL = pickle.PROTO + b"\x05"
IMPORT = pickle.NEXT_BUFFER + pickle.MEMOIZE + pickle.POP

_IMMUTABLE = PLAIN | {tuple, frozenset}  # what they contain has its own entry in the memo


@dataclass(eq=False)
class Piece:
    """A pickle without its final STOP, so that more opcodes can follow."""

    data: bytes
    buffers: list[pickle.PickleBuffer]
    imports: list[Any]
    objects: Memo = field(default_factory=dict)  # what it can export

    @functools.cached_property
    def frame(self) -> pickle.PickleBuffer:
        return pickle.PickleBuffer(self.data)


class Combination(NamedTuple):
    """What tasks with the same pieces have in common: their first buffers, and the first bytes of their pickles."""

    buffers: list[pickle.PickleBuffer]
    data: bytes = PROTOCOL


Loaded = dict[int, Piece]  # the piece that provides each object in one task, by the object's id


class Pieces:
    """The pieces of one graph."""

    def __init__(self, search: Search) -> None:
        self._search = search
        self._pieces: dict[tuple[int, ...], Piece] = {}  # by the ids of the object and of its imports
        self._combinations: dict[tuple[int, ...], Combination] = {}  # by the ids of the buffers
        self._globals: dict[int, Any] = {}  # functions of one module keep sharing their globals
        self._registered = bool(cloudpickle.list_registry_pickle_by_value())

    def dumps(self, node: Any, found: list[Any]) -> tuple[bytes, list[Any], Combination] | None:
        """Return a task's own data and buffers and what precedes them, or None if it shares nothing large.

        `found` is the task's result of Search.add.
        """
        loaded: Loaded = {}
        for shared in self._search.large_among(found):
            self._add(shared, loaded)
        if not loaded:
            return None

        for shared in self._search.functions_among(found):  # even short ones take long to pickle by value
            self._add(shared, loaded, min_size=0)

        own, _ = self._pickle(node, self._used_by(node, loaded))
        buffers: list[Any] = []
        data = pickle.dumps(_Load(own, loaded, {}), 5, buffer_callback=buffers.append)
        shared_buffers = buffers[: len(buffers) - len(own.buffers)]
        combination = self._combinations.setdefault(tuple(map(id, shared_buffers)), Combination(shared_buffers))
        return data.removeprefix(combination.data), own.buffers, combination

    def _add(self, shared: Shared, loaded: Loaded, min_size: int = MIN_SIZE) -> None:
        """Add the pieces of an object to those that a task loads."""
        if id(shared.value) in loaded:
            return

        inner = self._search.separate(shared)
        for one in inner:
            self._add(one, loaded)

        imports = [one.value for one in inner if id(one.value) in loaded]
        piece = self._cached(shared.value, imports)
        if overlap := sorted(piece.objects[address] for address in piece.objects.keys() & loaded.keys()):
            piece = self._cached(shared.value, imports + [value for _, value in overlap])

        if size_with(piece.data, piece.buffers) >= min_size:  # otherwise it only wraps other pieces
            loaded.update(dict.fromkeys(piece.objects, piece))

    def _used_by(self, node: Any, loaded: Loaded) -> list[Any]:
        """Return the objects of the loaded pieces that the rest of a task refers to."""
        used = {}

        def enters(value: Any) -> bool:
            if id(value) in loaded:
                used[id(value)] = value
                return False
            return type(value) not in PLAIN and type(value) is not types.CodeType

        walker = Walker(enters)
        walker.globals_ref = self._globals
        walker.dump(node)
        return list(used.values())

    def _cached(self, root: Any, imports: list[Any]) -> Piece:
        key = (id(root), *map(id, imports))
        if key not in self._pieces:
            piece, memo = self._pickle(root, imports)
            for address, (index, value) in memo.copy().items():
                if index >= len(imports) and self._is_exported(value):
                    piece.objects[address] = index, value
            self._pieces[key] = piece
        return self._pieces[key]

    def _is_exported(self, value: Any) -> bool:
        """Return whether a second copy of an object in one task would be large, or could behave differently."""
        if self._search.is_large(value):
            return True
        if type(value) in _IMMUTABLE or is_constant(value, self._registered):
            return False
        return not issubclass(type(value), getattr(sys.modules.get("numpy"), "dtype", ()))

    def _pickle(self, root: Any, imports: list[Any]) -> tuple[Piece, Any]:
        """Return a piece that exports nothing yet, and its pickler's memo."""
        chunks: list[Any] = [PROTOCOL, IMPORT * len(imports)]
        buffers: list[Any] = []
        pickler = cloudpickle.Pickler(types.SimpleNamespace(write=chunks.append), 5, buffer_callback=buffers.append)
        pickler.globals_ref = self._globals
        pickler.memo = {id(value): (index, value) for index, value in enumerate(imports)}
        pickler.dump(root)

        chunks[-1] = chunks[-1][:-1] + pickle.NONE  # the length of the last frame includes the STOP
        return Piece(b"".join(chunks), buffers, imports), pickler.memo


class _Call:
    """A wrapper that unpickles to the result of a call."""

    def __init__(self, function: Callable[..., Any], *args: Any) -> None:
        self.function = function
        self.args = args

    def __reduce__(self) -> tuple[Any, ...]:
        return self.function, self.args


class _Load:
    """A wrapper that unpickles to the tuple of a piece's exports, or to its object if nothing imports from it."""

    def __init__(self, piece: Piece, loaded: Loaded, loads: dict[Piece, _Load]) -> None:
        self._piece = piece
        self._exports: list[bytes] = []  # opcodes
        self._imports: list[_Call] = []

        for address in map(id, piece.imports):
            provider = loaded[address]
            if provider not in loads:
                loads[provider] = _Load(provider, loaded, loads)
            self._imports.append(loads[provider].export(address))

    def export(self, address: int) -> _Call:
        index, _ = self._piece.objects[address]
        self._exports.append(reference(index))
        return _Call(operator.getitem, self, len(self._exports) - 1)

    def __reduce__(self) -> tuple[Any, ...]:
        load = functools.partial(pickle.loads, buffers=[*self._imports, *self._piece.buffers])
        if not self._exports:
            return load, (self._piece.data + pickle.POP + pickle.STOP,)

        ending = b"".join((pickle.MARK, *self._exports, pickle.TUPLE, pickle.STOP))
        return load, (_Call(b"".join, (self._piece.frame, ending)),)
