"""Tests for recreating tasks locally in the client with the gdask scheduler."""

import os

import pytest

import jobs
from conftest import scaled

LIMIT = scaled(60)  # timeout for each wait, in seconds


def where(x):
    return os.getpid(), x


def test_recreate_task_locally(client):
    future = client.submit(where, client.submit(jobs.inc, 1))
    pid, value = future.result(timeout=LIMIT)
    assert pid != os.getpid() and value == 2
    assert client.recreate_task_locally(future) == (os.getpid(), 2)


def test_recreate_error_locally(client):
    bad = client.submit(jobs.divide, client.submit(jobs.inc, 1), 0)
    last = client.submit(jobs.inc, bad)
    assert isinstance(last.exception(timeout=LIMIT), ZeroDivisionError)
    with pytest.raises(ZeroDivisionError) as info:
        client.recreate_error_locally(last)
    assert info.traceback[-1].name == "divide"


def test_recreate_unknown_key(client):
    with pytest.raises(KeyError):
        client.recreate_task_locally("nobody")
