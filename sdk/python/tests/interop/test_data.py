"""Tests for replicas and worker retirement with unmodified Dask clients and workers."""

import operator
import pickle

import cloudpickle
import pytest
from distributed import Client, wait

import jobs
from conftest import START, scaled, start_scheduler, start_worker, until

pytestmark = pytest.mark.usefixtures("background_policies")

LIMIT = scaled(60)  # timeout for each wait, in seconds


CONFIG = """
distributed:
  worker:
    memory:
      rebalance: {measure: managed, sender-min: 0, sender-recipient-gap: 0}
"""


@pytest.fixture(scope="module")
def trio(tmp_path_factory):
    """Start three workers and a scheduler that rebalances on any imbalance."""
    path = tmp_path_factory.mktemp("trio") / "gdask.yaml"
    path.write_text(CONFIG)
    processes = [start_scheduler("--config", path)]
    address = processes[0].address
    processes += [start_worker(address, str(i), "--no-nanny") for i in range(3)]
    yield address
    for p in reversed(processes):
        p.stop()


@pytest.fixture
def client(trio):
    with Client(trio, timeout=START) as c:
        c.wait_for_workers(3, timeout=START)
        yield c


def holders(client, future):
    return client.who_has(future)[future.key]


def test_replicate_keeps_replicas_until_reduced(client):
    x = client.submit(jobs.inc, 1, pure=False)
    client.replicate(x)
    assert len(holders(client, x)) == 3
    client.amm.run_once()
    assert len(holders(client, x)) == 3
    client.replicate(x, n=2)
    assert len(holders(client, x)) == 2
    client.amm.run_once()
    assert len(holders(client, x)) == 2
    client.replicate(x, n=1)
    assert len(holders(client, x)) == 1
    target = next(a for a in client.nthreads() if a not in holders(client, x))
    client.amm.stop()  # it would drop one of the two replicas
    try:
        client.replicate(x, n=1, workers=[target])
        assert target in holders(client, x)
    finally:
        client.amm.start()
    with pytest.raises(ValueError):
        client.replicate(x, n=0)
    assert x.result(timeout=LIMIT) == 2


def test_broadcast_keeps_replicas(client):
    x = client.scatter([1, 2, 3], broadcast=True)
    y = client.scatter({"some": 5}, broadcast=2)["some"]
    for _ in range(3):
        client.amm.run_once()
    assert len(holders(client, x[0] if isinstance(x, list) else x)) == 3
    assert len(holders(client, y)) >= 2
    assert client.submit(sum, x).result(timeout=LIMIT) == 6


def test_memory_manager_drops_unrequested_replicas(client):
    assert client.amm.running() is True
    client.amm.stop()
    assert client.amm.running() is False
    a, b, _ = client.nthreads()
    x = client.submit(jobs.inc, 1, workers=[a], pure=False)
    wait(x, timeout=LIMIT)
    y = client.submit(jobs.inc, x, workers=[b], pure=False)  # b fetches a replica
    wait(y, timeout=LIMIT)
    until(lambda: len(holders(client, x)) == 2, what="two copies")
    client.amm.run_once()
    assert len(holders(client, x)) == 1
    client.amm.start()
    assert client.amm.running() is True
    assert x.result(timeout=LIMIT) == 2


def test_rebalance(client):
    a, *_ = client.nthreads()
    xs = client.scatter({f"piece-{i}": bytes(100_000) for i in range(9)}, workers=[a])
    client.rebalance(list(xs.values()))
    counts = {w: len([k for k in keys if str(k).startswith("piece")]) for w, keys in client.has_what().items()}
    held = client.run(lambda dask_worker: len([k for k in dask_worker.data if str(k).startswith("piece")]))
    assert held == counts, "the senders still have what they gave away"
    assert counts == dict.fromkeys(counts, 3)
    assert len(client.gather(list(xs.values()))) == 9
    client.rebalance()
    result = client.sync(client.scheduler.rebalance, keys=["nothing"])
    assert result["status"] == "partial-fail" and list(result["keys"]) == ["nothing"]


def test_inspection(client):
    x = client.submit(jobs.inc, 1, key="inspect-me")
    wait(x, timeout=LIMIT)
    (holder,) = holders(client, x)
    assert "inspect-me" in client.has_what()[holder]
    assert client.has_what([holder]).keys() == {holder}
    assert client.ncores() == client.nthreads() == dict.fromkeys(client.has_what(), 1)
    assert client.nbytes(keys=["inspect-me"], summary=False)["inspect-me"] > 0
    assert client.nbytes()["inspect-me"] > 0
    assert set(client.processing()) == set(client.nthreads())


def test_cluster_manager_requests(client):
    def ask(op, **fields):
        return client.sync(getattr(client.scheduler, op), **fields)

    assert ask("adaptive_target", target_duration="5 s") >= 0
    idle = ask("workers_to_close", n=2, attribute="name")
    assert len(idle) == 2 and {str(n) for n in idle} < {"0", "1", "2"}
    by_host = pickle.dumps(operator.attrgetter("host"))
    assert not ask("workers_to_close", n=2, key=by_host)  # all share one host
    assert len(ask("workers_to_close", n=3, key=by_host)) == 3
    alone = cloudpickle.dumps(lambda worker: worker.address)
    assert len(ask("workers_to_close", n=2, key=alone)) == 2
    with pytest.raises(ValueError, match="colour"):
        ask("workers_to_close", n=2, key="colour")


def test_retire_workers_preserves_data(client):  # must run last: removes a worker
    made = client.map(jobs.inc, range(30), pure=False)
    sent = client.scatter(list(range(12)), hash=False)
    wait(made, timeout=LIMIT)
    gone, *_ = client.nthreads()
    info = client.retire_workers([gone], close_workers=True)
    assert list(info) == [gone]
    until(lambda: gone not in client.nthreads(), what="the end of the worker")
    assert client.gather(made) == [i + 1 for i in range(30)]
    assert client.gather(sent) == list(range(12))
    both = list(client.nthreads())
    assert client.retire_workers(both) == {}  # no worker is left to take their data
    assert client.submit(jobs.inc, 5, pure=False).result(timeout=LIMIT) == 6
    assert client.gather(sent) == list(range(12))
