"""Tests of finding and copying the pandas objects in a stored value."""

import collections

import pandas as pd

from gdask_tasks import pandascopies
from gdask_tasks.values import Values


def test_finds_frame_in_long_or_cyclic_containers():
    frame = pd.DataFrame({"a": [1]})
    cycle = [frame]
    cycle.append(cycle)
    for value in [*range(9999), frame], [(i, frame) for i in range(9999)], cycle, [collections.OrderedDict(k=frame)]:
        assert pandascopies.holds_pandas(value)
        assert pandascopies.copy_of(value, {}) is not value

    del cycle[0]
    assert not pandascopies.holds_pandas(cycle)


def test_repeated_frame_stays_one_object():
    frame = pd.DataFrame({"a": [1]})
    first, second = pandascopies.copy_of([frame, frame], {})
    assert first is second is not frame


def test_search_is_forgotten_with_its_value():
    values = Values()
    values.add(1, "x", [])
    assert not values.holds_pandas(1, values["x"])
    values.release(1)
    assert not values.without_pandas
