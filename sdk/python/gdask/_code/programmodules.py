"""Describe the program's own modules, so that workers can check them before each task; see gdask_tasks/programmodules.py."""

from __future__ import annotations

import ast
import hashlib
import linecache
import os
import pickle
import sys
import tempfile
import time
import traceback
import types
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import cloudpickle  # type: ignore[import-untyped]
import dask.config

from gdask import notices
from gdask._code import assignments, coderoots, definitions, loadedcode, taskreach
from gdask._code.searchbudget import SearchBudget
from gdask_compat import importedcode, importstatements
from gdask_compat.settingvalues import WORKERS_OWN, Setting, describe
from gdask_pickle.single import PLAIN

ALLOW_DIFFERENCES = "gdask.client.allow-code-differences"
LOADED_FILE = "gdask-loaded.pickle"  # makes an environment a version of the workers' own
MAX_VALUE = 50 << 20  # bytes of an assigned value that is sent
CLEAR_CACHE = "cache_clear"

_tracker = importedcode.tracker()

# The hashes under which workers have reported each module, by scheduler address and environment.
_imported: defaultdict[tuple[str, str], defaultdict[str, set[str]]] = defaultdict(lambda: defaultdict(set))
ANY_MODULE = ""  # in those, says that workers have run code whose imports are unknown


def is_checked() -> bool:
    """Return whether tasks must run the program's code."""
    return not dask.config.get(ALLOW_DIFFERENCES, False)


def loaded_sources() -> dict[str, bytes]:
    """Return the sources that the program's own workers must import, whatever happens to the files."""
    return {version.name: version.source for version in _loaded_modules()}


def _loaded_modules() -> list[loadedcode.Version]:
    """Return the modules that workers must import themselves. A module that is pickled by value is part of each task."""
    if not is_checked():
        return []

    by_value = tuple(f"{name}." for name in cloudpickle.list_registry_pickle_by_value())
    versions = loadedcode.program.versions()
    return [version for version in versions if not loadedcode.is_dask(version.name) and not f"{version.name}.".startswith(by_value)]


def note_imported(address: str, environment: str, modules: Mapping[str, str]) -> None:
    """Record what a worker has imported."""
    for name, code in modules.items():
        _imported[address, environment][name].add(code)


class ProgramModules:
    """What one client's tasks expect of the program's modules."""

    def __init__(self) -> None:
        self.codes: dict[str, str] = {}  # the hash of each module that the program has loaded or has a statement for
        self.has_plugins = False  # they may have given the workers other files on purpose
        self.has_snapshot = False  # `gdask run` has sent the project's files, so edits that the program has not loaded do not count
        self.is_unsent = False  # the scheduler lacks the current description
        self.searches = SearchBudget()

        self._sources: dict[str, bytes] = {}  # of the loaded modules
        self._unloaded: list[loadedcode.Version] = []
        self._settings: dict[Setting, tuple[Any, str, bytes | None]] = {}  # the mark, token and pickle of each assigned value
        self._marks: dict[Setting, Any] = {}  # of everything that had been assigned at the last search
        self._replaced: dict[Setting, Any] = {}  # the marks that settings had when the program gave workers their own values
        self._roots = taskreach.Roots()
        self._last_function: Any = None  # the code of the last one that was added to those
        self._uses: taskreach.Reach | None = None  # of the tasks; worked out only once something has been assigned
        self._watch = assignments.Watch(())
        self._seen: Any = None  # the state of the imports at the last search
        self._has_no_modules = False  # at the last search; only an import or a cell can change that
        self._searched_cell = -1  # at the last search for unloaded modules
        self._file: Any = None  # of the last environment

    def note_call(self, function: Any, arguments: Collection[Any]) -> None:
        """Record a submitted call. This is fast for a loop over one function."""
        is_current = self._seen == (_tracker.changes, notices.cells)
        if is_current and not self.codes:
            return

        code = function.__code__ if type(function) is types.FunctionType and not function.__closure__ else None
        is_known = code is self._last_function is not None and is_current
        self._last_function = code
        if not (is_known and PLAIN.issuperset(map(type, arguments))):
            self.note_tasks(arguments if is_known else [function, *arguments])

    def note_tasks(self, objects: Iterable[Any]) -> None:
        """Record the functions and classes in some tasks."""
        if (self.codes or self._seen != (_tracker.changes, notices.cells)) and self._roots.add(objects) and self._uses:
            self._uses = None
            self.searches.renew()

    def note_setup(self, objects: Collection[Any]) -> None:
        """Record a function or plugin that workers run now. What it assigns there replaces the program's earlier assignments."""
        self.note_tasks(objects)
        if assigned := loadedcode.program.assigned():
            changes = taskreach.changes_by(objects, loaded_sources())
            self._replaced |= {Setting(module, name): mark for module, values, name, mark in assigned if values.is_set_by(name, changes)}
            self.is_unsent = True

    def may_have_changed(self) -> bool:
        """Return whether `update` has anything to do. This is fast enough to call for each task."""
        if self._seen != (_tracker.changes, notices.cells):
            return True
        return not self._has_no_modules and (self.searches.is_due() or self._watch.has_changed())

    def compare(self, imported: Mapping[str, str]) -> None:
        """Have the next submission look again if a worker has imported another version."""
        if any(self.codes.get(name, code) != code for name, code in imported.items()):
            self.searches.renew()

    def has_assignment(self) -> bool:
        """Return whether the program has assigned one of the watched places since the last update."""
        return self._watch.has_changed()

    def update(self) -> list[str]:
        """Look at the program again, and return the names of the modules and settings whose meaning has changed."""
        start = time.thread_time()
        is_first = self._seen is None
        versions = _loaded_modules()
        self._seen = _tracker.changes, notices.cells

        changed = self._update_modules(versions) + self._update_settings()
        self._watch = loadedcode.program.watch(self._uses) if versions else assignments.Watch(())

        if changed:  # a program that changes something in a loop has each change found
            self.searches.renew()
        self.searches.spend(time.thread_time() - start)
        self._has_no_modules = not self.codes and is_checked()
        return [] if is_first else changed

    def _update_modules(self, versions: list[loadedcode.Version]) -> list[str]:
        sources = {version.name: version.source for version in versions}
        is_stale = any(loadedcode.stamp_of(version.file) != version.stamp for version in self._unloaded)
        if is_stale or sources != self._sources or self._searched_cell != notices.cells:
            self._searched_cell = notices.cells
            self._unloaded = _unloaded_modules(versions) if is_checked() and not self.has_snapshot else []

        codes = {version.name: version.code for version in (*self._unloaded, *versions)}
        changed = [name for name, code in codes.items() if self.codes.get(name, code) != code]
        self.is_unsent = self.is_unsent or codes != self.codes
        self._uses = self._uses if codes == self.codes else None
        self.codes = codes
        self._sources = sources
        return changed

    def _update_settings(self) -> list[str]:
        assigned = [found for found in loadedcode.program.assigned() if found[0] in self._sources] if self._sources else []
        if is_new_analysis := bool(assigned and not self._uses):
            self._uses = taskreach.uses_of(self._roots.words, self._sources | {version.name: version.source for version in self._unloaded})

        settings = {}
        marks = {}
        for module, values, name, mark in assigned:
            setting = Setting(module, name)
            marks[setting] = mark
            known = self._settings.get(setting)
            known = known if known and known[0] == mark else None
            if self._uses and ((known and not is_new_analysis) or values.is_setting(name, self._uses)):
                settings[setting] = known or (mark, *describe(setting.get()))
                if not _can_send(settings[setting][2]) and values.may_be_state(name, self._uses):
                    del settings[setting]

        # A setting may also be new because a task now reads it, which changes nothing for the earlier ones.
        tokens = [{setting: found[1] for setting, found in each.items()} for each in (settings, self._settings)]
        differing = {setting for setting, _ in tokens[0].items() ^ tokens[1].items()}
        changed = sorted(str(setting) for setting in differing if marks.get(setting) != self._marks.get(setting))
        self._settings = settings
        self._marks = marks
        self._replaced = {setting: mark for setting, mark in self._replaced.items() if marks.get(setting) == mark}
        self.is_unsent = self.is_unsent or bool(differing or (settings and is_new_analysis))  # it may have found other caches
        return changed

    def message(self, is_own: bool, is_sent: bool) -> dict[str, Any]:
        """Return the message for the scheduler. Sources and values go only to the program's own cluster, or with `send`."""
        self.is_unsent = False
        parts: list[bytes] = []  # the scheduler stores each only once, however many descriptions have it

        def add(part: bytes) -> int:
            parts.append(part)
            return len(parts) - 1

        settings = {}
        for setting, (_, token, pickled) in self._settings.items():
            is_sendable = (is_own or is_sent) and _can_send(pickled)
            caches = self._uses.caches_of(*setting) if self._uses else []
            caches = caches if caches and self._clears_caches() else []
            token = WORKERS_OWN if setting in self._replaced else token
            settings[tuple(setting)] = token, add(pickled or b"") if is_sendable else None, caches

        codes = {} if is_sent else self.codes
        sources = {name: add(source) for name, source in self._sources.items()} if is_own and not is_sent else {}
        described = {"codes": codes, "sources": sources, "settings": settings, "has_plugins": self.has_plugins}
        described["is_own"] = is_own and not self.has_snapshot  # then a restart does not help
        return {"op": "gdask-modules", "description": [*parts, pickle.dumps(described)] if codes or settings else []}

    def _clears_caches(self) -> bool:
        """Return whether the program has a call that clears a cache. Without one, its own caches keep their results too."""
        callers = (frame for frame, _ in traceback.walk_stack(sys._getframe()) if coderoots.is_users(str(frame.f_globals.get("__name__"))))
        if any(CLEAR_CACHE in frame.f_code.co_names for frame in callers):  # code that was typed has no source
            return True

        cells = getattr(sys.modules.get("__main__"), "_ih", ())  # IPython's input history
        main = [text.encode() for text in (*cells, "".join(linecache.getlines(_script())))]
        return any(_reads_attribute(source, CLEAR_CACHE) for source in (*main, *self._sources.values()))

    def is_outdated_on(self, address: str, environment: str, since: int, is_busy: bool) -> bool:
        """Return whether workers that started after `since` may have imported other versions. A restart loses their caches."""
        imported = _imported[address, environment]
        if any(imported[name] - {code} for name, code in self.codes.items() if name in imported) and not self.has_plugins:
            return True

        reloaded = [name for name, when in loadedcode.program.changed_at.copy().items() if when > since and name in self.codes]
        return bool(reloaded) and (is_busy or ANY_MODULE in imported or bool(_script()))  # workers import the script as they start

    def environment_spec(self) -> dict[str, Any]:
        """Return an environment that is the workers' own, but started again. Its file lives until the next call."""
        self._file = tempfile.TemporaryDirectory(prefix="gdask-loaded-")
        path = Path(self._file.name, LOADED_FILE)
        version = hashlib.sha256(repr(sorted(self.codes.items())).encode()).hexdigest()
        path.write_bytes(pickle.dumps((version, self._sources if _script() else {})))

        layer = {"name": "code", "role": "code", "files": [[LOADED_FILE, str(path)]]}
        python = {"version": f"{sys.version_info.major}.{sys.version_info.minor}"}
        return {"send": "code", "name": "edited", "python": python, "path": ["."], "layers": [layer]}


def _can_send(pickled: bytes | None) -> bool:
    return pickled is not None and len(pickled) <= MAX_VALUE


def _reads_attribute(source: bytes, name: str) -> bool:
    nodes = ast.walk(importstatements.parse(source)) if name.encode() in source else ()  # parsing every module would be slow
    return any(isinstance(node, ast.Attribute) and node.attr == name for node in nodes)


def _script() -> str:
    file = getattr(sys.modules.get("__main__"), "__file__", None)
    return file if isinstance(file, str) and "ipykernel" not in sys.modules else ""


def _unloaded_modules(loaded: list[loadedcode.Version]) -> list[loadedcode.Version]:
    """Return the project's modules that only functions import, which the program may never run itself."""
    versions = list(loaded)
    seen = {*sys.stdlib_module_names, *importedcode.NEVER_COMPARED, *sys.modules.copy()}

    def add(names: Iterable[str]) -> None:
        new = {name for name in names if not loadedcode.is_dask(name)} - seen
        seen.update(new)
        versions.extend(filter(None, map(_read_own, sorted(new))))

    add(_imports_of_main())
    for version in versions:  # grows during the loop
        add(importstatements.modules_in(version.source, version.name, os.path.basename(version.file) == "__init__.py"))
    return versions[len(loaded) :]


def _read_own(name: str) -> loadedcode.Version | None:
    spec = importedcode.find_source(name)
    if spec and spec.origin and spec.origin.endswith(".py") and not coderoots.is_installed(Path(spec.origin)):
        with suppress(OSError):
            return loadedcode.Version.read(name, spec.origin)
    return None


def _imports_of_main() -> list[str]:
    """Return the modules that the script imports, or that the cells of a notebook's functions do."""
    values = getattr(sys.modules.get("__main__"), "__dict__", {})
    files = {_script()} if _script() else {code.co_filename for code in definitions.code_of("__main__", values)}
    return [name for file in files for name in importstatements.modules_in("".join(linecache.getlines(file)).encode(), "__main__", False)]
