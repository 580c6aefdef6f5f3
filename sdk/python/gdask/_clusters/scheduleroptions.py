"""Translate the keyword arguments of Dask's Scheduler for the `gdask scheduler` command."""

from __future__ import annotations

import warnings
from collections.abc import Mapping
from typing import Any

from gdask._clusters import commandline, security

# Keywords that Dask's scheduler lacks.
ONLY_FOR_GDASK = {
    "admission", "config", "dashboard_allow_other_users", "dashboard_prefix", "log_file", "log_level", "pid_file", "plugin_dir",
    "tls_ca_file", "tls_cert", "tls_key", "worker_saturation",
}

# Keywords that map directly to a flag of the same name. Keywords that need conversion
# are handled by the functions below.
_FLAGS = {"idle_timeout", "interface", "preload", "preload_argv", "scheduler_file"} | ONLY_FOR_GDASK

# Keywords that have no flag and map to a configuration key under distributed.scheduler.
_KEYS = {"allowed_failures", "blocked_handlers", "validate", "worker_ttl"}

# Unsupported keywords, each with the advice to include in the warning.
_UNSUPPORTED = {
    "extensions": "register a SchedulerPlugin with the client",
    "jupyter": "start `jupyter server` separately",
    "transition_counter_max": "remove the argument",
}

# Keywords that control internals of Dask's scheduler and are silently ignored.
_IGNORED = {
    "connection_args", "connection_limit", "deserialize", "deserializers", "io_loop", "local_directory", "loop", "needs_workdir",
    "serializers", "timeout",
}

_ADDRESS = {"host", "port", "protocol", "dashboard", "dashboard_address", "http_prefix", "service_kwargs", "security"}

# Keywords that are applied from Python once the scheduler is running.
_AFTER_START = {"contact_address", "plugins", "services"}

_KNOWN = _FLAGS | _KEYS | set(_UNSUPPORTED) | _IGNORED | _ADDRESS | _AFTER_START | {"env"}


def check(options: Mapping[str, Any]) -> None:
    """Raise TypeError for unknown keywords, and warn about unsupported ones."""
    for name, value in options.items():
        if name == "worker_class" and value == "dask":  # for dask-jobqueue, whose clusters have no such keyword
            continue
        commandline.check_keyword("the gdask scheduler", name, _KNOWN)
        if name in _UNSUPPORTED and value:
            warnings.warn(f"the gdask scheduler ignores {name}={value!r}; {_UNSUPPORTED[name]}", stacklevel=4)


def arguments(options: Mapping[str, Any]) -> list[str]:
    """Return the arguments for `gdask scheduler`."""
    return commandline.flags(flags(options))


def flags(options: Mapping[str, Any]) -> dict[str, Any]:
    """Return the values of those arguments by flag."""
    host = _one("host", options.get("host"))
    protocol = _one("protocol", options.get("protocol"))
    if host and "://" in host:
        protocol, host = host.split("://", 1)
    protocol = (protocol or "").removesuffix("://")
    if protocol == "inproc":  # cannot cross process boundaries
        protocol = "tcp"

    values = {
        "host": host, "protocol": protocol, "port": _one("port", options.get("port")) or 0,
        "dashboard-address": _dashboard_address(options, host), "dashboard-prefix": _dashboard_prefix(options),
    }
    values |= {name.replace("_", "-"): options[name] for name in sorted(_FLAGS) if options.get(name) is not None}
    return values | {"admission": commandline.name_list(options.get("admission"))}


def environment(options: Mapping[str, Any]) -> dict[str, str]:
    """Return environment variables for settings that have no flag or must be hidden from other users."""
    values = {"distributed.scheduler." + name.replace("_", "-"): options.get(name) for name in _KEYS}
    return dict(options.get("env") or {}) | commandline.variables(values) | security.scheduler_environment(options["security"])


def has_dashboard(flags: list[str]) -> bool:
    """Report whether a scheduler that is started with these flags serves a dashboard."""
    return "--dashboard-address=none" not in map(str.lower, flags)


def _dashboard_address(options: Mapping[str, Any], host: str | None) -> str:
    """Return the dashboard's listen address.

    A bare port is relative to the scheduler's host. The dashboard is enabled even if no address is
    given.
    """
    address = options.get("dashboard_address")
    if address is False:
        return "none"

    if isinstance(address, str):
        address = address.split(",")
    if isinstance(address, (list, tuple)) and len(address) > 1:
        warnings.warn(f"the gdask dashboard supports only one address; using the first of {address}", stacklevel=5)
    if isinstance(address, (list, tuple)):
        address = address[0]

    text = "" if address is None else str(address).strip()
    if not text:
        return "none" if options.get("dashboard") is False else ":8787"

    text = ":" + text if text.isdigit() else text
    return (host or "") + text if text.startswith(":") else text


def _dashboard_prefix(options: Mapping[str, Any]) -> str | None:
    """Return the dashboard's URL prefix.

    Dask's LocalCluster documentation sets it in `service_kwargs`, and newer schedulers take
    `http_prefix`.
    """
    services = options.get("service_kwargs") or {}
    for name, keywords in services.items():
        others = sorted(set(keywords) - {"prefix"}) if name == "dashboard" else [name]
        if others:
            warnings.warn(f"the gdask scheduler ignores {others} in service_kwargs; only the dashboard prefix is supported", stacklevel=5)
    prefix = (services.get("dashboard") or {}).get("prefix") or options.get("http_prefix")
    return None if not prefix or not prefix.strip("/") else "/" + prefix.strip("/")


def _one(name: str, value: Any) -> Any:
    """Return the value, unwrapping it if it is a one-element list."""
    if not isinstance(value, (list, tuple)):
        return value
    if len(value) != 1:
        raise ValueError(f"{name} must be a single value, got {value!r}: the gdask scheduler listens on only one address")
    return value[0]
