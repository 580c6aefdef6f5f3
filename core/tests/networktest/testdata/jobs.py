"""The Python side of the network tests: jobs.py FUNCTION ARGUMENT... Events are described in history_test.go."""

import math
import os
import sys
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import distributed

HISTORY = Path("history").absolute()
PARTITIONS = 12
ROWS = 1000
CONNECT_SECONDS = 120
HANG_SECONDS = 90

Job = Callable[[], object]


def record(kind: str, detail: object) -> None:
    with HISTORY.open("a") as file:
        file.write(f"{kind} {detail}\n")


def wait_for(kind: str, interval: float) -> None:
    while f"\n{kind} " not in HISTORY.read_text():
        time.sleep(interval)


def shuffle() -> None:
    """Run a P2P shuffle that transfers part of its input before the fault, and the rest during it."""
    import dask.dataframe as dd
    import pandas as pd

    import gdask

    def partition(index: int) -> pd.DataFrame:
        record("run", f"partition {index}")
        if index % 2:
            wait_for("fault", 0.5)

        rows = pd.RangeIndex(index * ROWS, (index + 1) * ROWS)
        return pd.DataFrame({"row": rows, "key": rows % 97})

    client = gdask.Client(scheduler_file="scheduler.json", timeout=CONNECT_SECONDS)
    frame = dd.from_map(partition, range(PARTITIONS), meta={"row": "int64", "key": "int64"})
    shuffled = client.persist(frame.shuffle("key", shuffle_method="p2p", force=True))

    while not any("transfer" in str(key) for keys in client.has_what().values() for key in keys):
        time.sleep(0.5)
    record("shuffle", "started")

    parts = client.gather(distributed.futures_of(shuffled))
    assert sorted(pd.concat(parts)["row"]) == list(range(PARTITIONS * ROWS)), "rows are missing or repeated"
    assert sum(part["key"].nunique() for part in parts) == 97, "a key is in several partitions"
    record("shuffle", "finished")


def measure(name: str, system: str, address: str) -> None:
    """Prepare the job that the named function returns, and time it when the test says so."""
    if system == "gdask":
        from gdask import Client
    else:
        from distributed import Client

    client = Client(address, timeout=CONNECT_SECONDS)
    client.wait_for_workers(3)
    client.run(os.getpid)
    job = globals()[name](client)
    record("prepared", system)

    wait_for(f"start-{system}", 0.05)
    start = time.monotonic()
    try:
        ThreadPoolExecutor().submit(job).result(HANG_SECONDS)
        record(f"seconds-{system}", time.monotonic() - start)
    except Exception:
        traceback.print_exc()
        record(f"seconds-{system}", math.inf)


def values(client: distributed.Client, count: int, **options: Any) -> list[distributed.Future]:
    futures = client.map(os.urandom, [100_000] * count, pure=False, **options)
    distributed.wait(futures)
    return futures


def short_tasks(client: distributed.Client) -> Job:
    return lambda: client.gather(client.map(time.sleep, [0.1] * 36, pure=False))


def combine(client: distributed.Client) -> Job:
    def prepare() -> Job:
        left = values(client, 20, workers="w0")
        right = values(client, 20, workers="w1")
        return lambda: client.gather(client.map(lambda a, b: len(a + b), left, right))

    prepare()()  # the cut must hit open connections too
    return prepare()


def fetch(client: distributed.Client) -> Job:
    futures = values(client, 100)
    return lambda: [future.result() for future in futures]


class Counter:
    count = 0

    def increment(self) -> int:
        self.count += 1
        return self.count


def keep_state(client: distributed.Client) -> Job:
    data = client.scatter("data", workers="w0")
    counter = client.submit(Counter, actor=True, workers="w0").result()
    counter.increment().result()
    lock = distributed.Semaphore(name="python")
    lock.acquire()

    def check() -> None:
        assert data.result() == "data"
        assert counter.increment().result() == 2
        assert not distributed.Semaphore(name="python").acquire(timeout=1)
        assert lock.release()

    return check


if __name__ == "__main__":
    try:
        globals()[sys.argv[1]](*sys.argv[2:])
    except BaseException as error:
        traceback.print_exc()
        record("error", repr(error))
