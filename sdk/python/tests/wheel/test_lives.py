"""Tests that the lives of a key stay apart, and that a call has taken effect when it returns.

See core/docs/reference/guarantees.md. The clients and workers reach the scheduler through proxies, which hold back a stream
where a test needs a request to overtake it.
"""

import os
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from operator import add

import cloudpickle
import dask
import distributed
import numpy
import pytest
from distributed.client import FutureCancelledError

import gdask
from conftest import WAIT, until
from faultproxy import FROM_SCHEDULER, REQUEST, TO_SCHEDULER, Proxy, Reset
from gdask import command
from gdask._adapter import requests
from lostschedulers import ENDING, Gate, Scheduler

# A call that waits for a stream sends one of these messages, which must therefore not be held back.
BARRIERS = (b"gdask-generation", b"confirm-messages", b"messages-confirmed")  # with which a call waits for the stream
CLAIM = b"gdask-claim"

WORKERS = ("a", "b")
SCATTER_OPTIONS = pytest.mark.parametrize("options", [{}, {"direct": True}, {"broadcast": True}], ids=["default", "direct", "broadcast"])


@contextmanager
def worker(address, name, *options):
    arguments = [command.find(), "worker", address, f"--name={name}", "--nthreads=2", "--no-dashboard", *options]
    process = subprocess.Popen(arguments, env={**os.environ, "GDASK_PYTHON": sys.executable}, start_new_session=True)
    try:
        yield process
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait(ENDING)


@pytest.fixture(scope="module")
def scheduler(tmp_path_factory):
    cloudpickle.register_pickle_by_value(sys.modules[__name__])  # the workers cannot import this module
    scheduler = Scheduler(tmp_path_factory.mktemp("scheduler"))
    yield scheduler
    scheduler.end()
    cloudpickle.unregister_pickle_by_value(sys.modules[__name__])


@pytest.fixture(scope="module")
def worker_proxy(scheduler):
    with Proxy(scheduler.address) as proxy, worker(proxy.address, WORKERS[0]), worker(proxy.address, WORKERS[1]):
        yield proxy


@pytest.fixture
def proxy(scheduler, worker_proxy):
    with Proxy(scheduler.address) as proxy:
        yield proxy


@pytest.fixture
def client(request, proxy):
    """A gdask.Client, unless the test is parametrized with another class."""
    with getattr(request, "param", gdask.Client)(proxy.address, timeout=WAIT) as client:
        client.wait_for_workers(len(WORKERS), timeout=WAIT)
        yield client


BOTH_CLIENTS = pytest.mark.parametrize("client", [gdask.Client, distributed.Client], ids=["gdask", "dask"], indirect=True)


@pytest.fixture
def gate(tmp_path):
    gate = Gate(tmp_path)
    yield gate
    gate.open()


def is_known(client, key):
    """Return whether the scheduler has a task."""
    return key in client.who_has()


def round_trip(client):
    """Return once the scheduler has handled the client's messages, and the client has handled the scheduler's."""
    client.submit(abs, -1, pure=False).result(WAIT)


# Cancelling and releasing


@pytest.mark.parametrize("end", ["cancel", "release"])
def test_new_life_ignores_running_task(client, gate, end):
    old = client.submit(gate.task(), 1, key=f"train-{end}", workers="a")
    until(gate.run, what="the start of the first task")
    getattr(old, end)()

    new = client.submit(gate.task(), 5, key=old.key, workers="a")
    client.submit(abs, -1, pure=False, workers="a").result(WAIT)  # so the worker has got the new task while the old one runs
    gate.open()
    assert new.result(WAIT) == 10


@pytest.mark.parametrize("read", [lambda client, future: future.result(WAIT), lambda client, future: client.gather([future])])
def test_raised_error_does_not_keep_its_life(client, tmp_path, read):
    def load():
        future = client.submit(os.path.getsize, tmp_path / "input")
        try:
            return read(client, future)
        except FileNotFoundError:
            return None

    assert load() is None
    (tmp_path / "input").write_text("abc")
    assert load() in (3, [3])


def test_dropped_queue_item_does_not_keep_its_life(client):
    queue = distributed.Queue(client=client)
    for number in range(10):
        queue.put(client.submit(int, number, key="queued"))
        result = queue.get(WAIT).result(WAIT)
        assert result == number


def test_dropped_actor_does_not_keep_its_life(client):
    for number in range(10):
        client.submit(dict, actor=True, key="actor-or-task").result(WAIT)
        result = client.submit(int, number, key="actor-or-task").result(WAIT)
        assert result == number


def test_new_life_ignores_error_in_flight(client, proxy):
    with proxy.holding(FROM_SCHEDULER):
        old = client.submit(int, "not a number", key="parsed")
        until(lambda: proxy.is_holding(b"task-erred"), what="the error of the first task")
        old.release()
        new = client.submit(int, "1", key=old.key, resources={"missing": 1})  # it never runs

    round_trip(client)
    assert new.status == "pending"


def test_submit_after_cancel(client, proxy, gate):
    with proxy.holding(FROM_SCHEDULER, unless=BARRIERS):
        client.cancel(client.submit(gate.task(), 1))
        new = client.submit(gate.task(), 1)

    gate.open()
    assert new.result(WAIT) == 2


@pytest.fixture
def two_lives(client, proxy, gate):
    """Return the cancelled futures of a task and its dependent, and those of the same calls made again."""

    def submit():
        first = client.submit(gate.task(), 1)
        return [first, client.submit(add, first, 1, key=f"after-{first.key}")]

    old = submit()
    until(gate.run, what="the start of the task")
    with proxy.holding(FROM_SCHEDULER, unless=BARRIERS):
        old[0].cancel()
        new = submit()

    assert [future.key for future in new] == [future.key for future in old]
    return old, new


def test_cancel_reaches_dependent_before_it_returns(client, proxy, gate):
    first = client.submit(gate.task(), 1)
    dependent = client.submit(add, first, 1)
    with proxy.holding(FROM_SCHEDULER, unless=BARRIERS):
        first.cancel()
        assert dependent.cancelled()


def test_submit_after_cancel_with_old_futures(client, gate, two_lives):
    old, new = two_lives
    gate.open()
    assert [future.result(WAIT) for future in new] == [2, 3]

    for future in old:
        assert future.cancelled()
        with pytest.raises(FutureCancelledError):
            future.result(WAIT)


@pytest.mark.parametrize("end", ["cancel", "release"])
def test_old_future_does_not_end_new_life(client, gate, two_lives, end):
    old, new = two_lives
    for future in old:
        getattr(future, end)()
    round_trip(client)

    gate.open()
    assert [future.result(WAIT) for future in new] == [2, 3]
    assert all(is_known(client, future.key) for future in new)


def test_old_future_does_not_end_new_life_during_other_cancel(client, proxy, gate, two_lives):
    old, new = two_lives
    first, second = client.map(abs, [-1, -2], pure=False)
    with ThreadPoolExecutor(2) as threads, proxy.holding(FROM_SCHEDULER):  # neither cancellation is answered
        threads.submit(first.cancel)
        until(first.cancelled, what="the first cancellation")
        threads.submit(client.cancel, [*old, second])
        until(second.cancelled, what="the second cancellation")

    gate.open()
    assert [future.result(WAIT) for future in new] == [2, 3]


def test_old_future_does_not_keep_new_life(client, gate, two_lives):
    old, new = two_lives
    gate.open()
    assert new[1].result(WAIT) == 3

    for future in new:
        future.release()
    round_trip(client)
    assert not any(is_known(client, future.key) for future in old)


@pytest.mark.parametrize("has_finished", [False, True], ids=["running", "finished"])
def test_submit_after_cancel_during_outage(client, proxy, gate, has_finished):
    def submit(n):
        first = client.submit(gate.task(), n, key="first")
        return [first, client.submit(add, first, 1, key="dependent")]

    old = submit(1)
    until(gate.run, what="the start of the task")
    if has_finished:
        gate.open()
        assert old[1].result(WAIT) == 3

    with proxy.holding(FROM_SCHEDULER):
        proxy.reset_all()
        until(lambda: client.status == "connecting", what="the loss of the connection")
        old[0].cancel()
        new = submit(5)
        assert not any(future.done() for future in new)

    gate.open()
    assert [future.result(WAIT) for future in new] == [10, 11]
    assert old[0].cancelled()  # its dependent may share the new task


# Arguments


@BOTH_CLIENTS
def test_map_uses_its_own_large_keyword(client):
    def score(sample, model):
        return sample + int(model[0])

    rounds = [client.map(score, range(2), model=numpy.full(20_000, version)) for version in (10, 20, 30)]  # 160 kB each
    assert client.gather(rounds) == [[10, 11], [20, 21], [30, 31]]


@pytest.mark.parametrize("call", ["submit", "compute"])
def test_refilled_buffer_does_not_reach_task(proxy, call):
    with dask.config.set({"gdask.client.kept-graphs": "1 B"}), gdask.Client(proxy.address, timeout=WAIT) as client:
        buffer = numpy.ones(50_000)
        with proxy.holding(TO_SCHEDULER):
            future = client.submit(numpy.max, buffer) if call == "submit" else client.compute(dask.delayed(numpy.max)(buffer))
            buffer[:] = 2

            until(lambda: proxy.is_holding(future.key.encode()), what="the graph")
            proxy.reset_all()  # the client sends the graph again

        assert future.result(WAIT) == 1


# Scattering


@SCATTER_OPTIONS
def test_scatter_follows_release(client, proxy, options):
    value = f"released by the client, {options}"
    future = client.scatter(value, **options)
    for _ in range(3):
        with proxy.holding(TO_SCHEDULER, unless=BARRIERS):
            future.release()
            future = client.scatter(value, **options)

        assert client.submit(len, future, pure=False).result(WAIT) == len(value)


@BOTH_CLIENTS
@SCATTER_OPTIONS
def test_scatter_follows_deletion_on_worker(client, worker_proxy, options):
    value = f"deleted by the worker, {options}, {client.id}"
    options = {**options, "workers": None if "broadcast" in options else ["a"]}
    future = client.scatter(value, **options)
    for _ in range(3):
        with worker_proxy.holding(FROM_SCHEDULER, until=CLAIM):
            key = future.key
            future.release()
            until(lambda key=key: worker_proxy.is_holding(key.encode()), what="the order to delete the value")
            future = client.scatter(value, **options)

        assert client.submit(len, future, pure=False, workers="a").result(WAIT) == len(value)


@pytest.mark.parametrize("direct", [False, True])
def test_scatter_dictionary_replaces_all_copies(client, direct):
    key = f"setting-{direct}"
    old = client.scatter({key: "old"}, broadcast=True)[key]
    assert len(client.who_has([old])[key]) == len(WORKERS)

    new = client.scatter({key: "new"}, workers=["a"], direct=direct)[key]
    seen = [client.submit(str, new, pure=False, workers=name).result(WAIT) for name in WORKERS]
    assert seen == ["new", "new"]
    assert new.result(WAIT) == "new"


@pytest.mark.parametrize("holder", WORKERS)
@pytest.mark.parametrize("state", ["running", "cancelled", "failed"])
def test_scatter_dictionary_replaces_task(client, gate, state, holder):
    task = client.submit(gate.task(), -1, key=f"replaced-{state}-{holder}", workers="a")
    until(gate.run, what="the start of the task")
    if state == "cancelled":
        task.cancel()
    elif state == "failed":
        gate.open()
        task.exception(WAIT)

    value = client.scatter({task.key: "value"}, workers=[holder])[task.key]
    assert value.result(WAIT) == "value"
    gate.open()
    assert [client.submit(str, value, pure=False, workers=name).result(WAIT) for name in WORKERS] == ["value", "value"]


# Shared state


def test_put_follows_submission(client, proxy):
    queue = distributed.Queue(client=client)
    old = client.submit(int, 1, key="put-again")
    old.result(WAIT)
    with proxy.holding(TO_SCHEDULER, unless=BARRIERS):
        old.release()
        queue.put(client.submit(int, 2, key=old.key))

    assert queue.get(WAIT).result(WAIT) == 2


def test_set_follows_delete(client, proxy):
    variable = distributed.Variable(client=client)
    with proxy.holding(TO_SCHEDULER, unless=BARRIERS):
        variable.delete()
        variable.set(2)

    round_trip(client)
    assert variable.get(WAIT) == 2


def test_new_queue_follows_close(client, proxy):
    old = distributed.Queue(client=client)
    old.put("old")
    with proxy.holding(TO_SCHEDULER, unless=BARRIERS):
        old.close()
        assert distributed.Queue(old.name, client=client).qsize() == 0


# Retrying and fetching


@pytest.mark.parametrize("retried", [0, 1], ids=["cause", "dependent"])
def test_retry_discards_old_errors(client, proxy, tmp_path, retried):
    path = tmp_path / "input"
    cause = client.submit(path.read_text, pure=False)
    futures = [cause, client.submit(len, cause)]
    assert all(isinstance(future.exception(WAIT), FileNotFoundError) for future in futures)

    path.write_text("repaired")
    with proxy.holding(FROM_SCHEDULER, unless=BARRIERS):
        futures[retried].retry()
        assert "error" not in [future.status for future in futures]

    assert [future.result(WAIT) for future in futures] == ["repaired", 8]


@pytest.mark.parametrize("direction", [TO_SCHEDULER, FROM_SCHEDULER], ids=["request", "response"])
def test_result_repeats_broken_request(client, proxy, monkeypatch, direction):
    monkeypatch.setattr(requests, "NOTICE_TIMEOUT", 0)
    client._periodic_callbacks["scheduler-info"].stop()  # its request could take the reset
    future = client.submit(bytes, 300_000, pure=False)  # too large to arrive on the stream
    distributed.wait(future, timeout=WAIT)
    stream = client.scheduler_comm

    proxy.disturb([Reset(REQUEST, direction)])
    assert future.result(WAIT) == bytes(300_000)
    assert proxy.performed
    assert client.scheduler_comm is stream


# Losing workers


class Counter:
    count = 0

    def increment(self):
        self.count += 1
        return self.count


def test_lost_actor_fails_tasks_that_need_it(client, scheduler, gate):
    def increment(counter, *_):
        return counter.increment().result()

    def total(counter, first, _):
        return first, increment(counter)

    with worker(scheduler.address, "doomed", "--no-nanny") as process:
        client.wait_for_workers(len(WORKERS) + 1, timeout=WAIT)
        counter = client.submit(Counter, actor=True, workers="doomed", allow_other_workers=True)
        first = client.submit(increment, counter, workers="a")
        last = client.submit(total, counter, first, client.submit(gate.task(), 1, workers="a"), workers="a")
        counter.release()
        assert first.result(WAIT) == 1
        process.kill()

    until(lambda: len(client.nthreads()) == len(WORKERS), what="the removal of the worker")
    gate.open()
    distributed.wait(last, timeout=WAIT)
    assert last.status == "error"
    assert counter.key in str(last.exception())


def test_restart_cancels_only_old_futures(client, proxy):
    old = client.submit(add, 1, 2)
    assert old.result(WAIT) == 3

    with proxy.holding(FROM_SCHEDULER, unless=BARRIERS):
        client.restart(timeout=WAIT, wait_for_workers=False)
        assert old.cancelled()
        new = client.submit(add, 1, 2)

    old.release()
    assert new.result(WAIT) == 3
    assert is_known(client, new.key)
