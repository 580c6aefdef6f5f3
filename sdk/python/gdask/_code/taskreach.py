"""Find which names of the program's modules its tasks may read, and which they assign themselves.

This goes by words, whichever module defines them. A name that tasks only read is a setting. One that they assign is state,
such as a cache, which each process has for itself. A module that is used as a value, as in `getattr`, has the word "*module".
"""

from __future__ import annotations

import ast
import functools
import gc
import types
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

import distributed

from gdask._code import coderoots
from gdask_compat import importstatements
from gdask_pickle.single import PLAIN, is_importable

MAX_VISITED = 5000  # objects of one submission
MAX_ITEMS = 50  # of one container

_LEAVES = PLAIN | {types.BuiltinFunctionType}
_MUTATORS = {"add", "append", "appendleft", "clear", "discard", "extend", "insert", "move_to_end", "pop", "popitem", "remove", "setdefault",
             "sort", "update"}  # fmt: skip
_INDEXERS = {"at", "flat", "iat", "iloc", "loc"}  # of arrays and tables
_OWN_GLOBALS = {"eval", "exec", "globals"}  # with these, code can read any name of its module
_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)


class Roots:
    """The words by which the submitted calls lead into the program's modules."""

    def __init__(self) -> None:
        self.words: set[str] = set()

    def add(self, objects: Iterable[Any]) -> bool:
        """Add the functions and classes in some objects, and return whether any is new."""
        before = len(self.words)
        pending = list(objects)
        seen: dict[int, Any] = {}
        for value in pending:  # grows during the loop
            if type(value) not in _LEAVES and id(value) not in seen and len(seen) < MAX_VISITED:
                seen[id(value)] = value
                pending += self._parts(value)
        return len(self.words) > before

    def _parts(self, value: Any) -> list[Any]:
        kind = type(value)
        if issubclass(kind, type):
            self.words.update(value.__qualname__.split("."))
            return [*vars(value).values(), *value.__bases__] if value.__module__ == "__main__" else []
        if kind is types.ModuleType:
            self.words.add(_whole(value.__name__))
            return []
        if issubclass(kind, (distributed.Future, distributed.Client)):
            return []
        if kind in (list, tuple):
            return list(value[:MAX_ITEMS])
        if kind is not types.FunctionType:
            return [kind, *gc.get_referents(value)[: 2 * MAX_ITEMS]]

        self.words.update(value.__qualname__.split("."))
        parts = [value.__closure__, value.__defaults__, value.__kwdefaults__, vars(value)]
        if is_importable(value) or not coderoots.is_users(str(value.__module__)):
            return parts

        names = set(_names_in(value.__code__))
        self.words |= names
        used = [value.__globals__[name] for name in names if name in value.__globals__]
        is_reflective = not names.isdisjoint(("getattr", "vars", "__dict__"))
        return [*parts, *(part for part in used if is_reflective or type(part) is not types.ModuleType)]


def _whole(module: str) -> str:
    return f"*{module.rpartition('.')[2]}"


def _names_in(code: types.CodeType) -> Iterator[str]:
    yield from code.co_names
    for constant in code.co_consts:
        if type(constant) is types.CodeType:
            yield from _names_in(constant)


@dataclass
class Uses:
    """What some code does with names."""

    reads: set[str] = field(default_factory=set)
    assigns: set[str] = field(default_factory=set)  # globals, and attributes of anything but self
    own_attributes: set[str] = field(default_factory=set)  # that methods assign
    mutates: set[str] = field(default_factory=set)  # containers

    def may_read(self, module: str, name: str) -> bool:
        """Return whether the code may read a module's global."""
        return name in self.reads or _whole(module) in self.reads


def uses_of(roots: Collection[str], sources: Mapping[str, bytes]) -> Uses:
    """Return what the code that some words lead to does."""
    definitions: defaultdict[str, list[Uses]] = defaultdict(list)
    for module, source in sources.items():
        for name, uses in _definitions(source):
            definitions[name].append(uses)
            if not _OWN_GLOBALS.isdisjoint(uses.reads):
                definitions[name].append(Uses({_whole(module)}))

    # A decorator may put its function into a container that tasks read. Every import does so, so that is no assignment.
    fillers = _fillers(_closure(roots, definitions).reads, definitions)
    registered = [name[1:] for name, uses in definitions.items() if name[:1] == "@" and any(each.reads & fillers for each in uses)]
    found = _closure([*roots, *registered], definitions)
    found.mutates |= _closure([""], definitions).mutates
    return found


def _fillers(containers: set[str], definitions: dict[str, list[Uses]]) -> set[str]:
    """Return the words that lead to a change of one of the containers. One search serves all decorators."""
    readers: defaultdict[str, list[str]] = defaultdict(list)
    for name, all_uses in definitions.items():
        for word in set().union(*(uses.reads for uses in all_uses)):
            readers[word].append(name)

    found = {name for name, all_uses in definitions.items() if any(uses.mutates & containers for uses in all_uses)}
    pending = list(found)
    while pending:
        new = set(readers.get(pending.pop(), ())) - found
        found |= new
        pending += new
    return found


def _closure(roots: Iterable[str], definitions: dict[str, list[Uses]]) -> Uses:
    found = Uses(reads=set(roots))
    pending = list(found.reads)
    while pending:
        for uses in definitions.get(pending.pop(), ()):
            pending += uses.reads - found.reads
            found.reads |= uses.reads
            found.assigns |= uses.assigns
            found.own_attributes |= uses.own_attributes
            found.mutates |= uses.mutates
    return found


@functools.lru_cache(importstatements.MAX_CACHE_ENTRIES)
def _definitions(source: bytes) -> list[tuple[str, Uses]]:
    """Return what each name of a module leads to. The import itself is under "", and a function's decorators under "@name"."""
    return list(_in_block(importstatements.parse(source).body))


def _in_block(statements: Iterable[ast.AST]) -> Iterator[tuple[str, Uses]]:
    for node in statements:
        if isinstance(node, (*_FUNCTIONS, ast.ClassDef)) and node.decorator_list:
            decorators = _uses_in(*node.decorator_list)
            yield from (("", decorators), (f"@{node.name}", decorators))

        if isinstance(node, _FUNCTIONS):
            yield node.name, _uses_in(node)
        elif isinstance(node, ast.ClassDef):
            yield from _in_class(node)
        elif isinstance(node, (ast.Import, ast.ImportFrom)):
            for alias in (alias for alias in node.names if alias.asname):
                yield from ((str(alias.asname), Uses({alias.name})), (f"*{alias.asname}", Uses({_whole(alias.name)})))
        elif isinstance(node, (ast.If, ast.Try, ast.With, ast.ExceptHandler)):
            if "__main__" not in ast.unparse(getattr(node, "test", ast.Pass())):
                yield from _in_block(child for child in ast.iter_child_nodes(node) if isinstance(child, (ast.stmt, ast.ExceptHandler)))
        else:
            uses = _uses_in(node)
            targets = {part.id for part in ast.walk(node) if isinstance(part, ast.Name) and isinstance(part.ctx, ast.Store)}
            yield "", uses
            yield from ((name, Uses(uses.reads)) for name in targets | uses.mutates)


def _in_class(node: ast.ClassDef) -> Iterator[tuple[str, Uses]]:
    """A library may call any method, so the class reads what they all do. It assigns only with those that are named or implicit."""
    methods = [child for child in node.body if isinstance(child, _FUNCTIONS)]
    yield node.name, Uses(_uses_in(node).reads)

    for method in methods:
        uses = _uses_in(method)
        decorators = _uses_in(*method.decorator_list).reads
        if method.name in ("__init__", "__post_init__") or "setter" in decorators:  # those store what the program gives them
            uses.own_attributes.clear()
        if any("cached" in word for word in decorators):
            uses.own_attributes.add(method.name)
        yield method.name, uses
        if method.name.startswith("__") or node.bases:
            yield node.name, uses


def _uses_in(*nodes: ast.AST) -> Uses:
    uses = Uses()
    declared: set[str] = set()
    stored: set[str] = set()
    parts = [part for root in nodes for part in ast.walk(root)]
    owners = {id(part.value) for part in parts if isinstance(part, ast.Attribute) and part.attr != "__dict__"}
    for node in parts:
        is_stored = not isinstance(getattr(node, "ctx", ast.Load()), ast.Load)
        if isinstance(node, ast.Global):
            declared.update(node.names)
        elif isinstance(node, ast.Name):
            (stored if is_stored else uses.reads).add(node.id)
        elif isinstance(node, ast.Attribute) and is_stored:
            (uses.own_attributes if _word_of(node.value) == "self" else uses.assigns).add(node.attr)
        elif isinstance(node, ast.Attribute):
            uses.reads.add(node.attr)
        elif isinstance(node, ast.alias):
            uses.reads.add(node.name)

        if isinstance(node, (ast.Name, ast.Attribute)) and id(node) not in owners:
            uses.reads.add(_whole(_word_of(node)))
        if (isinstance(node, ast.Subscript) and is_stored) or (isinstance(node, ast.Attribute) and node.attr in _MUTATORS):
            uses.mutates.add(_word_of(node.value))

    uses.assigns |= declared & stored
    uses.mutates.discard("")
    return uses


def _word_of(node: ast.AST) -> str:
    while isinstance(node, ast.Subscript) or (isinstance(node, ast.Attribute) and node.attr in _INDEXERS):
        node = node.value
    return node.id if isinstance(node, ast.Name) else node.attr if isinstance(node, ast.Attribute) else ""
