"""Turn a pandas column into integers, from which a checksum is quick to compute."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

MIXER = 0x9E3779B97F4A7C15  # odd, so that no multiplication loses a difference
BLOCK_BYTES = 1 << 18  # of strings that are hashed at a time, which takes several times their memory


def of_column(column: Any) -> Iterator[Any]:
    """Yield arrays of unsigned integers with an element for each value of a Series or Index, the same in every process."""
    import numpy
    import pandas

    dtype = column.dtype
    if isinstance(dtype, numpy.dtype) and dtype.kind in "biufmM" and dtype.itemsize <= 8:
        yield column.to_numpy().view(f"u{dtype.itemsize}")
    elif isinstance(dtype, pandas.CategoricalDtype):
        yield from (numbers.take(column.array.codes, mode="clip") for numbers in of_column(dtype.categories) if len(numbers))
        yield (column.array.codes < 0).view("u1")
    elif isinstance(column.array, pandas.arrays.ArrowExtensionArray) and pandas.api.types.is_string_dtype(dtype):
        yield from _of_strings(column.array)
    elif dtype.kind in "biuf" and hasattr(dtype, "numpy_dtype"):  # it can hold missing values
        yield column.to_numpy(dtype.numpy_dtype, na_value=dtype.numpy_dtype.type(0).item()).view(f"u{dtype.numpy_dtype.itemsize}")
    elif isinstance(dtype, pandas.DatetimeTZDtype):
        yield column.array.asi8.view("u8")
    elif pandas.api.types.infer_dtype(column) in ("string", "bytes", "date", "datetime", "decimal", "integer", "floating"):
        with suppress(ValueError, TypeError, ArithmeticError):  # such as a lone surrogate, in every run
            yield pandas.util.hash_array(column.to_numpy(object))


def _of_strings(array: Any) -> Iterator[Any]:
    """Yield each string's length, its first and last eight bytes, and a hash of the rest. pandas' own hash is many times slower."""
    import numpy
    import pyarrow

    strings = pyarrow.array(array).cast(pyarrow.large_binary())
    strings = strings.combine_chunks() if isinstance(strings, pyarrow.ChunkedArray) else strings
    strings = strings.fill_null(b"") if strings.null_count else strings
    _, offsets, data = strings.buffers()
    bounds = numpy.frombuffer(offsets, "i8")[strings.offset : strings.offset + len(strings) + 1]
    lengths = numpy.diff(bounds)
    yield lengths.view("u8")

    content = numpy.zeros(bounds[-1] - bounds[0] + 8, "u1")
    content[:-8] = numpy.frombuffer(data or b"", "u1")[bounds[0] : bounds[-1]]
    words = numpy.ndarray(len(content) - 7, "<u8", content, strides=(1,))
    starts = bounds[:-1] - bounds[0]
    masks = numpy.array([(1 << 8 * size) - 1 for size in range(9)], "u8").take(lengths, mode="clip")
    yield words[starts] & masks
    if lengths.max() > 8:
        yield words[starts + numpy.maximum(lengths - 8, 0)] & masks
    if lengths.max() > 16:
        cuts = numpy.unique(numpy.searchsorted(starts, numpy.arange(BLOCK_BYTES, len(words), BLOCK_BYTES)))
        blocks = zip(numpy.split(starts, cuts), numpy.split(lengths, cuts))
        yield numpy.concatenate([_hash_of_middles(words, *block) for block in blocks])


def _hash_of_middles(words: Any, starts: Any, lengths: Any) -> Any:
    """Return a hash of the bytes between the first and last eight of each string. `words` has the eight bytes at each offset."""
    import numpy

    counts = numpy.maximum(lengths - 9, 0) // 8  # the last word may overlap the string's last eight bytes
    ends = numpy.cumsum(counts)
    offsets = 8 * (numpy.arange(1, counts.sum() + 1) - numpy.repeat(ends - counts, counts))  # within their strings

    hashes = words[numpy.repeat(starts, counts) + offsets]
    hashes *= (offsets.view("u8") + numpy.uint64(1)) * numpy.uint64(MIXER)  # so that the order of the words counts
    hashes ^= hashes >> numpy.uint64(32)
    totals = numpy.zeros(len(hashes) + 1, "u8")
    numpy.cumsum(hashes, out=totals[1:])
    return totals[ends] - totals[ends - counts]
