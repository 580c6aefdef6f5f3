"""Warn if a client runs other code than it sent, which happens in notebooks."""

from __future__ import annotations

import ast
import inspect
import os
import sys
import types
import warnings
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Any

import psutil

from gdask import coderoots


class Watcher:
    """An import hook that finds nothing, but notices when a module is loaded from a file that has changed since it was sent."""

    def __init__(self, files: Iterable[str]) -> None:
        self._stamps = {file: _stamp(file) for file in files if file.endswith(".py")}
        self._warned = False
        self._by_name: dict[str, list[str]] = {}  # files by the last part of their module's name
        for file in self._stamps:
            name = os.path.basename(file.removesuffix(".py").removesuffix(f"{os.sep}__init__"))
            self._by_name.setdefault(name, []).append(file)

        ipython = sys.modules.get("IPython")
        self._shell = ipython.get_ipython() if ipython else None

    def start(self) -> None:
        """Check the modules that are loaded, and start watching for others."""
        started = psutil.Process().create_time() - 1  # the kernel reports it in whole seconds
        edited = {file for file, (modified, _) in self._stamps.items() if modified > started}
        if outdated := [name for name, file in self._loaded(edited) if _differs(sys.modules[name], file)]:
            warnings.warn(
                f"{', '.join(outdated)} changed after this program imported it, so workers get newer code than the program runs; "
                "reload it with importlib.reload, or restart the program", stacklevel=1)

        sys.meta_path.insert(0, self)
        if self._shell:  # autoreload can replace functions without an import
            self._shell.events.register("pre_run_cell", self._check_loaded)

    def stop(self) -> None:
        """Stop watching."""
        with suppress(ValueError):
            sys.meta_path.remove(self)
            if self._shell:
                self._shell.events.unregister("pre_run_cell", self._check_loaded)

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> None:
        """Check a module that is about to be imported or reloaded."""
        for file in self._by_name.get(name.rpartition(".")[2], ()):
            directory = os.path.dirname(file.removesuffix(f"{os.sep}__init__.py"))
            if self._has_changed(file) and directory in (os.path.realpath(str(entry)) for entry in path or sys.path):
                self._warn(name)

    def _check_loaded(self, *cell: Any) -> None:
        for name, _ in self._loaded(set(filter(self._has_changed, self._stamps))):
            self._warn(name)

    def _has_changed(self, file: str) -> bool:
        return not self._warned and _stamp(file) != self._stamps[file]

    def _warn(self, name: str) -> None:
        if not self._warned:
            self._warned = True
            warnings.warn(
                f"{name} has changed since the client sent it, and tasks still run the earlier code; create a new client to send it again",
                stacklevel=3)

    def _loaded(self, files: set[str]) -> Iterator[tuple[str, str]]:
        """Yield the name and file of each module that was imported from one of these files."""
        names = set(map(os.path.basename, files))
        for name, file in coderoots.loaded_files().items() if files else ():
            if name not in ("__main__", "__mp_main__") and os.path.basename(file) in names and os.path.realpath(file) in files:
                yield name, file


def _stamp(file: str) -> tuple[float, int]:
    try:
        status = os.stat(file)
    except OSError:
        return 0, 0
    return status.st_mtime, status.st_size


def _differs(module: types.ModuleType, file: str) -> bool:
    """Return whether a module's functions, methods or constants are not those in its file. Python keeps no record of what it read."""
    try:
        with open(file, "rb") as source:
            tree = ast.parse(source.read())
        compiled = set(_code_in(compile(tree, file, "exec", dont_inherit=True)))
    except (OSError, SyntaxError, ValueError):
        return True

    values = vars(module)
    members = [member for value in values.values() if isinstance(value, type) for member in vars(value).values()]
    functions = (inspect.unwrap(value) for value in (*values.values(), *members) if type(value) is types.FunctionType)
    codes = (function.__code__ for function in functions if type(function) is types.FunctionType)
    defined = {node.name for node in ast.walk(tree) if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef))}
    if any(code.co_filename == file and code.co_name in defined and code not in compiled for code in codes):  # a reload keeps deleted ones
        return True

    stores = [node.id for node in ast.walk(tree) if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)]
    for node in tree.body:
        if isinstance(node, (ast.Assign, ast.AnnAssign)) and node.value:
            name = ast.unparse(node.targets[0] if isinstance(node, ast.Assign) else node.target)
            with suppress(ValueError, TypeError):  # not a literal
                literal = ast.literal_eval(node.value)
                if stores.count(name) == 1 and literal not in ([], {}, set()) and values.get(name) != literal:  # empty ones get filled
                    return True
    return False


def _code_in(code: types.CodeType) -> Iterator[types.CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from _code_in(constant)
