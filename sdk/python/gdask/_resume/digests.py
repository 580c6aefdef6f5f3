"""Compute digests of tasks that are equal in every run of a program.

Dask's keys and tokens do not serve: some are random, and others stay the same after an edit. Nor do pickles, which
vary with the order of sets and the identity of strings. So this module walks the same parts that pickle would store.

A function counts only by its name here. Its body is a separate Definition, so that a user can accept a change to it.
"""

from __future__ import annotations

import copyreg
import hashlib
import itertools
import json
import marshal
import os
import pickle
import re
import sys
import types
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

import cloudpickle  # type: ignore[import-untyped]
from dask._task_spec import TaskRef

from gdask._resume import projectcode
from gdask._resume.entries import name_of_class
from gdask._resume.observer import MAX_PATHS

MAX_SCANNED = 10_000  # items; the strings in a longer sequence are data, not paths

_PLAIN = frozenset([int, float, complex, bool, type(None), type(Ellipsis)])
_SIMPLE = _PLAIN | {str}
_URL = re.compile(r"([a-z][a-z0-9+]{1,20})://")
_FILE_NAME = re.compile(r"[^\n\0]*(?:[/\\]|\.[A-Za-z]\w{0,9}$)[^\n\0]*")

# What identifies objects whose pickles vary in ways that cannot affect a result, such as a random ID, by package and class.
_IDENTITIES: dict[tuple[str, str], Callable[[Any], Any]] = {
    ("dask", "SerializableLock"): lambda lock: None,
    ("distributed", "Lock"): lambda lock: None,
    ("distributed", "Semaphore"): lambda semaphore: None,
    ("typing", "TypeVar"): lambda variable: variable.__name__,
    ("xarray", "SerializableLock"): lambda lock: None,
    ("xarray", "CombinedLock"): lambda lock: None,
    ("xarray", "CachingFileManager"): lambda manager: manager.__getstate__()[:4],  # the opener and its arguments
    ("zarr", "ArrayV3Metadata"): lambda metadata: json.dumps(metadata.to_dict(), sort_keys=True, default=repr),  # as it is stored
}


class UnstableError(Exception):
    """A task has a part that a later run cannot recognize."""


class Mention(NamedTuple):
    """Something that an object refers to, apart from what its digest covers."""

    kind: str  # one of the constants below
    subject: Any


CODE = "code"  # the subject is a projectcode.Definition
PATH = "path"  # a string that may be a path
WORD = "word"  # one without a separator or extension, which more often is something else
UNCHECKED = "unchecked"  # a description for the user
OPAQUE = "opaque"  # the type of a part that cannot be pickled, and that the digest therefore does not cover


def digest_of(*parts: bytes) -> bytes:
    """Return a digest of a sequence of digests and other short values."""
    return hashlib.blake2b(marshal.dumps(parts, 2), digest_size=16).digest()


def _local_names() -> frozenset[str]:
    try:
        return frozenset(os.listdir())
    except OSError:
        return frozenset()


def without_excess_paths(mentions: set[Mention]) -> set[Mention]:
    """Return mentions without their paths if they have too many to check for each task."""
    if len(mentions) <= MAX_PATHS or len(paths := {mention for mention in mentions if mention.kind in (PATH, WORD)}) <= MAX_PATHS:
        return mentions
    are_real = any(os.path.exists(mention.subject) for mention in itertools.islice(paths, MAX_PATHS))
    return (mentions - paths) | ({Mention(UNCHECKED, f"a list of over {MAX_PATHS} paths")} if are_real else set())


class Digester:
    """Computes the digests of the objects in one graph, which must not change meanwhile."""

    def __init__(self, shuffle_ids: Iterable[str]) -> None:
        self.mentions: set[Mention] = set()  # `digest` adds to these; the caller replaces the set
        self.classes: dict[str, type | None] = {}  # the program's own that were found, by name; None if that is ambiguous
        self._shuffle_ids = frozenset(shuffle_ids)  # they derive from Dask's tokens
        self._local_names = _local_names()
        self._known: dict[int, tuple[Any, bytes, set[Mention]]] = {}  # by ID; holds each object so that its ID is not reused

        # A member of a cycle has no digest until the walk returns to the cycle's first member.
        self._open: dict[int, tuple[int, Any]] = {}  # the position and the object, by ID
        self._earliest = 0  # the first open position that the current object refers to

    def digest(self, value: Any) -> bytes:
        """Return the digest of any object."""
        kind = type(value)
        if kind in _PLAIN:
            return marshal.dumps(value, 2)
        if kind is str:
            return self._text(value)

        if known := self._known.get(id(value)):
            self.mentions |= known[2]
            return known[1]
        if id(value) in self._open:
            position = self._open[id(value)][0]
            self._earliest = min(self._earliest, position)
            return b"cycle%d" % (len(self._open) - position)
        return self._walk(value)

    def _walk(self, value: Any) -> bytes:
        position = len(self._open)
        self._open[id(value)] = position, value
        outer_mentions, self.mentions = self.mentions, set()
        outer_earliest, self._earliest = self._earliest, position

        is_complete = True
        try:
            digest = digest_of(*self._parts(value))
            self.mentions = without_excess_paths(self.mentions)
            is_complete = self._earliest == position
            if is_complete:
                self._known[id(value)] = value, digest, self.mentions
            return digest
        finally:
            while is_complete and len(self._open) > position:
                self._open.popitem()
            outer_mentions |= self.mentions
            self.mentions = outer_mentions
            self._earliest = min(self._earliest, outer_earliest)

    def _text(self, text: str) -> bytes:
        if text in self._shuffle_ids:
            return b"shuffle"

        if (url := _URL.match(text)) and url[1] != "file":
            self.mentions.add(Mention(UNCHECKED, f"{url[0]} URLs"))  # the rest may contain a password
        elif len(text) < 1024 and _FILE_NAME.fullmatch(text):
            self.mentions.add(Mention(PATH, text.removeprefix("file://")))
        elif text in self._local_names:
            self.mentions.add(Mention(WORD, text))
        return marshal.dumps(text, 2)

    def digest_key(self, key: Any) -> bytes:
        """Like `digest`, but an attribute or option called "data" does not name the directory ./data."""
        return marshal.dumps(key, 2) if type(key) is str and key.isidentifier() else self.digest(key)

    def _parts(self, value: Any) -> list[bytes]:
        kind = type(value)
        if kind is tuple or kind is list:
            if len(value) > MAX_SCANNED and _SIMPLE.issuperset(map(type, value)):
                return [marshal.dumps(value, 2)]
            return [kind.__name__.encode(), *map(self.digest, value)]
        if kind is dict or kind is types.MappingProxyType:
            return [b"dict", *map(self.digest_key, value.keys()), *map(self.digest, value.values())]
        if kind is set or kind is frozenset:
            return [kind.__name__.encode(), *sorted(map(self.digest, value))]
        if kind in (bytes, bytearray, pickle.PickleBuffer):
            return [kind.__name__.encode(), hashlib.sha256(pickle.PickleBuffer(value).raw()).digest()]
        if kind is types.CodeType:
            return [b"code", self.digest(projectcode.meaning_of(value))]
        if isinstance(value, (types.FunctionType, type, types.ModuleType)):
            return self._definition_parts(value)
        return self._object_parts(value)

    def _definition_parts(self, value: Any) -> list[bytes]:
        identity, definition = projectcode.identify(value)
        self.mentions.add(Mention(CODE, definition))
        if isinstance(value, type):
            if value.__module__.startswith("partd") or value.__name__ == "maybe_buffered_partd":
                raise UnstableError("a shuffle on disk")  # its tasks share a temporary directory; none can be repeated alone
            if projectcode.is_project(str(value.__module__)) and self.classes.setdefault(name_of_class(value), value) is not value:
                self.classes[name_of_class(value)] = None
        return [b"definition", self.digest(identity)]

    def _object_parts(self, value: Any) -> list[bytes]:
        kind = type(value)
        if isinstance(value, TaskRef):
            raise UnstableError("a future")
        if identity := _IDENTITIES.get((str(kind.__module__).partition(".")[0], kind.__name__)):
            return [self.digest(kind), self.digest(identity(value))]
        if isinstance(value, os.PathLike) and kind.__module__.startswith("pathlib"):
            self.mentions.add(Mention(PATH, os.fspath(value)))
            return [b"path", self.digest(os.fspath(value))]

        reducer = copyreg.dispatch_table.get(kind) or cloudpickle.Pickler.dispatch_table.get(kind)
        try:
            reduced = reducer(value) if reducer else value.__reduce_ex__(5)
        except Exception:
            self.mentions.add(Mention(OPAQUE, kind))
            return [b"opaque", self.digest(kind)]

        if isinstance(reduced, str):  # a global, such as a compiled function or one with a cache
            module = sys.modules.get(getattr(value, "__module__", None) or "")
            return [b"global", reduced.encode(), self.digest(module), self.digest(getattr(value, "__wrapped__", None))]

        constructor, arguments, state, items, pairs = (*reduced, None, None, None)[:5]
        if state is getattr(value, "__dict__", NotImplemented):
            state = dict(sorted(vars(value).items()))  # the order of attributes has no meaning
        parts = [b"object", *map(self.digest, (kind, constructor, arguments, state, items and list(items), pairs and list(pairs)))]
        if kind.__module__.startswith("pandas"):
            self.mentions = {mention for mention in self.mentions if mention.kind != WORD}  # names of columns
        return parts
