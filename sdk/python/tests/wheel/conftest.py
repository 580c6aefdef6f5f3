"""Shared fixtures for the package tests.

The tests run against an installed wheel (`make package-test`) or the source tree:

    GDASK_BIN=$PWD/bin/gdask PYTHONPATH=$PWD/sdk/python pytest sdk/python/tests/wheel
"""

from __future__ import annotations

import faulthandler
import pathlib
import re
import signal
import socket
import sys
from collections.abc import Generator, Iterator
from typing import Any

import pytest

sys.path.append(str(pathlib.Path(__file__).parents[3] / "helper" / "testing" / "testprofile"))
from testprofile import PATIENCE, background_policies, process_profile, scaled, until  # noqa: F401

WAIT = PATIENCE  # seconds to wait for an event on a busy machine
TEST = scaled(300)  # timeout for each test, in seconds

_reservations: list[socket.socket] = []

# Output that depends only on timing.
_TIMING_OUTPUT = (
    r"^.* ERROR - Failed to communicate with scheduler during heartbeat\.(?s:.*?)^\S*CommClosedError: .*\n?",  # a Dask worker was closing
    r"^.*Worker process still alive.*\n?",  # Dask's nanny allows only 4 s
    r"^.*creating the local directory was slow.*\n?",
    r"^.*UserWarning: Creating scratch directories is taking.*\n?(?:  .*\n?)?",
)


def without_timing_output(text: str) -> str:
    """Return a program's output without the messages that a busy machine can add."""
    return re.sub("|".join(_TIMING_OUTPUT), "", text, flags=re.MULTILINE)


def reserve_port(host: str = "127.0.0.1") -> int:
    """Return a port that no other process gets by chance, before a server listens on it or while that restarts."""
    holder = socket.socket()
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind((host, 0))
    port: int = holder.getsockname()[1]

    if sys.platform == "linux":  # elsewhere, the holder would keep the server from binding
        _reservations.append(holder)
    else:
        holder.close()
    return port


@pytest.fixture(scope="session")
def gdask_command() -> str:
    """Return the path of the gdask binary that the package runs."""
    from gdask import command

    return command.find()


@pytest.fixture(scope="session", autouse=True)
def compiled_modules(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Share a bytecode cache between subprocesses. Without one, each takes seconds to import Dask."""
    with pytest.MonkeyPatch.context() as environment:
        if sys.dont_write_bytecode:
            environment.delenv("PYTHONDONTWRITEBYTECODE", raising=False)
            environment.setenv("PYTHONPYCACHEPREFIX", str(tmp_path_factory.mktemp("compiled")))
        yield


@pytest.fixture(autouse=True)
def limit() -> Iterator[None]:
    """Interrupt a test that hangs. With a handler of its own, this would keep the client's threads from using the socket."""
    previous = signal.signal(signal.SIGALRM, signal.default_int_handler)
    signal.alarm(TEST)
    yield
    signal.alarm(0)
    signal.signal(signal.SIGALRM, previous)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call() -> Generator[None, Any, Any]:
    """Turn that interrupt into a failure, and dump the stacks of all threads."""
    try:
        return (yield)
    except KeyboardInterrupt as interrupt:
        if signal.alarm(0):  # it has not expired
            raise
        faulthandler.dump_traceback(sys.__stderr__)
        raise TimeoutError(f"test timed out after {TEST} s") from interrupt
