"""Fixtures for the programs that use libraries built on Dask. Run them with `make ecosystem`."""

from __future__ import annotations

import faulthandler
import signal
import sys
from collections.abc import Iterator

import numpy as np
import pytest

import gdask

START = 120  # seconds to wait for a cluster on a busy machine
TEST = 600  # timeout for each test, in seconds


@pytest.fixture(scope="module")
def client() -> Iterator[gdask.Client]:
    """Start a cluster with two worker processes, and make it the default for Dask collections."""
    with gdask.Client(n_workers=2, threads_per_worker=1, dashboard_address=None, timeout=START) as client:
        yield client


@pytest.fixture
def samples() -> tuple[np.ndarray, np.ndarray]:
    """Return features and targets for a regression.

    Each feature has few distinct values, so histogram-based learners choose the same bins however
    the rows are partitioned, and distributed training can be compared with serial training.
    """
    random = np.random.default_rng(0)
    x = random.integers(0, 8, size=(4000, 5)).astype(float)
    return x, 3 * x[:, 0] - x[:, 1] * x[:, 2] + random.normal(size=len(x))


@pytest.fixture(autouse=True)
def limit() -> Iterator[None]:
    """Fail a test that hangs, and dump the stacks of all threads."""

    def expire(*_: object) -> None:
        faulthandler.dump_traceback(sys.__stderr__)
        raise TimeoutError(f"test timed out after {TEST} s")

    previous = signal.signal(signal.SIGALRM, expire)
    signal.alarm(TEST)
    yield
    signal.alarm(0)
    signal.signal(signal.SIGALRM, previous)
