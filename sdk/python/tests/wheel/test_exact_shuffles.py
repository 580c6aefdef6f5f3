"""A shuffle never combines two runs of a part that differ."""

import os
import signal

import dask
import dask.bag as db
import dask.dataframe as dd
import numpy as np
import pandas as pd
import pytest

import gdask
from conftest import WAIT, until

ROWS = 4000


@pytest.fixture(scope="module")
def client():
    with gdask.Client(n_workers=2, threads_per_worker=1, host="127.0.0.1", dashboard_address=None) as client:
        yield client


def salted(is_seeded):
    def add_salt(part):
        return part.assign(salt=np.random.default_rng(int(part.id.sum()) if is_seeded else None).integers(0, 1000, len(part)))

    return dd.from_pandas(pd.DataFrame({"id": range(ROWS)}), npartitions=8).map_partitions(add_salt)


JOBS = {
    "p2p": lambda table: table.shuffle("salt"),
    "tasks": lambda table: table.shuffle("salt", shuffle_method="tasks"),
    "set_index": lambda table: table.set_index("salt", divisions=[0, 250, 500, 750, 1000]),
    "merge": lambda table: table.merge(dd.from_pandas(pd.DataFrame({"salt": range(1000)}), npartitions=8), on="salt", broadcast=False),
    "stages": lambda table: table.shuffle("salt", shuffle_method="tasks", max_branch=3),
    "bag": lambda table: db.Bag.groupby(table.to_bag(format="dict"), lambda row: row["salt"], shuffle="tasks"),
}


def ids_in(result):
    return sorted(row["id"] for _, rows in result for row in rows) if isinstance(result, list) else sorted(result.id)


def lose_part_of(client, collection):
    """Kill a worker that holds some partitions, and return whether others survive."""
    client.wait_for_workers(2, WAIT)
    gdask.wait(collection, WAIT)
    keys = {future.key for future in client.futures_of(collection)}
    held = {worker: keys & set(has) for worker, has in client.has_what().items()}
    victim = min(filter(held.get, held), key=lambda worker: len(held[worker]))
    os.kill(client.run(os.getpid, workers=[victim])[victim], signal.SIGKILL)
    until(lambda: victim not in client.nthreads(), what="the worker to be lost")
    return held[victim] != keys


@pytest.mark.parametrize("job", JOBS)
@pytest.mark.parametrize("is_seeded", [True, False])
def test_recomputed_part(client, job, is_seeded):
    client.wait_for_workers(2, WAIT)
    spread = JOBS[job](salted(is_seeded)).persist()
    if lose_part_of(client, spread) and not is_seeded:
        with pytest.raises(RuntimeError, match="computed again and now differs"):
            spread.compute()
    else:
        assert ids_in(spread.compute()) == list(range(ROWS))


@pytest.mark.parametrize("job", ["p2p", "tasks"])
def test_whole_shuffle_may_differ_from_an_earlier_one(client, job):
    parts = JOBS[job](salted(is_seeded=False)).to_delayed()
    count = client.compute(dask.delayed(lambda *parts: sum(map(len, parts)))(*parts), optimize_graph=False)
    assert count.result(WAIT) == ROWS
    assert ids_in(pd.concat(client.gather(client.compute(parts, optimize_graph=False)))) == list(range(ROWS))
