"""Send the code that stores and loads results along with the tasks.

Workers may lack this package or have another release of it, and may join at any time. So each task's pickle has the
source, which a worker executes once. The tasks of a layer share it on their way to the scheduler.
"""

from __future__ import annotations

import ast
import functools
import hashlib
import inspect
import os
import zlib
from typing import Any

from dask._task_spec import Task

from gdask._resume import entries, hooks, known, observer, runner, sharedfiles, stamps

# Workers leave frames out of tracebacks and profiles if their file name contains the path of Dask's task module.
_FILE_NAME = f"<gdask.resumable, around {os.path.join('dask', '_task_spec')}>"

# Two threads may both execute the source, and then use the module of the first.
_INSTALL = f"""(
    module := type(__import__("sys"))(name),
    exec(compile(__import__("zlib").decompress(source), {_FILE_NAME!r}, "exec"), vars(module)),
    __import__("sys").modules.setdefault(name, module),
)[-1]"""
_FIND = '__import__("sys").modules.get(name) or eval(install)'


class RemoteTask(Task):
    """Stands for a task on the client, and becomes the result of one of runner.py's functions on a worker."""

    __slots__ = ("constructor", "arguments")

    def __init__(self, key: Any, func: Any, constructor: Any, *arguments: Any) -> None:
        super().__init__(key, func)  # similar tasks are found by their functions
        self.constructor = _attribute(constructor.__name__)
        self.arguments = arguments

    def __reduce__(self) -> tuple[Any, ...]:
        return self.constructor, self.arguments


class _Expression:
    """An object that is unpickled as the result of a call."""

    def __init__(self, function: Any, *arguments: Any) -> None:
        self._reduced = function, arguments

    def __reduce__(self) -> tuple[Any, ...]:
        return self._reduced

    def __call__(self) -> None:
        """Never called, but pickle accepts only callables as constructors."""


@functools.cache
def _attribute(name: str) -> _Expression:
    return _Expression(getattr, _module(), name)


@functools.cache
def _module() -> _Expression:
    """Return the workers' modules as one, without comments."""
    trees = [ast.parse(inspect.getsource(module)) for module in (entries, known, stamps, sharedfiles, hooks, observer, runner)]
    scopes: list[Any] = list(trees)
    for scope in scopes:  # grows during the loop
        scopes += (node for node in scope.body if isinstance(node, (ast.ClassDef, ast.FunctionDef)))
        if ast.get_docstring(scope, clean=False):
            scope.body[0] = ast.Pass()

    statements = [node for tree in trees for node in tree.body if not str(getattr(node, "module", "")).startswith(("gdask", "__future__"))]
    source = "\n".join(["from __future__ import annotations", *map(ast.unparse, statements)]).encode()
    name = entries.MODULE_PREFIX + hashlib.sha256(source).hexdigest()[:16]
    return _Expression(eval, _FIND, {"name": name, "install": _INSTALL, "source": zlib.compress(source, 9)})
