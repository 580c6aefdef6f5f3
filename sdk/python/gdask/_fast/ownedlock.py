"""A lock that can be released correctly wherever a KeyboardInterrupt lands."""

from __future__ import annotations


class OwnedLock:
    """A non-blocking lock that records its owner in the same atomic step that acquires it.

    A `threading.Lock` stays held if an interrupt lands between `acquire` and `try`, or in `finally`
    before `release`. Here `release` is safe whether or not the caller holds the lock, so both calls
    go inside the `try`, and the handler repeats the release:

        owner = object()
        try:
            if lock.acquire(owner):
                work()
                lock.release(owner)
        except BaseException:
            lock.release(owner)
            raise
    """

    def __init__(self) -> None:
        self._slot: dict[None, object] = {}

    def acquire(self, owner: object) -> bool:
        """Take the lock if it is free, and return whether `owner` holds it."""
        return self._slot.setdefault(None, owner) is owner

    def release(self, owner: object) -> None:
        """Release the lock if `owner` holds it."""
        if self._slot.get(None) is owner:
            del self._slot[None]

    def is_held_by(self, owner: object) -> bool:
        """Return whether `owner` holds the lock."""
        return self._slot.get(None) is owner

    def owner(self) -> object:
        """Return the owner that holds the lock, or None."""
        return self._slot.get(None)

    def locked(self) -> bool:
        """Return whether any owner holds the lock."""
        return bool(self._slot)
