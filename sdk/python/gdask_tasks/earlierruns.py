"""Keep edits from the tasks and actors that were running when this process moved to the edited code.

A process has only one version of each module. So it does not move while their code can lead to a changed one. That is a
prediction, which a library can defeat by importing a name from a file. Imports are therefore watched afterward, and a task that
does reach an edit runs again with its own version. An actor cannot, so it causes a warning.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from importlib.machinery import ModuleSpec
from pathlib import Path
from typing import TYPE_CHECKING, Any

import distributed
from distributed.exceptions import Reschedule
from distributed.protocol import pickle as dask_pickle

from gdask_program.host import start_thread

from . import codeidentity, parenttask, sentenvironment
from .run import context_run

if TYPE_CHECKING:
    from .processapi import ProcessAPI

_PICKLED_STRING = re.compile(rb"(?s)\x8c(.)([ -~]+)")  # SHORT_BINUNICODE and its length

_RUNS_ANY_CODE = re.compile(
    rb"(?m)\b(?:importlib|__import__|runpy)\b|^exec$|\bexec\("  # without naming it
    rb"|\b(?:subprocess|multiprocessing|joblib|get_client|worker_client)\b|(?:^|\bos\.)(?:system|popen)\b"  # where it is not watched
    rb"|\bThread\b|PoolExecutor\b"
)


@dataclass
class _Version:
    """The code with which a run or an actor started."""

    environment: str
    changed: set[str] = field(default_factory=set)  # relative paths, in all edits since
    unaffected: set[str] = field(default_factory=set)  # modules that are known not to lead to those


_versions: dict[int, _Version] = {}  # of the runs that were in progress at the last move, by ID
_actors: dict[Any, _Version] = {}  # the same for actors, by key


def find_obstacle(process: ProcessAPI, changed: list[str]) -> str:
    """Return how a running task or an actor may yet reach a changed module, or ""."""
    runs = list(process.running.values())
    if not runs and not process.values.actors:
        return ""

    pickles = [frame for run in runs for frame in run._frames[1:]]
    try:
        pickles += [dask_pickle.dumps(type(process.values.by_handle.get(handle))) for handle in list(process.values.actors)]
    except Exception as e:
        return f"the code of an actor cannot be examined: {e!r}"

    strings = _strings_in(pickles)
    if match := _RUNS_ANY_CODE.search("\n".join(strings).encode()):
        return f"a task or actor may run any module through {match[0].decode()}"

    # Actors and inputs can lead to any loaded module.
    if process.values.actors or any(run._message.get("inputs") for run in runs):
        strings.update(sentenvironment.loaded_files().values())
    return _find_route(strings, set(changed))


def _strings_in(pickles: Iterable[Any]) -> set[str]:
    matches = (match for data in pickles for match in _PICKLED_STRING.finditer(data))
    return {match[2].decode() for match in matches if len(match[2]) == ord(match[1])}


def _find_route(strings: set[str], changed: set[str]) -> str:
    """Return how the modules that some strings name can lead to a changed one, or ""."""
    words = set(codeidentity.words_in(strings))
    loaded = sentenvironment.loaded_files()

    # A script's functions name its file, but are pickled by value.
    scripts = set(map(os.path.basename, strings))
    sources = (path for path in changed.union(sentenvironment.paths_in(sentenvironment.root)) if path.endswith(".py"))
    modules = sentenvironment.modules_at(path for path in sources if path in loaded or os.path.basename(path) not in scripts)
    remaining = {(path, name) for path, name in modules if not sentenvironment.is_own(name)}

    while reached := {(path, name) for path, name in remaining if words.issuperset(name.split("."))}:
        remaining -= reached
        for path, name in reached:
            if path in changed:
                return f"a task or actor may still import module {name}"

            source = Path(sentenvironment.root, path).read_bytes()
            if _RUNS_ANY_CODE.search(source):
                return f"a task or actor may run any module through module {name}"
            words |= codeidentity.words_of_source(source)
    return ""


def record(process: ProcessAPI, environment: str, changed: list[str]) -> None:
    """Remember the runs in progress and the actors, as the process leaves an environment."""
    global _versions, _actors

    def after_edit(known: _Version | None) -> _Version:
        earlier = known or _Version(environment)
        return _Version(earlier.environment, earlier.changed.union(changed))

    runs = list(process.running.values())
    actors = [run.key for run in runs if run.is_actor]
    actors += filter(None, map(process.values.keys_of.get, list(process.values.actors)))

    _versions = {run.id: after_edit(_versions.get(run.id)) for run in runs}
    _actors = {key: after_edit(_actors.get(key)) for key in actors}
    sentenvironment.watch_imports(_watch)


def environment() -> str:
    """Return the environment in which the calling task started if the process has moved since, or else ""."""
    run = context_run.get()
    version = _versions.get(run.id) if run else None
    return version.environment if version else ""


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
    """End the calling task if it is importing code that has changed since it started."""
    if run := context_run.get():
        if _reaches_edit(_versions.get(run.id), module):
            run.hidden_error = Reschedule()  # Python or the task may ignore the exception
            raise run.hidden_error
    elif _reaches_edit(_actors.get(key := parenttask.key()), module):
        _actors.pop(key, None)
        text = f"actor {key} has imported edited code through module {module}, and now mixes two versions; create it again"
        start_thread(_warn, distributed.get_worker(), text)  # the caller may hold the import lock


def _warn(worker: Any, text: str) -> None:
    with suppress(RuntimeError, OSError):  # the scheduler is unreachable
        worker.log_event("warn", {"message": dask_pickle.dumps(text)})


def _reaches_edit(version: _Version | None, module: str) -> bool:
    if version is None or module in version.unaffected:
        return False

    # Most imports are of libraries, which are not worth listing the sent files for.
    is_sent = sentenvironment.may_be_sent(module) or any(name == module for _, name in sentenvironment.modules_at(version.changed))
    if is_sent and _find_route({module}, version.changed):
        return True

    version.unaffected.add(module)
    return False
