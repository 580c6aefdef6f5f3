"""Tests of finding and copying the pandas objects in a stored value."""

import collections
import copy
import pickle

import pandas as pd
import pytest

from gdask_tasks import pandascopies
from gdask_tasks.values import Values


def test_finds_frame_in_long_or_cyclic_containers():
    frame = pd.DataFrame({"a": [1]})
    cycle = [frame]
    cycle.append(cycle)
    others = [collections.OrderedDict(k=frame)], collections.deque([frame])
    for value in [*range(9999), frame], [(i, frame) for i in range(9999)], cycle, *others:
        assert pandascopies.holds_pandas(value)
        assert pandascopies.copy_of(value, {}) is not value

    del cycle[0]
    assert not pandascopies.holds_pandas(cycle)


def test_repeated_frame_stays_one_object():
    frame = pd.DataFrame({"a": [1]})
    first, second = pandascopies.copy_of([frame, frame], {})
    assert first is second is not frame


FROM_DICT = [
    "v[3]", "v.get(3)", "v.pop(3)", "v.setdefault(3)", "[*v.values()][3]", "dict(v.items())[3]", "dict(v)[3]", "{**v}[3]", "v.copy()[3]",
    "(v | {})[3]", "({} | v)[3]", "v.popitem()[1]", "copy.copy(v)[3]", "type(v)(v)[3]", "collections.OrderedDict(v)[3]",
]  # fmt: skip
FROM_LIST = [
    "v[3]", "v[2:][1]", "v.pop(3)", "[*v][3]", "list(v)[3]", "tuple(v)[3]", "v.copy()[3]", "(v + [])[3]", "([] + v)[3]", "(2 * v)[3]",
    "next(reversed(v))", "sorted(v, key=len)[3]", "copy.copy(v)[3]", "v.sort(key=lambda f: f.insert(0, 'b', 0) or 0) or v[3]",
]  # fmt: skip


@pytest.mark.parametrize(("kind", "access"), [*((dict, access) for access in FROM_DICT), *((list, access) for access in FROM_LIST)])
def test_large_container_never_exposes_a_stored_frame(kind, access):
    frames = [pd.DataFrame({"a": [i]}) for i in range(40)]
    own = pandascopies.copy_of(dict(enumerate(frames)) if kind is dict else frames, {})
    first = {3: own[3], 39: own[39]}

    frame = eval(access, {"v": own, "copy": copy, "collections": collections})
    assert frame is first[frame["a"][0]]
    frame["a"] = -1
    assert [stored.to_dict("list") for stored in frames] == [{"a": [i]} for i in range(40)]


@pytest.mark.parametrize("kind", [dict, list])
def test_large_container_keeps_the_changes_of_its_task(kind):
    frames = [pd.DataFrame({"a": [i]}) for i in range(40)]
    own = pandascopies.copy_of(dict(enumerate(frames)) if kind is dict else frames, {})
    own[3]["a"] = -1
    assigned = pandascopies.copy_of(own, {})
    pickled = pickle.loads(pickle.dumps(own))
    assert type(pickled) is kind and pickled[3]["a"][0] == pandascopies.copy_of(own, {})[3]["a"][0] == -1

    assigned[5] = added = pd.DataFrame()
    assert assigned[5] is added and assigned[3]["a"][0] == -1


def test_large_container_copies_only_what_is_used():
    numbers = list(range(40))
    copies = {}
    own, shared = pandascopies.copy_of(({i: pd.DataFrame() for i in range(40)}, numbers), copies)
    assert own[1] is own.get(1) and 2 in own and len(list(own)) == 40 and shared is numbers
    assert sum(isinstance(value, pd.DataFrame) for value in copies.values()) == 1


def test_search_is_forgotten_with_its_value():
    values = Values()
    values.add(1, "x", [])
    assert not values.holds_pandas(1, values["x"])
    values.release(1)
    assert not values.without_pandas
