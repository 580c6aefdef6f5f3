"""Cache the pickles of functions that are serialized by value, such as those defined in notebooks."""

from __future__ import annotations

import hashlib
import pickle
import sys
import types
import weakref
from collections.abc import Iterator, Mapping
from operator import is_
from typing import Any

import cloudpickle  # type: ignore[import-untyped]
from dask.base import normalize_token, tokenize
from dask.utils import funcname
from distributed.protocol.pickle import dumps

PLAIN = frozenset([int, float, complex, bool, str, bytes, type(None)])  # immutable types


class Pickled:
    """The cached pickle of a function, valid until the function changes."""

    def __init__(self, function: types.FunctionType, names: list[str], parts: list[Any]) -> None:
        self._names = names  # globals that the function may use
        self._parts = parts
        # The pickle lists the imported submodules of any package that the function uses,
        # so a new import invalidates it.
        self._modules = len(sys.modules) if any(hasattr(part, "__path__") for part in parts) else None
        self._others = [(part, _known[part]) for part in parts if type(part) is types.FunctionType and part in _known]
        self.name = funcname(function)
        self.token = normalize_token(function)  # used to derive task keys
        self.data = dumps(function)
        self.in_calls = in_calls(function, self.data)
        self._token_of_calls = _start_of_token(self.token)

    def is_current(self, function: types.FunctionType) -> bool:
        """Return whether the function is unchanged since it was pickled."""
        parts = list(parts_of(function, self._names))
        return (
            len(parts) == len(self._parts)
            and all(map(is_, parts, self._parts))
            and (self._modules is None or self._modules == len(sys.modules))
            and all(known.is_current(other) for other, known in self._others)
        )

    def key(self, args: tuple[Any, ...], keywords: Mapping[str, Any]) -> str:
        """Return the key that Dask's client would assign to a call of the function."""
        if _TOKENS_ARE_KNOWN and not keywords and PLAIN.issuperset(map(type, args)):
            return f"{self.name}-{_token(self._token_of_calls, args)}"
        return f"{self.name}-{tokenize(Token(self), keywords, *args)}"


class Loaded:
    """A wrapper around a pickle that unpickles to the original object."""

    def __init__(self, data: bytes) -> None:
        self.data = data

    def __reduce__(self) -> tuple[Any, ...]:
        return pickle.loads, (self.data,)


def in_calls(function: Any, data: bytes) -> Any:
    """Return the object to pickle for `function` in each call, given its pickle `data`."""
    return function if len(data) < 200 and b"cloudpickle" not in data else Loaded(data)


class Token:
    """A stand-in for a function that gives `tokenize` its cached token."""

    def __init__(self, function: Pickled) -> None:
        self._token = function.token

    def __dask_tokenize__(self) -> Any:
        return self._token


_known: weakref.WeakKeyDictionary[types.FunctionType, Pickled] = weakref.WeakKeyDictionary()


def pickled(function: Any, users: tuple[Any, ...] = ()) -> Pickled | None:
    """Return the cached pickle of a function, or None if it cannot be cached safely.

    `users` holds the functions that refer to this one.
    """
    if type(function) is not types.FunctionType or cloudpickle.list_registry_pickle_by_value():
        return None
    known = _known.get(function)
    if known is None or not known.is_current(function):
        _known.pop(function, None)
        by_name = is_importable(function)
        names = [] if by_name else sorted(names_of(function.__code__))
        try:
            parts = list(parts_of(function, names))
            if function.__dict__ and not by_name or not all(stays_the_same(part, (*users, function)) for part in parts):
                return None
        except Exception:  # for example, annotations that cannot be evaluated yet
            return None
        known = _known[function] = Pickled(function, names, parts)
    return known


def parts_of(function: types.FunctionType, names: list[str]) -> Iterator[Any]:
    """Yield every object that a function's pickle depends on. `names` lists the globals it may use."""
    yield function.__code__
    yield function.__name__
    if is_importable(function):
        return
    yield from (function.__qualname__, function.__module__, function.__doc__, function.__defaults__)
    for values in (function.__annotations__, function.__kwdefaults__ or {}):
        yield from values
        yield from values.values()
    for cell in function.__closure__ or ():
        yield cell.cell_contents
    variables = function.__globals__
    for name in names:
        if name in variables:
            yield variables[name] if variables[name] is not function else "itself"  # a self-reference would keep it alive


def names_of(code: types.CodeType) -> set[str]:
    """Return the names of all globals that a code object may use."""
    names = set(code.co_names)
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            names |= names_of(constant)
    return names


def is_importable(value: Any) -> bool:
    """Return whether workers can import a function or class by name."""
    module = getattr(value, "__module__", None)
    return module != "__main__" and getattr(sys.modules.get(module or ""), value.__name__, None) is value


def stays_the_same(value: Any, users: tuple[Any, ...]) -> bool:
    """Return whether an object's pickle either never changes or changes in a way `pickled` detects."""
    kind = type(value)
    if kind in PLAIN or kind is types.CodeType:
        return True
    if kind is tuple or kind is frozenset:
        return all(type(item) in PLAIN for item in value)
    if kind is types.ModuleType:
        return value.__name__ in sys.modules
    if kind is types.FunctionType:
        return value not in users and pickled(value, users) is not None
    if kind is types.BuiltinFunctionType:
        return type(value.__self__) is types.ModuleType
    if isinstance(value, type) or kind in (types.GenericAlias, types.UnionType) or kind.__module__ == "typing":
        return b"__main__" not in pickle.dumps(value)  # pickled by reference only
    return False


def _start_of_token(function: Any) -> str:
    """Return the string that Dask hashes for a call without keywords, up to the first argument."""
    return str((function, ("dict", ())))[:-1]


def _token(start: str, args: tuple[Any, ...]) -> str:
    text = f"{start}{''.join([f', {value!r}' for value in args])})"
    return hashlib.md5(text.encode(), usedforsecurity=False).hexdigest()


# Other Dask versions may compute tokens differently.
_TOKENS_ARE_KNOWN = _token(_start_of_token("function"), (1, "text", None)) == tokenize("function", {}, 1, "text", None)
