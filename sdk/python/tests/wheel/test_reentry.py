"""Finalizers that interrupt the client's own I/O. tests/versions/test_speedups.py covers signal handlers and callbacks."""

import sys
import time

import pytest

import gdask
from conftest import WAIT, until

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

    while not outcomes:  # the event loop may have done that step
        sys.setprofile(profile)
        assert client.submit(time.sleep, 0.01, pure=False).result(WAIT) is None
        sys.setprofile(None)
    return outcomes[0]


@pytest.mark.parametrize("step", ["record", "write_now", "_handle_results"])
@pytest.mark.filterwarnings("ignore:This client's tasks are waiting")
def test_finalizer_can_cancel_but_not_wait(client, step):
    pending = client.submit(abs, 1, pure=False, resources={"missing": 1})
    for wait in (lambda: pending.result(WAIT), lambda: client.gather([pending])):
        assert "cannot wait for the cluster in a finalizer" in str(interrupt_in(client, step, wait))

    assert interrupt_in(client, step, pending.cancel) is None
    until(pending.cancelled, what="the cancellation")
