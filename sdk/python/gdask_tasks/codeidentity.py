"""Identify the code that a task can run, for Task.Fingerprint in the Go SDK.

Nothing is imported, so the result is the same before and after a task has imported its modules. Installed packages
count by version. Any other module counts by content, if the task or another such module names it.
"""

from __future__ import annotations

import ast
import functools
import hashlib
import os
import pkgutil
import platform
import re
import sys
import time
from collections.abc import Iterable
from contextlib import suppress
from importlib.machinery import ModuleSpec, PathFinder
from typing import Any

from gdask_compat import importedcode, importstatements

from . import sentcode

_STARTED = time.time()
_DOTTED_NAME = re.compile(r"[\w.:]{1,255}")
_IGNORED = re.compile(r"__\w+__|sitecustomize|usercustomize")

hashed_files: set[str] = set()  # a running task must import these as they were, or its result would be cached for other code


class UnknownCodeError(Exception):
    """The files do not describe the code that this process has loaded."""

    def __init__(self, problem: str) -> None:
        super().__init__(f"{problem}; restart the workers")


def identify(names: Iterable[str]) -> str:
    """Return a hash of the interpreter, the installed packages and the modules that `names` can reach."""
    tracker = importedcode.tracker()
    tracker.scan()

    search = _Search(tracker)
    search.run(words_in(names) | _words_of_script())
    search.check_reloads()

    identity = sys.version, platform.machine(), _packages(tracker), sorted(search.digests.items())
    return hashlib.sha256(repr(identity).encode()).hexdigest()


def _packages(tracker: importedcode.Tracker) -> list[tuple[str, str]]:
    """Return the versions of all installed packages, since any of them may be imported later."""
    for loaded in {module.distribution for module in tracker.modules.copy().values() if module.distribution}:
        if not _predates_process(loaded.metadata):
            raise UnknownCodeError(f"package {loaded.name} was installed or removed after the worker started")

    installed = {name: found.version for path in reversed(sys.path) for name, found in importedcode.distributions_in(path or ".").items()}
    return sorted(installed.items())


class _Search:
    """The modules that some words name, directly or through other modules."""

    def __init__(self, tracker: importedcode.Tracker) -> None:
        self.digests: dict[str, str] = {}  # by module
        self._tracker = tracker
        self._words: dict[str, frozenset[str]] = {}  # what each module names
        self._namespaces: dict[str, list[str]] = {}  # these may be directories of data, so only named children count
        self._visited: set[str] = set()

    def run(self, words: frozenset[str]) -> None:
        known = None
        while known != len(self._visited):
            known = len(self._visited)
            words = words.union(*self._words.values())

            for word in words - sentcode.OWN_PACKAGES:
                self._visit(word, None)
            for package, path in list(self._namespaces.items()):
                for child in words & _children(path):
                    self._visit(f"{package}.{child}", path)

    def check_reloads(self) -> None:
        """Raise if a module may still hold functions from before upload_file or importlib.reload replaced them."""
        versions = {name: self._tracker.versions[name] for name in self.digests if name in self._tracker.versions}
        for replaced in (name for name in versions if len(versions[name]) > 1):
            for name in versions:
                if versions[name][-1] < versions[replaced][-1] and replaced.rpartition(".")[2] in self._words.get(name, ()):
                    raise UnknownCodeError(f"module {replaced} was reloaded after {name} imported it")

    def _visit(self, name: str, path: list[str] | None) -> None:
        last = name.rpartition(".")[2]
        if name in self._visited or _IGNORED.fullmatch(last):
            return
        self._visited.add(name)

        recorded = self._tracker.modules.get(name) if name in sys.modules else None
        if recorded and not importedcode.is_editable(recorded.distribution):
            return

        spec = self._find(name, path)
        if spec is None or importedcode.is_standard(spec.origin or ""):
            return

        locations = list(spec.submodule_search_locations or ())
        if not spec.has_location:
            self._namespaces[name] = locations
        elif recorded or _is_source(name, spec):
            self._add(name, spec, recorded)
            for child in _children(locations):
                self._visit(f"{name}.{child}", locations)

    def _find(self, name: str, path: list[str] | None) -> ModuleSpec | None:
        module: Any = sys.modules.get(name)
        if module is None:
            # With its full name, a namespace package would need its parent to be imported.
            return self._tracker.find(name) if path is None else PathFinder.find_spec(name.rpartition(".")[2], path)

        spec: ModuleSpec | None = object.__getattribute__(module, "__dict__").get("__spec__")  # getattr would load a lazy module
        if spec is None:
            raise UnknownCodeError(f"module {name} was not loaded from a file")
        return spec

    def _add(self, name: str, spec: ModuleSpec, recorded: importedcode.Imported | None) -> None:
        loader: Any = spec.loader
        origin = spec.origin or ""
        hashed_files.add(origin)
        content = loader.get_data(origin)
        digest = importedcode.digest_of(spec)

        is_edited = recorded is not None and recorded.digest != digest
        is_rebuilt = not digest and name in sys.modules and not _predates_process(origin)  # compiled modules have no digest
        if is_edited or is_rebuilt:
            raise UnknownCodeError(f"{origin} has changed since it was imported")
        if digest and name in sys.modules and recorded is None:
            raise UnknownCodeError(f"the import of {origin} was not recorded")
        if _has_ambiguous_bytecode(spec):
            raise UnknownCodeError(f"{spec.cached} may be outdated, and should be deleted")

        self.digests[name] = hashlib.sha256(content).hexdigest()
        self._words[name] = words_of_source(content) if digest else frozenset()


def _is_source(name: str, spec: ModuleSpec) -> bool:
    """Return whether a module can change while the versions of the packages do not."""
    named = ModuleSpec(name, None, origin=spec.origin, is_package=spec.submodule_search_locations is not None)
    return importedcode.is_editable(importedcode.distribution_of(named))


def _predates_process(path: str) -> bool:
    with suppress(OSError):
        return os.stat(path).st_mtime < _STARTED
    return False


def _has_ambiguous_bytecode(spec: Any) -> bool:
    """Return whether a source was edited in the second of its compilation. Python compares only whole seconds."""
    with suppress(OSError, TypeError):
        edited = os.stat(spec.origin).st_mtime
        compiled = os.stat(spec.cached).st_mtime
        return int(edited) <= compiled < edited
    return False


def _children(path: list[str]) -> set[str]:
    """Return the possible submodules of a package, including those in zip files and directories without __init__.py."""
    names = {module.name for module in pkgutil.iter_modules(path)}
    for directory in filter(os.path.isdir, path):
        names.update(filter(str.isidentifier, os.listdir(directory)))
    return names


def words_in(names: Iterable[str]) -> frozenset[str]:
    """Return the parts of the strings that look like dotted names."""
    words = (word for name in names if _DOTTED_NAME.fullmatch(name) for word in re.split("[.:]", name))
    return frozenset(filter(str.isidentifier, words))


def _words_of_script() -> frozenset[str]:
    """Return what the program's script names. Its imports can have side effects, such as registering pandas accessors."""
    script = sys.modules.get("__mp_main__")
    path = getattr(script, "__file__", None)
    if not path or getattr(script, "__name__", "") != "__mp_main__":  # otherwise it is an alias of this process's own
        return frozenset()

    with open(path, "rb") as source:
        return words_of_source(source.read())


@functools.lru_cache(4096)
def words_of_source(source: bytes) -> frozenset[str]:
    """Return the names that a module imports anywhere, or may pass to importlib."""
    constants = (node.value for node in ast.walk(importstatements.parse(source)) if isinstance(node, ast.Constant))
    imported = (name.removesuffix("*") for name in importstatements.imports_in(source))
    return words_in([*imported, *(value for value in constants if isinstance(value, str))])
