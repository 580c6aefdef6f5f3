"""The functions of a program, and what their arguments become."""

from __future__ import annotations

import importlib
import importlib.util
import inspect
import logging
import sys
import types
import typing
from typing import Any, Callable, Optional

from . import forks
from .codec import hashable
from .tables import is_arrow
from .values import Framed, load, numpy_if_loaded

# Kinds of arguments in a call that are not plain numbers or texts: an array that begins with
# the kind.
LITERAL, KEY, LIST, MAP, STRUCT = range(5)

LARGE_LIST = 1 << 20  # bytes of numbers from which on a list instead of an array is worth a warning

log = logging.getLogger("gdask")


class Function:
    """A function that tasks call by its name."""

    def __init__(self, name: str, call: Callable) -> None:
        self.name, self.call = name, call
        try:
            self.signature = str(inspect.signature(call))
            parameters = list(inspect.signature(call).parameters.values())
        except (TypeError, ValueError):  # some functions written in C do not tell
            self.signature, parameters = "(...)", []
        try:
            hints = typing.get_type_hints(call)
        except Exception:  # names that exist for type checkers only
            hints = {}
        self.parameters = [(p.name, converter(hints.get(p.name)), p.kind is p.VAR_POSITIONAL) for p in parameters]

    def arguments(self, encoded: list, inputs: dict) -> list:
        """Return the arguments of a call; inputs are the results of other tasks by key."""
        return [self.argument(i, a, inputs) for i, a in enumerate(encoded)]

    def argument(self, i: int, encoded: Any, inputs: dict) -> Any:
        name, convert, many = self.parameters[min(i, len(self.parameters) - 1)] if self.parameters else ("", None, True)
        if i >= len(self.parameters) and not many:
            convert = None  # the call will fail, with Python's words
        v = bind(encoded, inputs)
        if convert is not None:
            return convert(v)
        if type(v) is Framed and v.is_list() and v.loaded is None and len(v.frames[0]) > LARGE_LIST and numpy_if_loaded():
            log.warning(
                "%s receives %d MB of numbers as a list; annotate parameter %s as numpy.ndarray to avoid the conversion and the copy",
                self.name, len(v.frames[0]) >> 20, name)
        return load(v)


def bind(a: Any, inputs: dict) -> Any:
    """Return the value of an argument, whose numbers may still be in frames."""
    if type(a) is not list:
        return a
    kind, rest = a[0], a[1:]
    if kind == LITERAL:
        return rest[0]
    if kind == KEY:
        return inputs[hashable(rest[0])]
    if kind == LIST:
        return [bind(x, inputs) for x in rest]
    if kind == MAP:
        return {bind(rest[i], inputs): bind(rest[i + 1], inputs) for i in range(0, len(rest), 2)}
    if kind == STRUCT:
        fields = dict(bind(rest[0], inputs) or {})
        fields.update((rest[i], bind(rest[i + 1], inputs)) for i in range(1, len(rest), 2))
        return fields
    raise ValueError(f"unknown argument kind {kind!r}; the client is newer than this program")


def converter(hint: Any) -> Optional[Callable[[Any], Any]]:
    """Return what makes an argument of an annotated type; None if nothing is to be done.

    Numbers arrive as lists, unless the parameter is a numpy.ndarray. Maps and lists of structs
    become a pandas.DataFrame, where that is wanted.
    """
    origin, parts = typing.get_origin(hint), typing.get_args(hint)
    if origin is typing.Union or origin is getattr(types, "UnionType", None) is not None:
        found = [c for c in map(converter, parts) if c]
        return (lambda v: None if v is None else found[0](v)) if found else None
    kind = origin or hint
    if not isinstance(kind, type):
        return None
    name = f"{kind.__module__.partition('.')[0]}.{kind.__name__}"
    if name == "numpy.ndarray":
        return _as_array
    if name in ("pandas.DataFrame", "pandas.Series"):
        return lambda v: _as_pandas(kind, v)
    inner = converter(parts[-1]) if parts and parts[-1] is not ... else converter(parts[0]) if parts else None
    if inner is None:
        return None
    if issubclass(kind, dict) or kind.__name__ == "Mapping":
        return lambda v: {k: inner(x) for k, x in load_outside(v).items()}
    return lambda v: [inner(x) for x in load_outside(v)]


def load_outside(v: Any) -> Any:
    """Return a container whose elements may still be in frames."""
    return v.load() if type(v) is Framed else v


def _as_array(v: Any) -> Any:
    import numpy as np

    return np.asarray(v.load(as_array=True) if type(v) is Framed else load(v))


def _as_pandas(kind: type, v: Any) -> Any:
    v = v.load(as_array=True) if type(v) is Framed else load(v)
    if is_arrow(v):  # of which pandas would take each column for a row
        v = v.to_pandas()
    return v if isinstance(v, kind) else kind(v)


# What to install for a module whose package has another name.
PACKAGES = {
    "sklearn": "scikit-learn", "PIL": "pillow", "cv2": "opencv-python", "yaml": "pyyaml", "skimage": "scikit-image",
    "bs4": "beautifulsoup4",
}


class ProgramError(Exception):
    """A function cannot be called. The text is for people and says what to do."""


class Functions:
    """All functions of a program."""

    def __init__(self) -> None:
        self.by_name: dict[str, Function] = {}
        self.module = ""
        self.error: Optional[BaseException] = None  # why the module could not be imported

    def add(self, name: str, call: Callable) -> None:
        if name in self.by_name:
            raise ValueError(f"duplicate function name {name!r}; rename one of the functions with @function(\"name\")")
        self.by_name[name] = Function(name, call)

    def load(self, module: str) -> None:
        """Import a module. Its functions count unless it has chosen some, see gdask_program.function.

        If that fails, calls of functions say why.
        """
        self.by_name.clear()
        self.module, self.error = module, None
        try:
            imported = forks.call(importlib.import_module, module)
            if not self.by_name:
                for name, v in list(vars(imported).items()):
                    if callable(v) and not name.startswith("_") and getattr(v, "__module__", None) == module:
                        self.add(name, v)
        except (Exception, SystemExit) as e:
            self.error = e

    def get(self, name: str) -> Function:
        if self.error is not None:  # perhaps somebody has installed what was missing
            importlib.invalidate_caches()
            self.load(self.module)
        if self.error is not None:
            raise ProgramError(explain(self.error, self.module)) from self.error
        f = self.by_name.get(name)
        if f is not None:
            return f
        import difflib  # takes long, and only this needs it

        near = difflib.get_close_matches(name, self.by_name, 1)
        meant = f"; did you mean {near[0]!r}?" if near else ";"
        raise ProgramError(f"the Python program has no function {name!r}{meant} available: {', '.join(sorted(self.by_name)) or 'none'}")

    def described(self) -> list[dict[str, str]]:
        return [{"name": f.name, "signature": f.name + f.signature} for _, f in sorted(self.by_name.items())]


def explain(e: BaseException, module: str) -> str:
    """Say why a program cannot be imported, and what to do about it."""
    if isinstance(e, ModuleNotFoundError) and e.name:
        missing = missing_packages(module) or [e.name.partition(".")[0]]
        return (f"the worker's Python, {sys.executable}, is missing {' and '.join(missing)}; run "
                f"{sys.executable} -m pip install {' '.join(PACKAGES.get(m, m) for m in missing)}, "
                "or set GDASK_PYTHON on the worker to another interpreter")
    return f"failed to import the Python program: {type(e).__name__}: {e}"


def missing_packages(module: str) -> list[str]:
    """Return what a module imports and this Python does not have, so that people can install all at once."""
    import ast  # takes long, and only this needs it

    spec = importlib.util.find_spec(module)
    source = spec.loader.get_source(module) if spec and spec.loader else ""
    names: dict[str, None] = {}  # in their order
    for node in ast.parse(source or "").body:
        if isinstance(node, ast.Import):
            names.update((a.name.partition(".")[0], None) for a in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
            names[node.module.partition(".")[0]] = None
    return [n for n in names if n not in sys.modules and importlib.util.find_spec(n) is None]
