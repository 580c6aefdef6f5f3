"""Decide whether a copy in shared memory can take a value's place without a task noticing.

That requires a value that owns all of its mutable parts, and has no state that serialization drops.
These checks list what is known to qualify. Anything else, including the internals of an unfamiliar
pandas version, stays in place.
"""

from __future__ import annotations

import sys
import weakref
from typing import Any

from gdask_program.values import type_name

from .values import UNSHARED

SCALARS = frozenset((type(None), bool, int, float, str, bytes))  # immutable, so a copy is as good as the original
PLAIN_KINDS = "biufcmMSU"  # the dtypes of numbers, times and fixed-width strings

FRAME_FIELDS = frozenset(("_mgr", "_attrs", "_flags", "_name", "_typ", "_is_copy", "_item_cache"))
INDEX_FIELDS = frozenset(("_data", "_range", "_name", "_cache", "_id", "_references", "_no_setting_name", "_freq",
                          "_levels", "_codes", "_names", "_sortorder", "sortorder"))  # fmt: skip
INDEXES = frozenset(f"pandas.{kind}Index" for kind in ("", "Datetime", "Timedelta", "Period", "Categorical"))

# The attributes in which each of pandas' array types keeps its NumPy arrays.
COLUMNS: dict[str, tuple[str, ...]] = {
    **{f"pandas.{name}": ("_ndarray",) for name in ("DatetimeArray", "TimedeltaArray", "PeriodArray", "StringArray", "Categorical")},
    **{f"pandas.{name}": ("_data", "_mask") for name in ("IntegerArray", "FloatingArray", "BooleanArray")},
    **{f"pandas.{name}": () for name in ("ArrowStringArray", "ArrowExtensionArray")},  # Arrow data is immutable
}


def is_movable(value: Any) -> bool:
    """Return whether an array, Series or DataFrame can be replaced by a copy, if nothing else refers to the value itself.

    Call this before serializing the value, because the frames refer to its parts.
    """
    name = type_name(value)
    if name == "numpy.ndarray":
        return _has_plain_elements(value) and _owns_memory(value)
    try:
        return name in ("pandas.DataFrame", "pandas.Series") and _is_plain_frame(value)
    except AttributeError:  # pandas has changed its internals
        return False


def _is_only_holder(holder: Any, attribute: str) -> bool:
    return sys.getrefcount(getattr(holder, attribute)) == UNSHARED


def _owns_memory(array: Any) -> bool:
    """Return whether the array's memory can be reached only through the array."""
    if not (array.flags.writeable and array.flags.aligned and array.flags.forc):
        return False

    while type_name(array) == "numpy.ndarray" and not weakref.getweakrefcount(array):
        if array.base is None:
            return bool(array.flags.owndata)
        if not _is_only_holder(array, "base"):
            return False
        array = array.base

    # Arrow allocates the writable columns of `to_pandas` for them alone.
    return type_name(array) == "PyCapsule" and '"arrow::Buffer"' in repr(array)


def _has_plain_elements(column: Any) -> bool:
    name = type_name(column)
    if name == "pandas.Categorical" and not _is_plain_index(column.categories):
        return False
    if name != "numpy.ndarray":
        return name in COLUMNS and all(_has_plain_elements(getattr(column, part)) for part in COLUMNS[name])

    dtype = column.dtype
    if dtype.metadata is not None or dtype.names is not None or not dtype.isnative:
        return False
    return dtype.kind in PLAIN_KINDS or (dtype.kind == "O" and SCALARS.issuperset(map(type, column.flat)))


def _owns_column(holder: Any, attribute: str) -> bool:
    if not _is_only_holder(holder, attribute):
        return False

    column = getattr(holder, attribute)
    name = type_name(column)
    return _owns_memory(column) if name == "numpy.ndarray" else all(_owns_column(column, part) for part in COLUMNS[name])


def _is_plain_label(label: Any) -> bool:
    return all(map(_is_plain_label, label)) if type(label) is tuple else type(label) in SCALARS


def _is_plain_index(index: Any) -> bool:
    """Return whether an index survives serialization. Its labels are immutable, so it need not own them."""
    if not INDEX_FIELDS.issuperset(vars(index)) or not _is_plain_label(tuple(index.names)):
        return False

    name = type_name(index)
    if name == "pandas.MultiIndex":
        return all(map(_is_plain_index, index.levels))
    return name == "pandas.RangeIndex" or (name in INDEXES and _has_plain_elements(index._data))


def _is_plain_frame(frame: Any) -> bool:
    fields = vars(frame)
    if not FRAME_FIELDS.issuperset(fields) or frame.attrs or fields.get("_item_cache") or not _is_plain_label(fields.get("_name")):
        return False
    if weakref.getweakrefcount(frame) > 1 or not _is_only_holder(frame.flags, "_obj"):  # its flags have one weak reference
        return False
    if not all(_is_only_holder(frame, part) for part in ("_mgr", "_attrs", "_flags")):
        return False

    manager = frame._mgr
    if any(sys.getrefcount(manager.axes[i]) != UNSHARED for i in range(frame.ndim)):  # an index's name is mutable
        return False
    if not all(map(_is_plain_index, manager.axes)):
        return False
    return all(_has_plain_elements(block.values) and _owns_column(block, "values") for block in manager.blocks)
