"""Tests of where the exception that stops a task may be raised."""

import itertools
import random
import sys
import threading
import time

import pytest
from dask.utils import SerializableLock

import gdask
from gdask_program.host import Cancelled
from gdask_tasks import stopping
from gdask_tasks.run import Run

IDS = itertools.count(1)

SHARED = """
def update(state):
    state.append("half")
    for _ in range(20):
        pass
    state.pop()
"""


@pytest.fixture(autouse=True)
def frequent_switches():
    previous = sys.getswitchinterval()
    sys.setswitchinterval(1e-6)
    yield
    sys.setswitchinterval(previous)
    stopping.requested.clear()


def test_exception_spares_other_tasks_shared_code_and_locks():
    shared = {"__name__": "gdask_tasks.example"}
    exec(SHARED, shared)
    lock = SerializableLock()
    state = []
    current = [Run({"id": next(IDS), "key": "first"}, [], None)]
    done = threading.Event()

    def task(steps):
        for _ in range(steps):
            with lock:
                shared["update"](state)
            sum(range(50))

    def interrupt():
        while not done.is_set():
            run = current[0]
            if run.id % 2:
                stopping.interrupt(run.id, {run.id: run}.get)
            time.sleep(1e-5)

    thread = threading.Thread(target=interrupt)
    thread.start()
    rng = random.Random(1)
    raised = 0
    try:
        while raised < 100:
            run = current[0] = Run({"id": next(IDS), "key": "next"}, [], None)
            try:
                stopping.call(run, task, rng.choice([1, 10, 1000]))
            except Cancelled:
                assert run.id % 2
                raised += run.is_interrupted
            assert not state and not lock.locked()
    finally:
        done.set()
        thread.join()


def test_exception_waits_while_its_thread_is_being_traced(monkeypatch):
    run = Run({"id": next(IDS), "key": "task"}, [], None)
    proceed, finished = threading.Event(), threading.Event()
    looks = itertools.count()
    overtaken = []

    def frames_to_trace(thread, find=stopping._frames_to_trace):
        if next(looks) == 1:  # the first look has started the tracing
            proceed.set()
            finished.wait(0.2)
            overtaken.append(run.is_interrupted)
        return find(thread)

    def task():
        # This is one statement, because the exception could be raised between two, before the second look.
        _ = stopping.interrupt(run.id, {run.id: run}.get), proceed.wait()
        while True:
            sum(range(50))

    monkeypatch.setattr(stopping, "_frames_to_trace", frames_to_trace)
    with pytest.raises(Cancelled):
        stopping.call(run, task)
    finished.set()
    assert overtaken == [False]


def test_request_may_precede_its_run():
    run = Run({"id": next(IDS), "key": "late"}, [], None)
    stopping.interrupt(run.id, {}.get)
    with pytest.raises(Cancelled):
        stopping.call(run, pytest.fail, "the function was called")


@pytest.mark.parametrize("options", [{"timeout": 0}, {"timeout": "soon"}, {"threads": 1.5}, {"memory": "lots"}, {"memory": -1}])
def test_invalid_options_are_rejected(options):
    with pytest.raises(ValueError, match=f"invalid {next(iter(options))}"):
        gdask.with_options(abs, **options)
