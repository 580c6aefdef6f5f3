"""Choose the worker class for a cluster."""

from __future__ import annotations

import json
import os
import pkgutil
import subprocess
import warnings
from collections.abc import Mapping
from typing import Any

import distributed

import gdask_compat
from gdask import command, commandline, programinfo, pythonoptions
from gdask.customclass import WorkerClass
from gdask.pythonworker import PythonWorker

LIST_TIMEOUT = 60  # seconds to wait for `gdask plugin list`

_USE_DASK = 'To use Dask\'s workers, pass worker_class="dask".'


def choose(wanted: str | type | None, options: dict[str, Any], python: type[PythonWorker] = PythonWorker) -> type:
    """Return the class that starts each worker: a Dask class, or `python` or a subclass of it for a gdask worker class.

    The default is the python class if it supports the options and this Dask, or else Dask's Nanny.
    """
    if wanted is None:
        if options.get("worker_config") is not None:
            raise TypeError("worker_config requires a custom worker class; pass worker_class too")
        return distributed.Nanny if pythonoptions.only_for_dask(options) or not gdask_compat.usable("python workers") else python

    if not isinstance(wanted, (str, type)):
        raise TypeError(f"worker_class must be a class or its name, not {wanted!r}; pass its configuration as worker_config={{...}}")
    if wanted in ("Nanny", "Worker"):
        return distributed.Nanny if wanted == "Nanny" else distributed.Worker
    if isinstance(wanted, str) and _is_dotted(wanted):
        wanted = _import(wanted)

    if not isinstance(wanted, str):
        if not is_for_gdask(wanted):
            return wanted
        worker = _worker_of(python, dotted_name(wanted), ())
    elif wanted == "python":
        worker = python
    else:
        listed = _listed(wanted, options)
        if wanted == "dask" and listed.get("builtin", True):  # an installed plugin takes precedence
            return distributed.Nanny
        worker = _worker_of(python, wanted, tuple(listed.get("runtimes") or ()))

    if worker.runs_python():
        gdask_compat.require("python workers", _USE_DASK)
    worker.check(options)
    if isinstance(wanted, type):
        wanted(**(options.get("worker_config") or {}))  # validates it

    if worker.runtimes == ("go",):
        warnings.warn(
            f"worker class {wanted} runs only Go functions, so Python tasks will wait; rebuild it with the current gdask SDK, "
            'and if it implements ProgramCommand, add the option worker.Runtimes("go", "python")', stacklevel=2)
    return worker


def is_for_gdask(wanted: str | type) -> bool:
    """Return whether `wanted` denotes a gdask worker class. A dotted name that only the workers can import is taken for Dask's."""
    if isinstance(wanted, str):
        if not _is_dotted(wanted):
            return wanted not in ("Nanny", "Worker")
        try:
            wanted = _import(wanted)
        except Exception:
            return False
    return isinstance(wanted, type) and issubclass(wanted, WorkerClass)


def dotted_name(cls: type) -> str:
    """Return the name by which workers import a class."""
    if "<locals>" in cls.__qualname__:
        raise TypeError(f"workers cannot import worker class {cls.__qualname__}; define it at the top level of a module or script")
    return f"{cls.__module__}.{cls.__qualname__}"


def _is_dotted(name: str) -> bool:
    return "." in name or ":" in name


def _import(name: str) -> type:
    found: type = pkgutil.resolve_name(name)
    return found


def _worker_of(python: type[PythonWorker], name: str, runtimes: tuple[str, ...]) -> type[PythonWorker]:
    """Return the subclass of `python` for the named worker class."""
    imports_main = python.imports_main and (not runtimes or "python" in runtimes)
    if not _is_dotted(name) and programinfo.lacks_main_guard():  # scripts that select a plugin need no guard
        imports_main = False
    if name.startswith("__main__."):
        if not programinfo.main_module().keys() & {"init_main_from_name", "init_main_from_path"}:
            raise TypeError(f"workers cannot import worker class {name} from a notebook or interactive session; move it to a module")
        imports_main = True

    attributes = {"worker_class": name, "runtimes": runtimes, "imports_main": imports_main, "__module__": python.__module__}
    return type(python.__name__, (python,), attributes)


def _listed(name: str, options: dict[str, Any]) -> dict[str, Any]:
    """Return the entry of `gdask plugin list` for the class that a worker with these options would use.

    It is empty if there is none. The worker then fails to start, and explains why.
    """
    file = None if isinstance(options.get("config"), Mapping) else options.get("config")  # a mapping is Dask configuration
    where = commandline.flags({"plugin-dir": options.get("plugin_dir"), "config": file})
    environment = os.environ | {variable: str(value) for variable, value in (options.get("env") or {}).items()} | programinfo.interpreter()
    arguments = [command.find(), "plugin", "list", "--json", *where]
    listed = subprocess.run(arguments, env=environment, stdin=subprocess.DEVNULL, capture_output=True, check=False, timeout=LIST_TIMEOUT)
    entries = [entry for entry in json.loads(listed.stdout or "[]") if (entry["kind"], entry["name"]) == ("worker", name)]
    usable = [entry for entry in entries if not entry["problem"] or name == "dask"]  # Dask's worker must not hide a broken plugin
    return min(usable, key=lambda entry: entry["builtin"], default={})  # a plugin overrides the built-in class
