"""Submit the same tasks to two successive clusters, and check which ones really run.

The arguments are the scheduler's address, a directory that both runs share, and 1 or 2.
"""

from __future__ import annotations

import collections
import fractions
import json
import os
import shutil
import sys
import threading
import time
from typing import Any

import dask
import dask.array as da
import dask.dataframe as dd
import distributed
import numpy as np
import pandas as pd

import gdask

ADDRESS, DIRECTORY, RUN = sys.argv[1], sys.argv[2], int(sys.argv[3])
LOG = os.path.join(DIRECTORY, "calls")
NAMES = ["none", "int", "float", "big", "text", "set", "tuple", "list", "object", "array", "frozen", "large", "frame"]


def logged(value: Any, name: str) -> Any:
    with open(LOG, "a") as f:
        f.write(name + "\n")
    return value


def sample(name: str) -> Any:
    frozen = np.arange(3.0)
    frozen.flags.writeable = False
    return {
        "none": None, "int": 7, "float": 1.5, "big": 2**100, "text": "é", "set": {1, 2}, "tuple": (1, [2, (3,)]), "list": [1, (2,)],
        "object": fractions.Fraction(1, 3), "array": np.arange(6, dtype="int16").reshape(2, 3).T, "frozen": frozen,
        "large": np.arange(1 << 19), "frame": pd.DataFrame({"a": [1, 2], "b": pd.Categorical(["x", "y"])}),
    }[name]  # fmt: skip


def make(name: str) -> Any:
    return logged(sample(name), "make")


def describe(value: Any) -> str:
    details = (value.dtype, value.flags.writeable, value.sum()) if isinstance(value, np.ndarray) else getattr(value, "dtypes", None)
    return f"{type(value)} {value!r} {details}"


class Counter:
    n = 0

    def next(self) -> int:
        self.n += 1
        return self.n


def check_values(client: distributed.Client) -> None:
    futures = {name: client.submit(make, name) for name in NAMES}
    for name, future in futures.items():
        want = describe(sample(name))
        assert describe(future.result()) == want, (name, describe(future.result()), want)
        assert future.type is type(sample(name)), (name, future.type)
        for worker in client.nthreads():
            assert client.submit(describe, future, workers=[worker], pure=False).result() == want, (name, worker)
    sizes, path = client.nbytes([future.key for future in futures.values()], summary=False), os.path.join(DIRECTORY, "sizes")
    if RUN == 1:
        with open(path, "w") as f:
            json.dump(sizes, f)
    with open(path) as f:
        assert json.load(f) == sizes


def check_keys(client: distributed.Client) -> None:
    """Submit tasks that must run both times."""
    source = client.submit(logged, RUN, "named", key="source")
    assert client.submit(logged, client.submit(logged, source, "changed"), "changed").result() == RUN
    client.submit(logged, 1, "impure", pure=False).result()
    with dask.annotate(cache=False):
        client.submit(logged, 1, "annotated").result()
    assert client.submit(lambda locks: locks[0].locked(), client.submit(lambda: [threading.Lock()])).result() is False


def check_collections(client: distributed.Client, name: str) -> None:
    array = da.arange(12, chunks=3).map_blocks(logged, f"array-{name}", meta=np.empty(0, int))
    assert (array + array[::-1]).sum().compute() == 132
    frame = dd.from_pandas(pd.DataFrame({"a": range(8), "b": [0, 1] * 4}), npartitions=2)
    frame = frame.map_partitions(logged, f"frame-{name}", meta=frame._meta)
    assert frame.groupby("b").a.sum().compute().tolist() == [12, 16]
    assert dask.delayed(logged, pure=True)(5, f"delayed-{name}").compute() == 5


def check_fused_steps() -> None:
    """Select by prefix a step that Dask fuses with one that reads a file."""
    path = os.path.join(DIRECTORY, "data")
    np.savetxt(path, [RUN, RUN])

    def load(block_id: Any = None) -> Any:
        return np.loadtxt(path)

    def simulate(block: Any) -> Any:
        return logged(block, "simulate")

    meta = np.empty(0)
    assert da.map_blocks(load, chunks=((2,),), meta=meta).map_blocks(simulate, meta=meta).compute().tolist() == [RUN, RUN]
    assert dask.delayed(simulate, pure=True)([np.ones(1 << 17)]).compute()[0].sum() == 1 << 17


def check_side_effects() -> None:
    frame = dd.from_pandas(pd.DataFrame({"a": range(8)}), npartitions=2)
    assert sorted(frame.shuffle("a", shuffle_method="p2p").compute().a) == list(range(8))
    with dask.config.set({"dataframe.shuffle.method": "p2p"}):
        assert len(frame.merge(frame, on="a", broadcast=False).compute()) == 8
    assert da.ones((4, 4), chunks=(1, 4)).rechunk((4, 1), method="p2p").sum().compute() == 16
    path = os.path.join(DIRECTORY, "parquet")
    frame.to_parquet(path)
    assert len(os.listdir(path)) == 2
    shutil.rmtree(path)


def release(client: distributed.Client, future: distributed.Future) -> None:
    future.release()
    while any(future.key in keys for keys in client.has_what().values()):
        time.sleep(0.01)


def check_task_methods(client: distributed.Client) -> None:
    def probe(action: str, *call: Any, **options: Any) -> Any:
        with dask.annotate(probe=action):
            return client.submit(*call, **{"pure": False, **options})

    future = probe("go-value", int)
    want = [{"Sizes": [1, -2]}, [0.0] * (1 << 17), "é", b"\x01", None, True, 1 << 63]
    assert future.result() == want and future.type is list and client.submit(want.__eq__, future).result() is True
    assert "Execute returned a chan int" in str(probe("channel", int).exception())
    assert "Execute returned an empty Result" in str(probe("empty", int).exception())
    text = probe("describe", len, client.submit(list, (1, 2), key="pair"), pure=True).result()
    assert text.startswith("len||true|map[pair:[1 2]]|") and "pickled" in text, text
    assert probe("twice", logged, [1], "twice").result() == [1]
    for value in [1, "é", {"a": [1.5, None, b"x"]}, list(range(100))]:
        assert probe("decode", lambda v=value: v).result() == value
    for value in [np.ones((2, 2)), (1, 2), [1, (2,)], {"a": np.ones(2)}, [*range(100), (1,)]]:
        assert repr(probe("decode", lambda v=value: v).result()) == repr(value)
        assert "without changing it" in str(probe("wrap", lambda v=value: v).exception()), value
    same = {"key": "inspected", "workers": [min(client.nthreads())]}
    future = probe("inspect", tuple, [1, 2], **same)
    assert future.result() == (1, 2)
    release(client, future)
    assert "without changing it" in str(probe("stored", tuple, [1, 2], **same).exception())
    assert "Could not serialize" in probe("marshal", lambda: [threading.Lock()]).result()
    actor = client.submit(Counter, actor=True).result()
    for want in (1, 2):  # the two tasks have the same key, spec and input
        future = client.submit(lambda counter: counter.next().result(), actor)
        assert future.result() == want
        release(client, future)


def main() -> None:
    with gdask.Client(ADDRESS) as client:
        check_values(client)
        check_keys(client)
        check_collections(client, "gdask")
        check_side_effects()
        with dask.annotate(cache=None):
            check_fused_steps()
        for name, pure in [("pure-spec", True), ("impure-spec", False)]:
            assert client.submit_runtime("logged", {"Path": LOG, "Name": name}, pure=pure).result() == name
        if RUN == 1:
            check_task_methods(client)
    with distributed.Client(ADDRESS) as client:
        check_collections(client, "dask")
        with dask.annotate(cache=False):
            client.submit(logged, 2, "annotated").result()
    with open(LOG) as f:
        calls = dict(collections.Counter(f.read().split()))
    os.remove(LOG)
    want = {"named": 1, "changed": 2, "impure": 1, "annotated": 2, "impure-spec": 1, "simulate": 1}
    if RUN == 1:
        want |= {"make": len(NAMES), "twice": 2, "pure-spec": 1, "simulate": 2}
        for name in ("gdask", "dask"):
            want |= {f"array-{name}": 4, f"frame-{name}": 2, f"delayed-{name}": 1}
    assert calls == want, calls


if __name__ == "__main__":
    with dask.annotate(cache=True):
        main()
