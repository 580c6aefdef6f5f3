"""Read, compare and assign the settings of a program's modules. Clients and workers must do so in the same way."""

from __future__ import annotations

import ast
import dataclasses
import functools
import hashlib
import importlib
import types
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, NamedTuple

DELETED = object()  # the value of a name that does not exist
WORKERS_OWN = "own"  # the token of a setting to which a plugin or `client.run` has given the workers' own value
_UNPICKLABLE = "a value of type "


class Setting(NamedTuple):
    """A name in a module, such as "RATE" or "Settings.rate". It may lead through items; see `item_step`."""

    module: str
    name: str

    def __str__(self) -> str:
        return f"{self.module}.{self.name}".replace(".[", "[")

    def _place(self) -> tuple[Any, str]:
        *path, last = self.name.split(".")
        return follow(importlib.import_module(self.module), path), last

    def get(self) -> Any:
        """Return the value in this process."""
        owner, name = self._place()
        return vars(owner).get(name, DELETED) if isinstance(owner, (type, types.ModuleType)) else getattr(owner, name, DELETED)

    def set(self, value: Any) -> None:
        """Assign or delete it in this process."""
        _assign(*self._place(), value)

    def keep(self) -> Callable[[], None]:
        """Return a function that gives the current object its current value back, even if that object has been replaced by then."""
        return functools.partial(_assign, *self._place(), self.get())


def item_step(key: Any) -> str:
    """Return the part of a dotted name that stands for an item. Its key must be a string or an integer."""
    return f"[{key!r}]".replace(".", r"\x2e")


def follow(owner: Any, steps: Iterable[str]) -> Any:
    """Return what some attributes and items lead to, or DELETED."""
    for step in steps:
        try:
            owner = owner[ast.literal_eval(step[1:-1])] if step.startswith("[") else getattr(owner, step)
        except (AttributeError, LookupError, TypeError):
            return DELETED
    return owner


def _assign(owner: Any, name: str, value: Any) -> None:
    """Store an attribute as the program's object has it, even in a frozen dataclass."""
    kind: Any = object if dataclasses.is_dataclass(type(owner)) else type(owner)
    if value is not DELETED:
        kind.__setattr__(owner, name, value)
    else:
        with suppress(AttributeError):
            kind.__delattr__(owner, name)


def is_only_named(value: Any, pickled: bytes) -> bool:
    """Return whether a value is a function whose pickle has its name, and neither its code nor its defaults."""
    return type(value) is types.FunctionType and b"_make_function" not in pickled


def describe(value: Any) -> tuple[str, bytes | None]:
    """Return a token that is equal for equal values, and the value's pickle if it has one."""
    import cloudpickle  # type: ignore[import-untyped]

    if value is DELETED:
        return "deleted", b""
    try:
        pickled = bytes(cloudpickle.dumps(value))
    except Exception:  # such as a connection, which each process opens for itself
        return f"{_UNPICKLABLE}{type(value).__qualname__}", None

    content = pickled
    if is_only_named(value, pickled):
        content = repr((value.__code__.co_name, value.__code__.co_code, describe((value.__defaults__, value.__kwdefaults__))[0])).encode()
    elif type(value) in (set, frozenset):
        content = repr(sorted(map(repr, value))).encode()
    return hashlib.sha256(content).hexdigest()[:16], pickled
