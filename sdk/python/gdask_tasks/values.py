"""The task results and inputs held in this process."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from . import messages


class Values(Mapping[Any, Any]):
    """The values held in this process, by task key."""

    def __init__(self) -> None:
        self.by_handle: dict[int, Any] = {}
        self.handles: dict[Any, int] = {}  # by key
        self.keys_of: dict[int, Any] = {}  # by handle
        self.actors: set[int] = set()  # handles of actors, which never leave this process

    def add(self, handle: int, key: Any, value: Any) -> None:
        self.by_handle[handle] = value
        self.handles[key] = handle
        self.keys_of[handle] = key

    def release(self, handle: int) -> None:
        self.by_handle.pop(handle, None)
        self.actors.discard(handle)
        key = self.keys_of.pop(handle, None)
        if self.handles.get(key) == handle:
            del self.handles[key]

    def get_handle(self, handle: int) -> Any:
        value = self.by_handle[handle]
        if type(value) is messages.Arrived:
            value = value.load()
            self.replace(handle, value)
        return value

    def replace(self, handle: int, value: Any) -> None:
        """Replace a value with another representation, unless it has been released in the meantime."""
        if handle in self.by_handle:
            self.by_handle[handle] = value

    def __getitem__(self, key: Any) -> Any:
        return self.get_handle(self.handles[key])

    def __iter__(self) -> Iterator[Any]:
        return iter(list(self.handles))

    def __len__(self) -> int:
        return len(self.handles)


class Actors(Mapping[Any, Any]):
    """A view of the values that are actors."""

    def __init__(self, values: Values) -> None:
        self._values = values

    def __getitem__(self, key: Any) -> Any:
        if self._values.handles[key] not in self._values.actors:
            raise KeyError(key)
        return self._values[key]

    def __iter__(self) -> Iterator[Any]:
        return iter([self._values.keys_of[handle] for handle in list(self._values.actors)])

    def __len__(self) -> int:
        return len(self._values.actors)
