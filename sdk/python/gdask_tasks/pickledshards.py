"""Split and join the partitions of a DataFrame shuffle that Arrow cannot carry exactly.

A shard is a pickled list of arrays, which is several times cheaper than a pickled DataFrame. What the shards of a
partition have in common is in their label, a pickled Layout.
"""

from __future__ import annotations

import pickle
from collections import defaultdict
from typing import Any, NamedTuple

import cloudpickle  # type: ignore[import-untyped]
import numpy
import pandas
import pyarrow
from dask.base import tokenize

from gdask_tasks.exactconcat import OBJECT, Values, adopt, as_index, as_series, concat, concat_same_dtype, is_categorical, values_of


class Layout(NamedTuple):
    """Everything about a DataFrame except its rows. Hosts of different releases exchange it, so its fields must not change."""

    columns: Any
    index_names: list[Any]
    attrs: dict[Any, Any]
    dtypes: list[Any]  # of the columns, then of the levels of the index; categoricals are sent as codes
    strings: dict[int, Any]  # the positions of objects that are sent as Arrow strings, each with its missing value


class Rows(NamedTuple):
    """A part of an output partition."""

    layout: Layout
    arrays: list[Values]  # the columns, then the levels of the index
    inputs: Any  # the input partition of each row


def level_values(index: Any, number: int) -> Values:
    if isinstance(index, pandas.MultiIndex) and has_missing_integers(index, number):  # pandas would convert them to floats
        return numpy.append(index.levels[number].to_numpy(object), numpy.nan)[index.codes[number]]
    return values_of(index.get_level_values(number) if isinstance(index, pandas.MultiIndex) else index)


def has_missing_integers(index: Any, number: int) -> bool:
    dtype = index.levels[number].dtype
    return isinstance(dtype, numpy.dtype) and dtype.kind in "biu" and bool((index.codes[number] < 0).any())


def arrays_of(data: Any) -> list[Values]:
    columns = [values_of(column) for _, column in data.items()]

    # get_level_values prefers a level whose name is the number.
    index = data.index.set_names([None] * data.index.nlevels)
    return columns + [level_values(index, number) for number in range(index.nlevels)]


def layout_of(data: Any, arrays: list[Values]) -> Layout:
    return Layout(data.columns, list(data.index.names), data.attrs, [array.dtype for array in arrays], {})


def encode_strings(values: Values) -> tuple[Values, Any] | None:
    """Return objects as Arrow strings, which pickle faster, and their missing value. Return None unless that is exact."""
    if values.dtype != OBJECT or not isinstance(values, numpy.ndarray):
        return None

    others = set(map(type, values.tolist())) - {str}
    if not (others <= {type(None)} or others == {float}):
        return None

    try:
        strings = pyarrow.array(values, pyarrow.large_string(), from_pandas=True)
    except (pyarrow.ArrowException, UnicodeEncodeError):  # a float other than NaN, or a lone surrogate
        return None
    return pandas.arrays.ArrowExtensionArray(strings), numpy.nan if float in others else None


def decode_strings(strings: Values, missing: Any) -> Values:
    codes, distinct = strings.factorize()  # equal strings share one object
    return numpy.append(distinct.to_numpy(object), missing)[codes]


def holds_only_data(values: Values) -> bool:
    """Return whether an array cannot refer to a class or function of the program, which would need cloudpickle."""
    if type(values).__module__.partition(".")[0] not in ("numpy", "pandas"):
        return False
    return values.dtype.kind != "O" or isinstance(values, pandas.arrays.ArrowExtensionArray)


def positions(columns: Any, wanted: Any) -> list[int]:
    """Return where each wanted column is. Partitions may differ in the order of their columns."""
    if columns.equals(wanted):
        return list(range(len(columns)))
    if not (columns.is_unique and wanted.is_unique):
        raise ValueError(f"cannot match the columns {list(columns)} to {list(wanted)}; give all partitions the same columns in one order")
    return [columns.get_loc(name) for name in wanted]


def declared_dtypes(columns: Any, meta: Any) -> list[Any]:
    dtypes = meta.dtypes.tolist()
    return [dtypes[position] for position in positions(meta.columns, columns)]


class Partition:
    """An input partition with its rows stably sorted by `keys`."""

    def __init__(self, data: Any, keys: Any, number: int, meta: Any) -> None:
        arrays = arrays_of(data)
        for position, dtype in enumerate(declared_dtypes(data.columns, meta)):
            arrays[position] = adopt(arrays[position], dtype)

        layout = layout_of(data, arrays)
        for position, array in enumerate(arrays):
            if is_categorical(array.dtype):
                arrays[position] = array.codes
            elif encoded := encode_strings(array):
                arrays[position], layout.strings[position] = encoded

        order = numpy.argsort(keys, kind="stable")
        self.arrays = [array.take(order) for array in arrays]
        self.dumps = pickle.dumps if all(map(holds_only_data, arrays)) else cloudpickle.dumps
        self.number = number
        self.label: bytes = cloudpickle.dumps(layout)
        self.row_size = sum(array.nbytes for array in self.arrays) / len(data)

    def dump(self, start: int, count: int) -> list[bytes]:
        """Return the frames of a shard."""
        return [self.dumps((self.number, [array[start : start + count] for array in self.arrays]), protocol=5)]


def load(shards: list[tuple[bytes, memoryview]]) -> list[Rows]:
    """Read shards, and merge those that have the same label."""
    by_label: defaultdict[bytes, list[tuple[int, list[Values]]]] = defaultdict(list)
    for label, view in shards:
        by_label[label].append(pickle.loads(view))

    parts = []
    for label, loaded in by_label.items():
        layout = pickle.loads(label)
        loaded.sort(key=lambda shard: shard[0])
        numbers, array_lists = zip(*loaded)

        arrays = [concat_same_dtype(list(pieces)) for pieces in zip(*array_lists)]
        for position, dtype in enumerate(layout.dtypes):
            if is_categorical(dtype):
                arrays[position] = pandas.Categorical.from_codes(arrays[position], dtype=dtype, validate=False)
            elif position in layout.strings:
                arrays[position] = decode_strings(arrays[position], layout.strings[position])
        parts.append(Rows(layout, arrays, numpy.repeat(numbers, [len(own[-1]) for own in array_lists])))
    return parts


def rows_of(data: Any, inputs: Any) -> Rows:
    arrays = arrays_of(data)
    return Rows(layout_of(data, arrays), arrays, inputs)


def join(parts: list[Rows], meta: Any) -> Any:
    """Return an output partition, with its rows in the order of the inputs."""
    parts = sorted(parts, key=lambda part: part.inputs[0])
    first = parts[0].layout
    aligned = [[part.arrays[position] for position in positions(part.layout.columns, first.columns)] for part in parts]
    columns = [concat(list(pieces), dtype) for pieces, dtype in zip(zip(*aligned), declared_dtypes(first.columns, meta), strict=True)]

    output = pandas.DataFrame(dict(enumerate(map(as_series, columns))), index=pandas.RangeIndex(sum(len(part.inputs) for part in parts)))
    output.columns = first.columns
    output.index = join_indexes(parts)

    inputs = numpy.concatenate([part.inputs for part in parts])
    if (inputs[1:] < inputs[:-1]).any():
        output = output.take(numpy.argsort(inputs, kind="stable"))

    attrs = [part.layout.attrs for part in parts]
    if all(attrs) and (len(attrs) == 1 or len(set(map(tokenize, attrs))) == 1):  # as in pandas.concat
        output.attrs = first.attrs
    return output


def join_indexes(parts: list[Rows]) -> Any:
    levels = [part.arrays[len(part.layout.columns) :] for part in parts]
    if len(set(map(len, levels))) > 1:
        return as_index(concat([values_of(make_index(own).to_flat_index()) for own in levels]))

    index = make_index([concat(list(pieces)) for pieces in zip(*levels)])
    all_names = zip(*(part.layout.index_names for part in parts))
    return index.set_names([names[0] if len(set(names)) == 1 else None for names in all_names])


def make_index(levels: list[Values]) -> Any:
    indexes = [as_index(level) for level in levels]
    return indexes[0] if len(indexes) == 1 else pandas.MultiIndex.from_arrays(indexes)
