"""Containers that copy their items on demand, since each of many tasks may need one item of a large stored container."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any


def copy_lazily(container: dict[Any, Any] | list[Any], copy_item: Callable[[Any], Any]) -> Any:
    """Return a copy of a container that passes each item through `copy_item`, which must return the same copy each time."""
    lazy = LazyDict(container) if isinstance(container, dict) else LazyList(container)
    lazy._copy_item = copy_item
    return lazy


def _copy_all_before(*names: str) -> Callable[[Any], Any]:
    """Make the named methods copy all items first. They are the ones that could expose or replace an item."""

    def wrap(method: Any) -> Any:
        @functools.wraps(method)
        def after_copying(self: Any, /, *args: Any, **options: Any) -> Any:
            self._copy_all()
            return method(self, *args, **options)

        return after_copying

    def decorate(cls: Any) -> Any:
        for name in ("__eq__", "__ne__", "__repr__", "__setitem__", "__reversed__", "copy", "pop", *names):
            setattr(cls, name, wrap(getattr(cls, name)))
        return cls

    return decorate


@_copy_all_before("__or__", "__ror__", "__ior__", "items", "popitem", "setdefault", "update", "values")
class LazyDict(dict[Any, Any]):
    """A dict that holds the original items until they are needed."""

    _copy_item: Callable[[Any], Any] | None = None  # None once all are copies

    def _copy_all(self) -> None:
        if copy_item := self._copy_item:
            dict.update(self, {key: copy_item(item) for key, item in dict.items(self)})
            self._copy_item = None

    def __getitem__(self, key: Any) -> Any:
        item = super().__getitem__(key)
        return self._copy_item(item) if self._copy_item else item

    def get(self, key: Any, default: Any = None, /) -> Any:
        return self[key] if key in self else default

    def __iter__(self) -> Any:  # with this, dict(self) and ** call __getitem__
        return super().__iter__()

    def __reduce_ex__(self, protocol: Any) -> Any:
        return dict, (), None, None, iter(self.items())


@_copy_all_before(
    "__add__", "__contains__", "__iadd__", "__imul__", "__iter__", "__mul__", "__rmul__",
    "append", "count", "extend", "index", "insert", "remove", "sort")  # fmt: skip
class LazyList(list[Any]):
    """A list that holds the original items until they are needed."""

    _copy_item: Callable[[Any], Any] | None = None  # None once all are copies

    def _copy_all(self) -> None:
        if copy_item := self._copy_item:
            list.__setitem__(self, slice(None), list(map(copy_item, list.__iter__(self))))
            self._copy_item = None

    def __getitem__(self, index: Any) -> Any:
        found = super().__getitem__(index)
        if not self._copy_item:
            return found
        return list(map(self._copy_item, found)) if isinstance(index, slice) else self._copy_item(found)

    def __radd__(self, other: Any) -> Any:
        self._copy_all()
        return NotImplemented  # the other operand now finds the copies

    def __reduce_ex__(self, protocol: Any) -> Any:
        return list, (), None, iter(self)
