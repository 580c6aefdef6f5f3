"""Put the code that a client sent on this process's module path. sdk/python/CONTRACT.md defines the variables."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.machinery import PathFinder

_code: list[str] = []  # the directories of the client's code
_own_path: list[str] = []  # the worker's PYTHONPATH, which the environment may hide


def is_in_use() -> bool:
    """Return whether this process serves an environment that a client sent."""
    return bool(os.environ.get("GDASK_PYTHON_WORKER_ENVIRONMENT"))


def apply() -> None:
    """Give the client's code precedence over everything but this process's own packages."""
    sent = json.loads(os.environ.pop("GDASK_PYTHON_WORKER_SENT", "{}"))
    _code[:] = sent.get("path", [])
    _own_path[:] = sent.get("own_path", [])

    if _code:
        own = os.path.dirname(os.path.dirname(__file__))
        sys.path[:] = [own, *_code, *(directory for directory in sys.path if directory != own)]


@contextmanager
def operator_code() -> Iterator[None]:
    """Import the operator's modules, such as a worker class, even if the client has modules with the same names.

    Afterwards, those names mean the client's modules again. The operator's code keeps what it has imported.
    """
    if not is_in_use():
        yield
        return

    path = list(sys.path)
    loaded = set(sys.modules)
    own = [directory for directory in path if directory not in _code]
    temporary = list(dict.fromkeys([*own, *_own_path, os.getcwd(), *_code]))
    sys.path[:] = temporary

    try:
        yield
    finally:
        sys.path[:] = [*path, *(directory for directory in sys.path if directory not in temporary)]
        _forget_shadowed(set(sys.modules) - loaded)


def _forget_shadowed(names: set[str]) -> None:
    shadowed = {name for name in names if "." not in name and _is_shadowed(name)}
    for name in names:
        if name.partition(".")[0] in shadowed:
            del sys.modules[name]


def _is_shadowed(name: str) -> bool:
    """Return whether the client has its own version of a loaded top-level module."""
    sent = PathFinder.find_spec(name, _code)
    if sent is None or name.partition("_")[0] == "gdask":  # a worker class must keep its base class
        return False

    loaded = getattr(sys.modules[name], "__file__", None)
    return sent.origin != loaded if sent.origin else loaded is None  # a directory loses to any regular module
