"""Startup steps that run before the worker registers with the scheduler."""

from __future__ import annotations

import json
import os
import socket
import sys
from typing import TYPE_CHECKING, Any

import dask.config
import distributed.worker
from distributed.core import error_message

import gdask_token
from gdask_program.failures import sendable
from gdask_tasks import credentials, findclass, mainthread, sentenvironment
from gdask_worker.options import NUMBERED

if TYPE_CHECKING:
    from gdask_tasks.taskworker import LazyWorker
    from gdask_tasks.userclass import ClassHost


def start(worker: LazyWorker, preload: list[str], preload_argv: list[Any]) -> dict[str, Any]:
    """Run the preloads and return the data that the worker registers with."""
    welcome = worker.process.welcome
    if os.environ.pop(NUMBERED, "") and welcome["name"].isdecimal():
        welcome["name"] = int(welcome["name"])

    credentials.use_scheduler(welcome, welcome["scheduler"])
    response = {"status": "OK", "name": welcome["name"]}
    preload = preload or dask.config.get("distributed.worker.preload")
    worker.preloads = preload, preload_argv

    if set(preload) - {gdask_token.__name__}:  # gdask_token is already imported and needs no worker
        try:
            with sentenvironment.operator_code():
                response |= worker.get().registration()
            mainthread.task_context = worker.get().preloaded_context
        except Exception as e:
            return {"status": "error", "exception_text": f"preloads {preload}: {error_message(e)['exception_text']}"}

    versions = distributed.worker.get_versions()  # type: ignore[attr-defined]  # looked up the same way as in Dask workers
    return response | {"versions": versions, "config": json.loads(json.dumps(dask.config.config, default=repr, skipkeys=True))}


def load_class(process: ClassHost, worker: LazyWorker, request: dict[str, Any]) -> dict[str, Any]:
    """Set up the user's gdask.WorkerClass, and return its version and its effects on the worker."""
    before = dict(os.environ)
    stage = f"cannot be loaded by {sys.executable} on {socket.gethostname()}"
    try:
        with sentenvironment.operator_code():
            cls, version = mainthread.call(findclass.find, request["name"])
        if not findclass.is_gdask_class(cls):
            raise findclass.ClassError(f"{cls.__name__} is not a subclass of gdask.WorkerClass")
        from gdask_tasks.userclass import UserClass

        stage = "setup failed"
        with sentenvironment.operator_code():
            resources = mainthread.call(UserClass(process).setup, cls, request)
    except BaseException as e:  # includes SystemExit
        text = str(e) if hasattr(e, "problems") else f"{stage}: {findclass.explain(e)}"  # a ConfigError says it all
        return {"status": "error", "exception_text": sendable(text)}

    resources |= process.request("identity")["resources"] or {}  # as for classes in Go, options take precedence
    if worker.instance is not None:
        worker.instance.state.total_resources.update(resources)
    changed = {name: os.environ.get(name) for name in {*before, *os.environ} if before.get(name) != os.environ.get(name)}
    return {"status": "OK", "version": version, "resources": resources, "environment": changed}
