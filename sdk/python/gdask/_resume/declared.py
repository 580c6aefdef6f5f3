"""The functions and modules for which the user vouches with `reuse`."""

from __future__ import annotations

import functools
import types
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any

from dask.delayed import DelayedLeaf

from gdask._code import references
from gdask._resume.digests import EXTERNAL, USE, Digester, Mention, UnstableError, Use, use_of
from gdask._resume.known import only_computes

Name = tuple[str, str]  # a module and a qualified name in it, which is empty for the module itself
Steps = frozenset[frozenset[Mention]]  # see names.Call

_CACHED = type(functools.cache(len))
_NAMEABLE = (types.FunctionType, types.BuiltinFunctionType, types.ModuleType, type, _CACHED)


class Declared:
    """Decides which of a task's functions are neither known nor declared."""

    def __init__(self, reuse: Iterable[Any], scope: Mapping[str, Any]) -> None:
        if isinstance(reuse, (str, DelayedLeaf)) or not isinstance(reuse, Iterable):
            raise TypeError(f"reuse must be a list of functions and modules, got {reuse!r}; write it as in reuse=[clean]")

        # The variables at the with statement, without the data that the program may want to free.
        self._scope = {name: value for name, value in scope.items() if _is_nameable(value)}
        self._values = list(reuse)
        self._names: set[Name] = set()
        self._lambdas: set[types.CodeType] = set()
        for value in self._values:
            if not callable(value) and not isinstance(value, types.ModuleType):
                raise TypeError(f"reuse takes functions and modules, got {value!r}; pass the function itself, as in reuse=[clean]")
            uses = _uses_in(value)
            self._names.update((use.module, use.name) for use in uses if not use.code)
            self._lambdas.update(use.code for use in uses if use.code)

        self.missing = functools.cache(self._missing)
        self.vouches_for = functools.cache(self._vouches_for)

    def has(self, module: str, name: str) -> bool:
        """Return whether something is declared, or defined in a declared module, class or function."""
        in_module = any(_is_within(module, home) for home, owner in self._names if not owner)
        return in_module or any(_is_within(name, owner) for home, owner in self._names if owner and home == module)

    def _covers(self, use: Use) -> bool:
        return use.code in self._lambdas or self.has(use.module, use.name)

    def _vouches_for(self, steps: Steps) -> bool:
        """Return whether a task has a declared function, which accounts for whatever the task was seen to use."""
        return any(kind == USE and self._covers(subject) for step in steps for kind, subject in step)

    def _missing(self, steps: Steps) -> tuple[Name, ...]:
        """Return what has to be declared for a task."""
        missing: set[Name] = set()
        for step in steps:
            uses = [subject for kind, subject in step if kind == USE]
            unknown = [use for use in uses if not use.is_known and not self._covers(use)]
            if functions := [use for use in unknown if not use.is_data]:
                missing.update((use.module, use.name) for use in functions)
            elif not any(map(self._covers, uses)):  # otherwise, the objects and URLs are arguments of a declared function
                missing.update((use.module, use.name) for use in unknown)
                if not unknown and any(kind == EXTERNAL for kind, _ in step):
                    missing.update(functions_in(frozenset([step])))
        return tuple(sorted(missing))

    def line_with(self, names: Iterable[Name]) -> str:
        """Return the code that declares some more names too, such that it works at the with statement."""
        expressions = [*map(self._expression_of, self._values), *(self._expression(*name) for name in sorted(names))]
        imports = sorted({module for _, module in expressions if module})
        line = f"reuse=[{', '.join(dict.fromkeys(expression for expression, _ in expressions))}]"
        return f"import {', '.join(imports)}\n  {line}" if imports else line

    def _expression_of(self, declared: Any) -> tuple[str, str]:
        variable = next((variable for variable, value in self._scope.items() if value is declared), "")
        return (variable, "") if variable else self._expression(*_uses_in(declared)[0][:2])

    def _expression(self, module: str, name: str) -> tuple[str, str]:
        """Return an expression that covers a name, and the module that it needs imported, if any."""
        modules = ((variable, vars(value)) for variable, value in self._scope.items() if type(value) is types.ModuleType)
        scopes = [("", self._scope), *((f"{variable}.", members) for variable, members in modules)]
        top = name.partition(".")[0]
        for wanted in (name, top):
            variable = wanted.rpartition("<locals>.")[2]
            for prefix, scope in scopes:
                if callable(scope.get(variable)) and any(use[:2] == (module, wanted) for use in _uses_in(scope[variable])):
                    return prefix + variable, ""

        expression = f"{module}.{top}" if top.isidentifier() and not top.startswith("_") and module != "__main__" else module
        return expression, "" if type(self._scope.get(module)) is types.ModuleType else module


def functions_in(steps: Steps) -> list[Name]:
    """Return one function of a task's known steps, with which the user can vouch for all of them."""
    uses = [subject for step in steps for kind, subject in step if kind == USE and subject.name and not subject.code]
    best = min(uses, key=lambda use: (use.is_data, only_computes(use.module), use.name.startswith("_"), use[:2]), default=None)
    return [(best.module, best.name)] if best else []


def _uses_in(value: Any) -> list[Use]:
    """Return what a declaration stands for: a function with those that it wraps or captures, a class or a module."""
    while isinstance(value, (DelayedLeaf, functools.partial)):
        value = value.func if isinstance(value, functools.partial) else value._obj
    if isinstance(value, types.ModuleType):  # a library's compiled functions, such as os.urandom, come from a private module
        members = () if references.is_project(value.__name__) else vars(value).values()
        compiled = (use_of(member) for member in members if type(member) is types.BuiltinFunctionType)
        return [use_of(value), *(use for use in compiled if not use.is_known)]
    if isinstance(value, type):
        return [use_of(value)]

    digester = Digester(())
    with suppress(UnstableError):  # a task that has it is not stored
        digester.digest(value)
    unknown = [use for kind, use in digester.mentions if kind == USE and not use.is_known and not use.is_data]
    return unknown or [use_of(value)]


def _is_nameable(value: Any) -> bool:
    return issubclass(type(value._obj if type(value) is DelayedLeaf else value), _NAMEABLE)


def _is_within(name: str, owner: str) -> bool:
    return f"{name}.".startswith(f"{owner}.")
