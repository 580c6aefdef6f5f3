"""Free the arrays that only small slices keep alive, when memory is low.

`map_overlap` cuts the edges of each block as views. Each counts as a few kilobytes but keeps the whole block, so spilling
or releasing the block frees nothing. Spilling the edges would turn them into copies; this does so without the files.
"""

from __future__ import annotations

import sys
import weakref
from typing import Any

from .movable import PLAIN_KINDS
from .values import UNSHARED, Values

SMALLEST_BASE = 256 << 10  # bytes
SHARE = 8  # slices are copied if together they have at most 1/8 of their array's size


class Slices:
    """The stored values that are small views of large arrays."""

    def __init__(self, values: Values) -> None:
        self.values = values

        # Both are guarded by values.lock. An array is identified by its id, since a reference would keep it alive.
        self.handles_by_base: dict[int, set[int]] = {}
        self.base_of: dict[int, int] = {}  # by handle

    def add(self, handle: int, value: Any) -> None:
        """Track a stored value if it is such a view."""
        if _is_small_view(value):
            with self.values.lock:
                self.base_of[handle] = id(value.base)
                self.handles_by_base.setdefault(id(value.base), set()).add(handle)

    def discard(self, handle: int) -> None:
        """Forget a value that is about to be released."""
        if handle in self.base_of:
            with self.values.lock:
                self._forget(handle)

    def detach(self) -> None:
        """Replace slices with copies wherever that frees their array."""
        stored = self.values.by_handle
        with self.values.lock:  # a task that got a slice between the check and the swap could modify the original
            for base, handles in list(self.handles_by_base.items()):
                if self._are_only_holders(handles, base):
                    for handle in list(handles):
                        stored[handle] = _copy(stored[handle])
                        self._forget(handle)

    def _are_only_holders(self, handles: set[int], base: int) -> bool:
        stored = self.values.by_handle
        for handle in handles:
            is_in_use = sys.getrefcount(stored[handle]) != UNSHARED or weakref.getweakrefcount(stored[handle])
            has_moved = id(stored[handle].base) != base  # to shared memory
            if is_in_use or has_moved or _compact_layout(stored[handle]) is None:
                return False

        view = stored[next(iter(handles))]
        if sys.getrefcount(view.base) != UNSHARED + len(handles) - 1 or weakref.getweakrefcount(view.base):
            return False
        return bool(SHARE * sum(stored[handle].nbytes for handle in handles) <= view.base.nbytes)

    def _forget(self, handle: int) -> None:
        if base := self.base_of.pop(handle, None):
            self.handles_by_base[base].remove(handle)
            if not self.handles_by_base[base]:
                del self.handles_by_base[base]


def _is_small_view(value: Any) -> bool:
    ndarray = getattr(sys.modules.get("numpy"), "ndarray", None)
    if type(value) is not ndarray or type(value.base) is not ndarray:
        return False

    base = value.base
    is_small = base.nbytes >= max(SMALLEST_BASE, SHARE * value.nbytes)
    return bool(is_small and value.flags.aligned and base.flags.owndata and base.dtype.kind in PLAIN_KINDS)


def _compact_layout(view: Any) -> tuple[list[int], int] | None:
    """Return the strides and bytes of a copy, or None if the view is reversed, broadcast or overlaps itself.

    NumPy chooses its loops, and so how sums are rounded, by the order of the strides and by where the gaps are.
    The copy has the same, but each gap shrinks to one element.
    """
    strides = list(view.strides)
    old_size = new_size = view.itemsize
    for stride, axis in sorted((stride, axis) for axis, stride in enumerate(view.strides) if view.shape[axis] > 1):
        if stride < old_size:
            return None
        strides[axis] = new_size if stride == old_size else new_size + view.itemsize
        old_size = stride * view.shape[axis]
        new_size = strides[axis] * view.shape[axis]
    return strides, new_size


def _copy(view: Any) -> Any:
    layout = _compact_layout(view)
    assert layout
    strides, size = layout

    copy = type(view)(view.shape, view.dtype, bytearray(size), strides=strides)
    copy[...] = view
    copy.flags.writeable = view.flags.writeable
    return copy
