"""Tests that combining messages and tasks holds none of them up."""

import ctypes
import os
import random
import select
import socket
import struct
import sys
import textwrap
import threading
import uuid

import dask
import distributed
import pytest

import gdask
from conftest import WAIT, until
from gdask._fast import directtcp

direct_only = pytest.mark.skipif(sys.platform != "linux", reason="elsewhere, the event loop sends the messages")


@pytest.fixture(scope="module")
def client():
    with gdask.Client(n_workers=2, threads_per_worker=1, dashboard_address=None) as client:
        yield client


@pytest.fixture(scope="module")
def encrypted_client():
    with (
        gdask.LocalCluster(n_workers=1, threads_per_worker=1, protocol="tls", security=True, dashboard_address=None) as cluster,
        gdask.Client(cluster, set_as_default=False) as client,
    ):
        yield client


@pytest.fixture
def fifo(tmp_path):
    path = str(tmp_path / "fifo")
    os.mkfifo(path)
    with open(path, "r+b", buffering=0) as file:
        yield file


def make_step():
    """Return a function that writes to a FIFO, or waits for it while holding the GIL. It is pickled by value."""

    def step(action, path):
        if not action:
            return True
        with open(path, "r+b", buffering=0) as file:
            if action == "write":
                return file.write(b".") == 1
            request = ctypes.create_string_buffer(struct.pack("ihh", file.fileno(), select.POLLIN, 0))
            return ctypes.PyDLL(None).poll(request, 1, int(WAIT * 1000)) == 1

    return step


@direct_only
@pytest.mark.parametrize("earlier", [0, 2, 100])
@pytest.mark.parametrize("kind", ["client", "encrypted_client"])
def test_task_starts_while_program_holds_gil(request, kind, fifo, earlier):
    client = request.getfixturevalue(kind)
    step = make_step()
    watched = ctypes.create_string_buffer(struct.pack("ihh", fifo.fileno(), select.POLLIN, 0))
    poll = ctypes.PyDLL(None).poll

    futures = [client.submit(step, action, fifo.name, pure=False) for action in [""] * earlier + ["write"]]
    assert poll(watched, 1, int(WAIT * 1000)) == 1
    assert all(client.gather(futures))


SUBMISSIONS = {
    "submit": lambda client, _: client.submit(abs, -1, pure=False),
    "cancelled key": lambda client, key: client.submit(abs, -1, key=key),
    "map": lambda client, _: client.map(abs, [-1], pure=False)[0],
    "compute": lambda client, _: client.compute(dask.delayed(abs)(-1)),
    "persist": lambda client, _: client.futures_of(client.persist(dask.delayed(abs)(-1)))[0],
}


@direct_only
@pytest.mark.parametrize("kind", SUBMISSIONS)
def test_submission_waits_for_sending_thread(client, kind):
    argument = client.submit(abs, -2, pure=False)
    cancelled = client.submit(abs, argument)
    argument.cancel()
    until(cancelled.cancelled)
    connection = client._gdask.connection
    holding = threading.Event()

    def hold():
        with connection._sending:
            holding.set()
            until(lambda: any("gdask_tasks" in message for message in connection._queued.copy()))
        connection._send_queued()

    holder = threading.Thread(target=hold)
    holder.start()
    assert holding.wait(WAIT)
    future = SUBMISSIONS[kind](client, cancelled.key)
    unsent = [message for message in connection._queued.copy() if "gdask_tasks" in message]
    holder.join()
    assert not unsent and future.result() == 1


@direct_only
def test_write_waits_for_descheduled_reader(encrypted_client):
    connection = encrypted_client.scheduler_comm.comm._socket
    reading, written = threading.Event(), threading.Event()

    def read():
        reading.set()
        written.wait(0.2)  # the write cannot end first, unless it gives up

    reader = threading.Thread(target=connection._call, args=(read,))
    reader.start()
    assert reading.wait(WAIT)
    try:
        assert connection._call(lambda: "written") == "written"
        with pytest.raises(BlockingIOError):  # a nested call cannot wait
            connection._call(connection._call, int)
    finally:
        written.set()
        reader.join()


@direct_only
def test_burst_ends_when_program_waits(client, monkeypatch):
    monkeypatch.setattr(directtcp, "BURST_GAP", 3600)

    async def is_corked_after(calls):  # on the event loop, so that nothing ends the burst meanwhile
        futures.extend(client.submit(abs, n, pure=False) for n in range(calls))
        return bool(client.scheduler_comm.comm._socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_CORK))

    futures = []
    assert [client.sync(is_corked_after, calls) for calls in (20, 1, 20, 1)] == [True, False, True, False]


def test_short_task_passes_one_that_holds_gil(client, fifo):
    actions = [""] * 2000 + ["wait", "write"] + [""] * 200
    assert all(client.gather(client.map(make_step(), actions, [fifo.name] * len(actions), pure=False)))


def test_releases_share_a_message(client, monkeypatch):
    futures = client.map(abs, range(100), pure=False)
    keys = [future.key for future in futures]
    kept = distributed.Future(keys[0], client)
    client.gather(futures)

    sent = []
    send = client._send_to_scheduler
    monkeypatch.setattr(client, "_send_to_scheduler", lambda message: (sent.append(message), send(message)))
    with client._refcount_lock:  # the timer must not divide them
        for future in futures:
            future.release()

    until(lambda: client.who_has().keys() & keys == {kept.key}, what="the release")
    assert sum(keys[1] in message.get("keys", ()) and keys[-1] in message["keys"] for message in sent) == 1
    assert futures[1].cancelled() and kept.result() == 0


def test_impure_keys_ignore_seed(client):
    keys = set()
    for _ in range(3):
        random.seed(1)
        keys.add(client.submit(abs, 1, pure=False).key)
    assert [uuid.UUID(key.removeprefix("abs-")).version for key in keys] == [4, 4, 4]


@pytest.mark.parametrize("iterables", [[range(30)], [[1, 2] * 15], [range(30), ("a",) * 20], [["x" * 1000] * 20, range(20)]])
def test_map_matches_dask(client, iterables):
    def arguments(*args):
        return args

    futures = client.map(arguments, *iterables)
    assert client.gather(futures) == list(zip(*iterables))
    assert [future.key for future in futures] == [future.key for future in distributed.Client.map(client, arguments, *iterables)]


def test_map_keeps_annotations_and_options(client):
    def annotations(_):
        worker = distributed.get_worker()
        return worker.state.tasks[worker.get_current_task()].annotations

    with dask.annotate(color="red"):
        assert client.gather(client.map(annotations, range(20), pure=False)) == [{"color": "red"}] * 20
    assert client.gather(client.map(annotations, range(20), pure=False, retries=2)) == [{"retries": 2}] * 20


def test_importable_function_keeps_task_options(client, monkeypatch):
    monkeypatch.setattr(gdask.taskoptions, "in_use", False)  # restored afterward
    monkeypatch.setattr(textwrap, "dedent", gdask.with_options(textwrap.dedent, timeout=30))
    tasks = []
    send = client._send_to_scheduler
    monkeypatch.setattr(client, "_send_to_scheduler", lambda message: (tasks.extend(message.get("gdask_tasks", ())), send(message)))

    client.gather([client.submit(textwrap.dedent, "", pure=False), *client.map(textwrap.dedent, [""] * 20, pure=False)])
    assert [task.get("timeout") for task in tasks] == [30] * 21


def test_unpicklable_call_is_tried_as_often_as_with_options(client):
    class Unpicklable:
        attempts = 0

        def __reduce__(self):
            self.attempts += 1
            raise TypeError("no")

    values = Unpicklable(), Unpicklable()
    for value, options in zip(values, ({}, {"retries": 1})):
        with pytest.raises(TypeError):
            client.submit(id, value, pure=False, **options)
    assert values[0].attempts == values[1].attempts


def test_submit_keeps_default_fifo_timeout(client, monkeypatch):
    """Without it, a call that follows a map would wait for all of the map's tasks."""
    sent = []
    send = client._send_to_scheduler
    monkeypatch.setattr(client, "_send_to_scheduler", lambda message: (sent.append(message), send(message)))

    client.gather([client.submit(textwrap.dedent, "a", pure=pure) for pure in (False, True)] + [client.submit(abs, -12345)])
    assert [message["fifo_timeout"] for message in sent if message["op"] == "update-graph"] == [0.1] * 3
