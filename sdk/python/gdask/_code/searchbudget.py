"""Choose the submissions that search the program's modules for changes, so that searching takes a small share of the time."""

from __future__ import annotations

import math
import time

SHARE = 0.003  # of the time, and as much again for the reserve
OVERHEAD = 0.0002  # seconds that are added to each search, which limits their number in a loop
MAX_INTERVAL = 5.0  # seconds between two searches
MAX_FIRST_COST = 0.01  # seconds; a longer search may have parsed modules, so it counts in full only if the previous one was as long

# Unused time is saved, so that a few submissions in a row each get a search.
MIN_CREDIT = 5.0  # seconds
MIN_BURST = 3  # searches


class _Bucket:
    """A token bucket whose rate follows the cost of a search."""

    def __init__(self) -> None:
        self.due_at = -math.inf
        self._used = 0.0  # tokens, at the time below
        self._used_at = 0.0

    def take(self, now: float, interval: float) -> None:
        size = max(MIN_BURST, MIN_CREDIT / interval)
        self._used = min(max(0.0, self._used - (now - self._used_at) / interval) + 1, size)
        self._used_at = now
        self.due_at = now + (self._used + 1 - size) * interval


class SearchBudget:
    """Programs often change a setting after they have looked at a result, so those submissions have a reserve that a loop cannot use up."""

    def __init__(self) -> None:
        self.has_waited = False  # the program has received a result since the last search
        self._last_cost = 0.0
        self.renew()

    def renew(self) -> None:
        """Have the next submissions search, however many came before."""
        self._ordinary = _Bucket()
        self._reserve = _Bucket()

    def is_due(self) -> bool:
        """Return whether this submission should search."""
        now = time.monotonic()
        return now >= self._ordinary.due_at or (self.has_waited and now >= self._reserve.due_at)

    def spend(self, seconds: float) -> None:
        """Account for a search."""
        cost = min(seconds, max(self._last_cost, MAX_FIRST_COST)) + OVERHEAD
        self._last_cost = seconds

        now = time.monotonic()
        bucket = self._reserve if self.has_waited and now < self._ordinary.due_at else self._ordinary
        bucket.take(now, min(cost / SHARE, MAX_INTERVAL))
        self.has_waited = False
