"""The task results and inputs held in this process."""

from __future__ import annotations

import sys
import threading
from collections.abc import Iterator, Mapping
from typing import Any

from . import pandascopies
from .arrived import Arrived

# A run waits this many intervals for an input that another connection is receiving. They are
# counted instead of timed, so that a task that holds the GIL cannot use them up.
ARRIVAL_CHECKS = 3000
ARRIVAL_INTERVAL = 0.1  # seconds

_probe = {0: object()}
UNSHARED = sys.getrefcount(_probe[0])  # of a value that only one dict refers to


class Values(Mapping[Any, Any]):
    """The values held in this process, by task key. Each is one object, which all tasks share."""

    def __init__(self) -> None:
        self.by_handle: dict[int, Any] = {}
        self.handles: dict[Any, int] = {}  # by key
        self.keys_of: dict[int, Any] = {}  # by handle
        self.actors: set[int] = set()  # handles of actors, which never leave this process
        self.without_pandas: set[int] = set()  # handles of the containers that `holds_pandas` has searched in vain

        self.lock = threading.Lock()  # guards by_handle and the fields below
        self.arrival = threading.Condition(self.lock)
        self.released_early: set[int] = set()  # handles whose release overtook their value
        self.replaceable: set[int] = set()  # handles that nothing has read since `for_sending`

    def add(self, handle: int, key: Any, value: Any) -> None:
        self.by_handle[handle] = value
        self.handles[key] = handle
        self.keys_of[handle] = key

    def receive(self, handle: int, key: Any, value: Arrived) -> None:
        """Add a value that runs on other connections may already be waiting for."""
        with self.arrival:
            if handle in self.released_early:
                self.released_early.remove(handle)
                return
            self.add(handle, key, value)
            self.arrival.notify_all()

    def release(self, handle: int) -> None:
        with self.lock:
            if handle not in self.by_handle:
                self.released_early.add(handle)
                return
            value = self.by_handle.pop(handle)
            self.replaceable.discard(handle)
        del value  # after unlocking, since its finalizer may read other values

        self.actors.discard(handle)
        self.without_pandas.discard(handle)
        key = self.keys_of.pop(handle, None)
        if self.handles.get(key) == handle:
            del self.handles[key]

    def stored(self, handle: int, wait: bool = True) -> Any:
        """Return a value, which is an Arrived if no task has needed it yet."""
        with self.lock:
            if wait and handle not in self.by_handle:
                self.wait_for(handle)
            self.replaceable.discard(handle)
            return self.by_handle[handle]

    def wait_for(self, handle: int) -> None:
        for _ in range(ARRIVAL_CHECKS):
            if self.arrival.wait_for(lambda: handle in self.by_handle, ARRIVAL_INTERVAL):
                return

    def get_handle(self, handle: int, wait: bool = True) -> Any:
        value = self.stored(handle, wait)
        if type(value) is not Arrived:
            return value

        loaded = value.load()
        with self.lock:
            if self.by_handle.get(handle) is value:
                self.by_handle[handle] = loaded
        return loaded

    def holds_pandas(self, handle: int, value: Any) -> bool:
        """Return whether tasks need copies of a value. Many may use one large container, so it is searched only once."""
        if handle in self.without_pandas:
            return False

        found = pandascopies.holds_pandas(value)
        if not found and isinstance(value, pandascopies.CONTAINERS):
            self.without_pandas.add(handle)
        return found

    def for_sending(self, handle: int) -> tuple[Any, bool]:
        """Return a stored value, and whether nothing else refers to it, so that a copy could take its place."""
        with self.lock:
            if handle not in self.by_handle:
                self.wait_for(handle)

            is_unshared = sys.getrefcount(self.by_handle[handle]) == UNSHARED
            if is_unshared:
                self.replaceable.add(handle)
            return self.by_handle[handle], is_unshared

    def replace(self, handle: int, copy: Any, immutable: bool = False) -> None:
        """Swap a value for a copy, unless it was released, or a task may have modified it since `for_sending`."""
        with self.lock:
            if handle in self.by_handle and (immutable or handle in self.replaceable):
                self.by_handle[handle] = copy
            self.replaceable.discard(handle)

    def __getitem__(self, key: Any) -> Any:
        return self.get_handle(self.handles[key], wait=False)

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
