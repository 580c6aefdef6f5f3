"""Task functions for the test suite, imported by workers."""

import os
import time

from distributed import NannyPlugin, WorkerPlugin, get_client, get_worker
from distributed.core import Status


def inc(x):
    return x + 1


def divide(a, b):
    return a / b


def middle(a, b):
    """Add a stack frame between the caller and the error."""
    return divide(a, b)


def slow_inc(x, delay=0.05):
    time.sleep(delay)
    return x + 1


def spin(seconds):
    """Keep a thread busy so that it shows up in stack samples."""
    end = time.process_time() + seconds
    while time.process_time() < end:
        pass


def nanny_has_started(dask_worker):
    """Report whether a Dask nanny and its worker process have both finished starting."""
    return dask_worker.status == dask_worker.process.status == Status.running


def die(dask_nanny):
    """Exit the process. A Dask nanny must first see it start, or it would not restart the worker."""
    if dask_nanny:
        address = get_worker().address
        while not get_client().run(nanny_has_started, workers=[address], nanny=True)[address]:
            time.sleep(0.01)
    os._exit(1)


def pid():
    return os.getpid()


class OddError(Exception):
    """An exception class known to the workers and the client, but not to the scheduler."""

    def __init__(self, code, text):
        super().__init__(code, text)
        self.code = code


def odd(code):
    raise OddError(code, "odd")


class Marker(WorkerPlugin):
    """Sets an attribute on each worker, including workers that join later."""

    name = "marker"

    def setup(self, worker):
        worker.mark = "set up"

    def teardown(self, worker):
        worker.mark = "torn down"


class Broken(WorkerPlugin):
    name = "broken"

    def setup(self, worker):
        raise OddError(5, "no setup")


class NannyMarker(NannyPlugin):
    name = "nanny-marker"

    def setup(self, nanny):
        nanny.mark = "set up"


def mark(dask_worker):
    return getattr(dask_worker, "mark", None)


def until_there(path):
    """Block until a file exists, then return the PID."""
    while not os.path.exists(path):
        time.sleep(0.01)
    return os.getpid()


def slow_pid(_, __):
    time.sleep(0.1)  # slow enough to justify a transfer
    return os.getpid()


def now():
    return time.time()


def gated_inc(x, gate):
    until_there(gate)
    return x + 1


def gated_partition(i, frame, parts, gate):
    """Return one partition of frame. The last one blocks until the file gate exists."""
    if i == parts - 1:
        until_there(gate)
    return frame.iloc[i * len(frame) // parts : (i + 1) * len(frame) // parts]


def spread(group):
    return group.x.max() - group.x.min()
