"""Run each task with its program's modules and settings, or fail it first. gdask._code.programmodules.py describes them.

Only the modules that a task reaches count: those that its pickle or its inputs name, and those that they import.
"""

from __future__ import annotations

import functools
import os
import pickle
import sys
import threading
import time
import types
from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from importlib.machinery import ModuleSpec, SourceFileLoader
from typing import TYPE_CHECKING, Any

from distributed.exceptions import Reschedule

from gdask_compat import importedcode, importstatements
from gdask_compat.referents import definitions_in
from gdask_compat.settingvalues import DELETED, WORKERS_OWN, Setting, describe, is_only_named

from . import sentenvironment

if TYPE_CHECKING:
    from .processapi import ProcessAPI
    from .run import Run

MAX_PROGRAMS = 64  # descriptions that are kept
MAX_PROGRAM_BYTES = 64 << 20  # of those, apart from the latest
MAX_SEARCHED = 200  # objects inside a task's inputs

# Seconds for which a task waits for a running one that needs another value of a setting, before it returns to the scheduler.
SETTING_PATIENCE = 60
SETTING_DEADLINE = 3600  # it fails if it finds the same run in its way after this long
SECEDED_PATIENCE = 0.2  # such a task may be waiting for the thread, for its nested tasks

POLL_INTERVAL = 0.005  # seconds
OPT_OUT = "If the difference is deliberate, set gdask.client.allow-code-differences in Dask's configuration"

_CACHED = type(functools.cache(abs))
_tracker = importedcode.tracker()


class _LoadedSource(SourceFileLoader):
    """Loads the version of a module that the program has, at the path of a file that has changed since."""

    def __init__(self, spec: ModuleSpec, source: bytes) -> None:
        super().__init__(spec.name, str(spec.origin))
        self._source = source

    def get_data(self, path: str) -> bytes:
        return self._source if path == self.path else super().get_data(path)

    def get_code(self, fullname: str) -> types.CodeType:
        return compile(self._source, self.path, "exec", dont_inherit=True)


def pin(sources: Mapping[str, bytes]) -> None:
    """Import these versions until a task says otherwise. This is for the imports of the program's script.

    A worker class gets its modules from their files, since `reload` chooses its version.
    """
    _tracker.before_import = lambda spec: None if sentenvironment.runs_operator_code else _substitute(spec, sources.get(spec.name))


def _substitute(spec: ModuleSpec, source: bytes | None) -> None:
    if source is not None and importedcode.code_of(importedcode.source_of(spec)) not in ("", importedcode.code_of(source)):
        spec.loader = _LoadedSource(spec, source)


class Program:
    """One version of a program's modules and settings."""

    def __init__(self, parts: Sequence[bytes], uploads: str) -> None:
        described = pickle.loads(parts[-1]) if parts else {}  # it refers to the other parts by index
        self.size = sum(map(len, parts))
        self.codes: dict[str, str] = described.get("codes", {})
        self.sources = {name: parts[index] for name, index in described.get("sources", {}).items()}
        self.settings: dict[Setting, tuple[str, bytes | None]] = {}  # a token, and a pickle if the value was sent
        self.caches: dict[Setting, list[str]] = {}  # the names of the cached functions that may read each setting
        for name, (token, index, caches) in described.get("settings", {}).items():
            self.settings[Setting(*name)] = token, None if index is None else parts[index]
            self.caches[Setting(*name)] = caches
        self.is_own = bool(described.get("is_own"))
        self._uploads = uploads if described.get("has_plugins") else None
        self._differing: tuple[int, list[str]] = (-1, [])  # with the tracker's changes at that time
        self._users: dict[str, frozenset[str]] = {}

    def is_uploaded(self, spec: ModuleSpec | None) -> bool:
        """Return whether the program may have given a module to the workers itself, which then need not be the one that it runs."""
        return bool(self._uploads and spec and str(spec.origin).startswith(self._uploads))

    def differing(self) -> list[str]:
        """Return the modules of which this process has, or would import, another version."""
        if self._differing[0] != _tracker.changes:
            self._differing = _tracker.changes, [name for name in self.codes if self._differs(name)]
        return self._differing[1]

    def _differs(self, name: str) -> bool:
        imported = _tracker.modules.get(name) if name in sys.modules else None
        if name in self.sources and name not in sys.modules:
            return False
        code = imported.code if imported and imported.code else importedcode.code_of(importedcode.source_of(importedcode.find_source(name)))
        return code not in ("", self.codes[name]) and not self.is_uploaded(importedcode.find_source(name))

    def users_of(self, module: str) -> frozenset[str]:
        """Return a module and those that import it, directly or not."""
        if module not in self._users:
            users = {module}
            while more := {name for name, imports in self._imports.items() if name not in users and not users.isdisjoint(imports)}:
                users |= more
            self._users[module] = frozenset(users)
        return self._users[module]

    @functools.cached_property
    def _imports(self) -> dict[str, set[str]]:
        imports = {}
        for name in self.codes or [name for name, module in _tracker.modules.copy().items() if module.digest]:
            spec = importedcode.find_source(name)
            source = self.sources.get(name) or importedcode.source_of(spec) or b""
            is_package = bool(spec and spec.submodule_search_locations is not None)
            imports[name] = importstatements.modules_in(source, name, is_package) | {name.rpartition(".")[0]}
        return imports


class Modules:
    """The programs whose tasks this process has run, and the settings that it has assigned for them."""

    def __init__(self, process: ProcessAPI) -> None:
        self._process = process
        self._programs: dict[str | None, Program] = {None: Program((), "")}  # by ID
        self._assigned: dict[Setting, tuple[str, Callable[[], None]]] = {}  # the token of the current value, and what undoes it
        self._caches: defaultdict[Setting, set[str]] = defaultdict(set)  # all that programs have named; see Program.caches
        self._lock = threading.RLock()  # held to change any of these
        self._announced: set[Setting] = set()  # tasks have waited long for these
        self._latest_own: Program | None = None  # that has sent its sources
        self._pinned = _tracker.before_import
        _tracker.before_import = self._before_import

    def admit(self, run: Run, inputs: Collection[Any] = ()) -> None:
        """Prepare the modules for a run, or raise the reason why it cannot run here. The functions and classes in its inputs count too."""
        identifier = run._message.get("modules")
        program = run.program = self._programs.get(identifier) or self._fetch(run, str(identifier))
        if not (program.settings or self._assigned or (program.codes and program.differing())):
            return

        run.modules = {*run.modules, *(str(found.__module__) for found in definitions_in(inputs, MAX_SEARCHED + len(inputs)))}
        for name in program.differing():
            if _reaches(run, program.users_of(name)):
                raise self._mismatch(name, program)

        start = time.monotonic()
        while conflict := self._assign(run, program):
            setting, other = conflict
            now = time.monotonic()
            other.delayed = other.delayed or {}
            delay = now - other.delayed.setdefault(run.key, start)  # over all its attempts
            if delay >= SETTING_DEADLINE:
                del other.delayed[run.key]
                raise RuntimeError(
                    f"task {other.key} on worker {self._worker} needs another value of {setting}, and has kept this task waiting for "
                    f"{SETTING_DEADLINE} seconds, which is the limit; pass the value as an argument, or submit this task afterward")
            if delay >= SETTING_PATIENCE:
                self._announce(setting)
            if now - start >= (SECEDED_PATIENCE if other.seceded else SETTING_PATIENCE) or run.is_cancelled:
                raise Reschedule
            time.sleep(POLL_INTERVAL)

    def _announce(self, setting: Setting) -> None:
        if setting in self._announced:
            return

        self._announced.add(setting)
        text = f"tasks take turns on a worker, since they need different values of {setting}; pass it as an argument to run them together"
        with suppress(RuntimeError, OSError):  # the scheduler is unreachable
            self._process.request("log-event", {"topic": "warn", "msg": {"message": pickle.dumps(text)}})

    @property
    def _worker(self) -> str:
        return self._process.welcome["worker"]

    def _fetch(self, run: Run, identifier: str) -> Program:
        reply = self._process.request("scheduler", {"op": "task_modules", "key": run.key})
        program = Program(reply["description"], os.path.dirname(self._process.welcome["local_directory"]) + os.sep)
        if reply["id"] == identifier:  # otherwise the task has been cancelled
            with self._lock:
                while len(self._programs) > MAX_PROGRAMS or sum(kept.size for kept in self._programs.values()) > MAX_PROGRAM_BYTES:
                    del self._programs[next(filter(None, self._programs))]
                self._programs[identifier] = program
                for setting, names in program.caches.items():
                    self._caches[setting].update(names)
                self._latest_own = program if program.sources else self._latest_own
        return program

    def _before_import(self, spec: ModuleSpec) -> None:
        run = self._process.current_run()
        program = run.program if run else None
        if program is None and self._latest_own:  # as in another thread, which unpickles a result
            program = self._latest_own if spec.name in self._latest_own.sources else None
        if program is None or spec.name not in program.codes:
            if self._pinned and not str(spec.origin).startswith(os.path.dirname(self._process.welcome["local_directory"]) + os.sep):
                self._pinned(spec)
        elif spec.name not in sys.modules and not program.is_uploaded(spec):
            _substitute(spec, program.sources.get(spec.name))
            if importedcode.code_of(importedcode.source_of(spec)) not in ("", program.codes[spec.name]):
                raise self._mismatch(spec.name, program)

    def _mismatch(self, module: str, program: Program) -> RuntimeError:
        origin = getattr(importedcode.find_source(module), "origin", None)
        step = 'Connect with send="code" to run the program\'s version'
        if program.is_own:
            step = "Submit it again, or call client.restart()"
        return RuntimeError(
            f"module {module} on worker {self._worker} ({origin}) differs from this program's, so the task cannot run. {step}. {OPT_OUT}")

    def _assign(self, run: Run, program: Program) -> tuple[Setting, Run] | None:
        """Give the settings that a run reaches its program's values. Return one that another run still needs, and that run."""
        with self._lock:
            reached = [setting for setting in {*program.settings, *self._assigned} if _reaches(run, program.users_of(setting.module))]
            changes = [setting for setting in sorted(reached) if not self._has(setting, program)]

            # An entry sends the runs that start from now on here, so that none can slip in between the search and the assignment.
            run.program = None
            for setting in changes:
                self._assigned.setdefault(setting, ("", lambda: None))
            for other in list(self._process.running.values()):
                for setting in changes if other.program and other.program is not program else ():
                    if _reaches(other, (other.program if other.program.codes else program).users_of(setting.module)):
                        return setting, other

            # An object is put back before its attributes get new values, and after they have their old ones.
            run.program = program
            for setting in reversed(changes):
                _, undo = self._assigned.pop(setting)
                if program.settings.get(setting, ("",))[0] != WORKERS_OWN:
                    undo()
            for setting in changes:
                self._clear_caches(setting, program)
                self._change(setting, program)
            return None

    def _has(self, setting: Setting, program: Program) -> bool:
        """Return whether a setting is as a program needs it. Tasks may change what was assigned for them."""
        current = self._assigned.get(setting, ("",))[0]
        if setting not in program.settings:
            return not current
        token = program.settings[setting][0]
        return current == token or (not current and (token == WORKERS_OWN or describe(setting.get())[0] == token))

    def _change(self, setting: Setting, program: Program) -> None:
        if self._has(setting, program):
            return

        token, pickled = program.settings[setting]
        value = pickle.loads(pickled) if pickled else DELETED
        if pickled is None:
            reason = "cannot be pickled, or is too large" if program.is_own else 'is sent only with send="code", and if it can be pickled'
            raise self._not_sent(setting, reason)
        if is_only_named(value, pickled) and describe(value)[0] != token:
            raise self._not_sent(setting, "is a function whose code or defaults were changed in place, which a pickle omits")

        self._assigned[setting] = token, setting.keep()
        setting.set(value)

    def _not_sent(self, setting: Setting, reason: str) -> RuntimeError:
        return RuntimeError(
            f"the program has assigned {setting}, which the task may read, but worker {self._worker} has another value. It {reason}; "
            f"pass it as an argument, or edit the file. {OPT_OUT}")

    def _clear_caches(self, setting: Setting, program: Program) -> None:
        """Clear the caches of functools that may hold results for another value of a setting."""
        names = self._caches[setting]
        for module in filter(None, map(sys.modules.get, program.users_of(setting.module))) if names else ():
            for owner in (module, *(value for value in vars(module).copy().values() if issubclass(type(value), type))):
                for value in (vars(owner)[name] for name in names if name in vars(owner)):
                    function = value.__func__ if type(value) in (classmethod, staticmethod) else value
                    if type(function) is _CACHED:
                        function.cache_clear()


def _reaches(run: Run, modules: Collection[str]) -> bool:
    """Return whether a run's pickle names one of the modules, or a package and the rest as in `from package import module`."""
    pickled = run.pickled_call()

    def is_named(name: str) -> bool:
        text = name.encode()
        return name in run.modules or (len(text) < 256 and b"\x8c%c%s" % (len(text), text) in pickled)

    return any(is_named(name) or ("." in name and all(map(is_named, name.rpartition(".")[::2]))) for name in modules)
