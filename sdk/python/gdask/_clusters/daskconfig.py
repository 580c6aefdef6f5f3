"""Pass this program's Dask configuration to the processes it starts."""

from __future__ import annotations

import datetime
import enum
import json
import math
import numbers
import os
import sys
import warnings
import weakref
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

import cloudpickle  # type: ignore[import-untyped]
import dask.config
import distributed

VARIABLE = "DASK_INTERNAL_INHERIT_CONFIG"

_MAX_BYTES = 64 << 10  # of JSON in the variable. Linux limits a variable to 128 KiB, and Base64 adds a third.
_NANNY = ("distributed", "nanny")
_ENVIRONS = ((*_NANNY, "environ"), (*_NANNY, "pre-spawn-environ"))
_READ_BY_PYTHON = (("distributed", "worker", "preload"), ("distributed", "worker", "preload-argv"))  # if the command has none
_ABSENT: Any = object()

Path = tuple[Any, ...]

_named: weakref.WeakKeyDictionary[object, set[str]] = weakref.WeakKeyDictionary()  # keys that were warned of, by cluster


def current(overrides: Mapping[str, Any] | None = None) -> dict[str, Any]:
    """Return a copy of `dask.config` with `overrides`, whose keys may be dotted, merged into it."""
    config: dict[str, Any] = _copy(dask.config.config)
    with suppress(ValueError):  # no client
        distributed.default_client()
        config.pop("scheduler", None)  # refers to that client; Dask's nannies remove it too

    for key, value in (overrides or {}).items():
        nested: dict[str, Any] = {}
        dask.config.set({key: value}, config=nested)
        _merge(config, nested)
    return config


def _copy(value: Any) -> Any:
    return {name: _copy(below) for name, below in value.items()} if type(value) is dict else value


def _merge(config: dict[Any, Any], new: Mapping[Any, Any]) -> None:
    """Merge like `dask.config.update`, which fails on keys that are not strings."""
    for name, value in new.items():
        name = dask.config.canonical_name(name, config) if isinstance(name, str) else name
        if isinstance(value, Mapping) and isinstance(config.get(name), Mapping):
            config[name] = dict(config[name])
            _merge(config[name], value)
        else:
            config[name] = _copy(value)


class Handover:
    """A configuration in the forms that other processes read, and the keys that did not fit them.

    `variable` is the value of VARIABLE, which the command and Dask both read. It has the JSON values
    that differ from the defaults, as many as fit, or all of them if `complete` is set. The keys in
    `emptied` are empty lists there. If `with_python` is set, `pickled` has the whole configuration,
    for `programinfo.described`.
    """

    def __init__(self, config: Mapping[str, Any], with_python: bool, emptied: Sequence[str] = (), complete: bool = False) -> None:
        self.lost: dict[str, str] = {}  # reasons by key
        self._with_python = with_python
        self._defaults = dask.config.merge(*dask.config.defaults)

        files: dict[Any, Any] = {}
        for file in dask.config.collect_yaml(dask.config.paths):
            _merge(files, file)

        values = dict(_changed((), config, {} if complete else self._defaults, files))
        values |= _unset_variables(config, self._defaults, files)
        values |= {tuple(key.split(".")): [] for key in emptied}

        self.variable: str = dask.config.serialize(_nested(self._within_size(values, math.inf if complete else _MAX_BYTES)))
        self.pickled = [self._pickled(name, section) for name, section in config.items()] if with_python else []

    def environment(self) -> dict[str, str]:
        """Return `os.environ` with `variable` instead of the variables that Dask has read, which would take precedence."""
        read = ("DASK_DISTRIBUTED__", "DASK_TEMPORARY_DIRECTORY")
        return {name: value for name, value in os.environ.items() if not name.startswith(read)} | {VARIABLE: self.variable}

    def warn(self, cluster: object, report: Callable[[str], object] = warnings.warn) -> None:
        """Name the lost keys in one warning, apart from those already named for this cluster."""
        named = _named.setdefault(cluster, set()) if cluster else set()
        keys = [f"{key} ({reason})" for key, reason in self.lost.items() if key not in named]
        named.update(self.lost)
        if keys:
            report(f"gdask cannot pass these values of dask.config to the cluster's processes: {', '.join(keys)}")

    def _within_size(self, values: Mapping[Path, Any], limit: float) -> dict[Path, Any]:
        """Return the values that JSON can hold, up to `limit` bytes. The command's keys come first, then the small values."""
        found = []
        for path, value in values.items():
            with suppress(TypeError, ValueError, RecursionError):
                if all(isinstance(name, str) for name in path):
                    plain = _plain(value)
                    if plain == math.inf and self._is_for_command(path):
                        plain = "inf"  # as in Dask's configuration files
                    found.append((not self._is_for_command(path), len(json.dumps([path, plain])) + 2 * len(path), path, plain))
                    continue
            self._omit(path, "it is not a string, number, list or mapping with string keys")

        fitting = {}
        for _, size, path, plain in sorted(found):
            if size <= limit:
                fitting[path] = plain
                limit = limit - size
            else:
                self._omit(path, f"the settings exceed {_MAX_BYTES >> 10} KiB")
        return fitting

    def _is_for_command(self, path: Path) -> bool:
        if path[0] == "distributed":
            return len(path) > 2 and path[1] in self._defaults["distributed"]
        return path[0] in ("temporary-directory", "temporary_directory")

    def _omit(self, path: Path, reason: str) -> None:
        if not self._with_python or (self._is_for_command(path) and path not in _READ_BY_PYTHON):
            self.lost[_key(path)] = reason

    def _pickled(self, name: Any, section: Any) -> tuple[str, bytes]:
        try:
            return str(name), cloudpickle.dumps({name: section})
        except Exception:
            return str(name), cloudpickle.dumps(self._picklable((), {name: section}))

    def _picklable(self, above: Path, config: Mapping[Any, Any]) -> dict[Any, Any]:
        kept = {}
        for name, value in config.items():
            try:
                cloudpickle.dumps((name, None if type(value) is dict else value))
                kept[name] = self._picklable((*above, name), value) if type(value) is dict else value
            except Exception as error:
                self.lost[_key((*above, name))] = str(error)
        return kept


def _changed(above: Path, config: Mapping[Any, Any], defaults: Any, files: Any) -> Iterator[tuple[Path, Any]]:
    """Yield the values that differ from the defaults or are set in files, which the other process also reads."""
    for name, value in config.items():
        path = (*above, name)
        if above in _ENVIRONS:
            yield path, None if value is None else str(value)
        elif isinstance(value, Mapping) and (value or _get(defaults, name) is not _ABSENT):
            yield from _changed(path, value, _get(defaults, name), _get(files, name))
        elif _get(files, name) is not _ABSENT or not _is_same(value, _get(defaults, name)):
            yield path, value

    if above[:1] == ("distributed",) and isinstance(files, Mapping):  # the program has replaced a mapping that a file sets
        for name in files:
            if _get(config, name) is _ABSENT:
                default = _get(defaults, name)
                yield (*above, name), None if default is _ABSENT or above in _ENVIRONS else default


def _unset_variables(config: Mapping[str, Any], defaults: Mapping[str, Any], files: Mapping[str, Any]) -> dict[Path, None]:
    """Return None for the variables of pre-spawn-environ that the program removed, or that `environ` overrides as in Dask."""
    environ, before_spawn = (_section_at(config, path) for path in _ENVIRONS)
    names = {*_section_at(defaults, _ENVIRONS[1]), *_section_at(files, _ENVIRONS[1]), *before_spawn}
    return {(*_ENVIRONS[1], name): None for name in names if name not in before_spawn or environ.get(name) is not None}


def _section_at(config: Any, path: Path) -> Mapping[Any, Any]:
    for name in path:
        config = _get(config, name)
    return config if isinstance(config, Mapping) else {}


def _get(config: Any, name: Any) -> Any:
    if config is _ABSENT or not isinstance(config, Mapping):
        return _ABSENT
    if name in config:
        return config[name]
    spellings = (name, name.replace("-", "_"), name.replace("_", "-")) if isinstance(name, str) else (name,)
    return next((config[spelling] for spelling in spellings if spelling in config), _ABSENT)


def _is_same(value: Any, default: Any) -> bool:
    with suppress(Exception):  # for example, a list of arrays
        return type(value) is type(default) and bool(value == default)
    return False


def _key(path: Path) -> str:
    return ".".join(map(str, path))


def _nested(values: Mapping[Path, Any]) -> dict[str, Any]:
    nested: dict[str, Any] = {}
    for path, value in values.items():
        for name in reversed(path):
            value = {name: value}
        _merge(nested, value)
    return nested


def _plain(value: Any) -> Any:
    """Return the value as it would be written in a configuration file. Raise TypeError if it has no such form."""
    if isinstance(value, enum.Enum):
        return _plain(value.value)
    if value is None or isinstance(value, (str, bool)):
        return value
    if isinstance(value, os.PathLike):
        return os.fsdecode(value)
    if isinstance(value, datetime.timedelta):
        return f"{value.total_seconds():f}s"
    numpy = sys.modules.get("numpy")
    if numpy and isinstance(value, (numpy.generic, numpy.ndarray)) and value.dtype.kind in "biuU":
        return value.tolist()
    if isinstance(value, numbers.Integral):
        return int(value)
    if isinstance(value, numbers.Real):
        return float(value)
    if isinstance(value, Mapping):
        return {name: _plain(below) for name, below in value.items()}
    if isinstance(value, (list, tuple, set, frozenset)):
        return [_plain(each) for each in value]
    raise TypeError(type(value))
