"""Tests for results that cannot be pickled, or that other workers cannot unpickle."""

import pytest
from distributed import wait

from conftest import scaled

LIMIT = scaled(60)  # timeout for each wait, in seconds


def classes():
    """Define classes locally so that they are pickled by value, since workers cannot import this module."""
    import threading

    class Broken:
        def __reduce__(self):
            def load():
                raise RuntimeError("no unpickling here")

            return load, ()

    return Broken, threading.Lock


def make(i):
    broken, lock = classes()
    return {3: broken, 5: lock}.get(i, lambda: i)()


def use(*values):
    return len(values)


def test_unreadable_values_fail_only_dependents(client):
    for f in (make, use, classes):
        f.__module__ = "__main__"  # pickled by value, too
    workers = client.scheduler_info(n_workers=-1)["workers"]
    here, there = (next(a for a, w in workers.items() if w["name"] == name) for name in ("bare", "nursed"))
    made = client.map(make, range(8), workers=here, pure=False)
    wait(made, timeout=LIMIT)

    # The values are fetched in one batch, and every valid one must arrive.
    used = client.map(use, made, workers=there, pure=False)
    errors = [f.exception(timeout=LIMIT) for f in used]
    assert [i for i, e in enumerate(errors) if e] == [3, 5], errors
    assert str(errors[3]) == "no unpickling here" and "Could not serialize" in str(errors[5])
    assert f"worker {there} could not read {made[3].key}" in errors[3].__notes__[0]

    # An unrestricted task runs on the worker that holds its input.
    assert client.gather(client.map(use, made, pure=False)) == [1] * 8

    # Only a request for the broken value fails; the other values are returned.
    for options in ({}, {"direct": True}):
        with pytest.raises(RuntimeError, match="no unpickling here"):
            client.gather(made[3], **options)
        assert client.gather(made[4], **options) == 4
    client.replicate(made)
    assert not client.retire_workers([here], close_workers=False)
    assert client.submit(use, *made[:3], workers=there).result(timeout=LIMIT) == 3
