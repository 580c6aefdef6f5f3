"""Tests for network failures between a client and a scheduler that keeps running."""

from __future__ import annotations

import pathlib
import threading
from collections.abc import Callable, Iterator

import dask
import pytest
from distributed import as_completed, wait
from distributed.client import FutureCancelledError

import gdask
from conftest import WAIT, until
from lostschedulers import Gate, Network, Scheduler, worker


@pytest.fixture(scope="module")
def scheduler(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scheduler]:
    s = Scheduler(tmp_path_factory.mktemp("scheduler"))
    with worker(s.address, "--no-nanny"):
        yield s
    s.end()


@pytest.fixture
def network(scheduler: Scheduler) -> Iterator[Network]:
    n = Network(scheduler.address)
    yield n
    n.down()


@pytest.fixture
def client(network: Network) -> Iterator[gdask.Client]:
    with gdask.Client(network.address, timeout=WAIT) as c:
        yield c


@pytest.fixture
def gate(tmp_path: pathlib.Path) -> Iterator[Gate]:
    g = Gate(tmp_path)
    yield g
    g.open()


def test_reconnect_resumes_waiters(client: gdask.Client, network: Network, gate: Gate) -> None:
    done = client.submit(sum, [1, 2])
    assert done.result() == 3
    futures = client.map(gate.task(), range(2), pure=False)
    called: list[int] = []
    futures[0].add_done_callback(lambda future: called.append(future.result()))
    waiting: dict[str, Callable[[], object]] = {
        "result": futures[1].result,
        "gather": lambda: client.gather(futures),
        "wait": lambda: len(wait(futures).done),
        "as_completed": lambda: sorted(future.result() for future in as_completed(futures)),
    }
    got: dict[str, object] = {}
    threads = [threading.Thread(target=lambda n=name, f=ask: got.update({n: f()})) for name, ask in waiting.items()]
    for thread in threads:
        thread.start()
    until(lambda: gate.run() == [0, 1], what="the start of the tasks")
    network.down()
    until(lambda: client.status == "connecting", what="the loss of the connection")
    more = client.submit(sum, futures)  # sent after reconnecting
    gate.open()
    network.mend()
    for thread in threads:
        thread.join(WAIT)
    assert got == {"result": 2, "gather": [0, 2], "wait": 2, "as_completed": [0, 2]}
    assert more.result(WAIT) == 2
    assert done.result() == 3
    until(lambda: called, what="the call of the callback")
    assert called == [0]
    assert gate.run() == [0, 1]  # no task ran twice


def test_reconnect_keeps_errors_and_cancellations(client: gdask.Client, network: Network, gate: Gate) -> None:
    fails, cancelled, released = client.map(gate.task(), [-1, 5, 6], pure=False)
    until(lambda: len(gate.run()) == 2, what="the start of the tasks")
    network.down()
    until(lambda: client.status == "connecting", what="the loss of the connection")
    cancelled.cancel()
    key = released.key
    del released
    gate.open()
    network.mend()
    with pytest.raises(ValueError, match="-1 is negative"):
        fails.result(WAIT)
    assert cancelled.cancelled()
    with pytest.raises(FutureCancelledError):
        cancelled.result()
    until(lambda: key not in client.run_on_scheduler(lambda dask_scheduler: list(dask_scheduler.tasks)), what="the release of a key")


def test_reconnect_exactly_once_under_load(client: gdask.Client, network: Network, tmp_path: pathlib.Path) -> None:
    runs = str(tmp_path / "runs")

    def note(n: int) -> int:
        with open(runs, "a") as file:
            file.write(f"{n}\n")
        return n

    stop = threading.Event()

    def cut() -> None:
        while not stop.wait(0.3):
            network.cut()

    breaker = threading.Thread(target=cut)
    breaker.start()
    try:
        total = 0
        for i in range(40):
            futures = [client.submit(note, 10 * i + j, pure=False) for j in range(10)]
            total += client.submit(sum, futures, pure=False).result(WAIT)
    finally:
        stop.set()
        breaker.join()
    assert total == sum(range(400))
    assert sorted(map(int, pathlib.Path(runs).read_text().split())) == list(range(400))


def test_reconnect_keeps_shared_key(
    client: gdask.Client, network: Network, scheduler: Scheduler, gate: Gate
) -> None:
    mine = client.submit(gate.task(), 3, key="shared")
    until(gate.run, what="the start of the task")
    with gdask.Client(scheduler.address, set_as_default=False) as other:
        theirs = other.submit(gate.task(), 3, key="shared")
        network.cut()
        gate.open()
        assert theirs.result(WAIT) == mine.result(WAIT) == 6
        del theirs
    assert mine.result(WAIT) == 6
    assert gate.run() == [3]


def test_heartbeat_detects_dead_connection(
    client: gdask.Client, network: Network, gate: Gate, monkeypatch: pytest.MonkeyPatch
) -> None:
    future = client.submit(gate.task(), 4)
    until(gate.run, what="the start of the task")
    monkeypatch.setattr("gdask._adapter.connection.MISSED_HEARTBEATS", 1)
    network.freeze()
    gate.open()
    until(lambda: client.status == "connecting", what="the loss of the connection")
    network.cut()
    network.mend()
    assert future.result(WAIT) == 8


def test_unsendable_task_fails_alone(client: gdask.Client, gate: Gate) -> None:
    before = client.submit(gate.task(), 1)
    with dask.annotate(note=threading.Lock()):
        bad = client.submit(gate.task(), 2)
    after = client.submit(gate.task(), 3)
    with pytest.raises(FutureCancelledError, match=r"cannot be sent to the scheduler: .*lock"):
        bad.result(WAIT)
    gate.open()
    assert client.gather([before, after]) == [2, 6]


def test_reconnect_timeout(network: Network, gate: Gate, caplog: pytest.LogCaptureFixture) -> None:
    client = gdask.Client(network.address, timeout=WAIT)
    future = client.submit(gate.task(), 1)
    until(gate.run, what="the start of the task")
    with dask.config.set({"gdask.client.reconnect-timeout": "500 ms"}):
        network.down()
        until(lambda: any(record.message.startswith("Lost") for record in caplog.records), what="the loss of the connection")
    with pytest.raises(
        FutureCancelledError, match=f"lost its connection to scheduler {network.address} and could not reconnect within [0-9.]+ s: "
    ):
        future.result(WAIT)
    until(lambda: client.status == "closed", what="the end of the client")
    assert [record.message for record in caplog.records if record.message.startswith("Lost")] == [
        f"Lost connection to scheduler {network.address}; keeping futures and trying to reconnect for 0.5 s"
    ]


def test_close_while_disconnected(network: Network, gate: Gate) -> None:
    client = gdask.Client(network.address, timeout=WAIT)
    future = client.submit(gate.task(), 1)
    until(gate.run, what="the start of the task")
    network.down()
    until(lambda: client.status == "connecting", what="the loss of the connection")
    client.close()
    assert client.status == "closed"
    assert future.cancelled()
