"""Select the files that count as a program's code.

Files are selected by directory, so that late imports work, and by an allow-list of types. What the
program imports matters only for files that are otherwise left out, such as those that Git ignores.
"""

from __future__ import annotations

import functools
import os
import re
import sys
import tempfile
from dataclasses import dataclass, field, replace
from importlib.machinery import PathFinder
from pathlib import Path

from gdask import coderoots, pathpatterns, secretfiles

MAX_CODE = 50_000_000  # bytes
MAX_FILES = 50_000
MAX_RESOURCE = 1_000_000  # bytes; a larger file is data
MAX_OTHER_ENTRIES = 20_000  # entries in a row without any code, after which a directory counts as data
MAX_LISTED = 200  # entries of a directory; beyond that, other files than code are only counted

_RESOURCE = re.compile(r".*\.(json|ya?ml|toml|ini|cfg|txt|sql|j2|jinja2?|tmpl|html|css|xml|xsd|proto|graphql|lark|pyi|typed)|VERSION")
_BINARY = re.compile(r".*\.(so(\.\d+)*|pyd|dylib|dll)")
_EMBEDDED = re.compile(r"gdask_(autoload|bundled|compat|graph|plugin|program|tasks|token|worker)(\.py)?")
_MAPPED = "editable"  # the directory for packages that are not on sys.path

LEAVES_ROOT = "a link that leaves the directory"
SECRET = "may hold secrets"
IGNORED = "ignored by Git"


@dataclass(frozen=True)
class _Place:
    """What the entries of a directory inherit from it."""

    root: Path  # links must stay in it
    ignored: list[pathpatterns.Pattern]
    in_package: bool = False
    is_importable: bool = True
    is_ignored: bool = False


@dataclass
class Code:
    """The selected files."""

    path: list[str] = field(default_factory=list)  # entries for sys.path, relative to the code directory
    files: dict[str, Path] = field(default_factory=dict)  # by name in the code directory
    sizes: dict[str, int] = field(default_factory=dict)
    notes: dict[Path, str] = field(default_factory=dict)  # why a file that is sent deserves a look
    left_out: dict[Path, str] = field(default_factory=dict)  # with the reason
    warnings: list[str] = field(default_factory=list)


def select(path: list[str], script: str | None, loaded: list[str]) -> Code:
    """Return the code of a program with this sys.path, which has imported the files `loaded`. Raise ValueError if it is too large."""
    return _Selection([Path(entry).resolve() for entry in path], script, loaded).run()


class _Selection:
    def __init__(self, path: list[Path], script: str | None, loaded: list[str]) -> None:
        self.path = list(dict.fromkeys(filter(os.path.exists, path)))
        self.script = script
        self.loaded = loaded
        self.roots = [entry for entry in self.path if not coderoots.is_installed(entry)]
        self.metadata = list(coderoots.editable_metadata(self.path))
        self.mapped = coderoots.mapped_modules(self.metadata, self.roots)

        projects = filter(None, map(pathpatterns.project_of, [*self.roots, *self.mapped.values()]))
        self.include, self.exclude = pathpatterns.settings(dict.fromkeys(projects))
        self.unused = {pattern for pattern in self.include if not pattern.is_negated}

        self.code = Code()
        self.size = 0
        self.other_entries = 0

    def run(self) -> Code:
        numbers: dict[Path, int] = {}
        for root in self.roots:
            # A root within another one keeps its place, so that its files are sent once and relative paths work.
            outer = min((other for other in self.roots if _contains(other, root)), key=lambda other: len(other.parts))
            name = Path(str(numbers.setdefault(outer, len(numbers))), root.relative_to(outer)).as_posix()
            self._add_root(root, name)
            self.code.path.append(name)

        for module, source in self.mapped.items():
            name = f"{_MAPPED}/{module.replace('.', '/')}" + (".py" if source.is_file() else "")
            if not _EMBEDDED.fullmatch(module):
                self.other_entries = 0
                self._add(source, name, _Place(source, pathpatterns.ignored_above(source), in_package=True))

        for directory in self.metadata:  # packages often look up their own version or entry points
            for file in filter(os.path.isfile, (directory / "METADATA", directory / "entry_points.txt")):
                self._send(file, f"{_MAPPED}/{directory.name}/{file.name}")

        code = self.code
        code.path = [entry for entry in (*code.path, _MAPPED) if any(name.startswith(f"{entry}/") for name in code.files)]
        sent = {parent for file in code.files.values() for parent in (file, *file.parents)} if code.left_out else set()
        code.left_out = {path: reason for path, reason in code.left_out.items() if path not in sent}  # another root has it
        for path, reason in code.left_out.items():
            if reason == LEAVES_ROOT and path in self._imported:
                code.warnings.append(f"{path} is imported but not sent, because it is {reason}; put its target's directory on sys.path")
        for text in sorted(pattern.text for pattern in self.unused):
            code.warnings.append(f"the pattern {text!r} of include in [tool.gdask] matches no file in a directory on sys.path")
        return code

    @functools.cached_property
    def _imported(self) -> set[Path]:
        """The files that the program has imported or has import statements for, and the directories above them."""
        places = tuple(str(place) for place in (*self.roots, *self.mapped.values()))
        resolve = functools.cache(os.path.realpath)
        files = (os.path.join(resolve(os.path.dirname(file)), os.path.basename(file)) for file in self.loaded)
        own = {Path(file) for file in (*self.loaded, *files) if file.startswith(places)}
        own = {file for file in own if not coderoots.is_installed(file)}

        scripts = [Path(self.script).resolve()] if self.script else []
        starts = [*scripts, *(file for file in own if file.suffix == ".py")]
        own |= coderoots.imported_files(starts, self.roots, self.mapped)
        return {parent for file in own for parent in (file, *file.parents)}

    def _add_root(self, root: Path, name: str) -> None:
        if not root.is_dir():
            self.code.left_out[root] = "an archive"
            return

        # The strict editable mode of setuptools fills PROJECT/build/__editable__.NAME with links.
        is_link_tree = root.name.startswith("__editable__.")
        place = _Place(root.parents[1], []) if is_link_tree else _Place(root, pathpatterns.ignored_above(root))
        place = replace(place, ignored=place.ignored + pathpatterns.ignored_in(root))
        is_gdask = os.path.isdir(root / "gdask_tasks")
        is_shared = _is_shared(root)
        installed = coderoots.installed_names(root)
        earlier = [str(entry) for entry in self.path[: self.path.index(root)] if entry not in self.roots]

        for entry in self._entries(root):
            self.other_entries = 0
            if _EMBEDDED.fullmatch(entry.name) or (is_gdask and entry.name not in ("gdask", "gdask_pickle")):
                self.code.left_out[entry] = "part of gdask, which workers have"
            elif entry.name in installed or _is_hidden(entry, earlier):
                self.code.left_out[entry] = "an installed package has this name"
            elif is_shared and os.path.isdir(entry) and not self._is_wanted(entry):
                self.code.left_out[entry] = "in a home or system directory, and not imported"
            else:
                self._add(entry, f"{name}/{entry.name}", place)

    def _entries(self, directory: Path, in_package: bool = False) -> list[Path]:
        """Return a directory's entries, modules first. Of a data directory, it returns only those that may be code."""
        try:
            with os.scandir(directory) as found:
                is_directory = {entry.name: entry.is_dir(follow_symlinks=False) for entry in found if entry.name != "__pycache__"}
        except OSError as error:
            self.code.left_out[directory] = f"unreadable: {error.strerror}"
            return []

        names = list(is_directory)
        self.other_entries += len(names)
        if len(names) > MAX_LISTED:
            prefix = directory.as_posix() + "/"
            names = [
                name for name in names
                if is_directory[name] or _is_code(name, in_package) or (self.include and pathpatterns.match(self.include, prefix + name))
            ]  # fmt: skip
        if len(names) < len(is_directory):
            self.code.left_out[directory / "*"] = f"{len(is_directory) - len(names):,} files that are not code"
        return [directory / name for name in sorted(names, key=lambda name: (not name.endswith(".py"), name))]

    def _add(self, path: Path, name: str, place: _Place) -> None:
        is_directory = os.path.isdir(path)
        text = path.as_posix() + "/" * is_directory
        if path.name.startswith(".") or not path.name.isprintable():
            reason = "a dot file" if path.name.startswith(".") else "an unprintable name"
        elif pathpatterns.match(self.exclude, text):
            reason = "excluded in pyproject.toml"
        elif os.path.islink(path) and not _contains(place.root, Path(os.path.realpath(path))):
            reason = LEAVES_ROOT
        elif is_directory:
            reason = self._add_directory(path, name, place)
        else:
            reason = self._add_file(path, name, place)

        if reason:
            self.code.left_out[path] = reason

    def _add_directory(self, path: Path, name: str, place: _Place) -> str:
        """Add what a directory holds, or return why not."""
        def has(*names: str) -> bool:
            return any(os.path.exists(path / name) for name in names)

        if has("pyvenv.cfg", "conda-meta") or path.name in ("node_modules", "site-packages"):
            return "installed packages"
        if os.path.islink(path) and any(path.resolve() == parent.resolve() for parent in path.parents):
            return "a link to a parent directory"

        in_package = place.in_package or has("__init__.py")
        is_ignored = place.is_ignored or _is_ignored(path, place, "/")
        is_importable = place.is_importable and (in_package or path.name.isidentifier())
        reason = ""
        if is_ignored:
            reason = IGNORED
        elif self.other_entries > MAX_OTHER_ENTRIES and not has("__init__.py"):
            reason = "data: very many files"
        elif not in_package and (path.name in ("build", "dist") or has(".git", "pyproject.toml") or _is_shared(path)):
            reason = "build output or another project"
        elif not is_importable and not self.include:
            reason = "not importable"
        if reason and not self._is_wanted(path):
            return reason

        inner = _Place(place.root, place.ignored + pathpatterns.ignored_in(path), in_package, is_importable, is_ignored)
        for entry in self._entries(path, in_package):
            self._add(entry, f"{name}/{entry.name}", inner)
        return ""

    def _is_wanted(self, directory: Path) -> bool:
        text = directory.as_posix() + "/"
        is_included = pathpatterns.match(self.include, text) or any(pattern.prefix.startswith(text) for pattern in self.include)
        return bool(is_included) or directory in self._imported

    def _add_file(self, path: Path, name: str, place: _Place) -> str:
        """Add a file, or return why not."""
        text = path.as_posix()
        included = pathpatterns.match(self.include, text)
        self.unused -= {pattern for pattern in self.unused if pattern.matches(text)}
        is_module = path.suffix == ".py"
        is_binary = bool(_BINARY.fullmatch(path.name))
        if not included and not _is_code(path.name, place.in_package):
            return "not code" if place.in_package else "not code, and outside of packages"
        if not os.path.isfile(path):
            return "not a regular file"

        try:
            with open(path, "rb") as file:
                content = b"" if is_binary else file.read(MAX_RESOURCE + 1)
        except OSError as error:
            return f"unreadable: {error.strerror}"

        target = path.resolve() if os.path.islink(path) else path
        if not is_module and secretfiles.is_key(target, content):
            return "a key or private settings"

        doubt = ""
        if is_module or is_binary:
            is_secret = is_module and secretfiles.in_module(target, content)
        else:
            is_secret = any(secretfiles.in_resource(other, content) for other in {name, target.name})
        if is_secret and not (included and included.is_literal and included.text.endswith(path.name)):
            doubt = SECRET
        elif included:
            pass
        elif not is_binary and (place.is_ignored or _is_ignored(path, place)):  # Git ignores all compiled files
            doubt = IGNORED
        elif not place.is_importable:
            doubt = "not importable"
        elif not is_module and not is_binary and (len(content) > MAX_RESOURCE or target.suffix != path.suffix):
            doubt = f"data: over {MAX_RESOURCE // 10**6} MB, or a link to another type of file"

        if doubt and not (is_module and path in self._imported):
            return doubt
        if doubt:
            self.code.notes[path] = f"{doubt}, but imported"
        if is_module or is_binary:
            self.other_entries = 0
        self._send(path, name)
        return ""

    def _send(self, path: Path, name: str) -> None:
        code = self.code
        if name in code.files:
            return

        code.files[name] = path
        code.sizes[name] = path.stat().st_size
        self.size += code.sizes[name]
        if self.size > MAX_CODE or len(code.files) > MAX_FILES:
            largest = sorted(code.sizes, key=code.sizes.__getitem__, reverse=True)[:5]
            lines = "".join(f"\n  {code.sizes[name] / 1e6:8.1f} MB  {code.files[name]}" for name in largest)
            raise ValueError(
                f"the code is too large to send: found {self.size / 1e6:.1f} MB in {len(code.files):,} files so far, and the limit is "
                f"{MAX_CODE // 10**6} MB or {MAX_FILES:,} files; add patterns to exclude under [tool.gdask] in pyproject.toml. "
                f"The largest files are:{lines}"
            )


def _is_code(name: str, in_package: bool) -> bool:
    return bool(name.endswith(".py") or _BINARY.fullmatch(name) or (in_package and _RESOURCE.fullmatch(name)))


def _contains(root: Path, path: Path) -> bool:
    """Return whether a path is in a directory, and not through a dot file."""
    return path.is_relative_to(root) and not any(part.startswith(".") for part in path.relative_to(root).parts)


def _is_ignored(path: Path, place: _Place, suffix: str = "") -> bool:
    names = {path, path.resolve()} if os.path.islink(path) else {path}
    candidates = [name.as_posix() + suffix for name in names]
    candidates += [parent.as_posix() + "/" for name in names - {path} for parent in name.parents if place.root in parent.parents]
    return any(pathpatterns.match(place.ignored, candidate) for candidate in candidates)


def _is_shared(directory: Path) -> bool:
    """Return whether a directory holds much that is not the program's: a home directory, one above it, or that for temporary files."""
    home = Path(os.path.expanduser("~")).resolve()
    return directory in (home, *home.parents, Path(directory.anchor), Path(tempfile.gettempdir()).resolve())


def _is_hidden(entry: Path, earlier: list[str]) -> bool:
    """Return whether an import finds another module first. On a worker, the code precedes all installed modules."""
    name = entry.name.removesuffix(".py")
    spec = PathFinder.find_spec(name, earlier) if name.isidentifier() else None
    return name in sys.builtin_module_names or (spec is not None and spec.has_location)
