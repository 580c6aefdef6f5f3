"""Record which code this process has imported, so that clients can compare theirs with their workers'.

An installed distribution is identified by its version, and any other module by a hash of its source. Both are taken
at import, because the files may change afterwards. The scheduler sends the text of this file to Dask's workers.
"""

from __future__ import annotations

import codecs
import functools
import hashlib
import importlib.util
import os
import re
import struct
import sys
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from importlib.machinery import ModuleSpec
from typing import Any, NamedTuple

IMPORTS_TOPIC = "gdask-imports"  # of the events that carry reports; see core/scheduler/loop/imports.go
EDITED = "edited"  # replaces the hash of a module whose file has changed since its import

# Small distributions are hashed too, since one may be a copy of the project that a client is editing.
SMALL_RECORD = 64 << 10  # bytes
ENTRY_POINT = r"^\s*\w+(?=[\w.]*:[\w.]+\s*$)"  # matches the top-level module in a line of a .start file

NEVER_COMPARED = {
    "sitecustomize", "usercustomize", "_distutils_hack", "_virtualenv", "gdask", "gdask_autoload", "gdask_bundled", "gdask_compat",
    "gdask_graph", "gdask_pickle", "gdask_plugin", "gdask_program", "gdask_tasks", "gdask_token", "gdask_worker",
}  # fmt: skip

# Matches a string literal, which is kept, or else the comments and blank lines at the end of a line. Tokenizing would slow down imports.
_COMMENTS = re.compile(
    rb"""(\"\"\"(?:[^"\\]|\\.|"(?!""))*\"\"\"|\'\'\'(?:[^'\\]|\\.|'(?!''))*\'\'\'|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*')"""
    rb"""|[ \t]*(?:#[^\n]*)?(?:\n[ \t]*(?:#[^\n]*)?)*(\n)""",
    re.DOTALL,
)
_METADATA = re.compile(r"([^-]+)-([^-]+)(?:-py.*)?\.(?:dist|egg)-info")


class Distribution(NamedTuple):
    """An installed package."""

    name: str  # normalized
    version: str
    metadata: str  # the path of its .dist-info directory


class Imported(NamedTuple):
    """A module as it was at import."""

    digest: str  # empty if it was not hashed
    distribution: Distribution | None
    code: str = ""  # like digest, without comments


class Tracker:
    """An import hook that records modules, and leaves finding and loading them to the other hooks."""

    gdask_tracker = 2  # the version of this interface; a process can have several copies of this file

    def __init__(self) -> None:
        self.modules: dict[str, Imported] = {}
        self.changes = 0  # of `modules`
        self.versions: dict[str, list[int]] = {}  # the value of `changes` for each version of a module
        self.listeners: list[Callable[[ModuleSpec, Distribution | None, bool], None]] = []  # called with each record
        self.before_import: Callable[[ModuleSpec], None] | None = None  # may change the spec, or raise an error
        self._skipped = set(NEVER_COMPARED)  # top-level packages whose submodules need no record
        self._scanned: set[str] = set()
        self._searches: set[tuple[int, str]] = set()  # in progress, by thread and module

    def find_spec(self, name: str, path: Sequence[str] | None = None, target: Any = None) -> ModuleSpec | None:
        top = name.partition(".")[0]
        if top in (NEVER_COMPARED if top == name else self._skipped):
            return None

        spec = self.find(name, path, target)
        if spec is not None:
            if self.before_import:
                self.before_import(spec)
            with suppress(Exception):  # an import must never fail because of its record
                self._record(spec, is_importing=True)
        return spec

    def find(self, name: str, path: Sequence[str] | None = None, target: Any = None) -> ModuleSpec | None:
        """Return the spec that the hooks after this one find, without recording it."""
        search = (threading.get_ident(), name)
        if search in self._searches:  # a later hook is asking all the others
            return None

        self._searches.add(search)
        try:
            return self._ask_later_hooks(name, path, target)
        finally:
            self._searches.discard(search)

    def _ask_later_hooks(self, name: str, path: Sequence[str] | None, target: Any) -> ModuleSpec | None:
        finders: list[Any] = list(sys.meta_path)
        for finder in finders[finders.index(self) + 1 :] if self in finders else ():
            if not hasattr(finder, "find_spec"):  # only Python itself knows how to call a legacy finder
                break
            spec: ModuleSpec | None = finder.find_spec(name, path, target)
            if spec is not None:
                return spec
        return None

    def state(self) -> tuple[int, int]:
        """Return a value that changes whenever the report may have. This is fast enough to call for each task."""
        return self.changes, len(sys.modules)

    def scan(self, installed: bool = True) -> None:
        """Record the modules that the hook did not see. Those in site-packages take longer, and can be left for later."""
        for name in sorted(map(str, sys.modules.copy().keys() - self._scanned)):  # packages first
            if name not in self.modules and name.partition(".")[0] not in self._skipped:
                with suppress(Exception):  # sys.modules can hold anything
                    spec = object.__getattribute__(sys.modules[name], "__spec__")  # getattr would load a lazy module
                    if not installed and not {"site-packages", "dist-packages"}.isdisjoint(spec.origin.split(os.sep)):
                        continue
                    if spec.name == name:
                        self._record(spec, is_importing=False)
            self._scanned.add(name)

    def report(self) -> dict[str, Any]:
        """Return the hashes of the imported modules and the versions of the imported distributions."""
        self.scan()
        found = {name: module for name, module in self.modules.copy().items() if name in sys.modules}
        return {
            "environment": os.environ.get("GDASK_PYTHON_WORKER_ENVIRONMENT", ""),
            "modules": {name: module.code for name, module in found.items() if module.code},
            "packages": {module.distribution.name: module.distribution.version for module in found.values() if module.distribution},
        }

    def _record(self, spec: ModuleSpec, is_importing: bool) -> None:
        if not spec.has_location or not spec.name.isprintable() or spec.name.startswith("__"):  # __main__, or an editable package's hook
            return
        if is_standard(spec.origin or ""):
            self._skipped.add(spec.name)
            return

        parent = self.modules.get(spec.name.rpartition(".")[0])
        distribution = parent.distribution if parent else distribution_of(spec)
        if distribution and spec.name in _editable_hooks(distribution):
            return

        if is_editable(distribution) or (is_importing and distribution and _is_small(distribution)):
            is_edited = not is_importing and _was_edited(spec)
            module = Imported(EDITED, distribution, EDITED) if is_edited else _hashed(source_of(spec), distribution)
            self._skipped.discard(spec.name)
        else:
            module = Imported("", distribution)
            self._skipped.add(spec.name)

        self._store(spec.name, module)
        for listener in self.listeners:
            listener(spec, distribution, is_importing)

    def set_source(self, name: str, source: bytes) -> None:
        """Correct the hashes of a module that has changed without an import, or has survived a failed one."""
        if (known := self.modules.get(name)) and known.digest:
            self._store(name, _hashed(source, known.distribution))

    def restore(self, name: str, module: Imported) -> None:
        """Undo `set_source`."""
        self._store(name, module)

    def _store(self, name: str, module: Imported) -> None:
        if self.modules.get(name) != module:
            self.modules[name] = module
            self.changes += 1
            self.versions.setdefault(name, []).append(self.changes)


def tracker() -> Tracker:
    """Return this process's tracker, and start it if necessary."""
    finders: list[Any] = sys.meta_path
    for finder in finders:
        if getattr(finder, "gdask_tracker", None) == Tracker.gdask_tracker:
            return finder  # type: ignore[no-any-return]

    started = Tracker()
    finders.insert(0, started)
    started.scan(installed=False)
    return started


def is_standard(origin: str) -> bool:
    """Return whether a spec's origin is in the standard library. A name cannot tell, since a project may have a wave.py."""
    library = os.path.dirname(os.__file__) + os.sep
    return origin in ("built-in", "frozen") or (origin.startswith(library) and f"-packages{os.sep}" not in origin.removeprefix(library))


def find_source(name: str) -> ModuleSpec | None:
    """Return the spec that this process would import a module from, without importing its packages."""
    top, *rest = name.split(".")
    with suppress(Exception):  # other import hooks can raise anything
        spec = sys.modules[top].__spec__ if top in sys.modules else tracker().find(top)
        if spec is None or not rest:
            return spec

        for directory in spec.submodule_search_locations or ():
            for path in (os.path.join(directory, *rest, "__init__.py"), os.path.join(directory, *rest) + ".py"):
                if os.path.isfile(path):
                    return importlib.util.spec_from_file_location(name, path)
    return None


def source_of(spec: ModuleSpec | None) -> bytes | None:
    """Return a module's source as it is now, if it has any. Compiled modules differ by platform."""
    with suppress(OSError, AttributeError):
        if spec and spec.origin and spec.origin.endswith(".py"):
            return bytes(spec.loader.get_data(spec.origin))  # type: ignore[union-attr]  # also reads from zip files
    return None


def digest_of(spec: ModuleSpec) -> str:
    """Return the hash of a module's source as it is now, or "" if it has none."""
    source = source_of(spec)
    return "" if source is None else digest_of_source(source)


def _hashed(source: bytes | None, distribution: Distribution | None) -> Imported:
    return Imported("" if source is None else digest_of_source(source), distribution, code_of(source))


def code_of(source: bytes | None) -> str:
    """Return a hash of a module's source that ignores comments and blank lines, or "" if it has none."""
    if source is None:
        return ""
    text = b"\n" + source.removeprefix(codecs.BOM_UTF8).replace(b"\r\n", b"\n") + b"\n"
    return digest_of_source(b"".join(filter(None, _COMMENTS.split(text))))


def digest_of_source(source: bytes) -> str:
    """Return the hash of a module's source, whatever its line endings are."""
    return hashlib.sha256(source.replace(b"\r\n", b"\n")).hexdigest()[:16]


def _was_edited(spec: Any) -> bool:
    """Return whether a module's source is known to have changed since its import, which left its size and time in a .pyc file."""
    with suppress(OSError, TypeError, struct.error):
        source = os.stat(spec.origin)
        with open(spec.cached, "rb") as file:
            uses_hash, *stamp = struct.unpack("<4xIII", file.read(16))

        if not uses_hash and not sys.dont_write_bytecode and stamp != [int(source.st_mtime) & 0xFFFFFFFF, source.st_size]:
            import psutil

            return bool(source.st_mtime > psutil.Process().create_time())  # otherwise the .pyc file is read-only
    return False


@functools.cache
def is_editable(distribution: Distribution | None) -> bool:
    """Return whether code can change while its version does not, because it does not come from a package index."""
    if distribution is None:
        return True
    has_url = os.path.exists(os.path.join(distribution.metadata, "direct_url.json"))
    return has_url and not _metadata_file(distribution, "INSTALLER").startswith(b"conda")  # conda's name their build directory


@functools.cache
def _editable_hooks(distribution: Distribution) -> set[str]:
    """Return the modules that an editable install imports at startup. They hold its paths on this host, and none of its code."""
    hooks: set[str] = set()
    if re.search(rb'"editable":\s*true', _metadata_file(distribution, "direct_url.json")):
        for name in re.findall(r"(?m)^[^,/\n]+\.(?:pth|start)(?=,)", os.fsdecode(_metadata_file(distribution, "RECORD"))):
            startup = os.fsdecode(_metadata_file(distribution, os.path.join(os.pardir, name)))
            hooks.update(re.findall(r"\bimport\s+(\w+)", startup))
            hooks.update(module.strip() for module in re.findall(f"(?m){ENTRY_POINT}", startup))
    return hooks


@functools.cache
def _is_small(distribution: Distribution) -> bool:
    with suppress(OSError):
        return os.path.getsize(os.path.join(distribution.metadata, "RECORD")) < SMALL_RECORD
    return False


def distribution_of(spec: ModuleSpec) -> Distribution | None:
    """Return the distribution that installed a module. importlib.metadata would take up to seconds to find out."""
    depth = spec.name.count(".") + (1 if spec.submodule_search_locations is None else 2)
    root, *parts = (spec.origin or "").rsplit(os.sep, depth)
    installed = distributions_in(root)
    name = normalized(spec.name)
    if name in installed:
        return installed[name]

    # Try similar names first, such as PyYAML for yaml, and then scikit-learn for sklearn.
    word = name.strip("_").rpartition("_")[2]
    line = os.fsencode(f"\n{'/'.join(parts)},")
    for candidate in sorted(installed.values(), key=lambda other: (word not in other.name, other.name[:1] != word[:1])):
        if record := _metadata_file(candidate, "RECORD"):
            if line in b"\n" + record:
                return candidate
        elif spec.name.encode() in _metadata_file(candidate, "top_level.txt").split():
            return candidate
    return None


def distributions_in(directory: str) -> dict[str, Distribution]:
    """Return the distributions in an entry of sys.path, by name."""
    try:
        return _listing(directory, os.stat(directory).st_mtime_ns)
    except (OSError, ValueError):
        return {}


@functools.lru_cache(64)
def _listing(directory: str, _modified: int) -> dict[str, Distribution]:
    matches = filter(None, map(_METADATA.fullmatch, sorted(os.listdir(directory))))
    found = (Distribution(normalized(match[1]), match[2], os.path.join(directory, match[0])) for match in matches)
    return {distribution.name: distribution for distribution in found}


def _metadata_file(distribution: Distribution, name: str) -> bytes:
    with suppress(OSError), open(os.path.join(distribution.metadata, name), "rb") as file:
        return file.read()
    return b""


def normalized(name: str) -> str:
    """Return a distribution's name as the directory of its metadata spells it."""
    return re.sub(r"[-_.]+", "_", name).lower()
