"""Translate the keyword arguments of `gdask.Cluster` for the command, and the command's errors back."""

from __future__ import annotations

import datetime
import difflib
import json
import re
from collections.abc import Mapping
from typing import Any

import dask.config
import distributed
from distributed.security import Security

from gdask._clusters import commandline, security, workerchoice
from gdask._clusters.pythonworker import as_json

KEYS_FILE = "keywords.json"

# Keywords with a flag. Unlike a key, a flag that every pool overrides is an error.
_FLAGS = {name: name.replace("_", "-") for name in (
    "adapt", "admission", "config", "dashboard_address", "host", "idle_timeout", "interface", "lifetime", "lifetime_restart",
    "lifetime_stagger", "local_directory", "log_level", "memory_limit", "n_workers", "name", "plugin_dir", "processes", "protocol",
    "resources", "runtimes", "send", "threads_per_worker", "worker_class",
)} | {"manager": "cluster", "scheduler_port": "port"}

_KEYS = {
    "contact_address": "cluster.contact-address", "death_timeout": "cluster.death-timeout", "pools": "pools",
    "preload": "distributed.worker.preload", "worker_config": "worker-config",
}

KEYWORDS = {*_FLAGS, *_KEYS, "env", "manager_config", "security", "time_limit"}

# Keywords of Dask's cluster managers that have other names here.
_DASK_NAMES = {"cores": "threads_per_worker", "nthreads": "threads_per_worker", "memory": "memory_limit", "walltime": "time_limit"}

_DASK_CLASSES: dict[Any, str] = {distributed.Nanny: "dask", "distributed.Nanny": "dask"}


class ClusterOptions:
    """The flags, configuration keys and worker environment for `gdask python-cluster`. The command validates the values."""

    def __init__(self, manager: str | None, keywords: Mapping[str, Any], overrides: Mapping[str, Any] | None = None) -> None:
        if not isinstance(manager, str | None):
            raise TypeError(f'the first argument must be the name of a cluster manager, such as "ssh", got {manager!r}')

        self._for_manager = {name: value for name, value in keywords.items() if name not in KEYWORDS and value is not None}
        if manager in (None, "local", "subprocess"):  # these have no configuration
            for name in self._for_manager:
                commandline.check_keyword(f"Cluster({manager!r})", name, KEYWORDS)

        self._given = _converted({"manager": manager} | {name: value for name, value in keywords.items() if name in KEYWORDS})
        self._manager_config = {**self._given.get("manager_config", {}), **self._for_manager}
        if self._manager_config and manager is None:
            raise TypeError("manager_config requires the name of the cluster manager as the first argument")

        self.manager = manager
        self.send: str | None = self._given.get("send")
        self.workers_can_switch = self._given.get("worker_class") != "dask" and self._given.get("processes") is not False
        self.security: Security | bool | None = self._given.get("security")

        flags = {flag: self._given.get(name) for name, flag in _FLAGS.items()}
        self.flags = commandline.flags(flags | {"security": self.security if isinstance(self.security, bool) else None})
        self.keys = _json(self._keys(overrides or {}))
        self.variables = _json({name: str(value) for name, value in self._given.get("env", {}).items()})

    def _keys(self, overrides: Mapping[str, Any]) -> dict[str, Any]:
        values = {key: self._given[name] for name, key in _KEYS.items() if name in self._given}
        if self._manager_config:
            values[f"plugins.cluster.{self.manager}.config"] = self._manager_config
        if isinstance(self.security, Security):
            for variable, value in security.scheduler_environment(self.security).items():
                values[variable.removeprefix("GDASK_").lower().replace("__", ".")] = value

        nested: dict[str, Any] = {}
        dask.config.set({**overrides, **values}, config=nested)
        return nested

    def error(self, message: str) -> Exception:
        """Return the exception for a command that failed to start, with keywords instead of flags and keys."""
        own = f"plugins.cluster.{self.manager}.config."
        text = re.sub(r"^cluster \S+ failed to start: --cluster: ", "", message)
        text = re.sub(rf"\S*{KEYS_FILE}(:\d+)?: ", "", text)

        for key, advice in re.findall(rf"{re.escape(own)}([\w-]+): unknown key[;\s]*(.*)", text):
            if name := next((name for name in self._for_manager if name.replace("_", "-") == key.replace("_", "-")), None):
                near = _DASK_NAMES.get(name) or next(iter(difflib.get_close_matches(name, KEYWORDS, 1, 0.8)), None)
                advice = f"did you mean {near!r}?" if near else advice.replace("-", "_").replace('"', "'")
                return TypeError(f"Cluster({self.manager!r}) got an unexpected keyword argument {name!r}; {advice}")

        names = {f"--{flag}": name for name, flag in _FLAGS.items()} | {key: name for name, key in _KEYS.items()}
        for original, name in names.items():
            if name in self._given and not text.startswith("cluster "):  # a job's output may have the same words
                text = re.sub(rf"(?<![\w.-]){re.escape(original)}(?![\w-])", name, text)

        text = re.sub(rf"{re.escape(own)}([\w-]+)", lambda found: found[1].replace("-", "_"), text)
        text = text.replace("pools.default.time-limit", "time_limit") if "time_limit" in self._given else text
        kind = RuntimeError if text == message else ValueError
        return kind(re.sub(r"^cluster \S+ failed to start: ", "", text))


def _converted(keywords: Mapping[str, Any]) -> dict[str, Any]:
    """Return the keywords that are set, with Dask's values in the forms that the command takes."""
    given = {name: value for name, value in keywords.items() if value is not None}
    for name in ("env", "manager_config", "pools", "resources", "worker_config"):
        if not isinstance(given.get(name, {}), Mapping):
            raise TypeError(f"{name} must be a dict, got {type(given[name]).__name__}")
    if isinstance(given.get("config"), Mapping):
        raise TypeError("config must be the path of a gdask configuration file; use dask.config.set for Dask's settings")
    if not isinstance(given.get("security", False), Security | bool):
        raise TypeError(f"security must be True or a distributed.Security object, got {given['security']!r}")

    if not keywords.get("memory_limit", True):
        given["memory_limit"] = 0
    if (dashboard := keywords.get("dashboard_address", "")) is None or dashboard is False:
        given["dashboard_address"] = "none"
    elif isinstance(dashboard, int):
        given["dashboard_address"] = f":{dashboard}"

    if "admission" in given:
        given["admission"] = commandline.name_list(given["admission"])
    if "protocol" in given:
        given["protocol"] = given["protocol"].removesuffix("://")
    if "resources" in given:
        given["resources"] = " ".join(f"{name}={amount}" for name, amount in given["resources"].items())
    if "worker_class" in given and "worker_config" in given:
        given["worker_config"] = workerchoice.config_by_name(given["worker_class"], given["worker_config"])
    if "worker_class" in given:
        given["worker_class"] = _class_name(given["worker_class"])

    if "time_limit" in given:  # only pools have one
        if "pools" in given or "config" in given:
            raise TypeError("time_limit cannot be combined with pools or config; set time-limit in each pool instead")
        given["pools"] = {"default": {"time-limit": given["time_limit"]}}
    return given


def _class_name(wanted: Any) -> str:
    """Return the name of a worker class, or of a list of them, for the command."""
    name = workerchoice.list_name([_DASK_CLASSES.get(entry, entry) for entry in workerchoice.entries_of(wanted)])
    for entry in name.split(","):
        if entry.startswith(("__main__.", "__main__:")):
            raise TypeError(f"workers cannot import worker class {entry} from a script or notebook; move it to a module")
    return name


def _json(value: Any) -> str:
    def plain(value: object) -> Any:
        return f"{value.total_seconds():f}s" if isinstance(value, datetime.timedelta) else as_json(value)

    try:
        return json.dumps(value, default=plain, allow_nan=False)
    except (TypeError, ValueError) as error:
        raise TypeError(f"the keyword arguments cannot be sent as JSON: {error}") from None
