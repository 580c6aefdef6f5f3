"""Identify the calls whose keys the user has named, so that a different call cannot get their results.

Dask's tokens and pickles do not serve, because they can differ for equal calls. These digests err the other way:
they leave out whatever may vary between two equal calls, such as the order of a set, a cache, or a custom pickle.
"""

from __future__ import annotations

import copyreg
import functools
import hashlib
import marshal
import re
import sys
import types
from collections.abc import Iterable, Mapping
from typing import Any

from dask._task_spec import Alias, DataNode, GraphNode, Task, TaskRef

from gdask_pickle import lazyimports
from gdask_pickle.single import PLAIN, is_importable

Calls = dict[Any, tuple[int, ...]]  # by key; two calls differ if they share no digest

HASH = re.compile("(?<![0-9a-f])[0-9a-f]{32}(?![0-9a-f])")
_GENERATED = re.compile("[0-9a-f]{8}(?:[0-9a-f]{24}|-[0-9a-f]{4}-4[0-9a-f]{3}-)")  # a token or a UUID
_USUAL = re.compile(f"-{_GENERATED.pattern}")  # faster to search for
_RANDOM = re.compile("[0-9a-f]{8}-?[0-9a-f]{4}-?4[0-9a-f]{3}-?[89ab][0-9a-f]{3}-?[0-9a-f]{12}")
_CONTAINERS = (list, tuple, set, frozenset, dict)
_KNOWN_PICKLES = sys.stdlib_module_names | {"numpy", "pandas"}  # packages whose objects pickle only their values


def of_graph(nodes: Mapping[Any, GraphNode], also_named: Iterable[Any] = ()) -> Calls:
    """Return the digests of the tasks whose keys Dask has not generated, except for fused ones, whose form depends on the graph."""
    names = [key[0] if type(key) is tuple and key else key for key in nodes]
    unusual = {name for name in set(names) if type(name) is not str or not _USUAL.search(name)}
    chosen = {name for name in unusual if type(name) is not str or not _GENERATED.search(name)}
    named = [key for key, name in zip(nodes, names) if name in chosen] if chosen else []
    named += filter(nodes.__contains__, also_named)
    if not named:
        return {}

    digester = _Digester(nodes)
    return {key: digests for key in named if (digests := digester.digests_of(key))}


def _digest(form: Any) -> int:
    return int.from_bytes(hashlib.blake2b(marshal.dumps(form, 2), digest_size=8).digest(), "little", signed=True)


def _hashed(*forms: Any) -> tuple[bytes]:
    return (hashlib.blake2b(marshal.dumps(forms, 2), digest_size=16).digest(),)  # later versions of marshal record identity


def _container(kind: type, forms: list[Any]) -> Any:
    """Return the form of a container with these items. A dict's keys and values alternate."""
    if kind is dict:
        forms = list(zip(forms[::2], forms[1::2]))
    if kind is not list and kind is not tuple:
        forms = sorted(marshal.dumps(form, 2) for form in forms)
    return _hashed(kind.__name__, forms)


def is_fused(node: Any) -> bool:
    """Return whether Dask has made a task out of several."""
    return isinstance(node, Task) and getattr(node.func, "__name__", "") == "_execute_subgraph"


class _Digester:
    """Reduces objects to forms that marshal can write. A plain value is its own form, and any other has a tuple."""

    def __init__(self, nodes: Mapping[Any, GraphNode]) -> None:
        self._nodes = nodes
        self._random: dict[Any, Any] = {}  # the forms of the tasks with random keys
        self._known: dict[int, tuple[Any, Any]] = {}  # by ID; holds each object so that its ID is not reused
        self._open: set[int] = set()  # IDs of the objects that are being reduced

    def digests_of(self, key: Any) -> tuple[int, ...]:
        """Return a digest with the keys of a task's inputs. If those are random, return another with their calls."""
        node = self._nodes[key]
        if is_fused(node) or (isinstance(node, Alias) and is_fused(self._nodes.get(node.target))):
            return ()

        by_keys = _digest(self._node(node, {}))
        if node.dependencies and (inputs := self._random_inputs(node)):
            self._add_random(inputs)
            return by_keys, _digest(self._node(node, self._random))
        return (by_keys,)

    def _random_inputs(self, node: GraphNode) -> list[Any]:
        return [key for key in node.dependencies if key in self._nodes and _RANDOM.search(str(key))]

    def _add_random(self, pending: list[Any]) -> None:
        """Add the forms of tasks, inputs first. A chain can be too long for recursion."""
        entered = set()
        while pending:
            key = pending.pop()
            node = self._nodes[key]
            if key in self._random:
                continue
            if key in entered:
                self._random[key] = ("fused",) if is_fused(node) else _hashed(self._node(node, self._random))
            else:
                entered.add(key)
                pending += [key, *self._random_inputs(node)]

    def _node(self, node: Any, inputs: Mapping[Any, Any]) -> Any:
        """Return the form of a task or argument, which is the same for submit, delayed and graphs of tuples."""
        if isinstance(node, Task):
            arguments = [argument if type(argument) in PLAIN else self._node(argument, inputs) for argument in node.args]
            kind = node.kwargs.get("typ") if type(node) is Task else getattr(node, "klass", None)
            if kind is not None and (type(node) is not Task or getattr(node.func, "__name__", "") == "_identity_cast"):
                return _container(kind, arguments)

            keywords = [(name, self._node(node.kwargs[name], inputs)) for name in sorted(node.kwargs)] if node.kwargs else None
            return self._argument(node.func), arguments, keywords

        if isinstance(node, (Alias, TaskRef)):
            key = node.target if isinstance(node, Alias) else node.key
            return inputs.get(key) or ("key", key if type(key) is str else self._argument(key))
        return self._argument(node.value if isinstance(node, DataNode) else node)

    def _argument(self, value: Any) -> Any:
        try:
            return self._form(value)
        except RecursionError:  # the form of a cycle would depend on where the walk enters it
            return ("cycle", type(value).__qualname__)

    def _form(self, value: Any) -> Any:
        if type(value) in PLAIN:
            return value
        if known := self._known.get(id(value)):
            return known[1]
        if id(value) in self._open:
            if isinstance(value, (types.FunctionType, type)):
                return (value.__qualname__,)
            raise RecursionError

        self._open.add(id(value))
        try:
            form = self._reduce(value)
        except RecursionError:
            raise
        except Exception:  # pickling the task reports it, if it matters
            form = (type(value).__qualname__,)
        finally:
            self._open.remove(id(value))
        self._known[id(value)] = value, form
        return form

    def _reduce(self, value: Any) -> Any:
        kind = type(value)
        if kind in _CONTAINERS:
            items = [part for pair in value.items() for part in pair] if kind is dict else list(value)
            return _container(kind, items if PLAIN.issuperset(map(type, items)) else list(map(self._form, items)))
        if kind is types.FunctionType or isinstance(value, type):
            return self._definition(value)
        if kind is types.CodeType:
            return _hashed(value.co_code, value.co_names, self._form(value.co_consts))
        if kind is types.ModuleType:
            return ("module", value.__name__)
        if kind is bytearray or kind is memoryview:
            return _hashed(bytes(value))
        if isinstance(value, TaskRef):
            return ("key", self._form(value.key))

        numpy = sys.modules.get("numpy")
        if numpy and kind is numpy.ndarray:
            if value.dtype.kind not in "biufcmMSU":  # its memory holds pointers or padding
                return _hashed(value.shape, self._form(value.tolist()))
            return _hashed(value.shape, value.dtype.str, hashlib.sha256(numpy.ascontiguousarray(value).view("u1")).digest())

        pandas = sys.modules.get("pandas")  # its pickles depend on how the columns are laid out in memory
        if pandas and isinstance(value, pandas.DataFrame):
            return self._form([value.columns, value.index, *(column.to_numpy() for _, column in value.items())])
        if pandas and isinstance(value, (pandas.Series, pandas.Index)):
            return self._form([value.name, getattr(value, "index", None), value.to_numpy()])

        first = self._object(value)
        return first if first == self._object(value) else (kind.__qualname__,)

    def _definition(self, value: Any) -> Any:
        """Return the name of a function or class, or its code if that is sent along."""
        if isinstance(value, type):
            methods = vars(value).values() if value.__module__ in ("__main__", "__mp_main__") else ()
            return _hashed(value.__qualname__, self._form({method.__code__ for method in methods if type(method) is types.FunctionType}))
        if hasattr(value, "gdask_options"):  # from with_options
            return self._form(value.__wrapped__)
        if value.__module__ != "__mp_main__" and is_importable(value):
            return (value.__module__, value.__qualname__)

        lazyimports.resolve_globals(value)
        scope = value.__globals__
        names = lazyimports.globals_of(value.__code__)
        used = {name: scope[name] for name in names if name in scope and (not name.startswith("_") or callable(scope[name]))}
        cells = [cell.cell_contents for cell in value.__closure__ or ()]
        return _hashed(*map(self._argument, (value.__code__, value.__defaults__, value.__kwdefaults__, *cells, *used.values())))

    def _object(self, value: Any) -> Any:
        kind = type(value)
        if hasattr(kind, "__dask_tokenize__"):
            return _hashed(kind.__qualname__, self._form(value.__dask_tokenize__()))

        reducer = copyreg.dispatch_table.get(kind)
        owner = reducer or next(base for base in kind.__mro__ if "__reduce__" in vars(base) or "__reduce_ex__" in vars(base))
        if owner.__module__.partition(".")[0] not in _KNOWN_PICKLES:
            return (kind.__qualname__,)

        reduced = reducer(value) if reducer else value.__reduce_ex__(4)
        if isinstance(reduced, str):
            return (getattr(value, "__module__", None), reduced)

        _, arguments, state, items, pairs = (*reduced, None, None, None)[:5]
        states = [_public(kind, part) for part in (state if type(state) is tuple else [state])]
        return self._form([kind, arguments, states, list(items or ()), dict(pairs or ())])


def _public(kind: type, state: Any) -> Any:
    """Return an object's state without the attributes that may be caches."""
    if type(state) is not dict:
        return state

    def is_cache(name: Any) -> bool:
        return type(name) is str and (name.startswith("_") or isinstance(getattr(kind, name, None), functools.cached_property))

    return {name: value for name, value in state.items() if not is_cache(name)} or None
