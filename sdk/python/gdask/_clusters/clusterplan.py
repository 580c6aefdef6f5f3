"""Combine the keyword arguments of LocalCluster and SubprocessCluster with gdask's configuration."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import distributed
from dask.utils import parse_timedelta

from gdask._clusters import clusteroptions, commandline, configuration, protocols, pythonoptions, security, workerchoice

_NONE_IS_A_VALUE = ("dashboard_address", "memory_limit", "silence_logs")  # for other keywords, it means the default
_OF_EVENT_LOOP = ("asynchronous", "loop")


class ClusterPlan:
    """What a cluster starts. A keyword takes precedence over the environment, that over a file, and that over Dask's default.

    If the configuration has pools, `for_pools` holds the keywords for `gdask.Cluster`, which runs them. Otherwise
    it is None, `defaults` holds the configuration's values for the keywords of LocalCluster that the program has
    omitted, and `for_workers` holds the options with which workers read the other keys.
    """

    def __init__(self, keywords: Mapping[str, Any]) -> None:
        given = {name: value for name, value in keywords.items() if value is not None or name in _NONE_IS_A_VALUE}
        names = {*given, "protocol"} if "://" in (given.get("host") or given.get("ip") or "") else set(given)
        if "config" not in configuration.paths(given):  # a mapping is Dask configuration
            names.discard("config")
        self.given = names
        variables = _variables(given)
        self._sources = {**configuration.paths(given), "env": {**given.get("env", {}), **variables}}
        self.configured = configuration.Configuration(self._sources, sorted(names))

        self.for_pools = self._for_pools(given) if self.configured.pool_keys else None
        self.for_workers = configuration.paths(given)
        if given.get("security") is False:
            self.for_workers["env"] = {**given.get("env", {}), "GDASK_SECURITY": "false"}

        self._for_scheduler = {**self.for_workers, "env": variables} if self.for_workers else {}
        self._snapshot = self.configured.snapshot
        self._admission = {"admission": given["admission"]} if "admission" in given else {}

        self.defaults = {name: value for name, value in self.configured.keywords.items() if name not in names}
        if "security" in self.defaults:
            self.defaults["security"] = security.from_command(self.defaults["security"])
        if self.defaults.get("dashboard_address") == "none":
            self.defaults["dashboard_address"] = None

        shared = self.configured.warnings if self.for_pools is None else []  # gdask.Cluster shows them itself
        for message in self.configured.ignored + shared:
            configuration.warn(message)

    def for_worker(self, options: Mapping[str, Any]) -> tuple[dict[str, Any] | None, dict[str, str]]:
        """Return the snapshot of the files and the environment variables for a worker, unless the program has given it other files."""
        if configuration.paths(options).get("config") != self.for_workers.get("config"):
            return None, {}
        return self._snapshot, commandline.variables({"cluster.runtimes": self.configured.overrides.get("cluster.runtimes")})

    def renew_snapshot(self) -> None:
        """Read the files again, for the workers that start from now on."""
        self._snapshot = configuration.Configuration(self._sources).snapshot

    def _for_pools(self, given: Mapping[str, Any]) -> dict[str, Any] | None:
        """Return the keywords for `gdask.Cluster`. If it would reject them, they take precedence over the pools."""
        keywords = {name: value for name, value in given.items() if name not in _OF_EVENT_LOOP}
        if "silence_logs" in keywords:
            keywords.setdefault("log_level", pythonoptions.log_level(keywords.pop("silence_logs")))
        if self.configured.keywords.get("scheduler_port") == 0:  # the configured one is in use
            keywords["scheduler_port"] = 0

        if conflict := _conflict_with_pools(keywords):
            reason = f"keyword arguments take precedence over pools and their classes: {conflict}"
            configuration.warn_ignored(self.configured.pool_keys, reason)
            return None
        return keywords | {name: given[name] for name in _OF_EVENT_LOOP if name in given}

    def use_dask_workers(self, worker_class: str | type, options: dict[str, Any]) -> None:
        """Adapt the options of Dask's workers, which cannot read gdask's configuration."""
        configuration.warn_ignored(self.configured.worker_keys, "this cluster has Dask's workers; use keyword arguments or dask.config")
        if protocols.is_plugin(self.defaults.get("protocol", "")):
            configuration.warn_ignored(["protocol"], 'Dask\'s workers cannot use a comm plugin; pass worker_class="python"')
            is_encrypted = getattr(options.get("security"), "require_encryption", False)
            options["protocol"] = self.defaults["protocol"] = "tls" if is_encrypted else "tcp"

        if worker_class in (distributed.Nanny, distributed.Worker, "distributed.Nanny", "distributed.Worker"):
            for name in configuration.paths(options):
                del options[name]
        elif self.configured.problem:  # a subclass may have its own kind of config
            self._for_scheduler.pop("config", None)

    def scheduler_options(self, own: Mapping[str, Any] | None) -> dict[str, Any]:
        """Return `scheduler_kwargs` with the options that make the scheduler read the same configuration as the workers."""
        return {**self._for_scheduler, **(own or {}), **self._admission}


def _variables(given: Mapping[str, Any]) -> dict[str, str]:
    """Return environment variables for the keywords on which other keys depend, such as worker-config on the class."""
    wanted = given.get("worker_class")
    protocol = given.get("protocol", "").removesuffix("://")
    return commandline.variables({
        "worker-class": wanted and (workerchoice.list_name(wanted).replace(":", ".") if workerchoice.is_for_gdask(wanted) else "dask"),
        "admission": given.get("admission"),
        "security": False if given.get("security") is False else None,
        "protocol": protocol if protocols.is_plugin(protocol) else None,
        "distributed.worker.lifetime.duration": parse_timedelta(given.get("lifetime") or None),
    })


def _conflict_with_pools(keywords: Mapping[str, Any]) -> str:
    """Return the reason why `gdask.Cluster` cannot take these keywords, or "" if it can."""
    others = sorted(keywords.keys() - clusteroptions.KEYWORDS)
    if not keywords.get("processes", True):  # here it means threads of this program
        others.append("processes=False")
    if not workerchoice.is_for_gdask(keywords.get("worker_class", "python")):
        others.append("a worker_class of Dask's")
    if others:
        return f"pools do not support {', '.join(others)}"

    try:
        options = clusteroptions.ClusterOptions(None, keywords)
    except TypeError as error:
        return str(error)

    problem = configuration.Configuration(arguments=options.flags).problem
    return problem and str(options.error(problem))
