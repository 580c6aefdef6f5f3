"""Convert between pandas partitions and the Arrow streams that are a DataFrame shuffle's shards.

Dask's code can read the tables. They carry only partitions that are known to come back unchanged; pickledshards.py
carries the others.
"""

from __future__ import annotations

import pickle
from collections.abc import Container
from typing import Any, NamedTuple

import numpy
import pandas
import pyarrow
from dask.dataframe.dispatch import from_pyarrow_table_dispatch, to_pyarrow_table_dispatch

from gdask_tasks.exactconcat import OBJECT, is_categorical, same_dtype
from gdask_tasks.pickledshards import has_missing_integers

STRING_DTYPES = b"gdask_strings"  # the key in a schema's metadata for what Arrow forgets about indexes and categories
RESERVED_NAMES = "__index_level_", "__input_partition_id__"  # Arrow and Dask add such columns
NULLABLE_FLOATS = pandas.Float32Dtype, pandas.Float64Dtype
MASKED_ARRAYS = pandas.arrays.BooleanArray, pandas.arrays.IntegerArray, pandas.arrays.FloatingArray


class Label(NamedTuple):
    """What the shards of one input partition have in common."""

    partition: int
    metadata: tuple[tuple[bytes, bytes], ...]  # of the schema; it is too large to repeat in each shard
    is_flat: bool  # concatenation copies all buffers of all columns, which it does not for a dictionary


class Sink(list[Any]):
    """A file that collects what Arrow writes, without copying the buffers of the columns."""

    closed = False
    write = list.append


def is_pandas(data: Any) -> bool:
    """Return whether a partition is a pandas DataFrame for which no library, such as GeoPandas, has its own conversion."""
    lookup = to_pyarrow_table_dispatch.dispatch
    return isinstance(data, pandas.DataFrame) and lookup(type(data)) is lookup(pandas.DataFrame)


def dtypes_of(data: Any) -> list[Any]:
    """Return the dtypes of the columns, then of the levels of the index."""
    return [*data.dtypes.tolist(), *(level.dtype for level in levels_of(data.index))]


def levels_of(index: Any) -> list[Any]:
    return list(index.levels) if isinstance(index, pandas.MultiIndex) else [index]


class Template:
    """Decides which partitions of a shuffle Arrow carries, and converts them.

    Arrow merges shards by promoting their types, and keeps the pandas metadata of only one. So all must have the same
    dtypes, and the only ones on which the workers agree are those of the shuffle's `meta`.
    """

    def __init__(self, meta: Any, column: str) -> None:
        self.meta = meta
        self.column = column  # holds the output partition; its integer dtype is often not the declared one
        self.names = meta.columns.tolist()
        self.dtypes = dtypes_of(meta)
        self.nullable_floats = [name for name, dtype in zip(self.names, self.dtypes) if isinstance(dtype, NULLABLE_FLOATS)]

        is_eligible = all(map(keeps_values, self.dtypes)) and has_plain_names(meta) and not meta.attrs
        self.schema: Any = self.probe() if is_eligible else None

    def probe(self) -> Any:
        """Return the schema of `meta`, or None if its dtypes and names do not come back from this version of Arrow."""
        try:
            table = to_pyarrow_table_dispatch(self.meta, preserve_index=True, nthreads=1)
            if all(is_numpy(dtype) or is_arrow_string(dtype) or is_categorical(dtype) for dtype in self.dtypes):
                return table.schema  # every version returns these

            returned = from_pyarrow_table_dispatch(self.meta, table, use_threads=False)
            restore_strings(returned, self.describe_strings(self.dtypes))
        except Exception:  # for example, pandas cannot parse the name of a dtype
            return None
        return table.schema if self.matches(returned, dtypes_of(returned)) else None

    def fits(self, data: Any, dtypes: list[Any]) -> bool:
        if self.schema is None or not self.matches(data, dtypes):
            return False

        # pandas converts NaN to NA when it reads a nullable column from Arrow.
        return not any(numpy.isnan(data[name].to_numpy(float, na_value=0)).any() for name in self.nullable_floats)

    def matches(self, data: Any, dtypes: list[Any]) -> bool:
        index = data.index
        if isinstance(index, pandas.MultiIndex) and any(has_missing_integers(index, number) for number in range(index.nlevels)):
            return False
        if data.attrs or index.names != self.meta.index.names or data.columns.name is not None or data.columns.tolist() != self.names:
            return False

        ignored = self.names.index(self.column)
        return all(position == ignored or is_compatible(*pair) for position, pair in enumerate(zip(dtypes, self.dtypes)))

    def describe_strings(self, dtypes: list[Any]) -> dict[bytes, bytes]:
        """Return metadata with the string dtypes of the index and of categories, by column name or level number."""
        strings = {}
        for key, dtype in zip([*self.names, *range(self.meta.index.nlevels)], dtypes, strict=True):
            if is_categorical(dtype) and not is_numpy(dtype.categories.dtype):
                strings[key] = dtype.categories.dtype
            elif isinstance(key, int) and is_arrow_string(dtype):
                strings[key] = dtype
        return {STRING_DTYPES: pickle.dumps(strings)} if strings else {}

    def sorted_table(self, data: Any, dtypes: list[Any], keys: Any, drop_column: bool) -> Any:
        """Convert a partition that fits to Arrow, with its rows stably sorted by `keys`."""
        order = numpy.argsort(keys, kind="stable")
        places = numpy.empty_like(order)
        places[order] = numpy.arange(len(order))

        columns = [column for _, column in data.items()] + [data.index.get_level_values(i) for i in range(data.index.nlevels)]
        arrays = {
            name: scatter(column.to_numpy(), places) if is_numpy(column.dtype) else pyarrow.array(column, from_pandas=True).take(order)
            for name, column in zip(self.schema.names, columns, strict=True)
            if not (drop_column and name == self.column)
        }
        return pyarrow.table(arrays, metadata=self.schema.metadata | self.describe_strings(dtypes))


def has_plain_names(meta: Any) -> bool:
    names = [*meta.columns, *(name for name in meta.index.names if name is not None)]
    return all(type(name) is str and not name.startswith(RESERVED_NAMES) for name in names)


def keeps_values(dtype: Any) -> bool:
    """Return whether Arrow has a type for every value of a dtype, regardless of the values."""
    if isinstance(dtype, numpy.dtype):
        return dtype.isnative and (dtype.kind in "biumM" or dtype.char in "fd")
    if is_categorical(dtype):
        return has_string_categories(dtype) or (is_numpy(dtype.categories.dtype) and keeps_values(dtype.categories.dtype))
    if isinstance(dtype, pandas.ArrowDtype):
        return is_flat(dtype.pyarrow_dtype) or dtype.pyarrow_dtype in (pyarrow.binary(), pyarrow.large_binary())
    return is_arrow_string(dtype) or isinstance(dtype, pandas.DatetimeTZDtype) or dtype.construct_array_type() in MASKED_ARRAYS


def is_compatible(found: Any, wanted: Any) -> bool:
    """Return whether columns of two dtypes can be merged in Arrow."""
    if found is wanted:
        return True
    if is_categorical(found) and is_categorical(wanted) and not (found.ordered or wanted.ordered) and has_string_categories(wanted):
        return has_string_categories(found)
    return same_dtype(found, wanted) or (is_arrow_string(found) and is_arrow_string(wanted))


def is_arrow_string(dtype: Any) -> bool:
    return isinstance(dtype, pandas.StringDtype) and dtype.storage == "pyarrow"


def has_string_categories(dtype: Any) -> bool:
    categories = dtype.categories
    if categories.dtype != OBJECT:
        return is_arrow_string(categories.dtype)

    values = categories.tolist()
    if set(map(type, values)) != {str}:
        return False
    try:
        "".join(values).encode()
    except UnicodeEncodeError:  # a lone surrogate
        return False
    return True


def restore_strings(output: Any, metadata: dict[bytes, bytes]) -> None:
    """Apply the dtypes that `Template.describe_strings` recorded."""
    if STRING_DTYPES not in metadata:
        return

    for key, dtype in pickle.loads(metadata[STRING_DTYPES]).items():
        values = output[key].array if isinstance(key, str) else levels_of(output.index)[key]
        if same_dtype(values.categories.dtype if is_categorical(values.dtype) else values.dtype, dtype):
            continue

        if is_categorical(values.dtype):
            restored = pandas.Categorical.from_codes(values.codes, values.categories.astype(dtype), values.ordered, validate=False)
        else:
            restored = values.astype(dtype)

        if isinstance(key, str):
            output.isetitem(output.columns.get_loc(key), restored)
        elif isinstance(output.index, pandas.MultiIndex):
            output.index = output.index.set_levels(restored, level=key, verify_integrity=False)
        else:
            output.index = pandas.Index(restored, name=output.index.name)


def widen_codes(table: Any) -> Any:
    """Give 32-bit codes to dictionary columns, because Arrow fails if the merged categories overflow them."""
    for position, field in enumerate(table.schema):
        if pyarrow.types.is_dictionary(field.type):
            wide = pyarrow.dictionary(pyarrow.int32(), field.type.value_type, field.type.ordered)
            table = table.set_column(position, field.with_type(wide), table.column(position).cast(wide))
    return table


def estimate_size(data: Any, dtypes: list[Any]) -> int:
    """Return roughly the size of a DataFrame's table. This is much faster than memory_usage."""
    in_arrow = [i for i, dtype in enumerate(dtypes[: data.shape[1]]) if getattr(dtype, "storage", None) == "pyarrow"]
    return int(8 * (data.size + len(data)) + sum(data.iloc[:, i].array.nbytes for i in in_arrow))


def is_numpy(dtype: Any) -> bool:
    return isinstance(dtype, numpy.dtype) and dtype.kind in "biufmM"


def scatter(values: Any, places: Any) -> Any:
    """Return an Arrow array with each value at its place.

    This reads the input once, in order. `take` would sweep it once for each output partition, which takes twice as long.
    """
    moved = numpy.frombuffer(pyarrow.allocate_buffer(values.nbytes), values.dtype)  # Arrow's pool reuses pages between tasks
    moved[places] = values
    may_have_nulls = values.dtype.kind != "f" or bool(numpy.isnan(moved.min()))  # much faster than Arrow's search for NaN
    return pyarrow.array(moved, from_pandas=may_have_nulls)


def is_flat(kind: Any) -> bool:
    checks = pyarrow.types.is_primitive, pyarrow.types.is_decimal, pyarrow.types.is_string, pyarrow.types.is_large_string
    return any(check(kind) for check in checks)


class Partition:
    """The table of an input partition, sorted by output partition."""

    def __init__(self, table: Any, number: int) -> None:
        self.label = Label(number, tuple(table.schema.metadata.items()), all(map(is_flat, table.schema.types)))
        self.table = table.replace_schema_metadata()
        self.row_size = table.get_total_buffer_size() / len(table)

    def dump(self, start: int, count: int) -> list[Any]:
        """Return the frames of a shard's stream."""
        sink = Sink()
        with pyarrow.ipc.new_stream(pyarrow.PythonFile(sink, "w"), self.table.schema) as writer:
            writer.write_table(self.table.slice(start, count))
        return sink


def load(label: Label | None, view: memoryview) -> Any:
    """Read a shard, in place if `detach` can undo that. One without a label is in Dask's format."""
    table = pyarrow.ipc.open_stream(pyarrow.py_buffer(view if label and label.is_flat else bytes(view))).read_all()
    return table.replace_schema_metadata(dict(label.metadata)) if label else table


def detach(table: Any, copied_later: Container[Any]) -> Any:
    """Copy the columns that pandas would use in place, since they would keep the shards of other outputs in memory."""
    pairs = zip(table.column_names, table.columns)
    return pyarrow.table([c if name in copied_later else pyarrow.concat_arrays(c.chunks) for name, c in pairs], schema=table.schema)


def has_types(output: Any, columns: Any, dtypes: list[Any]) -> bool:
    """Return whether Dask would leave an output's dtypes unchanged. It ignores differences in categories."""
    return output.columns.equals(columns) and all(
        (is_categorical(found) and is_categorical(wanted)) or found == wanted for found, wanted in zip(output.dtypes, dtypes)
    )
