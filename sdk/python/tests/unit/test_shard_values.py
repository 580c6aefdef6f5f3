"""Tests that a shuffle returns whatever pandas can hold unchanged. The oracle is pandas, since Dask fails on most of it."""

from __future__ import annotations

import asyncio
import datetime
import decimal
import enum
import itertools
import warnings
import zoneinfo
from typing import Any

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest
from dask.dataframe.utils import clear_known_categories
from distributed.shuffle._exceptions import ShuffleClosedError
from distributed.shuffle._rechunk import ArrayRechunkSpec
from distributed.shuffle._shuffle import DataFrameShuffleSpec
from pandas.api.extensions import ExtensionArray, ExtensionDtype, take

from gdask_tasks import shards
from test_shards import AMPLE, NO_ROOM, Start, Workers, assert_same, start  # noqa: F401

ROWS = 12
N = np.arange(ROWS)
BIG = (1 << 53) + 1  # the first integer that float64 rounds
TIMES = pd.date_range("2020-03-28 20:00", periods=ROWS, freq="h", unit="ns")
WORDS = [f"word {i % 5}" for i in N]
STRING = pd.StringDtype("pyarrow")


class Name(str):
    pass


class Color(enum.IntEnum):
    RED = 1


class MeterDtype(ExtensionDtype):
    name, type = "meter", float

    @classmethod
    def construct_array_type(cls) -> Any:
        return Meters


class Meters(ExtensionArray):
    """An extension array of a library that does not know Arrow."""

    dtype = MeterDtype()
    nbytes = property(lambda self: self.numbers.nbytes)

    def __init__(self, numbers: Any) -> None:
        self.numbers = np.asarray(numbers, float)

    @classmethod
    def _from_sequence(cls, scalars: Any, *, dtype: Any = None, copy: bool = False) -> Meters:
        return cls(scalars)

    @classmethod
    def _concat_same_type(cls, arrays: Any) -> Meters:
        return cls(np.concatenate([array.numbers for array in arrays]))

    def __len__(self) -> int:
        return len(self.numbers)

    def __getitem__(self, key: Any) -> Any:
        return self.numbers[key] if pd.api.types.is_integer(key) else Meters(self.numbers[key])

    def isna(self) -> Any:
        return np.isnan(self.numbers)

    def copy(self) -> Meters:
        return Meters(self.numbers.copy())

    def take(self, indices: Any, *, allow_fill: bool = False, fill_value: Any = None) -> Meters:
        return Meters(take(self.numbers, indices, allow_fill=allow_fill))


def column(values: Any, dtype: Any = object) -> pd.Series:
    """Repeat values to fill a partition."""
    return pd.Series([values[i % len(values)] for i in N], dtype=dtype)


def arrow(values: list[Any], kind: Any) -> pd.Series:
    return pd.Series(pd.arrays.ArrowExtensionArray(pa.array([values[i % len(values)] for i in N], kind)))


def categorical(categories: Any, ordered: bool = False) -> pd.Series:
    return pd.Series(pd.Categorical.from_codes(len(categories) - 1 - N % min(len(categories) + 1, 5), categories, ordered))


# These must keep using Arrow, which is faster for small shards.
ORDINARY = {
    "int": pd.Series(N + BIG), "uint64": pd.Series(N.astype("u8") + np.uint64(1 << 63)), "bool": column([True, False, False], bool),
    "float": column([0.1, np.nan, -0.0, np.inf], float), "time": column([TIMES[0], pd.NaT, pd.Timestamp.max], "M8[ns]"),
    "seconds": pd.Series(TIMES.as_unit("s")), "duration": pd.Series(TIMES - TIMES[0]), "UTC": pd.Series(TIMES.tz_localize("UTC")),
    "zone": pd.Series(TIMES.tz_localize("UTC").tz_convert("Europe/Paris")), "string": column(["a", None, "é"], STRING),
    "categories": categorical(["b", "a"]), "string categories": categorical(pd.Index(["b", "a"], dtype=STRING)),
    "ordered categories": categorical(["b", "c", "a"], True), "integer categories": categorical([BIG, 1]),
}  # fmt: skip
ORDINARY_COLUMNS = {
    "Int64": column([BIG, None, 1], "Int64"), "boolean": column([True, None, False], "boolean"),
    "Float64": column([0.5, None, 1], "Float64"), "Arrow int": arrow([BIG, None, 1], pa.int64()),
    "Arrow float": arrow([np.nan, None, 1], pa.float64()),
}  # fmt: skip
COLUMNS = ORDINARY | ORDINARY_COLUMNS | {
    "cut": pd.cut(pd.Series(N), 3), "qcut of times": pd.qcut(pd.Series(TIMES), 3), "period categories": categorical(TIMES.to_period("h")),
    "zone categories": categorical(TIMES.tz_localize("UTC")), "tuple categories": categorical(pd.Index([(1, 2), "a", 3], dtype=object)),
    "bool categories": categorical([True, False]), "no categories": categorical([]), "Int64 categories": categorical(pd.array([BIG, 1])),
    "subclass categories": categorical(pd.Index([Name("a"), "b"], dtype=object)),
    "surrogate categories": categorical(pd.Index(["\ud800", "b"], dtype=object)),
    "periods": pd.Series(TIMES.to_period("h")), "intervals": pd.Series(pd.interval_range(0, ROWS, closed="left")),
    "tuples": column([(1, 2), (3,), ()]), "big integers": column([1 << 70, 1, BIG]), "integers and None": column([BIG, None, 1]),
    "int and float": column([1, 2.5, BIG]), "mixed": column([1, "a", b"b", 2.5, None]), "only None": column([None]),
    "kinds of missing": column([None, np.nan, pd.NA, pd.NaT, "a"]), "surrogates": column(["a", None, "\ud800"]),
    "strings and None": column(["a", None, "\0"]), "strings and NaN": column(["a", np.nan, ""]), "strings and floats": column(["a", 0.5]),
    "subclasses": column([Name("a"), "b", Color.RED]), "decimals": column([decimal.Decimal(s) for s in ("1.10", "2", "1E+40", "NaN")]),
    "dates": column([datetime.date(1, 2, 3), datetime.datetime(2020, 1, 2, 3), datetime.time(4, tzinfo=datetime.timezone.utc)]),
    "object times": column([datetime.datetime(2020, 1, 2)]), "NumPy scalars": column([np.float32(0.1), np.int8(3), np.bool_(False)]),
    "complex": pd.Series(N + 0.5j), "Python strings": column(["a", None, "\ud800"], pd.StringDtype("python")),
    "Float64 with NaN": pd.Series(pd.arrays.FloatingArray(np.where(N % 3, N, np.nan), N % 4 == 1)),
    "Arrow string": arrow(["a", None, ""], pa.string()), "Arrow large string": arrow(["a", None, ""], pa.large_string()),
    "Arrow decimal": arrow([decimal.Decimal("1.10"), None], pa.decimal128(5, 2)), "Arrow date": arrow([1, None, 3], pa.date32()),
    "Arrow zone": arrow([1, None, 3], pa.timestamp("ns", "Asia/Tokyo")),
    "offset": pd.Series(TIMES.tz_localize(datetime.timezone(datetime.timedelta(seconds=90)))),
    "zoneinfo": pd.Series(TIMES.tz_localize(zoneinfo.ZoneInfo("Asia/Tokyo"))),
}  # fmt: skip
ONLY_COLUMNS = {  # pandas has no index of these
    "lists": column([[1, 2.5], [], ["a"]]), "sets": column([{1}, frozenset({2})]), "dicts": column([{"a": 1}, {"b": None}, {}]),
    "arrays": column([np.arange(2), np.eye(2, dtype="f4"), None]), "float16": pd.Series(N / 3, dtype="f2"),
    "longdouble": pd.Series(N.astype("g") / 3), "sparse": pd.Series(pd.arrays.SparseArray(N % 3 * BIG, fill_value=0)),
    "Arrow list": arrow([[BIG, None], None, []], pa.list_(pa.int64())), "third party": pd.Series(Meters(N / 3)),
    "Arrow struct": arrow([{"a": 1}, None, {"a": None}], pa.struct({"a": pa.int8()})),
    "Arrow map": arrow([[("a", 1)], None], pa.map_(pa.string(), pa.int8())), "Arrow null": arrow([None], pa.null()),
    "Arrow dictionary": arrow(["a", None, "b"], pa.dictionary(pa.int8(), pa.string())),
}  # fmt: skip


def as_index(values: pd.Series, name: Any = None) -> pd.Index:
    return pd.Index(values.array, dtype=values.dtype, name=name, tupleize_cols=False)


def labeled(labels: Any) -> pd.DataFrame:
    return pd.DataFrame({"a": N, "b": N / 3}).set_axis(labels, axis=1)


def with_attrs(**attrs: Any) -> pd.DataFrame:
    table = labeled(["a", "b"])
    table.attrs = attrs
    return table


LEVELS = *ORDINARY, "Int64", "Arrow int", "cut", "periods", "tuples", "int and float", "big integers", "decimals", "complex"
TABLES = {
    **{name: pd.DataFrame({"x": values}) for name, values in (COLUMNS | ONLY_COLUMNS).items()},
    **{f"index of {name}": pd.DataFrame({"x": N}, as_index(values, "i")) for name, values in COLUMNS.items()},
    **{f"level of {name}": pd.DataFrame({"x": N}, [N // 2, as_index(COLUMNS[name], "i")]) for name in LEVELS},
    "ordinary columns": pd.DataFrame(ORDINARY | ORDINARY_COLUMNS).set_index(["string categories", "string"], drop=False),
    "all columns": pd.DataFrame(COLUMNS | ONLY_COLUMNS),
    "kinds of strings": pd.DataFrame({"a": WORDS, "b": column(WORDS, STRING), "c": column(WORDS, "category")}, WORDS),
    "level with missing integers": pd.DataFrame({"x": N}, pd.MultiIndex([[BIG, 1], ["a"]], [N % 3 - 1, N % 2 - 1])),
    "numbered levels": pd.DataFrame({"x": N}, pd.MultiIndex.from_arrays([N, WORDS], names=[1, 0])),
    "levels with one name": pd.DataFrame({"x": N}, pd.MultiIndex.from_arrays([N, WORDS], names=["i", "i"])),
    "index named by a tuple": labeled(["a", "b"]).rename_axis([("i", 1)]),
    "integer labels": labeled([1, 0]), "mixed labels": labeled([1, "1"]), "duplicate labels": labeled(["a", "a"]),
    "time labels": labeled(TIMES[:2]), "missing labels": labeled(pd.Index([None, b"a"], dtype=object)),
    "levels of labels": labeled(pd.MultiIndex.from_tuples([("a", 1), ("a", 2)], names=["k", None])),
    "named labels": labeled(pd.Index(["a", "b"], name="field")), "surrogate labels": labeled(pd.Index(["\ud800", ""], dtype=object)),
    "reserved labels": labeled(["__index_level_0__", "__input_partition_id__"]), "label of Dask's column": labeled(["_worker", "b"]),
    "attrs": with_attrs(unit=("m", 2), at=TIMES[0]), "no columns": pd.DataFrame(index=as_index(COLUMNS["mixed"])),
}  # fmt: skip

TARGETS = np.array([2, 0, 0, 2, 0, 2, 2, 0, 0, 2, 0, 2], "int8")  # output 1 is empty


def shuffle(workers: Any, parts: list[pd.DataFrame], meta: pd.DataFrame) -> Workers:
    """Shuffle partitions, which arrive in reverse order. `workers` returns the workers for a spec."""
    spec = DataFrameShuffleSpec("id", True, 3, "_to", meta.assign(_to=0), 3, True)  # type: ignore[arg-type]
    return workers(spec).transfer([(number, part.assign(_to=TARGETS)) for number, part in enumerate(parts)][::-1])


def is_pickled(workers: Workers) -> bool:
    return any(isinstance(label, bytes) for run in workers.runs.values() for label in run.store.labels)


def exactly(values: Any) -> list[Any]:
    """Describe values so that 1 differs from 1.0, and None from NaN."""
    return [(type(value), repr(value)) for value in values]


def describe(values: Any) -> Any:
    if isinstance(values, pd.MultiIndex):
        return [exactly(np.append(level.astype(object), None)[codes]) for level, codes in zip(values.levels, values.codes)]
    if isinstance(values.dtype, pd.CategoricalDtype):
        return describe(values.dtype.categories), values.dtype.ordered, values.array.codes.tolist()
    return values.dtype, exactly(values.array)


def assert_identical(found: pd.DataFrame, expected: pd.DataFrame) -> None:
    assert (found.columns.names, exactly(found.columns)) == (expected.columns.names, exactly(expected.columns))
    assert (found.index.names, describe(found.index)) == (expected.index.names, describe(expected.index))
    assert [describe(values) for _, values in found.items()] == [describe(values) for _, values in expected.items()]
    assert found.attrs == expected.attrs


@pytest.fixture
def layouts(start: Start, monkeypatch: pytest.MonkeyPatch) -> Any:  # noqa: F811
    """Return functions that start workers for small shards in memory, and for large spilled shards on two machines."""

    def small(spec: Any) -> Workers:
        monkeypatch.setattr(shards, "SMALL_SHARD", 1 << 30)
        return start(spec, AMPLE, AMPLE)

    def large(spec: Any) -> Workers:
        monkeypatch.setattr(shards, "SMALL_SHARD", 0)
        workers = start(spec, NO_ROOM, NO_ROOM)
        workers.runs["a"].machines["b"] = "elsewhere"
        return workers

    return small, large


@pytest.mark.filterwarnings("ignore:Setting a new column")  # Dask adds its column to levels of labels in the same way
@pytest.mark.parametrize("name", TABLES)
def test_table_is_unchanged(layouts: Any, name: str) -> None:
    table = TABLES[name]
    for layout in layouts:
        workers = shuffle(layout, [table, table[::-1]], table.iloc[:0])
        first, empty, last = workers.outputs()

        assert_identical(first, table.take([*N[TARGETS == 0], *N[::-1][TARGETS == 0]]))
        assert_identical(last, table.take([*N[TARGETS == 2], *N[::-1][TARGETS == 2]]))
        assert empty.shape == (0, table.shape[1])
        if name.removeprefix("index of ") in ORDINARY or name in (*ORDINARY_COLUMNS, "ordinary columns"):
            assert not is_pickled(workers)
        if is_pickled(workers) and name != "all columns":  # pickles do not depend on the size of shards
            break


INTS, NANS = pd.Series(N + BIG), column([np.nan], float)
MANY = [categorical([f"{prefix}{i}" for i in range(100)]) for prefix in "abc"]

# The pieces of a column, of which the first has the declared dtype, and the dtype of the result.
DIFFERING = {
    "int64 and Int64": ([INTS, COLUMNS["Int64"], INTS], "Int64"),
    "Int64 and int64": ([COLUMNS["Int64"], INTS], "Int64"),
    "int64 and Arrow": ([INTS, COLUMNS["Arrow int"]], "int64[pyarrow]"),
    "int8 and int32": ([pd.Series(N, dtype="i1"), pd.Series(N << 20, dtype="i4")], "int32"),
    "small integers and floats": ([pd.Series(N), pd.Series(N / 3), NANS], "float64"),
    "large integers and floats": ([INTS, pd.Series(N / 3)], object),
    "largest integer and floats": ([pd.Series(N / 3), column([(1 << 63) - 1], "i8")], object),
    "large integers and NaN": ([INTS, NANS], object),
    "Int64 and floats": ([COLUMNS["Int64"], pd.Series(N / 3)], object),
    "Arrow integers and floats": ([COLUMNS["Arrow int"], pd.Series(N / 3)], object),
    "signed and small unsigned": ([INTS, INTS.astype("u8")], "int64"),
    "signed and large unsigned": ([-INTS, COLUMNS["uint64"]], object),
    "unsigned and negative": ([COLUMNS["uint64"], -INTS], object),
    "integers and complex": ([INTS, COLUMNS["complex"]], object),
    "float32 and float64": ([pd.Series(N / 3, dtype="f4"), pd.Series(N / 3)], "float64"),
    "booleans and integers": ([COLUMNS["bool"], INTS], object),
    "booleans and NaN": ([COLUMNS["bool"], NANS], object),
    "numbers and strings": ([INTS, COLUMNS["string"]], object),
    "strings and NaN": ([COLUMNS["string"], NANS, column([None])], STRING),
    "NaN and strings": ([NANS, COLUMNS["string"]], object),
    "strings and objects": ([COLUMNS["string"], column(WORDS), column(WORDS, pd.StringDtype("python"))], STRING),
    "strings and subclasses": ([COLUMNS["string"], COLUMNS["subclasses"]], object),
    "strings and surrogates": ([COLUMNS["string"], COLUMNS["Python strings"]], object),
    "integers and objects": ([INTS, INTS.astype(object)], "int64"),
    "integers and digits": ([INTS, column(["1"])], object),
    "floats and None": ([pd.Series(N / 3), column([None])], "float64"),
    "times and NaN": ([COLUMNS["zone"], NANS], COLUMNS["zone"].dtype),
    "time units": ([COLUMNS["seconds"], COLUMNS["time"]], "M8[ns]"),
    "time units that overflow": ([pd.Series(np.full(ROWS, "3000-01-01", "M8[s]")), COLUMNS["time"]], object),
    "time zones": ([COLUMNS["zone"], COLUMNS["UTC"], COLUMNS["time"]], object),
    "periods": ([COLUMNS["periods"], pd.Series(TIMES.to_period("D"))], object),
    "intervals": ([pd.Series(pd.IntervalIndex.from_arrays(N, INTS)), pd.Series(pd.interval_range(0.5, periods=ROWS))], object),
    "intervals and NaN": ([COLUMNS["intervals"], NANS], object),
    "Arrow lists and integers": ([ONLY_COLUMNS["Arrow list"], INTS], object),
    "tuple categories and integers": ([COLUMNS["tuple categories"], INTS], object),
    "fill values": ([pd.Series(pd.arrays.SparseArray(N % 3, fill_value=fill)) for fill in (0, 1)], None),
    "sparse integers and strings": ([pd.Series(pd.arrays.SparseArray(N + BIG, fill_value=np.nan)), COLUMNS["string"]], None),
    "many categories": (MANY, "category"),
    "order of categories": ([categorical(["a", "b"]), categorical(["b", "a"]), COLUMNS["string categories"]], "category"),
    "contradicting orders": ([categorical(["a", "b"], True), categorical(["b", "a"], True)], "category"),
    "kinds of categories": ([MANY[0], COLUMNS["integer categories"], categorical([0.5]), categorical([]), MANY[1]], "category"),
    "large and float categories": ([COLUMNS["integer categories"], categorical([0.5])], "category"),
    "cuts": ([pd.cut(pd.Series(N), 3), pd.cut(pd.Series(N), 4)], "category"),
    "categories and NaN": ([MANY[0], NANS], "category"),
    "categories and values": ([categorical([1, BIG]), pd.Series(N / 3)], object),
}


def plain(values: Any) -> list[Any]:
    """Return Python objects, whose comparison never rounds."""
    return [plain_value(value) for value in values.array]


def plain_value(value: Any) -> Any:
    if isinstance(value, pd.Interval):
        return plain_value(value.left), plain_value(value.right)
    if pd.isna(value) is True:
        return None
    return value.item() if isinstance(value, np.generic) else value


@pytest.mark.parametrize("name", DIFFERING)
def test_differing_dtypes_keep_values(layouts: Any, name: str) -> None:
    pieces, dtype = DIFFERING[name]
    parts = [pd.DataFrame({"x": piece}).set_axis(as_index(piece)) for piece in pieces]
    known = parts[0].iloc[:0]
    metas = [known, clear_known_categories(known)] if known.x.dtype == "category" else [known]

    for layout, meta in itertools.product(layouts, metas):
        with warnings.catch_warnings():
            warnings.simplefilter("ignore", pd.errors.PerformanceWarning)  # about fill values
            outputs = shuffle(layout, parts, meta).outputs()

        for number in 0, 2:
            expected = [value for piece in pieces for value in plain(piece[number == TARGETS])]
            assert plain(outputs[number].x) == plain(outputs[number].index) == expected
        assert dtype is None or outputs[2].x.dtype == dtype  # this output has the first value of each piece
        assert "__UNKNOWN" not in repr(outputs[2].x.dtype)


def test_categories_from_shards_of_mixed_sizes(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:  # noqa: F811
    monkeypatch.setattr(shards, "SMALL_SHARD", 100)
    parts = [pd.DataFrame({"x": piece, "_to": 0})[:rows] for piece, rows in zip(MANY, [ROWS, 1, ROWS])]
    spec = DataFrameShuffleSpec("id", True, 1, "_to", parts[0][:0], 1, True)  # type: ignore[arg-type]
    workers = start(spec, AMPLE, AMPLE).transfer(list(enumerate(parts)))

    assert {label is None for label in workers.runs["a"].store.labels} == {True, False}
    assert workers.outputs()[0].x.tolist() == [value for part in parts for value in part.x]


@pytest.mark.parametrize(
    "values, declared",
    [(pd.Series(N), "f8"), (pd.Series(N / 3), "i8"), (pd.Series(N, dtype="i1"), "Int32"), (pd.Series(N), object), (column(WORDS), STRING),
     (column(WORDS, STRING), object), (column([1, 2]), "i8"), (COLUMNS["seconds"], "M8[ns]"), (COLUMNS["categories"], object)],
)  # fmt: skip
def test_wrong_meta_gives_dtype_of_dask(start: Start, values: pd.Series, declared: Any) -> None:  # noqa: F811
    parts, meta = [pd.DataFrame({"x": values})] * 2, pd.DataFrame({"x": pd.Series(dtype=declared)})
    found, expected = (shuffle(lambda spec, own=own: start(spec, own, own), parts, meta).outputs() for own in (AMPLE, None))
    assert_same(found, expected)


def test_wrong_meta_never_rounds(layouts: Any) -> None:
    output = shuffle(layouts[0], [pd.DataFrame({"x": INTS})], pd.DataFrame({"x": NANS[:0]})).outputs()[0]
    assert plain(output.x) == plain(INTS[TARGETS == 0])


@pytest.mark.parametrize(
    "other",
    [labeled(["b", "a"]), with_attrs(unit="km"), labeled(["a", "b"]).rename_axis("i"), labeled(["a", "b"]).set_index([N, WORDS])],
    ids=["order of columns", "attrs", "index name", "levels"],
)
def test_differing_layouts_match_concat(layouts: Any, other: pd.DataFrame) -> None:
    for first in labeled(["a", "b"]), with_attrs(unit="m"):
        output = shuffle(layouts[0], [first, other, first], first.iloc[:0]).outputs()[0]
        assert_same([output], [pd.concat([part[TARGETS == 0] for part in (first, other, first)])])


def test_functions_and_local_classes(layouts: Any) -> None:
    class Local:
        value = 2

    table = pd.DataFrame({"x": column([lambda: 1, Local()])})
    output = shuffle(layouts[0], [table], table.iloc[:0]).outputs()[0]
    assert (output.x[2](), output.x[1].value) == (1, 2)


TUPLES = TABLES["tuples"]


def patch_receive(workers: Workers, change: Any) -> Workers:
    """Let `change` intercept the messages to worker b."""
    receive = workers.runs["b"].receive
    workers.runs["b"].receive = lambda data: change(receive, data)
    return workers


async def as_released_host(receive: Any, data: Any) -> Any:
    return {field: value for field, value in (await receive(data)).items() if field != shards.READS_PICKLES}


def test_pickles_not_sent_to_other_workers(start: Start) -> None:  # noqa: F811
    def outputs(workers: Any) -> list[Any]:
        spec = DataFrameShuffleSpec("id", True, 3, "_to", TUPLES.iloc[:0].assign(_to=0), 3, True)  # type: ignore[arg-type]
        return [exactly(output.x) for output in workers(spec).transfer([(0, TUPLES.assign(_to=TARGETS))]).outputs()]

    expected = outputs(lambda spec: start(spec, None, None))
    assert outputs(lambda spec: start(spec, AMPLE, None)) == expected
    assert outputs(lambda spec: patch_receive(start(spec, AMPLE, AMPLE), as_released_host)) == expected


def test_slow_worker_still_gets_pickles(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:  # noqa: F811
    async def slowly(receive: Any, data: Any) -> Any:
        await asyncio.sleep(0.05)
        return await receive(data)

    monkeypatch.setattr(shards, "HANDSHAKE_TIMEOUT", 0)
    workers = shuffle(lambda spec: patch_receive(start(spec, AMPLE, AMPLE), slowly), [TUPLES], TUPLES.iloc[:0])
    assert_identical(workers.outputs()[2], TUPLES[TARGETS == 2])


def test_failed_handshake_is_repeated(start: Start) -> None:  # noqa: F811
    def unreachable_at_first(spec: Any, budget: Any) -> Workers:
        workers = start(spec, AMPLE, budget)
        workers.runs["a"].handshake = lambda address: asyncio.sleep(0)
        return workers

    workers = shuffle(lambda spec: unreachable_at_first(spec, AMPLE), [TUPLES], TUPLES.iloc[:0])
    assert_identical(workers.outputs()[2], TUPLES[TARGETS == 2])
    with pytest.raises(RuntimeError, match="cannot read them"):
        shuffle(lambda spec: unreachable_at_first(spec, None), [TUPLES], TUPLES.iloc[:0])


def test_closing_ends_wait_for_frozen_worker(start: Start) -> None:  # noqa: F811
    def frozen(spec: Any) -> Workers:
        async def freeze(receive: Any, data: Any) -> None:
            workers.loop.add_callback(workers.runs["a"].close)
            await asyncio.Event().wait()

        workers = patch_receive(start(spec, AMPLE, AMPLE), freeze)
        return workers

    with pytest.raises(ShuffleClosedError):
        shuffle(frozen, [TUPLES], TUPLES.iloc[:0])


@pytest.mark.parametrize("kind", ["csr_matrix", "csc_matrix", "coo_matrix", "csr_array"])
def test_rechunk_of_sparse_blocks(layouts: Any, kind: str) -> None:
    sparse = pytest.importorskip("scipy.sparse")
    grid = np.arange(48).reshape(6, 8) % 3 * BIG
    inputs = [((0, i), getattr(sparse, kind)(grid[:, 4 * i : 4 * i + 4])) for i in range(2)]
    spec = ArrayRechunkSpec("id", True, ((2, 4), (8,)), ((6,), (4, 4)))  # type: ignore[arg-type]
    for layout in layouts:
        assert [output.toarray().tolist() for output in layout(spec).transfer(inputs).outputs()] == [grid[:2].tolist(), grid[2:].tolist()]
