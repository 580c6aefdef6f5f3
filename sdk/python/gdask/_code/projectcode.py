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
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from importlib.machinery import PathFinder
from pathlib import Path

from gdask._code import coderoots, editablepackages, pathpatterns, secretfiles
from gdask._code.editablepackages import Part

MAX_CODE = 50_000_000  # bytes
MAX_FILES = 50_000
MAX_RESOURCE = 1_000_000  # bytes; a larger file is data
MAX_OTHER_ENTRIES = 20_000  # entries in a row without any code, after which a directory counts as data
MAX_LISTED = 200  # entries of a directory; beyond that, other files than code are only counted

_RESOURCE = re.compile(r".*\.(json|ya?ml|toml|ini|cfg|txt|sql|j2|jinja2?|tmpl|html|css|xml|xsd|proto|graphql|lark|pyi|typed)|VERSION")
_BINARY = re.compile(r".*\.(so(\.\d+)*|pyd|dylib|dll)")
_EMBEDDED = re.compile(r"gdask_(autoload|bundled|compat|graph|plugin|program|tasks|token|worker)(\.py)?")
_OWN = Path(__file__).resolve().parents[1]
_MAPPED = "editable"  # the directory for metadata, and for packages that have no place in a project

LEAVES_ROOT = "a link that leaves the directory"
SECRET = "may hold secrets"
IGNORED = "ignored by Git"
EXCLUDED = "excluded in pyproject.toml"
SHADOWED = "Python loads another file under this name"


@dataclass(frozen=True)
class _Place:
    """What the entries of a directory inherit from it."""

    root: Path  # links must stay in it
    ignored: list[pathpatterns.Pattern]
    in_package: bool = False
    is_importable: bool = True
    is_ignored: bool = False
    package: Path | None = None  # the outermost package whose other files tasks may read


@dataclass
class Code:
    """The selected files."""

    path: list[str] = field(default_factory=list)  # entries for sys.path, relative to the code directory
    files: dict[str, Path] = field(default_factory=dict)  # by name in the code directory
    sizes: dict[str, int] = field(default_factory=dict)
    notes: dict[Path, str] = field(default_factory=dict)  # why a file that is sent deserves a look
    left_out: dict[Path, str] = field(default_factory=dict)  # with the reason
    warnings: list[str] = field(default_factory=list)

    settings: pathpatterns.Settings = field(default_factory=pathpatterns.Settings)
    directory: str | None = None  # the working directory, relative to the code directory; set if `chdir` is
    withheld: list[Path] = field(default_factory=list)  # installed files whose names suggest secrets
    included: set[Path] = field(default_factory=set)  # the files other than code that the settings add
    missed: dict[Path, Path] = field(default_factory=dict)  # files and directories that are left out of a package, with that package
    bases: list[Path] = field(default_factory=list)  # the directories in which code may look for its configuration


def select(path: list[str], script: str | None, loaded: list[str], modules: dict[str, str] | None = None) -> Code:
    """Return the code of a program with this sys.path, which has imported the files `loaded`.

    `modules` has those files by module name, if the program is this process. Raise ValueError for invalid settings or too much code.
    """
    return _Selection([Path(entry).resolve() for entry in path], script, loaded, modules or {}).run()


def select_classes(directory: str, loaded: list[str]) -> Code:
    """Return the modules and packages in a directory that worker classes may import, given the files that they have imported."""
    home = Path(directory).resolve()
    files = {Path(file).resolve() for file in loaded}
    files |= coderoots.imported_files(files, [home], {})

    names = {file.relative_to(home).parts[0] for file in files if file.is_relative_to(home) and not coderoots.is_installed(file)}
    return _Selection([], None, list(map(str, files)), {}, [Part(name, home / name, home) for name in sorted(names)]).run()


class _Selection:
    def __init__(
        self, path: list[Path], script: str | None, loaded: list[str], modules: dict[str, str], parts: Sequence[Part] = ()
    ) -> None:
        self.path = list(dict.fromkeys(filter(os.path.exists, path)))
        self.script = script
        self.loaded = loaded
        self.loaded_directories = set(map(os.path.realpath, set(map(os.path.dirname, loaded))))
        self.modules = modules
        self.roots = [entry for entry in self.path if not coderoots.is_installed(entry)]
        self.editable = list(editablepackages.find(self.path, modules))

        sources = [*self.roots, *(package.project for package in self.editable if package.project)]
        self.strays = [*self._strays(sources), *parts]
        sources += [part.home for part in self.strays if part.home]
        self.projects = list(dict.fromkeys(filter(None, map(pathpatterns.project_of, sources))))
        self.trees = list(dict.fromkeys([*sources, *self.projects]))  # files keep their places in these directories
        self.numbers: dict[Path, int] = {}  # of the outermost trees

        self.code = Code(settings=pathpatterns.settings(self.projects))
        self.include = self.code.settings.include
        self.exclude = self.code.settings.exclude
        self.unused = {pattern for pattern in self.include if not pattern.is_negated}
        self.tracked = self._tracked()

        self.parts: list[tuple[str, Part]] = []  # those that no root has in their place, each with its entry of the workers' sys.path
        self.winners: dict[str, Path] = {}  # the only file that may have a name, since a worker would import it
        self.shadows: set[Path] = set()  # top-level modules that a worker would import instead of the program's
        self.built: set[str] = set()  # names of files that a build declares, and that therefore do not count toward MAX_CODE
        self.walked: set[Path] = set()
        self.size = 0
        self.other_entries = 0

    def run(self) -> Code:
        code = self.code
        for package in self.editable:
            self._place(list(package.parts.values()), package.modules)
        self._place(self.strays, {})

        for base, part in self.parts:
            self._add_part(base, part)
        for root in self.roots:
            self._add_root(root)

        # A pattern such as "*.csv" is meant for the code's directories. The rest of a project may hold any amount of data.
        self.include = [pattern for pattern in self.include if pattern.is_anchored or pattern.is_literal or pattern.is_negated]
        for project in self.projects:
            if project not in self.roots and (self.include or self.tracked):
                self._add_root(project)

        for package in self.editable:
            code.warnings += package.warnings
            self._add_metadata(package.metadata, f"{_MAPPED}/{package.metadata.name}")

        entries = dict.fromkeys([*map(self._name_of, self.roots), *(base for base, _ in self.parts), _MAPPED])
        code.path = [entry for entry in entries if entry and any(name.startswith(f"{entry}/") for name in code.files)]
        code.bases = [tree for tree in self.trees if not _is_shared(tree) and not os.path.isdir(tree / "gdask_tasks")]
        sent = _with_parents(set(code.files.values()))
        code.left_out = {path: reason for path, reason in code.left_out.items() if path not in sent}  # another root has it
        code.warnings += self._warnings()

        if code.settings.chdir:
            code.directory = self._name_of(Path.cwd())
        if code.settings.chdir and code.directory is None:
            raise ValueError(
                f"chdir = true under [tool.gdask] needs a working directory in the code that is sent, but it is {Path.cwd()}; "
                f"run the program in {self.projects[0]}, or remove the setting"
            )
        return code

    def _name_of(self, path: Path | None) -> str | None:
        """Return a directory's name in the code directory. One within another keeps its place, so that relative paths work."""
        if not self.numbers:
            for tree in self.trees:
                self.numbers.setdefault(min((other for other in self.trees if _contains(other, tree)), key=_depth), len(self.numbers))

        outer = min((tree for tree in self.numbers if path and _contains(tree, path)), key=_depth, default=None)
        return Path(str(self.numbers[outer]), path.relative_to(outer)).as_posix() if path and outer else None

    def _tracked(self) -> set[Path]:
        """Return the files that `include-tracked` selects, and the directories above them."""
        files: set[Path] = set()
        for project in self.code.settings.include_tracked:
            try:
                files.update(pathpatterns.tracked_in(project))
            except OSError as error:
                self.code.warnings.append(f"include-tracked adds no files of {project}, because Git failed: {error}; use include instead")
        return _with_parents(files)

    def _strays(self, sources: list[Path]) -> Iterator[Part]:
        """Yield a project's modules that were loaded by path, as pytest does with --import-mode=importlib."""
        projects = tuple(str(project) + os.sep for project in map(pathpatterns.project_of, [*sources, Path.cwd()]) if project)
        known = {name for package in self.editable for name in package.modules}
        for module, file in self.modules.items():
            if file.startswith(projects) and module not in known and module.partition(".")[0] != "gdask":
                name = module.replace(".", "/") + ("/__init__.py" if os.path.basename(file) == "__init__.py" else ".py")
                home = editablepackages.home_of(Path(file), name)
                if home and home not in self.roots and home.resolve() not in self.roots and not _is_shared(home):
                    yield Part(name, Path(file), home)

    def _place(self, parts: list[Part], modules: dict[str, Part]) -> None:
        """Give a distribution's parts their places, such that workers import the same files without its import hook."""
        homes = {part.home: None for part in (*parts, *modules.values())}
        default = next(filter(None, map(self._name_of, homes)), _MAPPED)  # libraries stay beside the extensions that need them
        bases = {home: self._name_of(home) or default for home in homes}

        for part in parts:
            is_on_path = part.home in self.roots and part.path == part.home / part.name
            if not is_on_path and not _EMBEDDED.fullmatch(part.name.partition("/")[0]):
                self.parts.append((bases[part.home], part))

        for module, part in modules.items():
            stem = module.replace(".", "/")
            names = [stem + infix + suffix for infix in ("/__init__", "") for suffix in editablepackages.SUFFIXES]
            self.winners.update((f"{bases[part.home]}/{name}", part.path) for name in names[: names.index(part.name) + 1])
            if "." not in module:
                self.shadows.update(filter(None, (_module_in(root, module) for root in self.roots if root != part.home)))

        # These directories are on the workers' sys.path only for the sake of their parts.
        path = list(map(str, self.path))
        for home in (home for home in homes if home and home not in self.roots):
            others = (entry for entry in self._entries(home) if entry.stem not in modules and _is_hidden(entry, path))
            self.shadows.update(filter(None, (_module_in(home, entry.stem) for entry in others)))

    def _add_part(self, base: str, part: Part) -> None:
        self.other_entries = 0
        name = f"{base}/{part.name}"
        path = part.path.resolve()
        if path.is_dir():
            self._add(path, name, _Place(path, pathpatterns.ignored_above(path), in_package=True))
            return

        self.built.add(name)
        in_source = (part.home or path.parent) / part.name
        if not coderoots.is_installed(part.path):
            ignored = pathpatterns.ignored_above(path) if path == in_source else []  # Git ignores all that a build generates
            self._add(path, name, _Place(path, ignored, in_package=True, package=path.parent))
        elif self.code.settings.excludes(in_source):
            self.code.left_out[path] = EXCLUDED
        elif not is_code(path.name, False) and (secretfiles.is_key(path, b"") or secretfiles.in_resource(part.name, b"")):
            self.code.withheld.append(path)
        elif self.winners.get(name, part.path) == part.path:
            self._send(path, name)

    def _warnings(self) -> Iterator[str]:
        code = self.code
        for path, reason in code.left_out.items():
            if reason == LEAVES_ROOT and path in self._imported:
                yield f"{path} is imported but not sent, because it is {reason}; put its target's directory on sys.path"
        for text in sorted(pattern.text for pattern in self.unused):
            yield f"the pattern {text!r} of include in [tool.gdask] matches no file that can be sent"

        packages = {name for package in self.editable for name in package.modules if not _EMBEDDED.fullmatch(name.partition(".")[0])}
        projects = tuple(str(package.project) + os.sep for package in self.editable if package.project not in (None, *self.roots))
        sent = set(map(str, code.files.values()))
        for module, file in sorted(self.modules.items()):
            is_editable = module in packages or module.rpartition(".")[0] in packages
            if file in sent or not (is_editable or (file.startswith(projects) and not coderoots.is_installed(Path(file)))):
                continue

            path = Path(file).resolve()
            is_sent = path in self._real_files or _EMBEDDED.fullmatch(module.partition(".")[0])
            if not is_sent and path.exists() and not code.settings.excludes(path) and code.left_out.get(Path(file)) != LEAVES_ROOT:
                yield (
                    f"the module {module} of an editable package is imported from {file}, but is not sent, so tasks cannot import it; "
                    "`python -m gdask.environment --left-out` may say why, or install the package without -e"
                )

    @functools.cached_property
    def _real_files(self) -> set[Path]:
        return {file.resolve() for file in self.code.files.values()}

    @functools.cached_property
    def _imported(self) -> set[Path]:
        """The files that the program has imported or has import statements for, and the directories above them."""
        mapped = {part.name.partition(".")[0].replace("/", "."): part.path for _, part in reversed(self.parts)}
        places = tuple(str(place) for place in (*self.roots, *mapped.values()))
        resolve = functools.cache(os.path.realpath)
        files = (os.path.join(resolve(os.path.dirname(file)), os.path.basename(file)) for file in self.loaded)
        own = {Path(file) for file in (*self.loaded, *files) if file.startswith(places)}
        own = {file for file in own if not coderoots.is_installed(file)}

        scripts = [Path(self.script).resolve()] if self.script else []
        starts = [*scripts, *(file for file in own if file.suffix == ".py")]
        own |= coderoots.imported_files(starts, self.roots, mapped)

        # A part is sent by itself, so the rest of a build directory is not needed.
        return own | _with_parents(own - {part.path for _, part in self.parts})

    def _add_root(self, root: Path) -> None:
        """Add an entry of sys.path, or what the settings include of another directory."""
        if not root.is_dir():
            self.code.left_out[root] = "an archive"
            return

        # The strict editable mode of setuptools fills PROJECT/build/__editable__.NAME with links.
        is_link_tree = root.name.startswith("__editable__.")
        place = _Place(root.parents[1], []) if is_link_tree else _Place(root, pathpatterns.ignored_above(root))
        place = replace(place, ignored=place.ignored + pathpatterns.ignored_in(root), is_importable=root in self.roots)
        name = self._name_of(root)
        self.walked.add(root)
        is_gdask = os.path.isdir(root / "gdask_tasks")
        is_shared = _is_shared(root)
        installed = coderoots.installed_names(root)
        earlier = [str(entry) for entry in self.path[: self.path.index(root)] if entry not in self.roots] if root in self.roots else []

        for entry in self._entries(root):
            self.other_entries = 0
            if _EMBEDDED.fullmatch(entry.name) or (is_gdask and entry.name not in ("gdask", "gdask_pickle")):
                self.code.left_out[entry] = "part of gdask, which workers have"
            elif entry.name in installed or (place.is_importable and (_is_hidden(entry, earlier) or self._is_preempted(entry))):
                self.code.left_out[entry] = "an installed package has this name"
            elif is_shared and os.path.isdir(entry) and not self._is_wanted(entry):
                self.code.left_out[entry] = "in a home or system directory, and not imported"
            elif entry.suffix == ".egg-info" and place.is_importable and not pathpatterns.match(self.exclude, entry.as_posix() + "/"):
                self._add_metadata(entry, f"{name}/{entry.name}")  # `setup.py develop` installs no other
            else:
                self._add(entry, f"{name}/{entry.name}", place)

    def _is_preempted(self, entry: Path) -> bool:
        """Return whether the program has loaded a library under a module's name, as it can before it extends sys.path."""
        name = entry.name.removesuffix(".py")
        file = self.modules.get(name, "")
        return bool(file) and coderoots.is_installed(Path(file).resolve()) and _module_in(entry.parent, name) == entry

    def _add_metadata(self, directory: Path, name: str) -> None:
        """Add what packages need to look up their own version, and workers to recreate their console scripts."""
        for file in (directory / "METADATA", directory / "PKG-INFO", directory / "entry_points.txt"):
            if os.path.isfile(file):
                self._send(file, f"{name}/{file.name}")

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
                if is_directory[name] or is_code(name, in_package) or (self.include and pathpatterns.match(self.include, prefix + name))
                or (self.tracked and directory / name in self.tracked)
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
            reason = EXCLUDED
        elif path in self.shadows or not _is_same(path, self.winners.get(name, path)):
            reason = SHADOWED
        elif os.path.islink(path) and not _contains(place.root, Path(os.path.realpath(path))):
            reason = LEAVES_ROOT
        elif is_directory:
            reason = self._add_directory(path, name, place)
        else:
            reason = self._add_file(path, name, place)

        if reason:
            self.code.left_out[path] = reason
        if reason not in ("", EXCLUDED, SHADOWED) and place.package and path.name not in ("node_modules", "site-packages"):
            self.code.missed[path] = place.package

    def _add_directory(self, path: Path, name: str, place: _Place) -> str:
        """Add what a directory holds, or return why not."""
        def has(*names: str) -> bool:
            return any(os.path.exists(path / name) for name in names)

        if not place.is_importable and path in self.walked:
            return ""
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

        is_used = str(path) in self.loaded_directories and path not in self.trees
        package = place.package or (path if is_importable and (has("__init__.py") or path == place.root or is_used) else None)
        if (path.name in ("test", "tests") and not is_used) or path == _OWN:
            package = None

        self.walked.add(path)
        inner = _Place(place.root, place.ignored + pathpatterns.ignored_in(path), in_package, is_importable, is_ignored, package)
        for entry in self._entries(path, in_package):
            self._add(entry, f"{name}/{entry.name}", inner)
        if package and path / "*" in self.code.left_out:
            self.code.missed[path] = package
        return ""

    def _is_wanted(self, directory: Path) -> bool:
        text = directory.as_posix() + "/"
        is_included = pathpatterns.match(self.include, text) or any(pattern.prefix.startswith(text) for pattern in self.include)
        return bool(is_included) or directory in self.tracked or directory in self._imported

    def _add_file(self, path: Path, name: str, place: _Place) -> str:
        """Add a file, or return why not."""
        text = path.as_posix()
        included = pathpatterns.match(self.include, text)
        self.unused -= {pattern for pattern in self.unused if pattern.matches(text)}
        is_module = path.suffix == ".py"
        is_binary = bool(_BINARY.fullmatch(path.name))
        is_source = is_code(path.name, place.in_package)
        if not included and not is_source and path not in self.tracked:
            return "not code" if place.in_package else "not code, and outside of packages"
        if not os.path.isfile(path):
            return "not a regular file"

        try:
            is_key, is_secret = secretfiles.inspect(path, name, is_binary)
            is_large = not is_module and path.stat().st_size > MAX_RESOURCE
        except OSError as error:
            return f"unreadable: {error.strerror}"

        is_wanted = included or (path in self.tracked and not is_large)
        if is_key:
            return "a key or private settings"
        if not is_wanted and not place.is_importable and not (is_module and path in self._imported):
            return "not importable"

        doubt = ""
        if is_secret and not (included and included.is_literal and included.text.endswith(path.name)):
            doubt = SECRET
        elif is_wanted:
            pass
        elif not is_binary and (place.is_ignored or _is_ignored(path, place)):  # Git ignores all compiled files
            doubt = IGNORED
        elif not place.is_importable:
            doubt = "not importable"
        elif not is_module and not is_binary and (is_large or path.resolve().suffix != path.suffix):
            doubt = f"data: over {MAX_RESOURCE // 10**6} MB, or a link to another type of file"

        if doubt and not (is_module and path in self._imported):
            return doubt
        if doubt:
            self.code.notes[path] = f"{doubt}, but imported"
        if is_module or is_binary:
            self.other_entries = 0
        elif is_wanted:
            self.code.included.add(path)
        self._send(path, name)
        return ""

    def _send(self, path: Path, name: str) -> None:
        code = self.code
        if name in code.files:
            return

        code.files[name] = path
        code.sizes[name] = path.stat().st_size
        self.size += 0 if name in self.built else code.sizes[name]
        if self.size > MAX_CODE or len(code.files) > MAX_FILES:
            largest = sorted(code.sizes, key=code.sizes.__getitem__, reverse=True)[:5]
            lines = "".join(f"\n  {code.sizes[name] / 1e6:8.1f} MB  {code.files[name]}" for name in largest)
            raise ValueError(
                f"the code is too large to send: found {self.size / 1e6:.1f} MB in {len(code.files):,} files so far, and the limit is "
                f"{MAX_CODE // 10**6} MB or {MAX_FILES:,} files; add patterns to exclude under [tool.gdask] in pyproject.toml. "
                f"The largest files are:{lines}"
            )


def is_code(name: str, in_package: bool) -> bool:
    """Return whether a file is of a type that is sent by default."""
    return bool(name.endswith(".py") or _BINARY.fullmatch(name) or (in_package and _RESOURCE.fullmatch(name)))


def _contains(root: Path, path: Path) -> bool:
    """Return whether a path is in a directory, and not through a dot file."""
    return path.is_relative_to(root) and not any(part.startswith(".") for part in path.relative_to(root).parts)


def _depth(path: Path) -> int:
    return len(path.parts)


def _with_parents(files: set[Path]) -> set[Path]:
    return files.union(*((directory, *directory.parents) for directory in {file.parent for file in files}))


def _is_same(path: Path, other: Path) -> bool:
    return path == other or path.resolve() == other.resolve()


def _module_in(directory: Path, name: str) -> Path | None:
    """Return the file or directory of a module or regular package in a directory."""
    spec = PathFinder.find_spec(name, [str(directory)])
    if spec is None or spec.origin is None:
        return None
    return directory / name if spec.submodule_search_locations else Path(spec.origin)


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
