"""Give the code that a client sent precedence in this interpreter.

The process that runs tasks imports this module, and every Python that a task starts runs a copy of it as sitecustomize or
from a .pth or .start file. So they all find the same code, and this file can import only from the standard library.
"""

from __future__ import annotations

import _imp
import os
import sys
from _thread import get_ident
from importlib.machinery import ModuleSpec, PathFinder

TYPE_CHECKING = False  # importing typing would slow down every start
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence
    from typing import Any

CODE = "GDASK_PYTHON_WORKER_CODE"
EXECUTABLE = "GDASK_PYTHON_WORKER_EXECUTABLE"
IMPORTS = "GDASK_PYTHON_WORKER_IMPORTS"
WORKER_DIRECTORY = "GDASK_PYTHON_WORKER_DIRECTORY"

OWN_PACKAGES = {
    "gdask", "gdask_autoload", "gdask_bundled", "gdask_compat", "gdask_graph", "gdask_pickle", "gdask_plugin", "gdask_program",
    "gdask_tasks", "gdask_token", "gdask_worker",
}  # fmt: skip


class Finder:
    """An import hook that finds sent modules before other hooks can. Only entries ahead of them on sys.path take precedence."""

    gdask_sent_code = True  # a process can have several copies of this file

    def __init__(self) -> None:
        self.directories: list[str] = []
        self.names: set[str] = set()  # of the top-level modules that may be in them
        self.searched: set[str] = set()  # all modules that the process has tried to import
        self.is_paused = False
        self.watch: Callable[[str, ModuleSpec | None], None] | None = None  # see sentenvironment.watch_imports
        self._own_hooks = list(sys.meta_path)  # the worker's; that of an editable package may start a build when it is asked
        self._searches: set[tuple[int, str]] = set()  # in progress, by thread and module

    def read_directories(self) -> None:
        """Use the directories that the environment variable lists."""
        self.directories = [directory for directory in os.environ.get(CODE, "").split(os.pathsep) if os.path.isdir(directory)]
        names = {name.partition(".")[0] for directory in self.directories for name in os.listdir(directory)}
        in_interpreter = {name for name in names if name.isidentifier() and (_imp.is_builtin(name) or _imp.is_frozen(name))}
        self.names = names - in_interpreter - {"__main__", "sitecustomize"}  # Python never loads those from a directory

    def holds(self, path: str) -> bool:
        """Return whether a path is in the sent code."""
        return any(f"{path}{os.sep}".startswith(directory + os.sep) for directory in self.directories)

    def find_spec(self, name: str, path: Sequence[str] | None = None, target: Any = None) -> ModuleSpec | None:
        self.searched.add(name)
        spec = self._find(name, path, target)
        if self.watch:
            self.watch(name, spec)
        elif spec:
            note_import(name)
        return spec

    def _find(self, name: str, path: Sequence[str] | None, target: Any) -> ModuleSpec | None:
        if self.is_paused or name.partition(".")[0] not in self.names:
            return None

        spec = self._search(name, list(sys.path if path is None else path))
        if spec is None or spec.origin is None:
            return spec

        if sys.dont_write_bytecode and spec.cached and self.holds(spec.origin) and not os.path.exists(spec.cached):
            _compile(spec.origin)
        return self._ask_added_hooks(spec, path, target) or spec

    def _search(self, name: str, path: list[str]) -> ModuleSpec | None:
        sent = [entry for entry in path if self.holds(entry)]
        if not sent:
            return None

        # `python -c` and `python -m` put the working directory first, but the worker's has nothing to do with the client.
        ahead = [entry for entry in path[: path.index(sent[0])] if entry and entry != os.environ[WORKER_DIRECTORY]]
        if path[0] == "" and os.path.realpath(".") != os.environ[WORKER_DIRECTORY]:
            ahead.insert(0, "")

        spec = PathFinder.find_spec(name, ahead + sent)
        if spec is None or spec.has_location:
            return spec

        # A directory without __init__.py is a namespace package, unless it only happens to be named like a library.
        if not any(map(_has_modules, spec.submodule_search_locations or ())):
            return None
        other = PathFinder.find_spec(name, path)
        return other if other and (not other.has_location or _is_library(other)) else spec

    def _ask_added_hooks(self, spec: ModuleSpec, path: Sequence[str] | None, target: Any) -> ModuleSpec | None:
        """Return another hook's spec for the same file. Type checkers and pytest add hooks that load it in their own way."""
        search = (get_ident(), spec.name)
        if search in self._searches:  # such a hook is asking all the others
            return None

        self._searches.add(search)
        try:
            for hook in sys.meta_path:
                if _rank(hook) == _OTHER and hook not in self._own_hooks and hasattr(hook, "find_spec"):
                    other = hook.find_spec(spec.name, path, target)
                    if other is not None and other.origin == spec.origin:
                        return other
            return None
        finally:
            self._searches.discard(search)

    def forget_shadowed(self, names: Iterable[str]) -> None:
        """Remove the worker's versions of sent modules from sys.modules. Code that has imported them keeps them."""
        names = [name for name in names if name.partition(".")[0] in self.names]
        shadowed = {name for name in names if "." not in name and self._is_shadowed(name)}
        for name in names:
            if name.partition(".")[0] in shadowed:
                del sys.modules[name]

    def _is_shadowed(self, name: str) -> bool:
        if name in OWN_PACKAGES:  # a worker class must keep its base class
            return False

        spec = self._search(name, sys.path)
        return spec is not None and (spec.origin is None or spec.origin != getattr(sys.modules[name], "__file__", None))


def note_import(name: str) -> None:
    """Tell the process that runs tasks which module its subprocess uses, if it wants to know; see earlierruns.py."""
    if directory := os.environ.get(IMPORTS):
        try:
            open(os.path.join(directory, name), "w").close()
        except OSError:
            return  # that process has ended


def is_standard(origin: str) -> bool:
    """Return whether a spec's origin is in the standard library. This copies the rule in gdask_compat/importedcode.py."""
    library = os.path.dirname(os.__file__) + os.sep
    return origin in ("built-in", "frozen") or (origin.startswith(library) and f"-packages{os.sep}" not in origin.removeprefix(library))


def _has_modules(directory: str) -> bool:
    return any(name.endswith((".py", ".so")) for _, _, names in os.walk(directory) for name in names)


def _is_library(spec: ModuleSpec) -> bool:
    """Return whether the client has a module too, as far as the worker can tell: it was sent, or installed by a package manager."""
    if is_standard(str(spec.origin)) or "_gdask_startup" in sys.modules:  # with that module, all packages are the client's
        return True

    import re
    from importlib import metadata

    site = str(spec.origin).rsplit(os.sep, spec.name.count(".") + (2 if spec.submodule_search_locations else 1))[0]
    listing = re.compile(rf"^{re.escape(spec.name.partition('.')[0])}([/.]|$)", re.MULTILINE)
    for distribution in metadata.distributions(path=[site]):
        names = distribution.read_text("RECORD")
        if not names and site.endswith("-packages"):  # elsewhere, it is what a build has left in a project
            names = distribution.read_text("top_level.txt") or distribution.name
        if names and listing.search(names):
            return True
    return False


def _compile(source: str) -> None:
    """Write a sent module's bytecode. PYTHONDONTWRITEBYTECODE is meant for the worker's own files, not for gdask's cache."""
    import py_compile
    from contextlib import suppress

    with suppress(OSError):  # the import compiles it again
        py_compile.compile(source, quiet=2)


_TRACKER, _SENT, _OTHER = range(3)


def _rank(hook: Any) -> int:
    if hasattr(hook, "gdask_tracker"):  # it records what the hooks after it find
        return _TRACKER
    return _SENT if hasattr(hook, "gdask_sent_code") else _OTHER


class _MetaPath(list):  # type: ignore[type-arg]
    """A sys.meta_path in which the Finder also precedes the hooks that are inserted later."""

    def __iter__(self) -> Iterator[Any]:
        return iter(sorted(super().__iter__(), key=_rank))


def install() -> Finder:
    """Put the directories that the environment variable lists first, instead of those of an earlier call."""
    hooks: list[Any] = sys.meta_path
    finder: Finder = next((hook for hook in hooks if _rank(hook) == _SENT), None) or Finder()
    if finder not in hooks:
        sys.meta_path = _MetaPath([finder, *hooks])

    os.environ.setdefault(EXECUTABLE, sys.executable)
    os.environ.setdefault(WORKER_DIRECTORY, os.path.realpath("."))

    for script in (word for word in sys.orig_argv if word.endswith(".py")):
        note_import(os.path.basename(script))

    finder.read_directories()
    sys.path[:] = [*finder.directories, *(entry for entry in sys.path if entry not in finder.directories)]

    # A .pth file may have imported some. Those from the standard library stay, as they did when the client's Python started.
    loaded = (name for name in list(sys.modules) if name.partition(".")[0] in finder.names)
    finder.forget_shadowed(name for name in loaded if not is_standard(str(getattr(sys.modules[name], "__file__", None))))
    return finder


def _run_as_sitecustomize() -> None:
    """Run the sitecustomize that this one hides, if there is one, and then install the Finder."""
    sys.path[:] = [entry for entry in sys.path if entry != os.path.dirname(__file__)]
    this = sys.modules.pop(__name__)
    try:
        if PathFinder.find_spec(__name__):
            __import__(__name__)
    finally:
        sys.modules.setdefault(__name__, this)
        if hasattr(sys, "orig_argv"):  # a task may run a tool that has an older Python
            install()


if __name__ == "sitecustomize":
    _run_as_sitecustomize()
