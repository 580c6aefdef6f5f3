"""Pickles with Arrow data that Go can read, too.

Arrow's own pickles name each buffer and type. Here a table is a call that opens an IPC stream, which Go takes as it is
(sdk/helper/pickle/objects.go). Any Python with pyarrow loads such a pickle.
"""

from __future__ import annotations

import io
import operator
import pickle
import sys
from typing import Any, Optional

COLUMN = "values"  # the name that Go sees for an array


class NotForGo(Exception):
    """A value has something that Go could not read anyway, or that a stream would change."""


class Call:
    """Is pickled as a call of a function."""

    def __init__(self, function: Any, *arguments: Any) -> None:
        self.function, self.arguments = function, arguments


def is_arrow(value: Any) -> bool:
    """Report whether a value is a table, a batch or an array of Arrow."""
    if type(value).__module__ != "pyarrow.lib":
        return False
    import pyarrow as pa

    return isinstance(value, (pa.Table, pa.RecordBatch, pa.Array, pa.ChunkedArray))


def as_calls(value: Any) -> Call:
    """Return the calls that make a table, a batch or an array of a stream."""
    import pyarrow as pa

    if isinstance(value, pa.Array):
        return Call(operator.methodcaller("column", 0), as_calls(pa.record_batch([value], [COLUMN])))
    if isinstance(value, pa.ChunkedArray):
        return Call(operator.methodcaller("column", 0), as_calls(pa.table([value], [COLUMN])))
    if not pa.ipc.read_schema(value.schema.serialize()).equals(value.schema):
        raise NotForGo  # extension types that nobody has registered
    sink = pa.BufferOutputStream()
    with pa.ipc.new_stream(sink, value.schema) as writer:
        writer.write(value)
    stream = Call(pa.ipc.open_stream, pickle.PickleBuffer(memoryview(sink.getvalue()).toreadonly()))
    return Call(operator.methodcaller("read_all" if isinstance(value, pa.Table) else "read_next_batch"), stream)


class Pickler(pickle.Pickler):
    def reducer_override(self, value: Any) -> Any:
        """Python calls this for all but plain values, lists, tuples, sets and dicts."""
        if is_arrow(value):
            value = as_calls(value)
        if type(value) is Call:
            return value.function, value.arguments
        module = getattr(value, "__module__", None) or type(value).__module__
        if module.partition(".")[0] not in ("numpy", "pyarrow", "operator"):
            raise NotForGo
        return NotImplemented


def has_arrow(pickled: Any) -> bool:
    """Report whether a pickle may have Arrow data."""
    return "pyarrow" in sys.modules and type(pickled) is bytes and b"pyarrow.lib" in pickled


def pickle_for_go(value: Any) -> Optional[list]:
    """Return a pickle and its buffers; None if the value has more than Arrow data, arrays and plain values."""
    out = io.BytesIO()
    buffers: list = []
    try:
        Pickler(out, 5, buffer_callback=buffers.append).dump(value)
    except Exception:  # also of Arrow, for what streams cannot hold; the usual pickle serves Python
        return None
    return [out.getvalue(), *(b.raw() for b in buffers)]
