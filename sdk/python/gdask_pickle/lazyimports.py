"""Pickle the functions of a script that uses Python 3.15's `lazy import`.

Until its first use, such a name holds a placeholder that cannot be pickled. Pickling a function counts as a use of
its names, so it gets the same pickle and token as without `lazy`.
"""

from __future__ import annotations

import copyreg
import dis
import functools
import gc
import sys
import types
import weakref
from contextlib import suppress
from typing import Any

import cloudpickle  # type: ignore[import-untyped]

_LAZY: Any = getattr(types, "LazyImportType", None)
_RECREATE = "(exec(statement, scope := {}), scope[name])[1]"  # workers may lack this package

_globals: weakref.WeakKeyDictionary[types.CodeType, list[str]] = weakref.WeakKeyDictionary()


@functools.cache
def install() -> None:
    """Extend cloudpickle, which Dask uses wherever it pickles or tokenizes a function by value."""
    state_of = getattr(cloudpickle.cloudpickle, "_function_getstate", None)
    if _LAZY is None or state_of is None:
        return

    @functools.wraps(state_of)
    def resolved_state_of(function: types.FunctionType) -> Any:
        resolve_globals(function)
        return state_of(function)

    cloudpickle.cloudpickle._function_getstate = resolved_state_of
    copyreg.pickle(_LAZY, _reduce)


def resolve_globals(function: types.FunctionType) -> None:
    """Do the lazy imports that a call of the function could cause in its own module."""
    if _LAZY is None:
        return

    scope = function.__globals__
    for name in filter(scope.__contains__, globals_of(function.__code__)):
        if type(value := resolve(scope, name)) is types.ModuleType:
            _resolve_submodules(value, _names_in(function.__code__))


def globals_of(code: types.CodeType) -> list[str]:
    """Return the global names that code reads. Its co_names also has attributes."""
    if (names := _globals.get(code)) is None:
        names = [step.argval for step in dis.get_instructions(code) if step.opname in ("LOAD_GLOBAL", "LOAD_NAME")]
        names += [name for inner in code.co_consts if type(inner) is types.CodeType for name in globals_of(inner)]
        names = _globals[code] = sorted(set(names))
    return names


def resolve(scope: dict[str, Any], name: str) -> Any:
    """Return a global after doing its lazy import, if it has one. An import that fails stays lazy."""
    if type(value := scope[name]) is _LAZY:
        with suppress(Exception):  # only workers may have the module, or the task may not reach it
            scope[name] = value.resolve()
    return scope[name]


def _resolve_submodules(package: types.ModuleType, names: list[str]) -> None:
    """After `lazy import a.b`, using a does not import b, and cloudpickle sends only the submodules that are loaded."""
    members = vars(package)
    if "__path__" not in members:
        return

    prefix = f"{package.__name__}."
    declared = {module.removeprefix(prefix).partition(".")[0] for module in list(vars(sys)["lazy_modules"]) if module.startswith(prefix)}
    for name in filter(declared.__contains__, names):
        with suppress(Exception):
            if type(child := getattr(package, name)) is types.ModuleType and child.__name__ == prefix + name:
                _resolve_submodules(child, names)


def _names_in(code: types.CodeType) -> list[str]:
    nested = (constant for constant in code.co_consts if type(constant) is types.CodeType)
    return [*code.co_names, *(name for inner in nested for name in _names_in(inner))]


def _reduce(placeholder: Any) -> tuple[Any, ...]:
    """Send an import that fails here as a statement. A placeholder has no attributes, so only its referents tell the two forms apart."""
    dotted = repr(placeholder).split("'")[1]
    if any(type(referent) is _LAZY for referent in gc.get_referents(placeholder)):
        module, _, name = dotted.rpartition(".")
        statement = f"lazy from {module} import {name}"
    else:
        name = dotted.partition(".")[0]
        statement = f"lazy import {dotted}"
    return eval, (_RECREATE, {"statement": statement, "name": name})
