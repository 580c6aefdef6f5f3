"""Find which names of the program's modules its tasks may read, and which they assign themselves.

This goes by words, whichever module defines them. A name that tasks only read is a setting. One that they assign is state,
such as a cache, which each process has for itself.
"""

from __future__ import annotations

import ast
import dis
import functools
import itertools
import types
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

import distributed

from gdask._code import coderoots
from gdask._code.definitions import nodes_of
from gdask._code.nameuses import ANY_NAME, FUNCTIONS, Uses, uses_in, whole
from gdask_compat import importstatements, referents
from gdask_pickle.single import is_importable

MAX_VISITED = 5000  # objects of one submission

_OWN_GLOBALS = {"eval", "exec", "globals"}  # with these, code can read any name of its module
_SETTERS = {"__init__", "__post_init__", "__setattr__", "__setitem__", "__setstate__", "__delattr__", "__delitem__"}  # for the program
_CONTAINERS = {"dict", "list", "set", "object"}  # base classes that call no other methods
_CACHES = {"cache", "lru_cache"}
_HOOKS = ("__getattr__", "dask_setup")  # functions of a module that workers call without any task naming them


class Roots:
    """The words by which the submitted calls lead into the program's modules."""

    def __init__(self) -> None:
        self.words: set[str] = set()

    def add(self, objects: Iterable[Any]) -> bool:
        """Add the functions and classes in some objects, and return whether any is new."""
        before = len(self.words)
        for value in referents.search(objects, MAX_VISITED, _parts):
            self.words.update(_words(value))
        return len(self.words) > before


def changes_by(objects: Iterable[Any], sources: Mapping[str, bytes]) -> Reach:
    """Return what the functions and classes in some objects do, including those that are sent by value. Imports do not count."""
    found = list(referents.search(objects, MAX_VISITED, _parts))
    by_value = (value for value in found if type(value) is types.FunctionType and _is_sent_by_value(value))
    definitions = _by_word(sources)
    definitions[""] = [uses_in(*nodes_of(function)) for function in by_value]
    return _closure(["", *(word for value in found for word in _words(value))], definitions)


def _words(value: Any) -> Iterable[str]:
    kind = type(value)
    if kind is types.ModuleType:
        return [whole(value.__name__)]
    if kind is types.FunctionType and _is_sent_by_value(value):
        return [*value.__qualname__.split("."), *_names_in(value.__code__), *_attributes_used_whole(value.__code__)]
    return value.__qualname__.split(".") if kind is types.FunctionType or issubclass(kind, type) else ()


def _parts(value: Any) -> list[Any]:
    kind = type(value)
    if issubclass(kind, type):
        return [*vars(value).values(), *value.__bases__] if value.__module__ == "__main__" else []
    if kind is types.ModuleType or issubclass(kind, (distributed.Future, distributed.Client)):
        return []
    if kind is not types.FunctionType:
        return referents.contents_of(value)

    parts = [value.__closure__, value.__defaults__, value.__kwdefaults__, vars(value)]
    if not _is_sent_by_value(value):
        return parts

    names = set(_names_in(value.__code__))
    used = [value.__globals__[name] for name in names if name in value.__globals__]
    is_reflective = not names.isdisjoint(("getattr", "vars", "__dict__"))
    return [*parts, *(part for part in used if is_reflective or type(part) is not types.ModuleType)]


def _is_sent_by_value(function: types.FunctionType) -> bool:
    return not is_importable(function) and coderoots.is_users(str(function.__module__))


def _names_in(code: types.CodeType) -> Iterator[str]:
    yield from code.co_names
    for constant in code.co_consts:
        if type(constant) is types.CodeType:
            yield from _names_in(constant)


@functools.lru_cache(1024)
def _attributes_used_whole(code: types.CodeType) -> set[str]:
    """Return the words of the attributes that some code uses as values, such as `b` in `f(a.b)` but not in `a.b.c`."""
    words = set()
    for step, following in itertools.pairwise(dis.get_instructions(code)):
        is_owner = following.opname in ("LOAD_ATTR", "LOAD_METHOD") and following.argval != "__dict__"
        if step.opname in ("LOAD_ATTR", "IMPORT_FROM") and not is_owner:
            words.add(whole(step.argval))
    return words.union(*(_attributes_used_whole(constant) for constant in code.co_consts if type(constant) is types.CodeType))


@dataclass
class Reach(Uses):
    """What the tasks do with names, and what workers do as they import the modules."""

    filled_by: dict[str, set[str]] = field(default_factory=dict)  # by container, some of the modules whose imports change it
    may_mutate: set[str] = field(default_factory=set)  # like mutates, with the containers whose items are changed
    changed_anywhere: set[str] = field(default_factory=set)  # the containers that any of the project's code changes by name
    cached: dict[str, set[str]] = field(default_factory=dict)  # by name, what each function with a cache of functools reads

    def may_assign(self, name: str) -> bool:
        """Return whether tasks assign an attribute with this name of any object."""
        return _has_attribute(self.assigns, name)

    def may_change(self, name: str) -> bool:
        """Return whether tasks assign or change an attribute with this name of any object, or an item of such a container."""
        return name in self.may_mutate or self.may_assign(name) or _has_attribute(self.may_mutate, name)

    def caches_of(self, module: str, dotted: str) -> list[str]:
        """Return the names of the cached functions whose results may depend on a setting."""
        first, last = dotted.partition(".")[0], dotted.rpartition(".")[2]
        readers = ((name, reads) for name, reads in self.cached.items() if Uses(reads).may_read(module, first))
        return sorted(name for name, reads in readers if last in reads or whole(first) in reads or whole(module) in reads)

    def is_mutated(self, module: str, name: str) -> bool:
        """Return whether workers change a module's container themselves. What its own import does is no change."""
        return name in self.mutates or any(other != module for other in self.filled_by.get(name, ()))


def _has_attribute(words: Iterable[str], name: str) -> bool:
    return any(word.endswith(f".{name}") and not word.startswith("self.") for word in words)


def uses_of(roots: Collection[str], sources: Mapping[str, bytes]) -> Reach:
    """Return what the code that some words lead to does."""
    definitions = _by_word(sources)

    # A decorator may put its function into a container that tasks read. Every import does so, so that is no assignment.
    fillers = _fillers(_closure(roots, definitions).reads, definitions)
    registered = [name[1:] for name, uses in definitions.items() if name[:1] == "@" and any(each.reads & fillers for each in uses)]
    found = _closure([*roots, *registered, *_HOOKS], definitions)
    found.filled_by = _filled_by(sources, definitions)
    found.changed_anywhere = _last_names({word for all_uses in definitions.values() for uses in all_uses for word in uses.mutates})
    cached = [name for name in found.reads if any(uses.reads & _CACHES for uses in definitions.get(f"@{name}", ()))]
    found.cached = {name: _closure([name], definitions).reads for name in cached}
    return found


def _by_word(sources: Mapping[str, bytes]) -> dict[str, list[Uses]]:
    """Return what each word leads to in some modules."""
    definitions: defaultdict[str, list[Uses]] = defaultdict(list)
    for module, source in sources.items():
        for name, uses in _definitions(source):
            definitions[name or f"import {module}"].append(uses)
            if not _OWN_GLOBALS.isdisjoint(uses.reads):
                definitions[name].append(Uses({whole(module)}))
    return definitions


def _filled_by(modules: Collection[str], definitions: dict[str, list[Uses]]) -> dict[str, set[str]]:
    """Return the modules whose imports change each container. Two per word suffice, so that one search serves all modules."""
    mutated = _closure([f"import {module}" for module in modules], definitions).may_mutate
    origins: defaultdict[str, set[str]] = defaultdict(set)
    found: defaultdict[str, set[str]] = defaultdict(set)
    pending = [(f"import {module}", module) for module in modules]
    while pending:
        word, module = pending.pop()
        if module in origins[word] or len(origins[word]) == 2:
            continue

        origins[word].add(module)
        for uses in definitions.get(word, ()):
            pending += ((read, module) for read in uses.reads if read in definitions)
            for container in (*uses.mutates, *(source for alias, source in uses.aliases | uses.parts if alias in mutated)):
                found[container].add(module)
    return found


def _fillers(containers: set[str], definitions: dict[str, list[Uses]]) -> set[str]:
    """Return the words that lead to a change of one of the containers. One search serves all decorators."""
    readers: defaultdict[str, list[str]] = defaultdict(list)
    for name, all_uses in definitions.items():
        for word in set().union(*(uses.reads for uses in all_uses)):
            readers[word].append(name)

    found = {name for name, all_uses in definitions.items() if any(_last_names(uses.mutates) & containers for uses in all_uses)}
    pending = list(found)
    while pending:
        new = set(readers.get(pending.pop(), ())) - found
        found |= new
        pending += new
    return found


def _last_names(words: set[str]) -> set[str]:
    return {word.rpartition(".")[2] for word in words}


def _closure(roots: Iterable[str], definitions: dict[str, list[Uses]]) -> Reach:
    found = Reach(reads=set(roots))
    pending = list(found.reads)
    while pending:
        for uses in definitions.get(pending.pop(), ()):
            pending += uses.reads - found.reads
            found.reads |= uses.reads
            found.assigns |= uses.assigns
            found.mutates |= uses.mutates
            found.aliases |= uses.aliases
            found.parts |= uses.parts

    found.mutates = found.changed_through(found.aliases)
    found.may_mutate = found.changed_through(found.aliases | found.parts)
    return found


@functools.lru_cache(importstatements.MAX_CACHE_ENTRIES)
def _definitions(source: bytes) -> list[tuple[str, Uses]]:
    """Return what each name of a module leads to. The import itself is under "", and a function's decorators under "@name"."""
    return list(_in_block(importstatements.parse(source).body))


def _in_block(statements: Iterable[ast.AST]) -> Iterator[tuple[str, Uses]]:
    for node in statements:
        if isinstance(node, (*FUNCTIONS, ast.ClassDef)) and node.decorator_list:
            decorators = uses_in(*node.decorator_list)
            yield from (("", decorators), (f"@{node.name}", decorators))

        if isinstance(node, FUNCTIONS):
            yield node.name, uses_in(node)
        elif isinstance(node, ast.ClassDef):
            yield from _in_class(node)
        elif isinstance(node, (ast.Import, ast.ImportFrom)):
            for alias in (alias for alias in node.names if alias.asname):
                yield from ((str(alias.asname), Uses({alias.name})), (f"*{alias.asname}", Uses({whole(alias.name)})))
        elif isinstance(node, (ast.If, ast.Try, ast.With, ast.ExceptHandler)):
            if "__main__" not in ast.unparse(getattr(node, "test", ast.Pass())):
                yield from _in_block(child for child in ast.iter_child_nodes(node) if isinstance(child, (ast.stmt, ast.ExceptHandler)))
        else:
            uses = uses_in(node)
            targets = {part.id for part in ast.walk(node) if isinstance(part, ast.Name) and isinstance(part.ctx, ast.Store)}
            yield "", uses
            yield from ((name, Uses(uses.reads)) for name in targets | uses.mutates)


def _in_class(node: ast.ClassDef) -> Iterator[tuple[str, Uses]]:
    """A library may call any method, so the class reads what they all do. It assigns only with those that are named or implicit."""
    methods = [child for child in node.body if isinstance(child, FUNCTIONS)]
    yield node.name, Uses(uses_in(node).reads)

    for method in methods:
        uses = uses_in(method)
        decorators = uses_in(*method.decorator_list).reads
        if any("cached" in word for word in decorators):
            uses.assigns.add(f"self.{method.name}")
        if method.name != "__getattr__":
            uses.assigns.discard(f"self.{ANY_NAME}")
        if method.name not in _SETTERS and "setter" not in decorators:
            uses.name_self(node.name)
        yield from ((method.name, uses), (f"@{method.name}", Uses(decorators & _CACHES)))
        if method.name.startswith("__") or not _CONTAINERS.issuperset(map(ast.unparse, node.bases)):
            yield node.name, uses
