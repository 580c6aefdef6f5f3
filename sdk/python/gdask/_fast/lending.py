"""Decide which graphs are sent without a copy of their arrays. See gdask/_session/loans.py."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from gdask._session.loans import Loan

MIN_SIZE = 1 << 20  # bytes of large tasks; copying less costs next to nothing

_thread = threading.local()


@contextmanager
def lending(is_blocked: bool) -> Iterator[list[Loan]]:
    """Collect the loans of this thread, which the caller must end. There are none unless the thread `is_blocked`."""
    loans: list[Loan] = []
    outer = getattr(_thread, "loans", None)
    _thread.loans = loans if is_blocked else None
    try:
        yield loans
    finally:
        _thread.loans = outer


def lend(message: dict[str, Any], size: int) -> dict[str, Any]:
    """Return a Loan for a message whose large tasks have `size` bytes, if this thread is lending. Otherwise, return the message."""
    loans = getattr(_thread, "loans", None)
    if loans is None or size < MIN_SIZE:
        return message

    loan = Loan(message)
    loans.append(loan)
    return loan
