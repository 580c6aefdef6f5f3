"""Replacements that `gdask.patch_dask()` installs for the Dask classes that start a scheduler."""

from __future__ import annotations

import functools
import inspect
import warnings
from collections.abc import Callable
from typing import Any

import distributed
from distributed.deploy import old_ssh, ssh, subprocess

from gdask import command, sshcluster
from gdask._clusters import workerchoice
from gdask._clusters.pythonworker import PythonWorker, PythonWorkerWithoutMain
from gdask.client import Client
from gdask.localcluster import LocalCluster
from gdask.scheduler import Scheduler


@functools.cache  # run only once: an assigned __new__ cannot be removed again
def install(is_patched: Callable[[], bool]) -> None:
    """Give each class a `__new__` that can return its gdask replacement.

    Many modules have already imported these classes by name, so the classes must be modified in
    place.
    """
    replace = functools.partial(_replace, is_patched)
    replace(distributed.Client, Client)
    if command.is_windows():
        from gdask import windows

        replace(distributed.LocalCluster, windows.LocalCluster)
        replace(distributed.Scheduler, windows.Scheduler)
        return

    replace(distributed.LocalCluster, LocalCluster)
    replace(distributed.Scheduler, Scheduler, _warn_subclass)
    replace(subprocess.SubprocessScheduler, _subprocess_scheduler, _warn_subclass)
    replace(subprocess.SubprocessWorker, _subprocess_worker)
    replace(ssh.Scheduler, sshcluster.Scheduler, _warn_subclass)
    replace(ssh.Worker, sshcluster.Worker)
    replace(old_ssh.SSHCluster, _old_ssh_cluster)


def _replace(
    is_patched: Callable[[], bool], cls: type, replacement: Callable[..., object], for_subclass: Callable[[type], None] | None = None,
) -> None:
    """Make `cls(...)` return `replacement(...)` while Dask is patched.

    `for_subclass` is called whenever a subclass of `cls` is instantiated.
    """
    original: Callable[..., object] = cls.__new__

    @functools.wraps(cls.__init__)  # type: ignore[misc]  # for help(cls)
    def new(wanted: type, *args: Any, **kwargs: Any) -> object:
        if is_patched() and wanted is cls:
            if isinstance(replacement, type) and issubclass(replacement, cls):
                return object.__new__(replacement)  # Python then calls its __init__
            return replacement(*args, **kwargs)
        if is_patched() and for_subclass and wanted is not replacement:
            for_subclass(wanted)
        return object.__new__(wanted) if original is object.__new__ else original(wanted, *args, **kwargs)

    cls.__new__ = new  # type: ignore[assignment]


def _subprocess_scheduler(scheduler_kwargs: dict[str, Any] | None = None, timeout: int = 30) -> Scheduler:
    return Scheduler(**(scheduler_kwargs or {}))


def _subprocess_worker(scheduler: str, worker_class: Any = None, name: Any = None, worker_kwargs: dict[str, Any] | None = None) -> object:
    default = inspect.signature(subprocess.SubprocessCluster).parameters["worker_class"].default
    options = {"name": name} | (worker_kwargs or {})

    # Compare by identity: if the program asked for Dask's Nanny explicitly, the string
    # is equal to the default but is a different object.
    if worker_class is default or workerchoice.is_for_gdask(worker_class):
        cls = workerchoice.choose(None if worker_class is default else worker_class, options, PythonWorkerWithoutMain)
        if issubclass(cls, PythonWorker):
            return cls(scheduler, **options)
    return object.__new__(subprocess.SubprocessWorker)


def _old_ssh_cluster(*args: Any, **kwargs: Any) -> object:
    warnings.warn(
        "SSHCluster starts a Dask scheduler instead of gdask when given legacy arguments such as scheduler_addr and nthreads; "
        "use hosts, connect_options, worker_options and scheduler_options",
        stacklevel=4)
    return object.__new__(old_ssh.SSHCluster)


@functools.cache  # warn once per class
def _warn_subclass(cls: type) -> None:
    warnings.warn(
        f"{cls.__module__}.{cls.__qualname__} is a subclass of Dask's scheduler, so it runs instead of the gdask scheduler; "
        "move its customizations to a SchedulerPlugin, which gdask supports",
        stacklevel=3)
