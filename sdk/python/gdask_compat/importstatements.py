"""Find what a module's source imports, without running it. Clients and workers use this one function, so that they agree."""

from __future__ import annotations

import ast
import functools
import warnings
from collections.abc import Iterator

MAX_CACHE_ENTRIES = 16_384  # files

_FILE_NAME = "<gdask-imports>"
_BLOCKS = ("body", "orelse", "finalbody", "handlers", "cases")  # the fields that hold statements


@functools.lru_cache(MAX_CACHE_ENTRIES)  # by content, since a file's time can miss an edit
def imports_in(source: bytes) -> frozenset[str]:
    """Return the dotted names of all import statements, including lazy ones and those in functions.

    `from ..a import b` gives "..a.b", although b may not be a module.
    """
    if b"import" not in source:  # generated data can take seconds to parse
        return frozenset()

    names: set[str] = set()
    for statement in _statements(parse(source)):
        if isinstance(statement, ast.Import):
            names.update(alias.name for alias in statement.names)
        elif isinstance(statement, ast.ImportFrom):
            origin = "." * statement.level + (f"{statement.module}." if statement.module else "")
            names.update(origin + alias.name for alias in statement.names)
    return frozenset(names)


def modules_in(source: bytes, module: str, is_package: bool) -> set[str]:
    """Return the absolute names that a module may import, including their parent packages."""
    names: set[str] = set()
    for name in imports_in(source):
        level = len(name) - len(name.lstrip("."))
        package = module.split(".")[: max(0, module.count(".") + 1 + is_package - level)] if level else []
        parts = [*package, *name[level:].split(".")]
        names.update(".".join(parts[: i + 1]) for i in range(len(parts)))
    return names


def parse(source: bytes) -> ast.Module:
    """Return the syntax tree of a module, which is empty if Python cannot import it either."""
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", module=_FILE_NAME)  # the import itself warns of invalid escapes, with the file's name
        try:
            return ast.parse(source, _FILE_NAME)
        except (SyntaxError, ValueError, RecursionError, MemoryError):
            return ast.Module([], [])


def _statements(tree: ast.AST) -> Iterator[ast.AST]:
    """Like ast.walk, but skip the expressions, which are most of a tree."""
    pending = [tree]
    while pending:
        yield (node := pending.pop())
        for block in _BLOCKS:
            pending += getattr(node, block, ())
