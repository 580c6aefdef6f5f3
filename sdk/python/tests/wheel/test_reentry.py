"""Finalizers that interrupt the client's own I/O. tests/versions/test_speedups.py covers signal handlers and callbacks."""

import contextvars
import signal
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import gdask
from conftest import WAIT
from gdask._adapter import reentry

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="elsewhere, only the event loop does I/O")


@pytest.fixture(scope="module")
def client():
    with gdask.Client(n_workers=1, threads_per_worker=1, host="127.0.0.1", dashboard_address=None) as client:
        yield client


def interrupt_in(client, name, finalizer):
    """Submit a call and wait for it, and run `finalizer` at the start of a function, as the garbage collector may."""
    outcomes = []

    def profile(frame, event, _):
        if event == "call" and frame.f_code.co_name == name:
            sys.setprofile(None)
            try:
                outcomes.append(finalizer())
            except RuntimeError as error:
                outcomes.append(error)

    def repeat():
        while not outcomes:  # the event loop may have done that step
            sys.setprofile(profile)
            assert client.submit(time.sleep, 0.01, pure=False).result(WAIT) is None
            sys.setprofile(None)

    with ThreadPoolExecutor(1) as thread:  # the main thread may have signal handlers, and then does no I/O
        thread.submit(repeat).result(WAIT)
    return outcomes[0]


@pytest.mark.parametrize("step", ["record", "write_now", "_handle_results"])
@pytest.mark.filterwarnings("ignore:This client's tasks are waiting")
def test_finalizer_can_do_all_but_wait_for_reports(client, step):
    pending = client.submit(abs, 1, pure=False, resources={"missing": 1})
    for wait in (lambda: pending.result(WAIT), lambda: client.gather([pending]), lambda: pending.exception(WAIT)):
        assert "cannot wait for the scheduler's reports in a finalizer" in str(interrupt_in(client, step, wait))

    assert list(interrupt_in(client, step, lambda: client.run(abs, -1)).values()) == [1]
    assert interrupt_in(client, step, lambda: (pending.cancel(), pending.cancelled())) == (None, True)


def test_busy_event_loop_delays_only_one_submission(client, monkeypatch):
    monkeypatch.setattr("gdask._adapter.connection._MAX_HANDOFF_TIME", 0.01)
    previous = signal.signal(signal.SIGUSR1, lambda *_: None)
    is_free = threading.Event()
    client.loop.add_callback(is_free.wait, WAIT)
    try:
        first = client.submit(abs, -1, pure=False)
        monkeypatch.setattr("gdask._adapter.connection._MAX_HANDOFF_TIME", 2 * WAIT)
        second = client.submit(abs, -2, pure=False)
        assert client._gdask.connection._queued
    finally:
        is_free.set()
        signal.signal(signal.SIGUSR1, previous)
    assert client.gather([first, second]) == [1, 2]


def test_work_that_outlasts_a_finalizer_may_wait():
    inherited = reentry.holding_stream(contextvars.copy_context)
    assert not inherited.run(reentry.is_holding_stream)
