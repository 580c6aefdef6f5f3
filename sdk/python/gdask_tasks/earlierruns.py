"""Keep edits from the tasks and actors that were running when this process moved to the edited code.

A process has only one version of each module, so every import of sent code is watched afterward. A task that reaches an edit,
or submits tasks, runs again with its own version. An actor cannot, and other threads and processes may be working for anyone.
Their uses cause a warning with the next result of each task or actor that may be affected.
"""

from __future__ import annotations

import itertools
import os
import pickle
import shutil
import sys
import tempfile
import threading
import traceback
from contextlib import suppress
from dataclasses import dataclass, field
from importlib.machinery import ModuleSpec
from typing import TYPE_CHECKING, Any

from distributed.exceptions import Reschedule

from . import editroutes, parenttask, sentcode, sentenvironment
from .run import Run, context_run

if TYPE_CHECKING:
    from .processapi import ProcessAPI

NESTED = "nested tasks"  # stands for all modules, since those tasks get the edited code

IMPORT_MODULES = ("importlib._bootstrap", "_frozen_importlib", __name__)


@dataclass
class _Version:
    """The code with which a run or an actor started."""

    environment: str
    changed: set[str] = field(default_factory=set)  # relative paths, in all edits since
    suspects: set[str] = field(default_factory=set)  # modules that may have been imported for it since
    unaffected: set[str] = field(default_factory=set)  # modules that are known not to lead to a changed one
    reports: list[str] = field(default_factory=list)  # a directory per edit since, where later subprocesses note their imports


_versions: dict[int, _Version] = {}  # of the runs that were in progress at the last move, by ID
_actors: dict[Any, _Version] = {}  # the same for actors, by key
_reports: set[str] = set()  # the directories of all versions; each edit removes those that none needs
_pid = os.getpid()


def record(process: ProcessAPI, environment: str, changed: list[str]) -> None:
    """Remember the runs in progress and the actors, as the process leaves an environment."""
    global _versions, _actors
    runs = list(process.running.values())
    actors = [run.key for run in runs if run.is_actor]
    actors += filter(None, map(process.values.keys_of.get, list(process.values.actors)))

    reports = []
    os.environ.pop(sentcode.IMPORTS, None)
    if runs or actors:
        reports.append(tempfile.mkdtemp(prefix=".imports-", dir=process.welcome["local_directory"]))
        os.environ[sentcode.IMPORTS] = reports[0]

    def after_edit(earlier: _Version | None) -> _Version:
        earlier = earlier or _Version(environment)
        return _Version(earlier.environment, earlier.changed.union(changed), set(earlier.suspects), reports=earlier.reports + reports)

    _versions = {run.id: after_edit(_versions.get(run.id)) for run in runs}
    _actors = {key: after_edit(_actors.get(key)) for key in actors}
    sentenvironment.watch_imports(_watch)

    _reports.update(reports)
    _remove_unused_reports()


def _remove_unused_reports() -> None:
    versions = [*_versions.values(), *_actors.values()]
    for directory in _reports.difference(*(version.reports for version in versions)):
        _reports.remove(directory)
        shutil.rmtree(directory, ignore_errors=True)


def _imports_of_subprocesses(version: _Version) -> set[str]:
    modules: set[str] = set()
    for directory in version.reports:
        with suppress(OSError):  # a task may have cleaned the worker's directory
            modules.update(os.listdir(directory))
    return modules


def environment() -> str:
    """Return the environment in which the calling task started if the process has moved since, or else ""."""
    run = context_run.get()
    version = _versions.get(run.id) if run else None
    return version.environment if version else ""


def submitting_task() -> Any:
    """Return the key of the caller's task or actor, which is about to submit tasks."""
    _check(NESTED)
    return parenttask.key()


def _watch(name: str, spec: ModuleSpec | None) -> None:
    _check(name)
    if type(spec) is ModuleSpec:
        spec.__class__ = _WatchedSpec


class _WatchedSpec(ModuleSpec):
    """Notices the imports of a module that another task has loaded. They bypass all hooks, but Python reads this attribute."""

    def __getattribute__(self, attribute: str) -> Any:
        if attribute == "_initializing":
            _check(self.name)
        return super().__getattribute__(attribute)


def _check(module: str) -> None:
    """End the calling task if it is using code that has changed since it started, or note who else may be."""
    if not _versions and not _actors:
        return

    if os.getpid() != _pid:
        sentcode.note_import(module)
    elif run := context_run.get():
        if _reaches_edit(_versions.get(run.id), module):
            run.hidden_error = Reschedule()  # Python or the task may ignore the exception
            raise run.hidden_error
    elif key := parenttask.key():
        if version := _actors.get(key):
            version.suspects.add(module)
    elif not _is_thread_of_worker():
        for version in (*_versions.values(), *_actors.values()):
            version.suspects.add(module)


def _is_thread_of_worker() -> bool:
    """Return whether the calling thread serves requests, such as client.run, rather than some task's code."""
    scopes = [frame.f_globals for frame, _ in traceback.walk_stack(sys._getframe())]

    # Import hooks, which importlib calls in any order, say nothing about whose thread this is.
    callers = itertools.takewhile(lambda scope: scope.get("__name__") not in IMPORT_MODULES, reversed(scopes))
    others = [scope for scope in callers if not sentcode.is_standard(str(getattr(scope.get("__spec__"), "origin", None)))]
    if not others:
        return False

    outermost = str(others[0].get("__name__"))
    is_server = sentenvironment.is_own(outermost) or outermost.startswith(("distributed.", "tornado."))
    return is_server or threading.current_thread() is threading.main_thread()


def run_finished(process: ProcessAPI, run: Run) -> None:
    """Warn if a run may have used edited code. Call this before sending its result."""
    if version := _versions.pop(run.id, None):
        if not run.hidden_error:
            _report(process, version, f"task {run.key}", "submit it again")
    elif _actors:
        _actors.pop(run.key, None)  # a new actor has taken the key


def method_finished(process: ProcessAPI, actor: Any) -> None:
    """Like `run_finished`, for a method of an actor."""
    version = _actors.get(actor)
    if version and _report(process, version, f"actor {actor}", "create it again"):
        _actors.pop(actor, None)


def _report(process: ProcessAPI, version: _Version, subject: str, advice: str) -> bool:
    """Warn about the first suspect that leads to an edit, and return whether there is one."""
    suspects = sorted(version.suspects | _imports_of_subprocesses(version))
    module = next((name for name in suspects if _reaches_edit(version, name)), None)
    if module is None:
        return False

    route = module if module == NESTED else f"module {module}"
    text = f"{subject} started before an edit, and its worker has since run edited code through {route}; if that was for it, {advice}"
    with suppress(RuntimeError, OSError):  # the scheduler is unreachable
        process.request("log-event", {"topic": "warn", "msg": {"message": pickle.dumps(text)}})
    return True


def _reaches_edit(version: _Version | None, module: str) -> bool:
    if version is None or module in version.unaffected:
        return False
    if module == NESTED or module in map(os.path.basename, version.changed):  # a subprocess also notes its script
        return True

    # Most imports are of libraries, which are not worth listing the sent files for.
    is_sent = sentenvironment.may_be_sent(module) or any(name == module for _, name in sentenvironment.modules_at(version.changed))
    if is_sent and editroutes.find_route({module}, version.changed):
        return True

    version.unaffected.add(module)
    return False
