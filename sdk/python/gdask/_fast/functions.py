"""Cache the pickles and tokens of functions, especially those serialized by value, such as functions defined in notebooks."""

from __future__ import annotations

import copyreg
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

from gdask_pickle.single import PLAIN, Loaded, PlainCalls

_CONSTANTS = PLAIN | {types.EllipsisType}
_MODULE_GLOBALS = frozenset(["__name__", "__package__", "__path__", "__file__"])  # pickled with every function, used or not

_Names = dict[int, tuple[types.CodeType, list[str]]]  # possible globals by ID of a code object, which is kept so that its ID is not reused


class Pickled:
    """The cached pickle and token of a function, valid until the function changes."""

    def __init__(self, function: types.FunctionType) -> None:
        self._snapshot = _Snapshot(function, {})
        self._function = weakref.ref(function)
        self.name = funcname(function)
        self.token = _deterministic_token(function)  # used to derive task keys, and salted only then
        self.data = dumps(function)
        self._loaded = None if len(self.data) < 200 and b"cloudpickle" not in self.data else Loaded(self.data)
        self.calls = PlainCalls()

    @property
    def in_calls(self) -> Any:
        """The object to pickle for the function in each call."""
        return self._loaded or self._function()

    def is_current(self, function: types.FunctionType) -> bool:
        """Return whether the function is unchanged since it was pickled."""
        before = self._snapshot
        try:
            now = _Snapshot(function, before.names)
        except Exception:
            return False

        return now.layout == before.layout and len(now.values) == len(before.values) and all(map(is_, now.values, before.values))

    def key(self, args: tuple[Any, ...], keywords: Mapping[str, Any]) -> str:
        """Return the key that Dask's client would assign to a call of the function."""
        return f"{self.name}-{tokenize(Token(self), keywords, *args)}"


class Token:
    """A stand-in for a function that gives `tokenize` its cached token."""

    def __init__(self, function: Pickled) -> None:
        self._token = function.token

    def __dask_tokenize__(self) -> Any:
        return self._token


_known: weakref.WeakKeyDictionary[types.FunctionType, Pickled] = weakref.WeakKeyDictionary()


def pickled(function: Any) -> Pickled | None:
    """Return the cached pickle of a function, or None if it might differ from the one that Dask would compute now."""
    if type(function) is not types.FunctionType or cloudpickle.list_registry_pickle_by_value() or _has_custom_token(function):
        return None

    known = _known.get(function)
    if known is not None and known.is_current(function):
        return known

    _known.pop(function, None)
    try:
        known = Pickled(function)
    except Exception:  # Dask's own code handles the function, or raises its usual error
        return None
    if not known.is_current(function):  # another thread changed it while it was being pickled
        return None

    _known[function] = known
    return known


def stateless_pickle(function: Any) -> bytes | None:
    """Return the cached pickle of a function that refers to nothing mutable, or None."""
    return known.data if (known := pickled(function)) else None


class _Snapshot:
    """Everything that determines a function's pickle. The constructor raises if it finds an object that could change undetected.

    Two pickles are equal if the layouts are equal and the values are identical. Comparing values
    with == would confuse 1 with True, and 0.0 with -0.0. A snapshot holds no functions, so that
    the cache does not keep them alive.
    """

    def __init__(self, function: types.FunctionType, names: _Names) -> None:
        self.names = names
        self.values: list[Any] = []  # immutable objects, and those that are pickled by name
        self.layout: list[Any] = []  # where the other objects are, and their names and sizes
        self._scopes: dict[int, int] = {}  # functions with the same globals also share them after unpickling
        positions: dict[int, int] = {}
        found: list[Any] = [function]

        for position, value in enumerate(found):  # grows during the loop
            if type(value) in _CONSTANTS:
                self.values.append(value)
                continue
            first = positions.setdefault(id(value), position)
            if first == position:
                found += self._inspect(value)
            self.layout.append((position, first, type(value), len(found)))

    def _inspect(self, value: Any) -> tuple[Any, ...]:
        """Record an object, and return the objects that are pickled with it."""
        kind = type(value)
        if kind is types.FunctionType:
            return self._inspect_function(value)

        if kind is tuple or kind is frozenset:
            if not PLAIN.issuperset(map(type, value)):
                return tuple(value)
        elif kind is types.ModuleType and sys.modules.get(name := value.__name__) is value:
            self.layout.append(name)
        elif kind is types.GenericAlias or kind is types.UnionType or (kind.__module__ == "typing" and hasattr(value, "__args__")):
            self.values.append(value)
            return (getattr(value, "__origin__", None), *value.__args__, *getattr(value, "__metadata__", ()))
        elif value is not types.NoneType:
            self.layout.append(_importable_name(value))

        self.values.append(value)
        return ()

    def _inspect_function(self, function: types.FunctionType) -> tuple[Any, ...]:
        module = function.__module__
        name = function.__qualname__
        is_found = _is_found(function, module, name)  # some Dask versions tokenize by name even in __main__
        self.layout.append((module, name, function.__name__, is_found))
        if is_found and module != "__main__":
            return ()

        code = function.__code__
        scope = function.__globals__
        self.values.append(code)
        if id(code) not in self.names:
            self.names[id(code)] = code, sorted(_names_in(code) | _MODULE_GLOBALS)

        used = tuple(filter(scope.__contains__, self.names[id(code)][1]))
        self.layout.append((used, self._scopes.setdefault(id(scope), len(self._scopes))))
        parts = [function.__doc__, function.__defaults__, *map(scope.__getitem__, used)]
        if function.__closure__:
            parts += [cell.cell_contents for cell in function.__closure__]

        if function.__dict__ or function.__annotations__ or function.__kwdefaults__ is not None:
            for mapping in (function.__dict__, function.__annotations__, function.__kwdefaults__ or {}):
                self.layout.append(len(mapping))
                parts += (*mapping, *mapping.values()) if type(mapping) is dict else [mapping]

        if PLAIN.issuperset(map(type, parts)):
            self.values += parts
            return ()

        for package in [part for part in parts if type(part) is types.ModuleType and part.__package__]:
            self.layout.append((len(sys.modules), next(reversed(sys.modules))))  # submodules are pickled in import order
            parts += _submodules(package.__name__, code.co_names)
        return tuple(parts)


def _importable_name(value: Any) -> tuple[str, str]:
    """Return the module and name by which a class, built-in function or typing construct is pickled. Raise TypeError for anything else."""
    kind = type(value)
    is_builtin = kind is types.BuiltinFunctionType and type(value.__self__) is types.ModuleType
    if is_builtin or (issubclass(kind, type) and kind not in copyreg.dispatch_table) or kind.__module__ == "typing":
        module = value.__module__
        name = getattr(value, "__qualname__", None) or value.__name__
        if module != "__main__" and _is_found(value, module, name):
            return module, name
    raise TypeError(f"cannot track changes to a {kind}")


def _is_found(value: Any, module: str, name: str) -> bool:
    """Return whether a qualified name in an imported module refers to the value. After a reload, it no longer does."""
    if type(module) is not str:  # pickle would search all modules
        raise TypeError(f"{name} has no module")
    found = sys.modules.get(module)
    for attribute in name.split("."):
        found = getattr(found, attribute, None)
    return found is value


def _names_in(value: Any) -> set[str]:
    """Return the names of all globals that a code object, or one of its constants, may use."""
    kind = type(value)
    if kind is types.CodeType:
        return _names_in(value.co_consts).union(value.co_names)
    if kind is tuple or kind is frozenset:
        return set().union(*map(_names_in, value))
    if kind is slice:
        return _names_in((value.start, value.stop, value.step))
    if kind not in _CONSTANTS:  # only generated code has such constants
        raise TypeError(f"cannot track changes to a {kind}")
    return set()


def _submodules(package: str, attributes: tuple[str, ...]) -> Iterator[Any]:
    """Yield the imported submodules that code with these attribute names may use. Unpickling a function imports them."""
    for attribute in attributes:
        if (name := f"{package}.{attribute}") in sys.modules:
            yield sys.modules[name]
            yield from _submodules(name, attributes)


def _has_custom_token(function: types.FunctionType) -> bool:
    """Return whether the program computes the function's token itself, in which case it can depend on anything."""
    return hasattr(function, "__dask_tokenize__") or normalize_token.dispatch(types.FunctionType) is not normalize_token.dispatch(object)


def _deterministic_token(function: types.FunctionType) -> Any:
    """Return what `tokenize` hashes for a function. Raise where Dask would use a random token, which must not be reused."""
    tokens = []
    tokenize(types.SimpleNamespace(__dask_tokenize__=lambda: tokens.append(normalize_token(function))), ensure_deterministic=True)
    return tokens[0]
