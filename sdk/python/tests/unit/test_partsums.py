"""Tests of the checksum of a shuffle's part."""

import numpy as np
import pandas as pd
import pytest

from gdask_tasks.partsums import BLOCK, sum_of_rows

COLUMNS = {
    "int": pd.Series([1, 2, 3, 4]),
    "float": pd.Series([0.5, 1.0, np.nan, 2.0]),
    "float32": pd.Series([0.5, 1.0, np.nan, 2.0], dtype="f4"),
    "nullable": pd.Series([1, None, 3, 4], dtype="Int64"),
    "arrow": pd.Series([1, None, 3, 4], dtype="int64[pyarrow]"),
    "arrow bool": pd.Series([True, None, False, True], dtype="bool[pyarrow]"),
    "string": pd.Series(["", "a long name, number 1", None, "a long name, number 2"], dtype="string[pyarrow]"),
    "object": pd.Series(["a", "b", None, "d"], dtype=object),
    "category": pd.Series(["a", "b", None, "d"], dtype="category"),
    "time": pd.Series(pd.date_range("2027", periods=4)),
    "zoned": pd.Series(pd.date_range("2027", periods=4, tz="UTC")),
}


@pytest.mark.parametrize("kind", COLUMNS)
def test_rows_count_with_their_destinations_in_any_order(kind):
    part = pd.DataFrame({"value": COLUMNS[kind], "to": [0, 1, 1, 0]})
    assert sum_of_rows(part) == sum_of_rows(part.iloc[[2, 0, 3, 1]].reset_index(drop=True))
    assert sum_of_rows(part[1:]) == sum_of_rows(pd.concat([part[3:], part[1:3]]))
    assert sum_of_rows(part) != sum_of_rows(part.assign(to=[1, 0, 0, 1]))
    assert sum_of_rows(part) != sum_of_rows(part.assign(to=[0, 0, 1, 1]))
    assert sum_of_rows(part[:0]) == 0


def test_every_block_and_a_named_index_count():
    part = pd.DataFrame({"to": 0}, index=pd.Index(np.arange(BLOCK + 1), name="id"))
    assert sum_of_rows(part) != sum_of_rows(part.rename(index={BLOCK: -1}))


@pytest.mark.parametrize("length", [1, 8, 9, 16, 17, 24, 25, 70])
def test_every_byte_of_a_string_counts(length):
    strings = ["a" * length, *("a" * place + "b" + "a" * (length - place - 1) for place in range(length))]
    assert len({sum_of_rows(pd.Series(["x" * 20, string, ""], dtype="string[pyarrow]")) for string in strings}) == len(strings)


def test_long_strings_count_in_any_order():
    random = np.random.default_rng(1)
    strings = pd.Series([random.bytes(size).hex() for size in [200_000, *random.integers(0, 3000, 500)]], dtype="string[pyarrow]")
    assert sum_of_rows(strings) == sum_of_rows(strings.sample(frac=1, random_state=1))
    assert sum_of_rows(strings) != sum_of_rows(strings.str[:8] + strings.str[16:24] + strings.str[8:16] + strings.str[24:])


def test_objects_without_a_stable_form_are_left_out():
    assert len({sum_of_rows(pd.DataFrame({"value": [object(), {"a", "b"}], "to": [0, 1]})) for _ in range(2)}) == 1
