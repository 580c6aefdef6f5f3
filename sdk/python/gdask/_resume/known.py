"""The libraries whose steps gdask can prove repeatable. This module also runs on workers; see shipping.py.

A name that is missing from these lists only causes a recomputation.
"""

from __future__ import annotations

import functools
import os
import sys
from types import FunctionType
from typing import Any

STANDARD_LIBRARY = os.path.dirname(functools.__file__) + os.sep


def _words(text: str) -> frozenset[str]:
    return frozenset(text.split())


# The results of these depend only on their arguments and on the files that they name or open. The longest prefix decides.
_KNOWN = _words("""
    dask distributed.shuffle distributed.lock distributed.semaphore numpy pandas xarray gdask.taskoptions
    bottleneck cftime cloudpickle cytoolz dateutil flox h5netcdf h5py netCDF4 numbagg numcodecs opt_einsum pytz scipy tlz toolz zarr
    fsspec.caching fsspec.compression fsspec.core fsspec.implementations.asyn_wrapper fsspec.implementations.local fsspec.spec fsspec.utils
    pyarrow.compute pyarrow.dataset pyarrow.lib pyarrow.parquet pyarrow._dataset pyarrow._dataset_parquet pyarrow._parquet
    pyarrow._compute pyarrow._fs.FileSystem._from_uri pyarrow._fs.LocalFileSystem
    bisect builtins cmath collections copy copyreg datetime decimal enum fractions functools heapq itertools json math operator
    pathlib.PosixPath pathlib._local.PosixPath re statistics string types typing uuid.UUID zoneinfo
""")
_EXCEPTIONS = _words("""
    builtins.__import__ builtins.breakpoint builtins.eval builtins.exec builtins.globals builtins.input builtins.open builtins.print
    dask.base.compute dask.base.persist dask.config dask.dataframe.io.sql
    pandas._config pandas.core.computation pandas.io.clipboards pandas.io.iceberg pandas.io.sql scipy.datasets
    xarray.backends.pydap_ xarray.tutorial zarr.storage._obstore
""")
CLOCK = ("astimezone", "fromtimestamp", "now", "today", "utcnow")  # these methods and dates depend on the time, or on its zone

# Workers see every file that these and the standard library open, unless code uses one of the words below.
_OBSERVABLE = _words("""
    PIL bottleneck cftime cloudpickle cytoolz dask dateutil fsspec matplotlib numcodecs numpy pandas pyarrow pytz requests scipy sklearn
    tlz toolz tqdm xarray yaml zarr
""")
UNOBSERVABLE_WORDS = _words("""
    InterpreterPoolExecutor LocalFileSystem OSFile ProcessPoolExecutor compute create_memory_map ctypes dbm from_uri interpreters
    memory_map multiprocessing persist shelve subprocess
""")


@functools.lru_cache(4096)
def is_known(module: str, name: str = "") -> bool:
    """Return whether a function or class is a known step."""
    dotted = f"{module.removeprefix('_') if module in sys.stdlib_module_names else module}.{name}"
    while dotted and dotted not in _KNOWN and dotted not in _EXCEPTIONS:
        dotted = dotted.rpartition(".")[0]
    return dotted in _KNOWN and name.rpartition(".")[2] not in CLOCK


def is_record(value: object) -> bool:
    """Return whether a value is a dataclass or a class of named tuples."""
    return isinstance(value, type) and (hasattr(value, "__dataclass_fields__") or issubclass(value, tuple))


@functools.lru_cache(256)
def is_known_class(cls: type) -> bool:
    """Return whether a class is known, or is a record whose only methods are generated ones."""
    if not is_record(cls):
        return is_known(str(cls.__module__), cls.__qualname__)

    members = (member for base in cls.__mro__ for name, member in vars(base).items() if not name.startswith("__annotate"))
    return is_known(str(cls.__module__), cls.__qualname__) or not any(map(_is_written_method, members))


def _is_written_method(member: Any) -> bool:
    if type(member) is FunctionType:  # isinstance and getattr would run the member's code
        return not member.__code__.co_filename.startswith(("<string>", STANDARD_LIBRARY))
    return issubclass(type(member), (property, functools.cached_property))


def only_computes(module: str) -> bool:
    """Return whether a known step takes a string such as a URL or "now" for plain data."""
    parts = module.split(".")
    is_plain = parts[0] in ("dask", "toolz", "cytoolz") or parts[0] in sys.stdlib_module_names
    return is_plain and {"io", "bytes", "text", "avro", "datetime"}.isdisjoint(parts)


def is_observable(module: str) -> bool:
    """Return whether workers see the files that an installed module opens."""
    package = module.partition(".")[0]
    return package in _OBSERVABLE or (package in sys.stdlib_module_names and package.lstrip("_") not in UNOBSERVABLE_WORDS)
