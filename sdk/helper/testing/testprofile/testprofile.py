"""The profile for tests of real processes, as pytest fixtures. testprofile.go describes it."""

from __future__ import annotations

import json
import math
import os
import pathlib
import signal
import time
from collections.abc import Callable, Iterator
from typing import TypeVar

import pytest

T = TypeVar("T")

PROFILE = json.loads(pathlib.Path(__file__).with_name("profile.json").read_text())
MAX_SCALE = 1000


def time_scale() -> float:
    text = os.environ.get("GDASK_TEST_TIME_SCALE") or "1"
    try:
        scale = float(text)
    except ValueError:
        scale = math.nan

    if not 1 <= scale <= MAX_SCALE:
        raise ValueError(f"invalid GDASK_TEST_TIME_SCALE {text!r}: use a number from 1 to {MAX_SCALE}")
    return scale


def scaled(seconds: int) -> int:
    """Multiply a deadline by GDASK_TEST_TIME_SCALE."""
    return round(seconds * time_scale())


PATIENCE = scaled(PROFILE["patience_seconds"])


def until(condition: Callable[[], T], timeout: float = PATIENCE, what: str = "the condition") -> T:
    """Poll until condition() is true and return its value."""
    deadline = time.monotonic() + timeout
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out after {timeout} s waiting for {what}"
        time.sleep(0.05)
    return result


def reset_signals_in_children() -> None:
    """Give child processes the default disposition for the signals that nohup and background jobs ignore.

    Executing a program resets the signals that are caught, but not those that are ignored. This
    process remains immune to them.
    """
    for name in ("SIGHUP", "SIGINT", "SIGQUIT"):
        number = getattr(signal, name, None)  # Windows has only SIGINT
        if number is not None and signal.getsignal(number) == signal.SIG_IGN:
            signal.signal(number, lambda *_: None)


def keep_routes_local() -> None:
    """Make Dask find its own address by the route to loopback. By default, it looks up the route to a public DNS server."""
    from distributed.utils import get_ip

    get_ip.__defaults__ = ("127.0.0.1", 80)


@pytest.fixture(scope="session", autouse=True)
def process_profile() -> Iterator[None]:
    """Apply the profile to every process that the tests start."""
    reset_signals_in_children()
    keep_routes_local()

    with pytest.MonkeyPatch.context() as environment:
        for name, value in PROFILE["policies"].items():
            environment.setenv(name, value)

        if time_scale() != 1:
            for name, seconds in PROFILE["timeout_seconds"].items():
                environment.setenv(name, f"{scaled(seconds)}s")
        yield


@pytest.fixture(scope="module")
def background_policies() -> Iterator[None]:
    """Turn the policies back on in the processes that a module starts. Name it in the module's pytestmark."""
    with pytest.MonkeyPatch.context() as environment:
        for name in PROFILE["policies"]:
            environment.delenv(name)
        yield
