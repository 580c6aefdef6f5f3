"""Mix an environment's ID into Dask's tokens, so that equal calls in different environments have different keys.

Submitted calls and scattered values use their client's salt. Collections belong to no client, and use
the salt of the newest open client that sent an environment. The scheduler rejects the
collisions that remain.
"""

from __future__ import annotations

import contextvars
import functools
import hashlib
import importlib
import weakref
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from gdask._adapter import divisions

_salts: dict[str, str] = {}  # by owner, oldest first
_checks: dict[str, weakref.WeakMethod[Callable[[], None]]] = {}  # by owner
_process_salt = ""
_call_salt: contextvars.ContextVar[str] = contextvars.ContextVar("gdask_salt")

task_salt: Callable[[], str] | None = None  # set by a worker that changes its salt; returns the calling task's earlier one, or ""


def current() -> str:
    """Return the salt in effect, or "" if tokens are Dask's."""
    salt = _process_salt  # read first, because a worker changes it after task_salt
    if task_salt is not None:
        salt = task_salt() or salt
    return _call_salt.get(salt)


def apply(token: str) -> str:
    """Return the salted form of one of Dask's tokens."""
    if salt := current():
        return hashlib.md5(f"{salt}{token}".encode(), usedforsecurity=False).hexdigest()
    return token


def add(owner: str, salt: str) -> None:
    """Salt this process's tokens until `remove` is called. An owner that has a salt keeps its rank.

    A worker must do this before its first task, and running tasks must keep their salt: a bag's groupby assigns
    elements to partitions by their tokens, so all tasks of an environment must compute the same ones.
    """
    _wrap_tokenize()
    _wrap_bag_range()
    _salts[owner] = salt
    _use_newest()


def check_with(owner: str, method: Callable[[], None]) -> None:
    """Call a method before each of Dask's tokens, so that it can replace the owner's salt in time."""
    _checks[owner] = weakref.WeakMethod(method)


def remove(owner: str) -> None:
    """Undo `add` and `check_with`, if they were called."""
    _checks.pop(owner, None)
    _salts.pop(owner, None)
    _use_newest()


def _use_newest() -> None:
    global _process_salt
    newest = ["", *_salts.values()][-1]
    if newest != _process_salt:
        _process_salt = newest
        divisions.forget()


@contextmanager
def using(salt: str) -> Iterator[None]:
    """Use another salt, or none, in the current thread or coroutine."""
    token = _call_salt.set(salt)
    try:
        yield
    finally:
        _call_salt.reset(token)


@functools.cache
def _wrap_tokenize() -> None:
    module: Any = importlib.import_module("dask.tokenize")
    unsalted = module._tokenize  # many modules hold a reference to the public function, which calls this one

    @functools.wraps(unsalted)
    def salted(*args: Any, **keywords: Any) -> str:
        for reference in list(_checks.values()):
            if check := reference():
                check()
        return apply(unsalted(*args, **keywords))

    module._tokenize = salted


@functools.cache
def _wrap_bag_range() -> None:
    """Salt the only collection whose name has no token."""
    module: Any = importlib.import_module("dask.bag")
    unsalted = module.range

    @functools.wraps(unsalted)
    def salted(*args: Any, **keywords: Any) -> Any:
        bag = unsalted(*args, **keywords)
        if not current():
            return bag
        name = f"range-{apply(bag.name)}"
        return module.Bag({(name, i): task for (_, i), task in bag.dask.items()}, name, bag.npartitions)

    module.range = salted
