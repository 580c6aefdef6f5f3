"""Set up this process for an environment that a client sent. sdk/python/CONTRACT.md defines the variables."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from importlib.machinery import ModuleSpec, PathFinder
from typing import Any

from . import sentcode

root = ""  # the code directory in the host's cache, also if the environment is the worker's own
copy = ""  # this process's copy of it, if that has the working directory

_finder: sentcode.Finder | None = None  # None without sent code
_roots: set[str] = set()  # every value that root has had, also with links resolved
_own_path: list[str] = []  # the worker's PYTHONPATH, which the environment may hide
runs_operator_code = False  # set by operator_code
_checked: set[str] = set()  # the modules that foreign_modules has seen


def is_in_use() -> bool:
    """Return whether this process serves an environment that a client sent."""
    return bool(os.environ.get("GDASK_PYTHON_WORKER_ENVIRONMENT")) and not loaded_file()


def loaded_file() -> str:
    """Return the only file of an environment that stands for the worker's own after an edit, or "" if it is another."""
    path = os.path.join(root, "gdask-loaded.pickle")
    return path if root and os.path.exists(path) else ""


def apply() -> None:
    """Give the sent code precedence over everything but this process's own packages, here and in subprocesses."""
    global root, copy, _finder
    sent = json.loads(os.environ.pop("GDASK_PYTHON_WORKER_SENT", "{}"))
    base_settings = os.environ.pop("GDASK_PYTHON_WORKER_BASE_SETTINGS", "")
    settings = json.loads(os.environ.pop("GDASK_PYTHON_WORKER_SETTINGS", "") or base_settings or "{}")
    _own_path[:] = sent.get("own_path", [])
    if sent:
        os.environ[sentcode.CODE] = os.pathsep.join(sent["path"])
    elif not settings:
        return

    os.environ[sentcode.EXECUTABLE] = sys.executable
    os.environ[sentcode.WORKER_DIRECTORY] = os.path.realpath(".")
    _finder = sentcode.install()
    own = os.path.dirname(os.path.dirname(__file__))
    sys.path[:] = [own, *(directory for directory in sys.path if directory != own)]

    root = settings.get("root", "")
    if root:
        _roots.update((root, os.path.realpath(root)))
        _prepend("PATH", os.path.join(root, ".gdask", "bin"), os.defpath)
    if root and "_gdask_startup" not in sys.modules:  # that module comes with sent packages, and does the same
        _prepend("PYTHONPATH", os.path.join(root, ".gdask", "site"))

    if "directory" in settings:
        from . import sentfiles

        copy = sentfiles.enter_copy(root, settings["directory"], settings["copies"])


def _prepend(variable: str, directory: str, default: str = "") -> None:
    rest = os.environ.get(variable, default)
    os.environ[variable] = directory + os.pathsep + rest if rest else directory


@contextmanager
def operator_code() -> Iterator[None]:
    """Run the operator's code, such as a worker class, in the worker's directory and with the worker's modules.

    Afterwards, their names mean the client's modules again. The operator's code keeps what it has imported.
    """
    global runs_operator_code
    directory = os.getcwd() if copy else ""
    if directory:
        os.chdir(os.environ[sentcode.WORKER_DIRECTORY])

    was_running = runs_operator_code
    runs_operator_code = True
    try:
        with _own_modules_first():
            yield
    finally:
        runs_operator_code = was_running
        if directory:
            os.chdir(directory)


@contextmanager
def _own_modules_first() -> Iterator[None]:
    if _finder is None or not is_in_use():
        yield
        return

    path = list(sys.path)
    loaded = set(sys.modules)
    own = [directory for directory in path if directory not in _finder.directories]
    temporary = list(dict.fromkeys([*own, *_own_path, os.getcwd(), *_finder.directories]))
    sys.path[:] = temporary
    _finder.is_paused = True

    try:
        yield
    finally:
        _finder.is_paused = False
        sys.path[:] = [*path, *(directory for directory in sys.path if directory not in temporary)]
        _finder.forget_shadowed(set(sys.modules) - loaded)


def foreign_modules(uploads: str) -> dict[str, str]:
    """Return the files of the modules that were sent, but have been loaded from elsewhere since the last call."""
    if _finder is None:
        return {}

    foreign = {}
    allowed = tuple(os.path.join(directory, "") for directory in (root, copy, uploads) if directory)
    for name in sys.modules.copy().keys() - _checked:
        _checked.add(name)
        parts = str(name).split(".")
        if parts[0] not in _finder.names or is_own(parts[0]):
            continue

        attributes = _attributes(name)
        file = attributes.get("__file__")
        if attributes.get("__name__") != name or not isinstance(file, str) or os.path.abspath(file).startswith(allowed):
            continue

        # A hook can also add a module that the client has deleted to a sent package.
        parent = _attributes(".".join(parts[:-1]))
        is_added = _finder.holds(str(parent.get("__file__"))) and not file.startswith(tuple(parent.get("__path__", ())))
        sent = PathFinder.find_spec(parts[-1], [os.path.join(directory, *parts[:-1]) for directory in _finder.directories])
        if is_added or (sent and sent.has_location):
            foreign[name] = file
    return foreign


def relative(path: str) -> str:
    """Return a path relative to the sent files or their copy, or "" if it is elsewhere."""
    for tree in filter(None, (copy, *_roots)):
        if path.startswith(tree + os.sep):
            return os.path.relpath(path, tree)
    return ""


def paths_in(root: str, directory: str = "") -> Iterator[str]:
    """Yield the relative paths in a version of the code. Directories end with a separator."""
    for entry in list(os.scandir(os.path.join(root, directory))):
        path = directory + entry.name
        if not entry.is_dir(follow_symlinks=False):
            yield path
        elif entry.name != "__pycache__":
            yield path + os.sep
            yield from paths_in(root, path + os.sep)


def is_own(module: str) -> bool:
    """Return whether a module belongs to gdask, which is sent if it is an editable package."""
    return module.partition(".")[0] in sentcode.OWN_PACKAGES


def may_be_sent(module: str) -> bool:
    """Return whether the sent code has a module's top-level name."""
    return _finder is not None and module.partition(".")[0] in _finder.names


def watch_imports(watch: Callable[[str, ModuleSpec | None], None]) -> None:
    """Call a function with each module that is searched for, and its spec if it was sent."""
    assert _finder is not None
    _finder.watch = watch


def loaded_files() -> dict[str, str]:
    """Return the names of the loaded sent modules, by relative path."""
    files = {relative(str(_attributes(name).get("__file__"))): name for name in sys.modules.copy()}
    files.pop("", None)
    return files


def searched_module(path: str) -> str:
    """Return the module at a relative path if the process has tried to import it, even in vain, or else ""."""
    assert _finder is not None
    return next((name for _, name in modules_at([path]) if name in _finder.searched or name in sys.modules), "")


def modules_at(paths: Iterable[str]) -> Iterator[tuple[str, str]]:
    """Yield each relative path with each name under which it can be imported."""
    directories = list(filter(None, (relative(os.path.abspath(entry) + os.sep) for entry in sys.path)))
    for path in paths:
        stem = os.path.normpath(path.removesuffix(".py").removesuffix("__init__"))
        for directory in directories:
            yield path, os.path.relpath(stem, directory).replace(os.sep, ".")


def move_to(new_root: str, changed: list[str]) -> None:
    """Make later imports and subprocesses use another version of the code. The caller must hold the import lock."""
    global root
    assert _finder is not None

    def moved(path: Any) -> Any:
        if isinstance(path, str):
            for earlier in _roots:
                if path.startswith(earlier):
                    return new_root + path.removeprefix(earlier)
        return path

    for variable in os.environ.keys() & {sentcode.CODE, "PATH", "PYTHONPATH"}:
        os.environ[variable] = os.pathsep.join(map(moved, os.environ[variable].split(os.pathsep)))
    sys.path[:] = map(moved, sys.path)
    _finder.read_directories()

    for name, module in sys.modules.copy().items():
        attributes = _attributes(name)
        file = attributes.get("__file__")
        if moved(file) is not file:
            object.__getattribute__(module, "__dict__")["__file__"] = moved(file)

        # In place, since an import that is waiting for the lock already has its parent's list.
        locations = attributes.get("__path__")
        if type(locations).__name__ == "_NamespacePath":
            locations = vars(locations)["_path"]
        if isinstance(locations, list):
            locations[:] = map(moved, locations)

    if copy:
        from . import sentfiles

        sentfiles.update_copy(copy, new_root, changed)

    root = new_root
    _roots.update((root, os.path.realpath(root)))


def _attributes(module: str) -> dict[str, Any]:
    """Return a module's attributes, without loading a lazy one."""
    try:
        return dict(object.__getattribute__(sys.modules.get(module), "__dict__"))
    except AttributeError:
        return {}
