"""The cluster managers on Windows, where gdask cannot start its own processes and uses Dask's."""

from __future__ import annotations

import functools
import inspect
import pkgutil
import warnings
from collections.abc import Iterable, Mapping
from typing import Any

import distributed

from gdask._clusterbase import client_of
from gdask._clusters import configuration, pythonoptions, scheduleroptions, workerchoice

_DASK_KEYWORDS = {*inspect.signature(distributed.Nanny).parameters, *inspect.signature(distributed.Worker).parameters}
_DASK_CLASSES = {"Nanny": "distributed.Nanny", "Worker": "distributed.Worker", "dask": None}  # None is Dask's default


class LocalCluster(distributed.LocalCluster):
    """Start a Dask scheduler and workers on the local machine. See `distributed.LocalCluster`."""

    @functools.wraps(distributed.LocalCluster.__init__)  # type: ignore[misc]  # for help(LocalCluster)
    def __init__(self, *arguments: Any, **keywords: Any) -> None:
        given = inspect.signature(distributed.LocalCluster).bind(*arguments, **keywords).arguments
        worker_options = given.pop("worker_kwargs", {})
        worker_class = _dask_class(given.get("worker_class"))
        given["worker_class"] = pkgutil.resolve_name(worker_class) if isinstance(worker_class, str) else worker_class

        worker_options = _for_workers(given["worker_class"], worker_options)
        _check_scheduler(given.get("scheduler_kwargs") or {})
        _warn()
        super().__init__(**given, **worker_options)

    def get_client(self) -> distributed.Client:
        """Return the current client if it is connected to this cluster, or else a new client."""
        return client_of(self)


class Scheduler(distributed.Scheduler):
    """Dask's scheduler. See `distributed.Scheduler`."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        _check_scheduler(options)
        _warn()
        super().__init__(*arguments, **options)


@functools.wraps(distributed.SSHCluster)
def SSHCluster(*arguments: Any, **keywords: Any) -> Any:
    """Start a Dask scheduler on the first host and Dask workers on the others."""
    bound = inspect.signature(distributed.SSHCluster).bind(*arguments, **keywords)
    given = bound.arguments
    worker_class = _dask_class(given.get("worker_class"))
    if "worker_class" in given:
        given["worker_class"] = worker_class or "distributed.Nanny"
    if given.get("worker_options"):
        given["worker_options"] = _for_workers(worker_class, given["worker_options"])

    _check_scheduler(given.get("scheduler_options") or {})
    _warn()
    return distributed.SSHCluster(*bound.args, **bound.kwargs)


def _dask_class(wanted: Any) -> Any:
    """Return the Dask worker class or dotted name that `worker_class` denotes, or None for the default."""
    if isinstance(wanted, str) and wanted in _DASK_CLASSES:
        return _DASK_CLASSES[wanted]
    if wanted is not None and workerchoice.is_for_gdask(wanted):
        _reject([f"worker_class={wanted!r}"])
    return wanted


def _for_workers(worker_class: Any, options: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options for Dask's workers, after checking that none of them needs gdask's."""
    own = {"admission", "worker_config"}
    if worker_class in (None, distributed.Nanny, distributed.Worker, *_DASK_CLASSES.values()):  # others may accept any keyword
        own |= pythonoptions.KEYWORDS - _DASK_KEYWORDS
    if not isinstance(options.get("config"), Mapping):  # the path of a gdask configuration file
        own.add("config")

    _reject(name for name in own if options.get(name) is not None)
    return {name: value for name, value in options.items() if name not in own}


def _check_scheduler(options: Mapping[str, Any]) -> None:
    _reject(name for name in scheduleroptions.ONLY_FOR_GDASK if options.get(name) is not None)
    configuration.refuse_admission("gdask starts Dask's scheduler on Windows; run the program in WSL")


def _reject(options: Iterable[str]) -> None:
    if found := sorted(options):
        raise NotImplementedError(
            f"gdask starts Dask's scheduler and workers on Windows, and they do not support {', '.join(found)}; "
            "remove it, run the program in WSL, or connect to a running cluster with gdask.Client(address)")


@functools.cache  # once per process
def _warn() -> None:
    warnings.warn(
        "gdask starts Dask's scheduler and workers on Windows, so this cluster has Dask's speed and none of gdask's additions, "
        "such as its authentication; to use gdask's, run the program in WSL, or connect to a running cluster with gdask.Client(address)",
        stacklevel=3)
