"""Startup steps that run before the worker registers with the scheduler."""

from __future__ import annotations

import json
import os
import socket
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

import dask.config
import distributed.worker
from distributed.core import error_message

import gdask_token
from gdask_program.failures import sendable
from gdask_tasks import credentials, findclass, localprogram, mainthread, sentenvironment
from gdask_worker.options import NUMBERED

if TYPE_CHECKING:
    from gdask_tasks.taskworker import LazyWorker
    from gdask_tasks.userclass import ClassHost


def has_preloads(preload: list[str] | None) -> bool:
    """Return whether there are preloads to run. gdask_token is already imported and needs no worker."""
    return bool(set(preload or dask.config.get("distributed.worker.preload")) - {gdask_token.__name__})


def start(worker: LazyWorker, preload: list[str], preload_argv: list[Any]) -> dict[str, Any]:
    """Run the preloads and return the data that the worker registers with."""
    welcome = worker.process.welcome
    if os.environ.pop(NUMBERED, "") and welcome["name"].isdecimal():
        welcome["name"] = int(welcome["name"])

    credentials.use_scheduler(welcome, welcome["scheduler"])
    response = {"status": "OK", "name": welcome["name"]}
    preload = preload or dask.config.get("distributed.worker.preload")
    worker.preloads = preload, preload_argv

    if has_preloads(preload):
        try:
            with sentenvironment.operator_code():
                response |= worker.get().registration()
            mainthread.task_context = worker.get().preloaded_context
        except Exception as e:
            return {"status": "error", "exception_text": f"preloads {preload}: {error_message(e)['exception_text']}"}

    versions = distributed.worker.get_versions()  # type: ignore[attr-defined]  # looked up the same way as in Dask workers
    return response | {"versions": versions, "config": json.loads(json.dumps(dask.config.config, default=repr, skipkeys=True))}


class StartupError(Exception):
    """A worker class has failed the start. The message is complete."""


@contextmanager
def stage(name: str, request: dict[str, Any], text: str) -> Iterator[None]:
    """Turn the exceptions of a class's code into a StartupError."""
    try:
        yield
    except BaseException as e:  # includes SystemExit
        problem = str(e) if hasattr(e, "problems") else f"{text}: {findclass.explain(e)}"  # a ConfigError says it all
        raise StartupError(f"class {name}: {problem}" if len(request["names"]) > 1 else problem) from None


_found: dict[str, tuple[Any, str]] = {}  # operator_code may forget a module, which must not run again


def find_class(process: ClassHost, name: str, request: dict[str, Any]) -> tuple[Any, str]:
    """Import a class, and return it with its version."""
    if name in _found:
        return _found[name]

    with stage(name, request, f"cannot be loaded by {sys.executable} on {socket.gethostname()}"):
        if process.program and localprogram.is_in_main(name):
            mainthread.call(process.program.import_postponed)
        with sentenvironment.operator_code():
            cls, _ = _found[name] = mainthread.call(findclass.find, name)
        if not findclass.is_gdask_class(cls):
            raise findclass.ClassError(f"{cls.__name__} is not a subclass of gdask.WorkerClass")
    return _found[name]


def class_variables(process: ClassHost, request: dict[str, Any]) -> dict[str, Any]:
    """Return the startup variables of all classes, and whether another process must take the place of this one."""
    variables: dict[str, str] = {}
    is_early = has_preloads(request["preload"])  # code that may set variables has yet to run
    restart = False

    for name in request["names"]:
        modules = len(sys.modules)
        cls, _ = find_class(process, name, request)
        restart |= is_early and len(sys.modules) != modules

        from gdask_tasks import userclass

        is_early |= userclass.overrides(cls, "setup")
        if not userclass.overrides(cls, "startup_variables"):
            continue

        with stage(name, request, "startup_variables failed"), sentenvironment.operator_code(), findclass.recording(""):
            instance = mainthread.call(userclass.create, process, cls, name, request)
            own = mainthread.call(instance.startup_variables)
            if not isinstance(own, Mapping) or not all(isinstance(text, str) for text in (*own, *own.values())):
                raise findclass.ClassError("it must return a dict that maps strings to strings; convert numbers with str()")
            os.environ.update(own)
            variables.update(own)

    return {"status": "OK", "environment": variables, "restart": restart or bool(variables), "modules": json.dumps(findclass.loaded)}


def load_classes(process: ClassHost, worker: LazyWorker, request: dict[str, Any]) -> dict[str, Any]:
    """Set up the user's worker classes, and return their versions and their effects on the worker."""
    before = dict(os.environ)
    resources = dict(process.request("identity")["resources"] or {})
    providers = request["providers"] or {}
    versions = []

    for name in request["names"]:
        cls, version = find_class(process, name, request)  # only now, so that its imports see what earlier classes have set
        versions.append(version)

        from gdask_tasks.userclass import UserClasses

        classes = process.user_classes = process.user_classes or UserClasses(process)
        with stage(name, request, "setup failed"), sentenvironment.operator_code(), findclass.recording(""):
            provided = mainthread.call(classes.add, cls, name, request)
        add_resources(resources, providers, name, provided)

    if worker.instance is not None:
        worker.instance.state.total_resources.update(resources)
    changed = {name: os.environ.get(name) for name in {*before, *os.environ} if before.get(name) != os.environ.get(name)}

    try:
        if process.program:
            mainthread.call(process.program.import_postponed)
    except BaseException as e:
        raise StartupError(f"failed to import the program's main module: {findclass.explain(e)}") from None

    executes = bool(classes.wrappers)
    earlier = json.loads(request.get("modules") or "{}")  # those of the process that computed the startup variables
    code = {"version": ",".join(versions), "modules": json.dumps(earlier | findclass.loaded)}
    return {"status": "OK", "resources": resources, "environment": changed, "executes": executes, **code}


def add_resources(resources: dict[str, float], providers: dict[str, str], name: str, provided: dict[str, float]) -> None:
    """Add the resources of a class. Those without a provider are configured, and take precedence as for classes in Go."""
    for resource, amount in provided.items():
        if resource not in resources:
            resources[resource] = amount
            providers[resource] = name
        elif resource in providers and resources[resource] != amount:
            raise StartupError(
                f'class {providers[resource]} provides {resources[resource]:g} of resource "{resource}", '
                f"but class {name} provides {amount:g}; set the amount in the workers' resources"
            )


def handle_classes(worker: LazyWorker, process: ClassHost, request: dict[str, Any]) -> dict[str, Any]:
    """Handle a request that starts the worker's classes. After a failure, those that were set up are torn down."""
    try:
        return class_variables(process, request) if request["op"] == "gdask-class-variables" else load_classes(process, worker, request)
    except StartupError as e:
        if process.user_classes is not None:
            process.user_classes.close()
        return {"status": "error", "exception_text": sendable(str(e))}
