"""The functions and arguments of speedupprograms.py. Programs import this file, and also run it as their `__main__`."""

import os
import signal
import sys
import time
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from decimal import Decimal

OFFSET = 0
evaluations = []  # the hooks and lazy annotations below that this process has evaluated


def plain(value):
    return value, OFFSET


def with_defaults(value, first=1, *, second=2):
    return plain(value), first, second


def annotated(value: int | list[int]) -> tuple[object, str]:
    return value, "annotated"


def large(value):
    return value, "x" * 5000  # too large to arrive with the scheduler's report


def enclose(enclosed):
    return lambda value: (value, enclosed)


closure = enclose(0)
FUNCTIONS = ["plain", "with_defaults", "annotated", "large", "closure"]

if sys.version_info >= (3, 14):

    def names_missing_type(value: Decimal):
        return value

    def has_side_effect(value: evaluations.append(f"annotation in {__name__}")):
        return value

    FUNCTIONS += ["names_missing_type", "has_side_effect"]


def fail(value):
    raise ValueError(value)


def wait_at(gate, value=None):
    """Rename the file `gate` to show that the task has started, and return once that file is deleted."""
    reached = gate.with_suffix(".reached")
    try:
        gate.rename(reached)
    except FileNotFoundError:
        return value

    while reached.exists():
        time.sleep(0.002)
    return value


def convert(gate, index):
    """Return the process ID. Only the first call to find `gate` takes long."""
    return wait_at(gate, os.getpid())


class Watched:
    """An argument that records the calls of its hooks. It arrives as its value."""

    def __init__(self, value):
        self.value = value

    def __reduce__(self):
        evaluations.append("__reduce__")
        return int, (self.value,)

    def __dask_tokenize__(self):
        evaluations.append("__dask_tokenize__")
        return "Watched", self.value

    def __getattr__(self, name):
        evaluations.append(f"attribute {name}")
        raise AttributeError(name)

    def __repr__(self):
        evaluations.append("__repr__")
        return "Watched"

    def __eq__(self, other):
        evaluations.append("__eq__")
        return self is other

    def __hash__(self):
        evaluations.append("__hash__")
        return id(self)

    def __bool__(self):
        evaluations.append("__bool__")
        return True


class Signalling(Watched):
    """An argument that raises SIGUSR1 in the middle of its submission."""

    def __dask_tokenize__(self):
        signal.raise_signal(signal.SIGUSR1)
        return super().__dask_tokenize__()
