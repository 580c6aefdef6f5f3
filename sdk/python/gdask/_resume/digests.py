"""Compute digests of tasks that are equal in every run of a program.

Dask's keys and tokens do not serve: some are random, and others stay the same after an edit. Nor do pickles, which
vary with the order of sets and the identity of strings. So this module walks the same parts that pickle would store.

A function counts only by its name here. Its body is a separate Definition, so that a user can accept a change to it.
"""

from __future__ import annotations

import copyreg
import functools
import hashlib
import inspect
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
from dask.utils import methodcaller

from gdask._code import definitions, references
from gdask._resume.entries import name_of_class
from gdask._resume.known import CLOCK, is_known, is_known_class, is_record
from gdask._resume.observer import ANY_FUNCTION, URL
from gdask._resume.stamps import MAX_PATHS, as_patterns

MAX_WORD = 255  # characters in a file name
MAX_SCANNED = 10_000  # items; the strings in a longer sequence are paths only if the first one is

_PLAIN = frozenset([int, float, complex, bool, type(None), type(Ellipsis)])
_SIMPLE = _PLAIN | {str}
FILE_NAME = re.compile(r"(?=.*\w)[^\n\0]*(?:[/\\]|\.[A-Za-z]\w{0,9}$)[^\n\0]*")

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


CODE = "code"  # the subject is a references.Definition
USE = "use"  # a Use
EXTERNAL = "external"  # a description of an input that is no file
PATH = "path"  # a string that may be a path
WORD = "word"  # one without a separator or extension, which more often is something else
METHOD = "method"  # the name of a method that is called on an input
CACHE = "cache"  # the name of a function with a cache
INSTANCE = "instance"  # an object of one of the project's classes, which tasks may share; there is no subject
OPAQUE = "opaque"  # the type of a part that cannot be pickled, and that the digest therefore does not cover


class Use(NamedTuple):
    """A function, class or module in a task, as `reuse` can name it."""

    module: str
    name: str
    code: types.CodeType | None = None  # nothing else tells lambdas apart
    is_known: bool = False
    is_data: bool = False  # it is only the class of an argument, or a module


def digest_of(*parts: bytes) -> bytes:
    """Return a digest of a sequence of digests and other short values."""
    return hashlib.blake2b(marshal.dumps(parts, 2), digest_size=16).digest()


def _local_names() -> frozenset[str]:
    try:
        return frozenset(os.listdir())
    except OSError:
        return frozenset()


def without_excess_paths(mentions: set[Mention]) -> set[Mention]:
    """Return mentions with patterns instead of their paths if they have too many to check for each task."""
    if len(mentions) <= MAX_PATHS or len(paths := {mention for mention in mentions if mention.kind in (PATH, WORD)}) <= MAX_PATHS:
        return mentions
    covered = (os.path.join(os.curdir, path) if kind == WORD else path for kind, path in paths)
    return (mentions - paths) | {Mention(PATH, pattern) for pattern in as_patterns(list(covered))}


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

        if url := URL.match(text):
            self.mentions.add(Mention(EXTERNAL, f"{url[0]} URLs"))  # the rest may contain a password
        elif len(text) < 1024 and FILE_NAME.fullmatch(text):
            self.mentions.add(Mention(PATH, text))
        elif text in self._local_names:
            self.mentions.add(Mention(WORD, text))
        return marshal.dumps(text, 2)

    def add_word(self, text: str) -> None:
        """Note a string that a function gets directly. It may name an output that does not exist yet, an accessor, or the current time."""
        for member in references.extensions(text) if text.isidentifier() else ():
            self.digest(member)

        if text in CLOCK:
            self.mentions.add(Mention(EXTERNAL, "the clock"))
        elif len(text) <= MAX_WORD and "://" not in text:
            self.mentions.add(Mention(WORD, text))

    def digest_key(self, key: Any) -> bytes:
        """Like `digest`, but an attribute or option called "data" does not name the directory ./data."""
        return marshal.dumps(key, 2) if type(key) is str and key.isidentifier() else self.digest(key)

    def _parts(self, value: Any) -> list[bytes]:
        kind = type(value)
        if kind is tuple or kind is list:
            if len(value) > MAX_SCANNED and _SIMPLE.issuperset(map(type, value)):
                if FILE_NAME.fullmatch(str(value[0])[:1024]):
                    self.mentions.update(Mention(PATH, pattern) for pattern in as_patterns(list(map(str, value))))
                self.digest(value[0])  # it may be a URL
                return [marshal.dumps(value, 2)]
            return [kind.__name__.encode(), *map(self.digest, value)]
        if kind is dict or kind is types.MappingProxyType:
            return [b"dict", *map(self.digest_key, value.keys()), *map(self.digest, value.values())]
        if kind is set or kind is frozenset:
            return [kind.__name__.encode(), *sorted(map(self.digest, value))]
        if kind in (bytes, bytearray, pickle.PickleBuffer):
            return [kind.__name__.encode(), hashlib.sha256(pickle.PickleBuffer(value).raw()).digest()]
        if kind is types.CodeType:
            return [b"code", self.digest(definitions.meaning_of(value))]
        if isinstance(value, (types.FunctionType, type, types.ModuleType)):
            return self._definition_parts(value)
        return self._object_parts(value)

    def _definition_parts(self, value: Any) -> list[bytes]:
        identity, definition = references.identify(value)
        self.mentions.update([Mention(CODE, definition), Mention(USE, use_of(value))])
        if isinstance(value, type):
            if value.__module__.startswith("partd") or value.__name__ == "maybe_buffered_partd":
                raise UnstableError("a shuffle on disk")  # its tasks share a temporary directory; none can be repeated alone
            if references.is_project(str(value.__module__)) and self.classes.setdefault(name_of_class(value), value) is not value:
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

        if isinstance(reduced, str):
            return self._global_parts(value, reduced)

        constructor, arguments, state, items, pairs = (*reduced, None, None, None)[:5]
        if state is getattr(value, "__dict__", NotImplemented):
            state = dict(sorted(vars(value).items()))  # the order of attributes has no meaning
        elif kind is functools.partial:
            state = value.func, value.args, value.keywords, vars(value) or None  # looking at its attributes creates an empty dictionary
        parts = [b"object", *map(self.digest, (kind, constructor, arguments, state, items and list(items), pairs and list(pairs)))]
        if kind.__module__.startswith("pandas"):  # names of columns, and data
            self.mentions = {mention for mention in self.mentions if mention.kind not in (WORD, EXTERNAL)}
        elif kind is types.BuiltinMethodType and value.__name__ in CLOCK:
            self.mentions.add(Mention(USE, use_of(value)))
        elif kind is methodcaller:
            self.mentions.add(Mention(METHOD, value.method))
            self.add_word(value.method)
            self.mentions.discard(Mention(WORD, value.method))

        if not (use := use_of(kind)).is_known:  # its class stands for whatever it consists of, unless the task calls it
            inner = self.mentions if callable(value) else {mention for mention in self.mentions if mention.kind != USE}
            self.mentions = inner | {Mention(USE, use._replace(is_data=not callable(value)))}
            self.mentions.update([Mention(INSTANCE, None)] if references.is_project(use.module) else [])
        return parts

    def _global_parts(self, value: Any, name: str) -> list[bytes]:
        """Return the parts of an object that is pickled by name, such as a compiled function or one with a cache."""
        module = self.digest(sys.modules.get(getattr(value, "__module__", None) or ""))
        if hasattr(value, "cache_info"):  # its code is the wrapped function, and not the whole module
            self.mentions = {Mention(CACHE, getattr(getattr(inspect.unwrap(value), "__code__", None), "co_name", ANY_FUNCTION))}
        self.mentions = {Mention(USE, use_of(value)), *(mention for mention in self.mentions if mention.kind != USE)}
        return [b"global", name.encode(), module, self.digest(getattr(value, "__wrapped__", None))]


def use_of(value: Any) -> Use:
    """Return the Use of a function, class, module or other global."""
    if isinstance(value, types.ModuleType):
        return Use(value.__name__, "", None, is_known(value.__name__), True)

    module = str(getattr(value, "__module__", None) or type(value).__module__)
    name = str(getattr(value, "__qualname__", None) or getattr(value, "__name__", ""))
    if isinstance(value, types.FunctionType):  # its `__module__` may come from a wrapped function, or be a public alias
        code = value.__code__
        return Use(module, name, code if code.co_name == "<lambda>" else None, is_known(str(value.__globals__.get("__name__")), name))

    if isinstance(value, type):  # Dask rebuilds a record among the arguments by calling its class
        return Use(module, name, None, is_known_class(value), is_record(value))
    return Use(module, name, None, is_known(module, name))
