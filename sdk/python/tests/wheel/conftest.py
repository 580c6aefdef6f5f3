"""What tests of the package share.

The package comes from an installed wheel (`make package-test`) or from the source tree:

    GDASK_BIN=$PWD/bin/gdask PYTHONPATH=$PWD/sdk/python pytest sdk/python/tests/wheel
"""

from __future__ import annotations

import faulthandler
import signal
import sys
import time
from collections.abc import Callable, Iterator
from typing import TypeVar

import pytest

WAIT = 60  # seconds for something to happen on a busy machine
TEST = 180  # seconds for one test

T = TypeVar("T")


def until(condition: Callable[[], T], timeout: float = WAIT, what: str = "the condition") -> T:
    """Ask again and again until condition() is true, and return its value."""
    deadline = time.monotonic() + timeout
    while not (result := condition()):
        assert time.monotonic() < deadline, f"{what} did not come true within {timeout} s"
        time.sleep(0.05)
    return result


@pytest.fixture(scope="session")
def gdask_command() -> str:
    """The path of the gdask command that the package starts."""
    from gdask import command

    return command.find()


@pytest.fixture(scope="session", autouse=True)
def compiled_modules(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Let the processes that tests start share compiled modules. Where Python may not keep them, each one needs seconds to import Dask."""
    with pytest.MonkeyPatch.context() as environment:
        if sys.dont_write_bytecode:
            environment.delenv("PYTHONDONTWRITEBYTECODE", raising=False)
            environment.setenv("PYTHONPYCACHEPREFIX", str(tmp_path_factory.mktemp("compiled")))
        yield


@pytest.fixture(autouse=True)
def limit() -> Iterator[None]:
    """End a test that hangs, and show what all threads were doing."""

    def expire(*_: object) -> None:
        faulthandler.dump_traceback(sys.__stderr__)
        raise TimeoutError(f"the test took more than {TEST} s")

    previous = signal.signal(signal.SIGALRM, expire)
    signal.alarm(TEST)
    yield
    signal.alarm(0)
    signal.signal(signal.SIGALRM, previous)
