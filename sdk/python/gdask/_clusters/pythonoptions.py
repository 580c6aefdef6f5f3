"""Translate the keyword arguments of Dask's Nanny for gdask's worker classes."""

from __future__ import annotations

import functools
import inspect
import logging
import os
import re
from collections.abc import Iterator, Mapping
from typing import Any

import dask.config
import distributed
from dask.utils import parse_timedelta
from distributed.security import Security

from gdask._clusters import daskconfig, programinfo, protocols

# Keywords that are passed unchanged to the `gdask worker` flag of the same name. Some
# exist only in gdask.
_FLAGS = ("contact_address", "interface", "lifetime_restart", "listen_address", "log_file", "log_level", "nanny_port", "plugin_dir")
_DURATIONS = ("death_timeout", "lifetime", "lifetime_stagger")
_OTHERS = (
    "config", "env", "host", "local_directory", "memory_limit", "name", "nthreads", "port", "preload", "preload_argv", "protocol",
    "resources", "security", "silence_logs", "worker_port",
)
KEYWORDS = frozenset(_FLAGS + _DURATIONS + _OTHERS)

# Keywords that only the other classes accept. With the python class they select Dask's
# workers, because programs that were written for Dask expect Python code and Bokeh pages.
NOT_FOR_PYTHON = frozenset({"dashboard", "dashboard_address", "preload_nanny", "worker_config"})

_PROTOCOLS = ("tcp", "tls", "ws", "wss")
_LISTS = ("plugins", "preload_nanny", "preload_nanny_argv", "services")  # an empty value is equivalent to the default

signature = functools.cache(inspect.signature)  # it is slow, and a cluster asks for each keyword of each worker


def only_for_dask(options: Mapping[str, Any]) -> list[str]:
    """Return the given keywords and configuration settings that only Dask workers support."""
    return [*unknown_keywords(options), *_protocol_for_dask(options), *values_for_dask(options), *settings_for_dask(options)]


def unknown_keywords(options: Mapping[str, Any]) -> list[str]:
    """Return the given keywords that the python class does not support."""
    return [name for name, value in options.items() if name not in KEYWORDS and not _is_default(name, value)]


def _is_default(name: str, value: Any) -> bool:
    for cls in (distributed.Nanny, distributed.Worker):
        if parameter := signature(cls).parameters.get(name):
            return value is None or value is parameter.default or (name in _LISTS and not value)
    return False


def _protocol_for_dask(options: Mapping[str, Any]) -> Iterator[str]:
    if (protocol := _protocol(options)) and protocol not in _PROTOCOLS and not protocols.is_plugin(protocol):
        yield f"protocol={protocol!r}"


def values_for_dask(options: Mapping[str, Any]) -> Iterator[str]:
    """Yield the values of supported keywords that the command cannot take."""
    for name in ("port", "worker_port"):
        if not isinstance(options.get(name) or 0, (int, str)):
            yield f"{name}={options[name]!r}"
    for name in options.get("resources") or ():
        if not (isinstance(name, str) and re.fullmatch(r"[^\s,=]+", name)):
            yield f"resource name {name!r}"
    if type(given := security(options)) is not Security or given.extra_conn_args:
        yield "a Security subclass or extra_conn_args"


def settings_for_dask(options: Mapping[str, Any]) -> Iterator[str]:
    """Yield the settings that gdask's workers cannot apply to Python tasks."""
    if programinfo.is_frozen():
        yield "a frozen program"  # multiprocessing can start it again, but the command cannot
    settings = config(options)
    preloads = _as_list(dask.config.get("distributed.nanny.preload", config=settings))
    if options.get("preload_nanny") is None and set(preloads) - {"gdask_token"}:
        yield f"distributed.nanny.preload={preloads!r}"
    if (method := dask.config.get("distributed.worker.multiprocessing-method", config=settings)) != "spawn":
        yield f"distributed.worker.multiprocessing-method={method!r}"  # with fork, tasks can see the program's memory


def security(options: Mapping[str, Any]) -> Security:
    """Return the worker's TLS configuration."""
    given = options.get("security")
    return Security(**given) if isinstance(given, Mapping) else given or Security()


def config(options: Mapping[str, Any]) -> dict[str, Any]:
    """Return the worker's Dask configuration.

    Preloads are passed this way because flags cannot hold entire scripts or nested lists.
    """
    merged = daskconfig.current(options["config"] if isinstance(options.get("config"), Mapping) else None)
    worker = merged["distributed"]["worker"]
    names = map(os.fspath, _as_list(options.get("preload") or worker["preload"]))
    # A restarted worker may have another working directory.
    worker["preload"] = [os.path.abspath(name) if name.endswith(".py") and os.path.isfile(name) else name for name in names]
    worker["preload-argv"] = options.get("preload_argv") or worker["preload-argv"]
    return merged


def flags(options: Mapping[str, Any]) -> dict[str, Any]:
    """Return the flags for `gdask worker`."""
    given = {name: value for name, value in options.items() if value is not None}
    values = {"log-level": log_level(given.get("silence_logs")), "nanny-port": given.get("port") or None}
    values |= {name.replace("_", "-"): given[name] for name in _FLAGS if name in given}
    values |= {name.replace("_", "-"): f"{parse_timedelta(given[name]):f}s" for name in _DURATIONS if given.get(name)}
    return values | {
        "preload-nanny": given.get("preload_nanny"), "worker-dashboard-address": given.get("dashboard_address"),
        "config": None if isinstance(given.get("config"), Mapping) else given.get("config"),  # path of a gdask config file
        "host": given.get("host", "").rpartition("://")[2], "protocol": _protocol(given), "worker-port": given.get("worker_port") or None,
        "local-directory": os.path.abspath(given["local_directory"]) if given.get("local_directory") else None,
        "resources": " ".join(f"{name}={float(amount)}" for name, amount in given.get("resources", {}).items()),
    }


def _protocol(options: Mapping[str, Any]) -> str:
    return str(options.get("protocol") or (options.get("host") or "").rpartition("://")[0]).removesuffix("://")


def log_level(silence_logs: int | str | None) -> str:
    """Return the log level that corresponds to Dask's `silence_logs`."""
    if not silence_logs:
        return "info"
    level = getattr(logging, silence_logs.upper()) if isinstance(silence_logs, str) else silence_logs
    names = {logging.DEBUG: "debug", logging.INFO: "info", logging.WARNING: "warn", logging.ERROR: "error"}
    return next((name for number, name in names.items() if level <= number), "off")


def _as_list(value: Any) -> list[Any]:
    return [value] if isinstance(value, (str, os.PathLike)) else list(value or ())
