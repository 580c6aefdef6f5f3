"""Convert between pandas partitions and the Arrow streams that are a DataFrame shuffle's shards.

The tables equal those that Dask's code makes, so every column comes back with the dtype that it has in Dask.
"""

from __future__ import annotations

from collections.abc import Container
from typing import Any, NamedTuple

import numpy
import pandas
import pyarrow
from dask.dataframe.dispatch import to_pyarrow_table_dispatch


class Label(NamedTuple):
    """What the shards of one input partition have in common."""

    partition: int
    metadata: tuple[tuple[bytes, bytes], ...]  # of the schema; it is too large to repeat in each shard
    is_flat: bool  # concatenation copies all buffers of all columns, which it does not for a dictionary


class Sink(list[Any]):
    """A file that collects what Arrow writes, without copying the buffers of the columns."""

    closed = False
    write = list.append


def to_arrow(data: Any) -> Any:
    return to_pyarrow_table_dispatch(data, preserve_index=True, nthreads=1)


def estimate_size(data: Any) -> int:
    """Return roughly the size of a DataFrame's table. This is much faster than memory_usage."""
    in_arrow = [i for i, dtype in enumerate(data.dtypes) if getattr(dtype, "storage", None) == "pyarrow"]
    return int(8 * (data.size + len(data)) + sum(data.iloc[:, i].array.nbytes for i in in_arrow))


def sorted_table(data: Any, keys: Any, without: Any) -> Any:
    """Convert a DataFrame to Arrow with its rows stably sorted by `keys`, and omit the column `without` unless it is None."""
    order = numpy.argsort(keys, kind="stable")
    columns = [column for _, column in data.items()] + [data.index.get_level_values(i) for i in range(data.index.nlevels)]
    omitted = [] if without is None else [without]
    if not all(has_fixed_type(column.dtype) for column in columns):
        return to_arrow(data).drop(omitted).take(order)

    places = numpy.empty_like(order)
    places[order] = numpy.arange(len(order))
    schema = to_arrow(data.iloc[:1]).schema
    kept = [(field, column) for field, column in zip(schema, columns, strict=True) if field.name not in omitted]
    arrays = [
        scatter(column.to_numpy(), places) if is_numpy(column.dtype) else pyarrow.array(column, from_pandas=True).take(order)
        for _, column in kept
    ]
    return pyarrow.table(arrays, schema=pyarrow.schema([field for field, _ in kept], schema.metadata))


def is_numpy(dtype: Any) -> bool:
    return isinstance(dtype, numpy.dtype) and dtype.kind in "biufmM"


def has_fixed_type(dtype: Any) -> bool:
    """Return whether a dtype determines the Arrow type, which is otherwise inferred from all values."""
    return is_numpy(dtype) or type(dtype).__module__.partition(".")[0] == "pandas"


def scatter(values: Any, places: Any) -> Any:
    """Return an Arrow array with each value at its place.

    This reads the input once, in order. `take` would sweep it once for each output partition, which takes twice as long.
    """
    moved = numpy.frombuffer(pyarrow.allocate_buffer(values.nbytes), values.dtype)  # Arrow's pool reuses pages between tasks
    moved[places] = values
    may_have_nulls = values.dtype.kind != "f" or bool(numpy.isnan(moved.min()))  # much faster than Arrow's search for NaN
    return pyarrow.array(moved, from_pandas=may_have_nulls)


def label_of(table: Any, partition: int) -> Label:
    checks = pyarrow.types.is_primitive, pyarrow.types.is_decimal, pyarrow.types.is_string, pyarrow.types.is_large_string
    is_flat = all(any(check(kind) for check in checks) for kind in table.schema.types)
    return Label(partition, tuple(table.schema.metadata.items()), is_flat)


def dump(table: Any) -> list[Any]:
    """Return the frames of a table's stream."""
    sink = Sink()
    with pyarrow.ipc.new_stream(pyarrow.PythonFile(sink, "w"), table.schema) as writer:
        writer.write_table(table)
    return sink


def load(label: Label | None, view: memoryview) -> Any:
    """Read a shard, in place if `detach` can undo that. One without a label is in Dask's format."""
    table = pyarrow.ipc.open_stream(pyarrow.py_buffer(view if label and label.is_flat else bytes(view))).read_all()
    return table.replace_schema_metadata(dict(label.metadata)) if label else table


def detach(table: Any, copied_later: Container[Any]) -> Any:
    """Copy the columns that pandas would use in place, since they would keep the shards of other outputs in memory."""
    pairs = zip(table.column_names, table.columns)
    return pyarrow.table([c if name in copied_later else pyarrow.concat_arrays(c.chunks) for name, c in pairs], schema=table.schema)


def has_types(output: Any, meta: Any) -> bool:
    """Return whether Dask would leave an output's dtypes unchanged. It ignores differences in categories."""
    return output.columns.equals(meta.columns) and all(
        found == wanted or (isinstance(found, pandas.CategoricalDtype) and isinstance(wanted, pandas.CategoricalDtype))
        for found, wanted in zip(output.dtypes, meta.dtypes)
    )
