"""Find assignments such as `pricing.RATE = 300`, which workers lack because they import a module from its source."""

from __future__ import annotations

import ast
import functools
import re
import types
from collections.abc import Iterable
from contextlib import suppress
from typing import Any

from gdask._code import definitions

_SCALARS = frozenset((type(None), bool, int, float, str))
_CONSTANT = re.compile(r"""(?m)^(\w+) *(?::[^=\n]+)?= *((?:[-\d"']|True|False|None)[^\\\n]*)$""")  # parsing every module is slow
_DYNAMIC = re.compile(rb"\b(?:globals|locals|vars)\(\)|\bexec\(|\bmodules\[|import \*")  # may bind any name


class Globals:
    """The globals of one version of a module."""

    def __init__(self, values: dict[str, Any], source: bytes) -> None:
        self._values = values
        self._source = source
        self._found = {name: _mark(value) for name, value in values.copy().items()}  # some time after the import

    @functools.cached_property
    def _expected(self) -> dict[str, Any]:
        """What a worker has. The source corrects the constants that were assigned before this object was created."""
        expected = self._found
        for name, text in _CONSTANT.findall(self._source.decode(errors="replace")):
            found = expected.get(name)
            if found is not None and _literal(text) not in (None, found) and not _DYNAMIC.search(self._source):
                statements = definitions.bindings(self._source, name)
                if len(statements) == 1 and isinstance(statements[0], (ast.Assign, ast.AnnAssign)):
                    expected[name] = _literal(statements[0].value) or found
        return expected

    def changed(self) -> list[tuple[str, Any]]:
        """Return the names that have been bound to another value, each with a hashable stand-in for it."""
        expected = self._expected
        marks = ((name, _mark(value)) for name, value in self._values.copy().items() if name in expected)
        return [(name, mark) for name, mark in marks if mark != expected.get(name)]

    def is_setting(self, name: str, sources: Iterable[bytes]) -> bool:
        """Return whether only the program assigns a name. Otherwise it is state, such as a cache, and is no longer compared."""
        word = re.escape(name).encode()
        own_store = re.compile(rb"\bglobal\s[\w, \t]*\b%s\b|\bglobals\(\)|\bmodules\[" % word)
        attribute_store = re.compile(rb"(?<!\bself)\.%s\s*[-+|]?=(?!=)" % word)
        is_state = own_store.search(self._source) or any(map(attribute_store.search, sources))
        is_submodule = type(self._values.get(name)) is types.ModuleType  # an import assigns it to its package
        if is_state or is_submodule or not definitions.bindings(self._source, name):
            self._expected.pop(name, None)
            return False
        return True


def _mark(value: Any) -> Any:
    """Return a stand-in for a value that does not keep large objects alive."""
    return (value,) if type(value) in _SCALARS else id(value)


def _literal(expression: Any) -> Any:
    """Return the mark of a scalar literal, or None for any other expression."""
    with suppress(SyntaxError, ValueError, TypeError):
        if type(value := ast.literal_eval(expression)) in _SCALARS:
            return _mark(value)
    return None
