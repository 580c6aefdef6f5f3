"""Find the parts of editable packages by asking the import system, without importing anything.

A build backend may put each part anywhere and join them with an import hook, which workers do not get. Hooks cannot list what they
serve, so names are collected generously, and only those that the import system confirms count.
"""

from __future__ import annotations

import csv
import json
import os
import pkgutil
import re
import sys
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from importlib.machinery import BYTECODE_SUFFIXES, EXTENSION_SUFFIXES, SOURCE_SUFFIXES, ModuleSpec
from pathlib import Path
from typing import Any
from urllib.parse import urlparse
from urllib.request import url2pathname

from gdask._code import coderoots
from gdask._code.installedfiles import STARTUP_SUFFIXES, is_hidden, read_text
from gdask_compat import importedcode

SUFFIXES = (*EXTENSION_SUFFIXES, *SOURCE_SUFFIXES, *BYTECODE_SUFFIXES)  # in order of precedence
MAX_CANDIDATES = 200  # entries of one directory of a project


@dataclass(frozen=True)
class Part:
    """A file or directory of a package."""

    name: str  # where a plain installation has it, relative to an entry of sys.path
    path: Path
    home: Path | None  # the directory that holds its top-level package's source under that package's name, if one does


def find(path: list[Path], loaded: dict[str, str]) -> Iterator[Distribution]:
    """Yield the editable distributions on a module path. `loaded` has the file of each imported module."""
    for directory in filter(coderoots.is_installed, path):
        for file in sorted(directory.glob("*.dist-info/direct_url.json")):
            try:
                origin = json.loads(file.read_bytes())
                is_editable = origin["dir_info"]["editable"]
            except (OSError, ValueError, KeyError, TypeError):
                continue

            if is_editable:
                yield Distribution(file.parent, _directory_of(origin.get("url", "")), path, loaded)


def home_of(path: Path, name: str) -> Path | None:
    """Return the directory in which a path has a relative name, unless it is one of installed packages."""
    text = path.as_posix()
    return Path(text.removesuffix(name)) if text.endswith(f"/{name}") and not coderoots.is_installed(path) else None


class Distribution:
    """An editable distribution. It has no parts if all it does is to add directories to sys.path."""

    def __init__(self, metadata: Path, project: Path | None, path: list[Path], loaded: dict[str, str]) -> None:
        self.metadata = metadata
        self.project = project
        self.modules: dict[str, Part] = {}  # the file that Python loads, by module name
        self.parts: dict[tuple[str, Path], Part] = {}  # without those that are in their place in another part
        self.warnings: list[str] = []

        self._path = path
        self._loaded = loaded
        self._candidates: dict[str, set[str]] = defaultdict(set)  # by parent package; "" has the top-level names

        site = metadata.parent
        record = [row[0] for row in csv.reader(read_text(f"{metadata}/RECORD").splitlines()) if row]
        files = [name for name in record if not re.search(r"^/|__pycache__/|\.dist-info/", name) and not is_hidden(name)]
        startup = "\n".join(read_text(f"{site}/{name}") for name in files if name.endswith(STARTUP_SUFFIXES))
        imports = " ".join(re.findall(rf"(?m)^import\s.*|{importedcode.ENTRY_POINT}", startup))
        hooks = {name for name in files if name.endswith(STARTUP_SUFFIXES) or name.removesuffix(".py") in re.findall(r"\w+", imports)}
        self._installed = {site / name: name for name in files if name not in hooks}
        if record and not imports and not self._installed:
            return

        for name in self._names(hooks):
            words = name.split(".")
            for i, word in enumerate(words):
                self._candidates[".".join(words[:i])].add(word)

        # Asking for distutils makes setuptools import it.
        for name in sorted(self._candidates[""] - {"distutils", "__main__"}):
            try:
                self._visit(name, None, None, is_outermost=True)
            except Exception as error:  # a hook may rebuild its package, and fail
                self.warnings.append(f"{name} may be incomplete on workers, because its import hook raised {error!r}; reinstall it")

        self._add_installed()

    def _names(self, hooks: set[str]) -> Iterator[str]:
        """Yield names that may be those of the distribution's modules."""
        yield self.metadata.name.partition("-")[0].lower()
        yield from read_text(f"{self.metadata}/top_level.txt").split()
        yield from (name.partition(".")[0].replace("/", ".") for name in self._installed.values())
        yield from (name for name, file in self._loaded.items() if self.project and file.startswith(str(self.project)))

        for hook in hooks:  # a renamed package's name is nowhere else
            yield from re.findall(r"""["']([\w.]+)["']""", read_text(f"{self.metadata.parent}/{hook}"))

        for entry in coderoots.first_entries(self.project, MAX_CANDIDATES) if self.project else ():
            yield from (path.name.partition(".")[0] for path in (entry, *coderoots.first_entries(entry, MAX_CANDIDATES)))

    def _visit(self, name: str, search: list[str] | None, home: Path | None, is_outermost: bool) -> None:
        """Add a module and its submodules. `is_outermost` says that only namespace packages are above it."""
        tail = name.rpartition(".")[2]
        spec = self._find_spec(name, search) if tail.isidentifier() and tail not in ("__init__", "__pycache__") else None
        if spec is None:
            return

        stem = name.replace(".", "/")
        search = list(spec.submodule_search_locations or ())
        directories = [Path(entry).resolve() for entry in search if os.path.isdir(entry)]
        is_virtual = len(directories) < len(search)

        origin = Path(spec.origin) if spec.origin and os.path.isfile(spec.origin) else None
        if origin:
            origin = _located(origin)
            suffix = next(filter(origin.name.endswith, SUFFIXES), ".py")
            file = stem + suffix if spec.submodule_search_locations is None else f"{stem}/__init__{suffix}"
            if is_outermost:
                home = home_of(origin, file)
            if not self._owns(origin, home):
                return

            self.modules[name] = Part(file, origin, home)
            if search and origin.parent.name == tail:
                directories.insert(0, origin.parent)

        # Other distributions may have files in an installed directory, and sys.path provides its portions of a namespace package.
        is_shared = is_outermost and not origin
        directories = [path for path in directories if not coderoots.is_installed(path)]
        directories = [path for path in directories if not is_shared or home_of(path, stem) not in self._path]
        for directory in directories:
            self._add(Part(stem, directory, home_of(directory, stem) if is_shared else home))
        if origin:
            self._add(self.modules[name])

        listed = [*map(str, directories), *(entry for entry in search if not os.path.isdir(entry))]
        children = {module.name for module in pkgutil.iter_modules(listed)} | self._candidates[name]
        if is_shared and is_virtual:  # nothing lists the namespace packages in it
            children |= self._candidates[""]
        for child in sorted(children) if search else ():
            self._visit(f"{name}.{child}", search, home, is_shared)

        reader = getattr(spec.loader, "get_resource_reader", None) if origin and search else None
        if reader and hasattr(resources := reader(name), "files"):
            self._add_resources(stem, resources.files(), home)

    def _find_spec(self, name: str, search: list[str] | None) -> ModuleSpec | None:
        """Return the spec that a module was loaded with, or that it would be loaded with."""
        if name in self._loaded:
            with suppress(KeyError, AttributeError):
                loaded: ModuleSpec = object.__getattribute__(sys.modules[name], "__dict__")["__spec__"]
                if loaded.name == name:
                    return loaded

        for finder in sys.meta_path:
            if type(finder).__module__.startswith("gdask") or not hasattr(finder, "find_spec"):  # gdask's would take it for an import
                continue
            try:
                spec = finder.find_spec(name, search)
            except KeyError:  # Python builds a namespace package's spec only after importing its parent
                spec = _namespace_spec(name, search or [])
            if spec:
                return spec
        return None

    def _owns(self, file: Path, home: Path | None) -> bool:
        if coderoots.is_installed(file):
            return file in self._installed
        return home not in self._path or bool(self.project and file.is_relative_to(self.project))

    def _add_resources(self, name: str, entry: Any, home: Path | None) -> None:
        """Add the files of a directory that exists only in importlib.resources."""
        for child in () if isinstance(entry, Path) else entry.iterdir():
            if not isinstance(child, Path) and child.is_dir():
                self._add_resources(f"{name}/{child.name}", child, home)
            elif isinstance(child, Path) and child.is_file() and not coderoots.is_installed(child):
                self._add(Part(f"{name}/{child.name}", _located(child), home))

    def _add_installed(self) -> None:
        """Add the data and shared libraries that were installed. Modules that Python does not find stay out."""
        for path, name in self._installed.items():
            package = name.split("/")[:-1]
            owners = (self.modules.get(".".join(package[: i + 1])) for i in range(len(package)))
            owner = next(filter(None, owners), None)
            if path.is_file() and path.suffix != ".py":
                self._add(Part(name, path, owner.home if owner else None))

    def _add(self, part: Part) -> None:
        """Add a part, unless one of the directories above it is a part that has it under the same name."""
        name = Path(part.name)
        path = part.path
        while name.name == path.name and len(name.parts) > 1:
            name = name.parent
            path = path.parent
            if (name.as_posix(), path) in self.parts:
                return
        self.parts.setdefault((part.name, part.path), part)


def _located(file: Path) -> Path:
    """Resolve a file's directory. A link stays, so that its target is checked, unless it leads from installed packages to a source."""
    file = file.parent.resolve() / file.name
    is_linked_source = coderoots.is_installed(file) and file.suffix == ".py" and not coderoots.is_installed(file.resolve())
    return file.resolve() if is_linked_source else file


def _namespace_spec(name: str, search: list[str]) -> ModuleSpec:
    portions = (finder.find_spec(name) for finder in map(pkgutil.get_importer, search) if finder)
    spec = ModuleSpec(name, None, is_package=True)
    spec.submodule_search_locations = [entry for portion in portions if portion for entry in portion.submodule_search_locations or ()]
    return spec


def _directory_of(url: str) -> Path | None:
    return Path(url2pathname(urlparse(url).path)).resolve() if url.startswith("file:") else None
