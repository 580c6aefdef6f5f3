"""Concatenate the pieces of a pandas column without changing a value.

Pieces with different dtypes get their common dtype, as in pandas and Dask. If that would round a value, such as an
integer above 2**53 next to floats, the result holds objects instead.
"""

from __future__ import annotations

from typing import Any

import numpy
import pandas
from dask.dataframe.utils import UNKNOWN_CATEGORIES
from pandas.core.dtypes.cast import find_common_type  # type: ignore[import-untyped]

Values = Any  # a one-dimensional NumPy array or extension array

OBJECT = numpy.dtype(object)


def values_of(column: Any) -> Values:
    """Return the array behind a Series or a flat Index."""
    return column.to_numpy() if isinstance(column.dtype, numpy.dtype) else column.array


def as_series(values: Values) -> Any:
    return pandas.Series(values, dtype=values.dtype, copy=False)  # without the dtype, pandas infers one from objects


def as_index(values: Values) -> Any:
    return pandas.Index(values, dtype=values.dtype, copy=False, tupleize_cols=False)


def is_categorical(dtype: Any) -> bool:
    return isinstance(dtype, pandas.CategoricalDtype)


def same_dtype(first: Any, second: Any) -> bool:
    """Return whether two dtypes are interchangeable. Unlike `==`, this considers the order and dtype of categories."""
    if is_categorical(first) and is_categorical(second):
        ours = first.categories
        theirs = second.categories
        return first.ordered == second.ordered and same_dtype(ours.dtype, theirs.dtype) and bool(ours.equals(theirs))
    return type(first) is type(second) and bool(first == second)


def concat(pieces: list[Values], declared: Any = None) -> Values:
    """Concatenate arrays. As in Dask, the `declared` dtype takes part in choosing the common one."""
    if all(is_categorical(piece.dtype) for piece in pieces) and (declared is None or is_categorical(declared)):
        return concat_categoricals(pieces)

    dtype = common_dtype([piece.dtype for piece in pieces], declared)
    converted = [convert(piece, dtype) for piece in pieces]
    if any(piece is None for piece in converted):
        converted = [to_objects(piece) for piece in pieces]
    return concat_same_dtype(converted)


def concat_same_dtype(pieces: list[Values]) -> Values:
    if len(pieces) == 1:
        return pieces[0]
    if isinstance(pieces[0], numpy.ndarray):
        return numpy.concatenate(pieces)
    return type(pieces[0])._concat_same_type(pieces)


def common_dtype(found: list[Any], declared: Any) -> Any:
    candidates = found if declared is None else [*found, declared]
    dtypes = [dtype.categories.dtype if is_categorical(dtype) else dtype for dtype in candidates]
    if all(same_dtype(dtype, dtypes[-1]) for dtype in dtypes):
        return dtypes[0]
    if all(isinstance(dtype, pandas.StringDtype) for dtype in dtypes):
        return dtypes[-1]

    common = find_common_type(dtypes)
    if common.kind == "f" and all(dtype.kind in "iu" for dtype in dtypes):  # signed next to unsigned
        return dtypes[-1]
    return common


def concat_categoricals(pieces: list[Any]) -> Any:
    """Concatenate categoricals. The result has the categories of all pieces, in order of appearance."""
    if all(same_dtype(piece.dtype, pieces[0].dtype) for piece in pieces[1:]):
        return pandas.Categorical.from_codes(numpy.concatenate([piece.codes for piece in pieces]), dtype=pieces[0].dtype)

    informative = [piece for piece in pieces if len(piece.categories)] or pieces  # the dtype of no categories is arbitrary
    numbers, categories = as_index(concat([values_of(piece.categories) for piece in informative])).factorize()
    ordered = all(piece.ordered for piece in informative)

    codes = []
    start = 0
    for piece in pieces:
        own = numbers[start : start + len(piece.categories)]
        start += len(own)
        ordered = ordered and bool((own[1:] > own[:-1]).all())  # never claim an order that contradicts a piece
        codes.append(numpy.append(own, -1)[piece.codes])  # -1 is the code of a missing value
    return pandas.Categorical.from_codes(numpy.concatenate(codes), categories, ordered)


def to_objects(values: Values) -> Any:
    """Return values as objects. For some dtypes, pandas alone would round integers or fail."""
    if is_categorical(values.dtype):
        return numpy.append(to_objects(values_of(values.categories)), numpy.nan)[values.codes]
    if isinstance(values.dtype, pandas.ArrowDtype):
        return numpy.fromiter(values, object, len(values))
    if isinstance(values.dtype, pandas.SparseDtype):
        values = values.astype(pandas.SparseDtype(object, values.fill_value))
    return as_series(values).astype(object).to_numpy()


def convert(values: Values, dtype: Any) -> Values | None:
    """Return values with another dtype, or None if that changes any of them."""
    if same_dtype(values.dtype, dtype):
        return values
    if dtype == OBJECT:
        return to_objects(values)

    try:
        with numpy.errstate(all="ignore"):
            converted = values_of(as_series(values).astype(dtype))
        is_exact = same_dtype(converted.dtype, dtype) and (is_widening(values, dtype) or are_equal(values, converted))
    except (ArithmeticError, NotImplementedError, TypeError, ValueError):
        return None
    return converted if is_exact else None


def is_widening(values: Values, dtype: Any) -> bool:
    """Return whether a conversion is known to be exact, which saves comparing the values as objects."""
    if isinstance(values.dtype, pandas.StringDtype) and isinstance(dtype, pandas.StringDtype):
        return True
    if not (isinstance(values, numpy.ndarray) and isinstance(dtype, numpy.dtype) and numpy.can_cast(values.dtype, dtype)):
        return False

    if values.dtype.kind in "iu" and dtype.kind in "fc":  # NumPy considers this safe, although it rounds
        limit: int = 2 ** numpy.finfo(dtype).nmant
        return -limit <= int(values.min()) and int(values.max()) <= limit
    return True  # pandas raises if a time overflows


def are_equal(first: Values, second: Values) -> bool:
    """Compare arrays as Python objects, whose comparison never rounds. Missing values equal each other."""
    if isinstance(first.dtype, pandas.IntervalDtype) and isinstance(second.dtype, pandas.IntervalDtype):  # their ends are NumPy scalars
        return are_equal(values_of(first.left), values_of(second.left)) and are_equal(values_of(first.right), values_of(second.right))

    present = ~pandas.isna(first)
    if not numpy.array_equal(present, ~pandas.isna(second)):
        return False
    return bool(to_objects(first[present]).tolist() == to_objects(second[present]).tolist())


def adopt(values: Values, declared: Any) -> Values:
    """Give the declared dtype to a column whose own says nothing, because it holds objects or only missing values."""
    if declared == OBJECT or same_dtype(values.dtype, declared) or is_categorical(values.dtype):
        return values

    missing = pandas.isna(values)
    if missing.all() and (is_categorical(declared) or common_dtype([values.dtype], declared) == OBJECT):
        converted = convert(numpy.full(len(values), None), without_placeholder(declared))
        return values if converted is None else converted
    if values.dtype != OBJECT or is_categorical(declared):
        return values

    converted = convert(values, declared)
    if converted is None or list(map(type, values[~missing])) != list(map(type, to_objects(converted[~missing]))):
        return values
    return converted


def without_placeholder(dtype: Any) -> Any:
    """Remove the category with which Dask marks the categories of a dtype as unknown."""
    if not is_categorical(dtype):
        return dtype
    return pandas.CategoricalDtype(dtype.categories[dtype.categories != UNKNOWN_CATEGORIES], dtype.ordered)
