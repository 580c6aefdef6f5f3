"""Tests that a python worker holds each value once, and sends it with at most one copy."""

import os
import sys
from contextlib import contextmanager

import numpy as np
import pytest
from distributed import Client, Event, wait
from distributed.comm import connect

from conftest import ROOT, START, Process, until

BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")
N = 200_000

linux_only = pytest.mark.skipif(sys.platform != "linux", reason="only Linux shares memory")


@contextmanager
def cluster(*flags):
    p = Process("gdask", BINARY, "--worker-class", "python", "--host", "127.0.0.1", "--port", "0", "--threads-per-worker", "2",
                "--dashboard-address", "127.0.0.1:0", *flags)  # fmt: skip
    try:
        address = p.wait_for(r"tcp://127\.0\.0\.1:\d+")
        p.wait_for("Ctrl-C")
        with Client(address, timeout=START) as client:
            yield client
    finally:
        code = p.stop()
    assert code == 0, p.text()


@pytest.fixture(scope="module")
def client():
    with cluster("--n-workers", "3") as client:
        yield client


@pytest.fixture
def workers(client):
    return sorted(client.scheduler_info(n_workers=-1)["workers"])


def run_on(client, worker, function, *args):
    return client.submit(function, *args, workers=[worker], pure=False).result(timeout=START)


def metrics(client, worker):
    return client.scheduler_info(n_workers=-1)["workers"][worker]["metrics"]


def test_fetched_value_is_one_object(client, workers):
    def append(items):
        items.append(1)
        return len(items)

    value = client.submit(list, workers=workers[:1], pure=False)
    assert [run_on(client, workers[1], append, value) for _ in range(3)] == [1, 2, 3]


@pytest.mark.parametrize(("counter", "key"), [([0], 0), ({"n": 0}, "n")])
def test_scattered_container_of_one_number_is_one_object(client, workers, counter, key):
    def increment(counter):
        counter[key] += 1
        return counter[key]

    [value] = client.scatter([counter], workers=workers[:1], hash=False)
    assert [run_on(client, workers[0], increment, value) for _ in range(3)] == [1, 2, 3]


def test_concurrent_fetches_serialize_once(client, workers, tmp_path):
    calls, gate = tmp_path / "calls", tmp_path / "gate"

    class Slow:
        def __reduce__(self):
            import time

            with calls.open("a") as file:
                file.write("x")
            while not gate.exists():
                time.sleep(0.01)
            return str, ("copy",)

    value = client.submit(Slow, workers=workers[:1], pure=False)
    copies = [client.submit(str, value, workers=[worker], pure=False) for worker in workers[1:]]
    try:
        until(lambda: metrics(client, workers[0])["transfer"]["outgoing_count"] == 2, what="both requests")
    finally:
        gate.touch()
    assert client.gather(copies) == ["copy", "copy"]
    assert calls.read_text() == "x"


@linux_only
def test_slow_peer_costs_one_copy_and_hides_no_change(client, workers):
    def count_copies():
        from gdask_program.sharedmemory import pool

        copy, pool.copies = pool.copy, []
        pool.copy = lambda frame: pool.copies.append(len(frame)) or copy(frame)

    def copies():
        from gdask_program.sharedmemory import pool

        return len(pool.copies)

    def change(value):
        value["numbers"][-1] = 7

    async def request_without_reading():
        comm = await connect(holder, **client.connection_args)
        await comm.write({"op": "get_data", "keys": [value.key], "who": None, "reply": True})
        return comm

    async def abort(comm):
        comm.abort()

    holder = workers[0]
    value = client.submit(lambda: {"numbers": np.zeros(40 * N)}, workers=[holder], pure=False)
    wait(value, timeout=START)
    run_on(client, holder, count_copies)

    stalled = client.sync(request_without_reading)
    try:
        until(lambda: run_on(client, holder, copies) == 1, what="the first copy")
        run_on(client, holder, len, value)
        assert value.result(timeout=START)["numbers"][-1] == 0
        assert run_on(client, holder, copies) == 1

        run_on(client, holder, change, value)
        assert value.result(timeout=START)["numbers"][-1] == 7
    finally:
        client.sync(abort, stalled)


def test_fetch_during_task_keeps_its_change(client, workers):
    def change_later(numbers, started, proceed):
        started.set()
        proceed.wait()
        numbers[0] = 1

    started, proceed = Event("started"), Event("proceed")
    value = client.submit(np.zeros, N, workers=workers[:1], pure=False)
    changing = client.submit(change_later, value, started, proceed, workers=workers[:1])
    assert started.wait(START)
    assert value.result(timeout=START)[0] == 0  # an unused array would move to shared memory now

    proceed.set()
    changing.result(timeout=START)
    assert value.result(timeout=START)[0] == 1


@linux_only
def test_value_arrives_without_free_descriptors(client, workers):
    def lose_files_once():
        from gdask_program import frames

        take_file = frames.Input.take_file

        def lose(self):
            frames.Input.take_file = take_file
            os.close(self.files.popleft())
            self.files.appendleft(None)

        frames.Input.take_file = lose

    value = client.scatter(np.ones(N), workers=workers[2:], hash=False)
    run_on(client, workers[2], lose_files_once)
    assert run_on(client, workers[2], np.sum, value) == N


@linux_only
def test_spilled_array_rewritten_only_if_changed(monkeypatch, tmp_path):
    def change(numbers):
        numbers[0] = 7

    def objects():
        from gdask_tasks import taskworker

        return len(taskworker.lazy_worker().process.values.by_handle)

    def hold_memory():
        import builtins

        builtins.ballast = np.ones(250_000_000, "u1")

    def files():
        return {file.name for file in tmp_path.glob("**/storage/*") if not file.stat().st_mode & 0o200}

    monkeypatch.setenv("DASK_DISTRIBUTED__WORKER__MEMORY__TARGET", "0.0005")  # 1 MB
    monkeypatch.setenv("DASK_DISTRIBUTED__WORKER__MEMORY__SPILL", "0.12")
    monkeypatch.setenv("DASK_DISTRIBUTED__WORKER__MEMORY__SPILL_COMPRESSION", "none")
    with cluster("--n-workers", "1", "--memory-limit", "2GB", "--local-directory", str(tmp_path)) as client:
        read = client.submit(lambda: __import__("pandas").DataFrame({"n": np.zeros(N), "text": ["a"] * N}))
        wait(read, timeout=START)
        [file_of_read] = files()
        changed = client.submit(np.zeros, N)
        wait(changed, timeout=START)
        [file_of_changed] = files() - {file_of_read}

        client.gather([client.submit(len, read), client.submit(change, changed)])
        client.submit(hold_memory).result(timeout=START)
        until(lambda: client.run(objects).popitem()[1] == 0 and file_of_changed not in files(), what="the release of the objects")

        assert file_of_read in files()
        assert changed.result(timeout=START)[0] == 7
