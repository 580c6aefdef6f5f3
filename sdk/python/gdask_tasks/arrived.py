"""Values that have arrived from the worker, and are decoded when a task first needs them."""

from __future__ import annotations

import threading
import weakref
from collections.abc import Callable
from typing import Any

from gdask_program import sharedmemory

from . import messages

NOT_LOADED = object()


class Arrived:
    """An encoded value that yields the same object to all threads."""

    def __init__(self, value: Any, parts: list[Any], on_copy: Callable[[list[int]], None] | None = None) -> None:
        """`on_copy` is called if decoding copies a large part, with the indexes of those that the object uses in place."""
        self.value = value
        self.parts = parts
        self.on_copy = on_copy
        self.loaded: Any = NOT_LOADED
        self.loading = threading.RLock()

    def load(self) -> Any:
        # The main thread must not wait, because the thread that is loading may be waiting for it.
        locked = self.loading.acquire(blocking=threading.current_thread() is not threading.main_thread())
        try:
            parts = self.parts  # read first, since it is cleared after loaded is set
            if self.loaded is not NOT_LOADED:
                return self.loaded

            mappings = {i: mapping_of(part) for i, part in enumerate(parts) if len(part) >= sharedmemory.SMALLEST}
            loaded = messages.load_value(self.value, parts)
            if self.loaded is not NOT_LOADED:
                return self.loaded

            self.loaded = loaded
            self.parts = []
            del parts

            used = [i for i, mapping in mappings.items() if mapping() is not None]
            if self.on_copy is not None and len(used) < len(mappings):
                self.on_copy(used)
            return loaded
        finally:
            if locked:
                self.loading.release()


def mapping_of(part: Any) -> Callable[[], Any]:
    """Return a function that returns a part's shared memory for as long as anything uses it, and otherwise None."""
    memory = sharedmemory.memory_of(part)
    return (lambda: None) if memory is None else weakref.ref(memory)
