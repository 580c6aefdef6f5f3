"""Describe a module's values by marks, which differ once the values have changed. Run none of the program's code."""

from __future__ import annotations

import argparse
import collections
import types
import weakref
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NamedTuple

from gdask._code import coderoots, contents
from gdask_compat.settingvalues import item_step

MAX_OBJECTS = 1000  # whose attributes are compared, per module; the outermost come first
MAX_ITEMS = 200  # in a list or dictionary whose items each have a mark, and can be watched
MAX_NESTING = 3  # of those

SCALARS = frozenset((type(None), bool, int, float, str))
_LEAVES = SCALARS | {types.ModuleType, types.GetSetDescriptorType}  # a shortcut for common types
CONTAINERS = (*contents.CONTAINERS, tuple)
WRAPPERS = (collections.UserDict, collections.UserList, collections.ChainMap)  # their items are in an attribute
NAMESPACES = (types.SimpleNamespace, argparse.Namespace, *WRAPPERS)  # libraries' classes whose attributes are all the user's
LAZY = "lazy"  # the mark of a lazy import, which its first use replaces

# The marks of the attributes of a module and the objects in it, by the prefix of their names, such as "" or "Settings.".
Marks = dict[str, dict[str, Any]]


class Items(NamedTuple):
    """The mark of a container, an array or a table."""

    identity: int
    marks: Any


def marks_of(values: dict[str, Any]) -> Marks:
    """Return the marks of a module's globals, and of the attributes that can be reached from them."""
    marks: Marks = {}
    owners = [("", values.copy())]
    seen = set()
    for prefix, attributes in owners:  # grows during the loop
        marks[prefix] = {name: mark_of(value) for name, value in attributes.items()}
        for name, value in _with_items(attributes):
            if id(value) in seen or len(owners) >= MAX_OBJECTS:
                continue

            seen.add(id(value))
            if (inner := _attributes(value, values.get("__name__"))) is not None:
                owners.append((f"{prefix}{name}.", inner))
    return marks


def _with_items(attributes: dict[str, Any]) -> list[tuple[str, Any]]:
    """Return the attributes that may have their own, followed by such items of the small containers among them, with their names."""
    found = [(str(name), value) for name, value in attributes.items() if type(value) not in _LEAVES]
    for name, value in found:  # grows during the loop
        container = contents.without_subclass(value)
        if _is_small_container(container) and type(container) is not set and name[:2] != "__" and name.count(".") < MAX_NESTING:
            items = list(container.items() if isinstance(container, dict) else enumerate(container))
            found += [(f"{name}.{item_step(key)}", item) for key, item in items if type(item) not in _LEAVES and type(key) in (str, int)]
    return found


def _attributes(value: Any, module: str | None) -> dict[str, Any] | None:
    """Return the attributes of a class or function that a module defines, or of an instance of the user's classes."""
    kind = type(value)  # isinstance would wake lazy proxies
    if issubclass(kind, type):
        return vars(value).copy() if vars(value).get("__module__") == module else None
    if kind is types.FunctionType:  # a decorator keeps its own state in its wrapper
        return vars(value).copy() if value.__module__ == module and vars(value) and "__wrapped__" not in vars(value) else None
    if kind in CONTAINERS or not has_users_attributes(kind):
        return None

    attributes = {}
    for name, slot in list(vars(kind).items()) if "__slots__" in vars(kind) else ():
        with suppress(AttributeError):  # it is empty
            if type(slot) is types.MemberDescriptorType:
                attributes[name] = slot.__get__(value)
    with suppress(AttributeError, TypeError):
        attributes.update(object.__getattribute__(value, "__dict__"))
    return attributes


def has_users_attributes(kind: type) -> bool:
    return kind in NAMESPACES or coderoots.is_users(str(getattr(kind, "__module__", "")))


def mark_of(value: Any, depth: int = MAX_NESTING) -> Any:
    """Return a stand-in for a value that does not keep large objects alive. Only a scalar's is a plain tuple."""
    if type(value) in SCALARS:
        return value, type(value)
    if type(value) is types.FunctionType:
        return [id(value), handle_of(value), *map(mark_of, value.__defaults__ or ()), *map(mark_of, (value.__kwdefaults__ or {}).values())]
    if type(value).__name__ == "lazy_import":
        return LAZY

    plain = contents.without_subclass(value)
    if depth and _is_small_container(plain):
        items = [*plain.copy(), *plain.copy().values()] if isinstance(plain, dict) else list(plain)
        return Items(id(value), [mark_of(item, depth - 1) for item in items])

    summary = contents.summary_of(plain)
    return [id(value), handle_of(value)] if summary is None else Items(id(value), summary)


def handle_of(value: Any, on_free: Callable[[Any], Any] | None = None) -> Any:
    """Return what tells an object from a later one at its address: a weak reference, or else the object itself, which then stays there.

    Comparing two handles of one address runs none of the program's code.
    """
    return weakref.ref(value, on_free) if type(value).__weakrefoffset__ else value


def _is_small_container(value: Any) -> bool:
    return type(value) in CONTAINERS and len(value) <= MAX_ITEMS
