"""Refuse to repeat an append of Dask or xarray.

This wraps their functions instead of inspecting tasks, since xarray extends its target before it computes anything.
"""

from __future__ import annotations

import functools
import hashlib
import importlib.machinery
import inspect
import json
import os
import re
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from types import FunctionType
from typing import Any, NamedTuple

from gdask._adapter import resuming

MARKER = re.compile(r"append-[0-9a-f]{16}")
MEASURE_BUDGET = 1  # seconds of a run, after which a target is measured only before its first append
MEASURE_TIMEOUT = 10  # seconds, after which the size of a target is unknown


class Write(NamedTuple):
    """A call of one of the functions below."""

    target: str
    appends: bool
    replaces: bool
    measure: Callable[[], int]  # the target's size, in any unit


def _files(path: Any, options: dict[str, Any], appends: bool, replaces: bool) -> Write:
    def measure() -> int:
        expand = importlib.import_module("fsspec.core").get_fs_token_paths  # other jobs need not wait for the import
        system, _, paths = expand(path, storage_options=options.get("storage_options"))
        system = system if isinstance(options.get("filesystem") or "", str) else options["filesystem"]
        return sum(system.du(found) for found in paths if system.exists(found))

    return Write(str(path), appends, replaces, measure)


def _table(name: str, uri: str, schema: str | None, if_exists: str, engine_kwargs: Any, **_: Any) -> Write:
    def measure() -> int:
        sql: Any = importlib.import_module("sqlalchemy")
        with sql.create_engine(uri, **{**(engine_kwargs or {}), "poolclass": sql.NullPool}).connect() as connection:
            query = sql.select(sql.func.count()).select_from(sql.table(name, schema=schema))
            return int(connection.scalar(query)) if sql.inspect(connection).has_table(name, schema) else 0

    database = re.sub(r"(?<=//).*@|\?.*", "", uri)  # without the password
    return Write(f"the table {name} of {database}", if_exists == "append", if_exists == "replace", measure)


def _zarr(store: Any, group: str | None, mode: str | None, append_dim: Any, storage_options: Any, **_: Any) -> Write:
    def measure() -> int:
        with suppress(FileNotFoundError):
            options = {"chunks": None, "consolidated": False, "decode_cf": False, "storage_options": storage_options}
            return int(sys.modules["xarray"].open_zarr(store, group, **options).sizes[append_dim])
        return 0

    path = str(getattr(store, "root", store))  # an fsspec mapping has no stable name of its own
    return Write(f"{path}/{group}" if group else path, append_dim is not None, mode == "w", measure)


# By module: the function, and what its arguments mean.
_WRITERS: dict[str, tuple[str, Callable[..., Write]]] = {
    "dask.dataframe.dask_expr.io.parquet": ("to_parquet", lambda path, append, overwrite, **rest: _files(path, rest, append, overwrite)),
    "dask.dataframe.io.csv": ("to_csv", lambda filename, mode, **rest: _files(filename, rest, "a" in mode, "w" in mode)),
    "dask.dataframe.io.hdf": ("to_hdf", lambda path, append, mode, **rest: _files(path, rest, append and mode != "w", mode == "w")),
    "dask.dataframe.io.sql": ("to_sql", _table),
    "xarray.backends.writers": ("to_zarr", _zarr),
}


class Appends:
    """The targets of one run. Each has a marker file with its sizes before the first append and after the last finished one."""

    def __init__(self, root: str) -> None:
        self._root = root
        self._replaced: set[str] = set()
        self._sizes: dict[str, int | None] = {}  # before this run's first append, by marker
        self._measuring = 0.0  # seconds so far
        _install()

    @contextmanager
    def guard(self, write: Write) -> Iterator[None]:
        """Raise RuntimeError if a target still has what an earlier run appended, and otherwise record the append."""
        target = write.target if "://" in write.target else os.path.abspath(write.target)
        marker = os.path.join(self._root, f"append-{hashlib.sha256(os.fsencode(target)).hexdigest()[:16]}")
        if write.replaces or (not write.appends and os.path.exists(marker) and _size_of(write) == 0):
            self._replaced.add(marker)
        if not write.appends:
            yield
            return

        if marker not in self._sizes:
            size = self._measure(write)
            if marker not in self._replaced and _has_earlier_rows(marker, size):
                raise RuntimeError(
                    f"gdask.resumable refuses to append to {write.target} again: it may still have what an earlier run appended. "
                    f"Restore it, or leave out the append. If this run appends other data, delete {marker}"
                )

            self._sizes[marker] = size
            self._record(marker, size)

        yield
        if self._measuring < MEASURE_BUDGET:
            self._record(marker, self._measure(write))

    def _measure(self, write: Write) -> int | None:
        start = time.monotonic()
        size = _size_of(write)
        self._measuring += time.monotonic() - start
        return size

    def _record(self, marker: str, size: int | None) -> None:
        with open(marker, "w") as file:
            json.dump([self._sizes[marker], size], file)


def _size_of(write: Write) -> int | None:
    """Return the size of a target, or None if it is unknown. Counting the rows of a large table must not hold up the job."""
    sizes = []

    def measure() -> None:
        with suppress(Exception):  # the account may only be allowed to write
            sizes.append(write.measure())

    thread = threading.Thread(target=measure, name="gdask-resume-size", daemon=True)
    thread.start()
    thread.join(MEASURE_TIMEOUT)
    return sizes[0] if sizes else None


def _has_earlier_rows(marker: str, size: int | None) -> bool:
    """Return whether a target has grown. One that has lost finished appends belongs to a program that deletes before it appends."""
    try:
        with open(marker) as file:
            first, last = json.load(file)
        return bool(size > first and size >= last)
    except FileNotFoundError:
        return False
    except (ValueError, TypeError):  # a size is unknown
        return True


@functools.cache
def _install() -> None:
    """Wrap the functions, now or when they are imported. Outside a block, the wrappers only pass calls on."""
    sys.meta_path.insert(0, _Finder())
    for module in _WRITERS.keys() & sys.modules.keys():
        _wrap(sys.modules[module])


def _wrap(module: Any) -> None:
    """Give a writer new code. Unlike a new function, that also reaches the modules that have imported it, under any name."""
    name, describe = _WRITERS[module.__name__]
    writer = inspect.unwrap(getattr(module, name))
    original = FunctionType(writer.__code__, writer.__globals__, name, writer.__defaults__)
    original.__kwdefaults__ = writer.__kwdefaults__

    def guarded(*arguments: Any, **keywords: Any) -> Any:
        if not (job := resuming.current()):
            return original(*arguments, **keywords)

        bound = inspect.signature(original).bind(*arguments, **keywords)
        bound.apply_defaults()
        with job.appends.guard(describe(**bound.arguments)):
            return original(*arguments, **keywords)

    writer.__wrapped__ = original  # for its signature and source
    writer.__kwdefaults__ = {**(writer.__kwdefaults__ or {}), "_gdask_guarded": guarded}
    writer.__code__ = _call_guarded.__code__


def _call_guarded(*arguments: Any, _gdask_guarded: Any, **keywords: Any) -> Any:
    return _gdask_guarded(*arguments, **keywords)


class _Finder:
    """An import hook for the modules that a program imports inside the block."""

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> Any:
        spec: Any = importlib.machinery.PathFinder.find_spec(name, path) if name in _WRITERS else None
        if spec:
            spec.loader.exec_module = functools.partial(self._execute, spec.loader.exec_module)
        return spec

    @staticmethod
    def _execute(execute: Callable[[Any], None], module: Any) -> None:
        execute(module)
        if module.__name__ in _WRITERS:  # the modules of a zip file share their loader
            _wrap(module)
