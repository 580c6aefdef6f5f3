"""Find what a module has taken from another one that has been edited since.

A reload does not reach such copies in this program, but a worker imports both modules anew.
"""

from __future__ import annotations

import ast
import importlib.util
import sys
import types
from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import Any

from gdask._code import definitions


def outdated(user: str, source: bytes, edited: str, names: Collection[str]) -> set[str]:
    """Return the `names` of the module `edited` whose earlier values still have an effect in the module `user`."""
    if edited.rpartition(".")[2].encode() not in source and not user.startswith(f"{edited}."):  # parsing is slow
        return set()
    if b"import *" not in source and not any(name.encode() in source for name in names):
        return set()

    tree = definitions.parse(source)
    here, there = vars(sys.modules[user]), vars(sys.modules[edited])
    nodes = list(_run_at_import(tree)) if tree else []
    copies = {alias: name for node in nodes for alias, name in _imported(node, here, edited, names)}
    found = {name for alias, name in copies.items() if alias in here and name in there and not _is_same(here[alias], there[name], set())}

    # What was computed from an edited name cannot be compared.
    for node in nodes:
        if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Load) and node.id in copies:
            found.add(copies[node.id])
        elif isinstance(node, ast.Attribute) and node.attr in names and _module_of(node.value, here) is sys.modules[edited]:
            found.add(node.attr)
    return found


def _run_at_import(node: ast.AST) -> Iterator[ast.AST]:
    """Yield the nodes whose values an import uses. Those of base classes and annotations follow %autoreload or have no effect."""
    yield node
    for field, value in ast.iter_fields(node):
        is_deferred = field == "body" and isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda))
        is_script = field == "body" and isinstance(node, ast.If) and "__name__" in ast.unparse(node.test)
        if is_deferred or is_script or field in ("bases", "annotation", "returns"):
            continue

        for child in value if isinstance(value, list) else [value]:
            if isinstance(child, ast.AST):
                yield from _run_at_import(child)


def _imported(node: ast.AST, values: dict[str, Any], edited: str, names: Collection[str]) -> Iterator[tuple[str, str]]:
    """Yield the local and the original name of what a `from` statement takes of `names`."""
    with suppress(ImportError):
        if isinstance(node, ast.ImportFrom):
            module = importlib.util.resolve_name("." * node.level + (node.module or ""), values.get("__package__"))
            for alias in node.names if module == edited else ():
                yield from ((alias.asname or name, name) for name in names if alias.name in (name, "*"))


def _module_of(node: ast.AST, values: dict[str, Any]) -> Any:
    if isinstance(node, ast.Name):
        return values.get(node.id)

    parent = _module_of(node.value, values) if isinstance(node, ast.Attribute) else None
    return vars(parent).get(node.attr) if isinstance(node, ast.Attribute) and type(parent) is types.ModuleType else None


def _is_same(old: Any, new: Any, seen: set[int]) -> bool:
    """Return whether two objects are known to behave alike, as after %autoreload has given the old one the new code."""
    if old is new or id(old) in seen:
        return True
    if type(old) is not type(new):
        return False

    if type(old) is types.CodeType:
        return definitions.behavior(old) == definitions.behavior(new)
    if type(old) in (bool, int, float, complex, str, bytes, frozenset, set):
        return bool(old == new)

    pairs = [_parts(old), _parts(new)]
    if pairs[0] is None or pairs[1] is None or pairs[0].keys() != pairs[1].keys():
        return False
    return all(_is_same(part, pairs[1][key], seen | {id(old)}) for key, part in pairs[0].items())


def _parts(value: Any) -> dict[Any, Any] | None:
    kind = type(value)
    if kind is types.FunctionType:
        enclosed = []
        for cell in value.__closure__ or ():
            with suppress(ValueError):
                enclosed.append(cell.cell_contents)
        return dict(enumerate([value.__code__, value.__defaults__, value.__kwdefaults__, *enclosed]))

    if kind in (tuple, list):
        return dict(enumerate(value))
    if kind is dict:
        return dict(value)
    if kind in (staticmethod, classmethod):
        return {0: value.__func__}
    if kind is property:
        return dict(enumerate([value.fget, value.fset, value.fdel]))
    if issubclass(kind, type):  # the members that Python and its library add cannot be compared
        members = vars(value).items()
        return {name: member for name, member in members if not name.startswith(("__", "_abc_")) or type(member) is types.FunctionType}
    return None
