"""Decide whether a module or function has changed, and relate a module's source to the objects that it has defined.

Resumable jobs and the check that tasks run the program's code both ask here, so that they agree on what an edit is.
"""

from __future__ import annotations

import ast
import functools
import inspect
import types
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any

from gdask_compat import importedcode, importstatements

_DEFINITIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)


def version_of(source: bytes) -> str:
    """Return a hash of what a module does, without its comments. Workers report the same one."""
    return importedcode.code_of(source)


def meaning_of(code: types.CodeType) -> tuple[Any, ...]:
    """Return what a function does, without its place in the file. Resumable jobs store digests of this."""
    signature = code.co_argcount, code.co_posonlyargcount, code.co_kwonlyargcount, code.co_flags
    names = " ".join([*code.co_names, "|", *code.co_varnames, "|", *code.co_freevars]).encode()
    return signature, names, code.co_code, code.co_consts, getattr(code, "co_exceptiontable", b"")


def behavior(code: types.CodeType) -> tuple[Any, ...]:
    """Return `meaning_of` in a form that can be compared. The flags are left out, since %autoreload compiles with others."""
    (*counts, _), names, instructions, constants, handlers = meaning_of(code)
    constants = tuple(behavior(one) if isinstance(one, types.CodeType) else (type(one), one) for one in constants)
    return code.co_name, *counts, names, instructions, constants, handlers


def nodes_of(function: types.FunctionType) -> list[ast.AST]:
    """Return the definitions that start on a function's first line. Before Python 3.13, one that was typed has no source."""
    try:
        lines, _ = inspect.findsource(function)
    except OSError:
        return []
    return _functions_by_line("".join(lines)).get(function.__code__.co_firstlineno, [])


@functools.lru_cache(64)
def _functions_by_line(source: str) -> dict[int, list[ast.AST]]:
    found: dict[int, list[ast.AST]] = {}
    for node in ast.walk(importstatements.parse(source.encode())):
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda)):
            first = min(part.lineno for part in (node, *getattr(node, "decorator_list", ())))
            found.setdefault(first, []).append(node)
    return found


def parse(source: bytes) -> ast.Module | None:
    """Return the syntax tree of a module, or None if Python cannot load it."""
    try:
        return ast.parse(source)
    except (SyntaxError, ValueError):
        return None


def changed_names(old: bytes, new: bytes) -> set[str]:
    """Return the global names whose statements differ between two versions of a module."""
    trees = [parse(old), parse(new)]
    if None in trees:
        return set()

    before, after = ({ast.dump(node): node for node in tree.body} for tree in trees if tree)
    statements = before | after
    return {name for text in before.keys() ^ after.keys() for name in _bound_by(statements[text])}


def bindings(source: bytes, name: str) -> list[ast.stmt]:
    """Return the statements that bind a global name, or a dotted one in the body of a class."""
    owner, _, name = name.rpartition(".")
    scopes: Sequence[ast.AST | None] = bindings(source, owner) if owner else [parse(source)]
    return [node for scope in scopes if isinstance(scope, (ast.Module, ast.ClassDef)) for node in scope.body if name in _bound_by(node)]


def _bound_by(node: ast.AST) -> Iterator[str]:
    if isinstance(node, _DEFINITIONS):
        yield node.name
    elif isinstance(node, ast.alias):
        yield node.asname or node.name.partition(".")[0]
    elif isinstance(node, ast.Name) and not isinstance(node.ctx, ast.Load):
        yield node.id
    else:
        for child in ast.iter_child_nodes(node):
            yield from _bound_by(child)


def identity(value: Any, module: str) -> int:
    """Return a number that changes when a global of a module is replaced, or its functions are given new code."""
    found = _with_parts([value], module)

    # A value's address may be reused once it is gone, so those that have a cheap hash add it.
    return hash(tuple((id(part), hash(part) if type(part) in (types.CodeType, int, float, str) else 0) for part in found))


def code_of(module: str, values: dict[str, Any]) -> Iterator[types.CodeType]:
    """Yield the code of the functions and methods among a module's globals, and of the functions nested in them."""
    for part in _with_parts(list(values.values()), module):
        if type(part) is types.FunctionType and part.__globals__ is values:
            yield from code_in(part.__code__)


def _with_parts(found: list[Any], module: str) -> list[Any]:
    seen = set()
    for part in found:  # grows during the loop
        if id(part) not in seen:
            seen.add(id(part))
            found += _parts(part, module)
    return found


def _parts(value: Any, module: str) -> list[Any]:
    kind = type(value)  # isinstance would wake lazy proxies
    if kind is types.FunctionType:
        enclosed = []
        for cell in value.__closure__ or ():  # a decorator's wrapper holds the function
            with suppress(ValueError):
                enclosed.append(cell.cell_contents)
        return [value.__code__, value.__defaults__, value.__kwdefaults__, *(one for one in enclosed if type(one) is types.FunctionType)]

    if kind in (staticmethod, classmethod):
        return [value.__func__]
    if kind is property:
        return [value.fget, value.fset, value.fdel]
    if issubclass(kind, type) and vars(value).get("__module__") == module:
        return [member for name, member in list(vars(value).items()) if name != "__slotnames__"]  # pickling adds that one
    return []


def differs(module: types.ModuleType, file: str, source: bytes) -> bool:
    """Return whether a module's functions, methods or constants are not those of a source. This is for edits that gdask did not see."""
    tree = parse(source)
    if tree is None:
        return True

    # %autoreload compiles statements one by one, which gives slightly different bytecode.
    texts: list[bytes | str] = [source, *map(ast.unparse, tree.body)]
    compiled: set[tuple[Any, ...]] = set()
    for text in texts:
        with suppress(SyntaxError):
            compiled.update(map(behavior, code_in(compile(text, file, "exec", dont_inherit=True))))

    values = vars(module)
    members = [member for value in values.values() if isinstance(value, type) for member in vars(value).values()]
    functions = (inspect.unwrap(value) for value in (*values.values(), *members) if type(value) is types.FunctionType)
    codes = (function.__code__ for function in functions if type(function) is types.FunctionType)
    defined = {node.name for node in ast.walk(tree) if isinstance(node, _DEFINITIONS)}  # a reload keeps deleted ones
    if any(code.co_filename == file and code.co_name in defined and behavior(code) not in compiled for code in codes):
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


def code_in(code: types.CodeType) -> Iterator[types.CodeType]:
    """Yield a code object and those that are nested in it."""
    yield code
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from code_in(constant)
