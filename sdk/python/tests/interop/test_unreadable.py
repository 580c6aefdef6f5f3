"""Results that other workers cannot unpickle, or that cannot be pickled at all."""

import pytest
from distributed import wait

LIMIT = 60  # seconds for one wait


def classes():
    """Classes that are pickled by value, since the test's module is not there for workers."""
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


def test_only_the_tasks_fail_that_need_them(client):
    for f in (make, use, classes):
        f.__module__ = "__main__"  # pickled by value, too
    workers = client.scheduler_info(n_workers=-1)["workers"]
    here, there = (next(a for a, w in workers.items() if w["name"] == name) for name in ("bare", "nursed"))
    made = client.map(make, range(8), workers=here, pure=False)
    wait(made, timeout=LIMIT)

    # They are fetched together, and each good one arrives.
    used = client.map(use, made, workers=there, pure=False)
    errors = [f.exception(timeout=LIMIT) for f in used]
    assert [i for i, e in enumerate(errors) if e] == [3, 5], errors
    assert str(errors[3]) == "no unpickling here" and "Could not serialize" in str(errors[5])
    assert f"worker {there} could not read {made[3].key}" in errors[3].__notes__[0]

    # A task that may run anywhere runs where its input is.
    assert client.gather(client.map(use, made, pure=False)) == [1] * 8

    # Whoever asks for the value gets the error, and all others their values.
    for options in ({}, {"direct": True}):
        with pytest.raises(RuntimeError, match="no unpickling here"):
            client.gather(made[3], **options)
        assert client.gather(made[4], **options) == 4
    client.replicate(made)
    assert not client.retire_workers([here], close_workers=False)
    assert client.submit(use, *made[:3], workers=there).result(timeout=LIMIT) == 3
