"""Tests that queues, locks and the like survive a killed scheduler, in programs and in tasks."""

from __future__ import annotations

import os
import pathlib
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from distributed import Event, Lock, MultiLock, Queue, Variable

import gdask
from conftest import WAIT, until
from gdask import command
from lostschedulers import ENDING, Scheduler


@pytest.fixture
def scheduler(tmp_path: pathlib.Path) -> Iterator[Scheduler]:
    s = Scheduler(tmp_path)
    yield s
    s.end(signal.SIGKILL)


@pytest.fixture
def client(scheduler: Scheduler) -> Iterator[gdask.Client]:
    with gdask.Client(scheduler.address, timeout=WAIT) as c:
        yield c


def test_queues_and_locks_consistent_after_crashes(scheduler: Scheduler, client: gdask.Client) -> None:
    queue, stop = Queue("numbers", client, maxsize=3), threading.Event()
    got: list[int] = []

    def produce() -> int:
        count = 0
        while not stop.is_set():
            queue.put(count)
            count += 1
        queue.put(-1)
        return count

    def consume() -> None:
        got.extend(iter(queue.get, -1))

    def take_turns(lock: Any, inside: threading.Lock) -> None:
        while not stop.is_set():
            assert lock.acquire() is True
            assert inside.acquire(blocking=False), "two holders"
            Event("unset", client).is_set()  # keeps the lock through some outages
            inside.release()
            assert lock.release() is not False

    kinds: list[Callable[[], Any]] = [lambda: Lock("lock"), lambda: MultiLock(["a", ("b", 1)], client)]  # type: ignore[list-item]
    pool = ThreadPoolExecutor(6)
    try:
        running = [pool.submit(produce), pool.submit(consume)]
        for make, inside in [(make, threading.Lock()) for make in kinds]:
            running += [pool.submit(take_turns, make(), inside) for _ in range(2)]
        for how in (signal.SIGKILL, signal.SIGTERM, signal.SIGKILL, signal.SIGKILL):
            goal = len(got) + 10
            until(lambda goal=goal: len(got) > goal or any(f.done() for f in running), what="more items")
            scheduler.end(how)
            scheduler.start()
    finally:
        stop.set()
        pool.shutdown(wait=False)
    count, *_ = [f.result(WAIT) for f in running]
    assert got == list(range(count))


def test_timeouts_and_lost_locks(scheduler: Scheduler, client: gdask.Client, tmp_path: pathlib.Path) -> None:
    queue, variable, lock, other = Queue("queue"), Variable("variable"), Lock("lock"), Lock("lock")
    queue.put(1)
    variable.set(2)
    assert lock.acquire()
    assert not other.acquire(blocking=False)

    scheduler.end(signal.SIGKILL)
    until(lambda: client.status == "connecting", what="the loss of the connection")
    with pytest.raises(TimeoutError, match="unreachable"):
        queue.get(timeout=0.1)
    assert Event("event").wait(timeout=0.1) is False
    variable.delete()
    scheduler.start()
    assert queue.get() == 1
    assert not other.acquire(blocking=False)

    def is_deleted() -> bool:
        try:
            variable.get(timeout=0)
        except TimeoutError:
            return True
        return False

    until(is_deleted, what="the deletion of the variable")

    scheduler.end(signal.SIGKILL)
    shutil.rmtree(tmp_path / "state")
    scheduler.start()
    assert lock.release() is False
    with pytest.raises(KeyError, match="crash or restart of the scheduler"):
        queue.put(3)


def test_task_keeps_locks_through_crash(scheduler: Scheduler, client: gdask.Client, tmp_path: pathlib.Path) -> None:
    def hold(directory: str) -> tuple[Any, ...]:
        path = pathlib.Path(directory)
        lock, locks, inbox, outbox = Lock("lock"), MultiLock(["a", "b"]), Queue("in"), Queue("out")
        acquired = lock.acquire(), locks.acquire()
        with (path / "runs").open("a") as runs:
            runs.write("run\n")
        while not (path / "down").exists():
            time.sleep(0.01)
        outbox.put("sent in the outage")
        outbox.put(inbox.get())
        item = inbox.get()
        locks.release()
        return *acquired, item, lock.release()

    inbox, outbox = Queue("in"), Queue("out")
    arguments = ["worker", scheduler.address, "--worker-class=python", "--nthreads=1", "--host=127.0.0.1"]
    worker = subprocess.Popen([command.find(), *arguments], env={**os.environ, "GDASK_PYTHON": sys.executable})
    try:
        future = client.submit(hold, str(tmp_path))
        until(lambda: (tmp_path / "runs").exists() or future.done(), what="the start of the task")
        scheduler.end(signal.SIGKILL)
        (tmp_path / "down").touch()
        scheduler.start()
        assert outbox.get(WAIT) == "sent in the outage"
        inbox.put("echo")
        assert outbox.get(WAIT) == "echo"
        scheduler.end(signal.SIGKILL)  # the task is waiting for an item
        scheduler.start()
        assert outbox.qsize() == 0
        assert not Lock("lock").acquire(blocking=False)
        assert not MultiLock(["b"]).acquire(blocking=False)
        inbox.put("last")
        assert future.result(WAIT) == (True, True, "last", True)
        assert (tmp_path / "runs").read_text() == "run\n"
    finally:
        worker.terminate()
        worker.wait(ENDING)


def test_request_follows_only_saved_messages(client: gdask.Client) -> None:
    """A message that is unconfirmed may be lost in a crash, and would then be sent again after the request."""

    def unconfirmed():
        return {message["op"] for message, _ in list(client._gdask.session.link.outbox.unconfirmed)}

    variable = Variable("saved", client)
    future = client.submit(abs, -1)
    variable.set(future)
    assert "update-graph" not in unconfirmed()

    variable.delete()
    variable.set(1)
    assert "variable_delete" not in unconfirmed()

    other = client.submit(abs, -2)
    future.release()
    client.retry(other)
    assert not unconfirmed() & {"update-graph", "client-releases-keys"}
