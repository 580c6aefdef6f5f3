"""Find assignments such as `pricing.RATE = 300`, which workers lack because they import a module from its source."""

from __future__ import annotations

import ast
import functools
import re
import sys
import types
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

from gdask._code import coderoots, definitions

MAX_OBJECTS = 1000  # whose attributes are compared, per module; the outermost come first

_SCALARS = frozenset((type(None), bool, int, float, str))
_LEAVES = _SCALARS | {types.FunctionType, types.ModuleType, types.GetSetDescriptorType, dict, list, tuple}  # a shortcut for common types
_LINE = re.compile(r"""(?m)^([ \t]*)(?=\w)(?:(?:class|def) (\w+)|(\w+) *(?::[^=\n]+)?= *((?:[-\d"']|True|False|None)[^\\\n]*)$)""")
_DYNAMIC = re.compile(rb"\b(?:globals|locals|vars)\(\)|\bexec\(|\bmodules\[|import \*")  # may bind any name
_SETTER = re.compile(rb"(?m)^([ \t]+)(?:def __(?:post_)?init__|@\w+\.setter\s+def)\b.*\n(?:\1[ \t)].*\n|[ \t\r]*\n)*")  # with its body

# The marks of the attributes of a module and the objects in it, by the prefix of their names, such as "" or "Settings.".
Marks = dict[str, dict[str, Any]]


class Globals:
    """The globals of one version of a module, and the attributes of the user's classes and instances among them."""

    def __init__(self, values: dict[str, Any], source: bytes, found: Marks | None = None) -> None:
        self._values = values
        self._source = source
        self._found = found or marks_of(values)  # at the end of the import, or else some time after it
        self._state: set[str] = set()  # the dotted names that is_setting has rejected

    @functools.cached_property
    def _expected(self) -> Marks:
        """What a worker has. The source corrects the constants that were assigned before this object was created."""
        for prefix, name, text in _constants(self._source):
            found = self._found.get(prefix, {}).get(name)
            is_comparable = type(found) is tuple if prefix else found is not None  # a class may replace a constant, as Enum does
            if is_comparable and _literal(text) not in (None, found) and not _DYNAMIC.search(self._source):
                statements = definitions.bindings(self._source, prefix + name)
                if len(statements) == 1 and isinstance(statements[0], (ast.Assign, ast.AnnAssign)):
                    self._found[prefix][name] = _literal(statements[0].value) or found
        return self._found

    def changed(self) -> list[tuple[str, Any]]:
        """Return the dotted names that have been assigned or deleted, each with a stand-in for its value."""
        changes: dict[str, Any] = {}
        for prefix, marks in marks_of(self._values).items():
            expected = self._expected.get(prefix, marks)
            if marks != expected and not prefix.startswith(tuple(f"{name}." for name in changes)):  # otherwise it is another object
                names = [name for name in expected | marks if marks.get(name) != expected.get(name)]
                changes.update((f"{prefix}{name}", marks.get(name, "deleted")) for name in names)
        return [(name, mark) for name, mark in changes.items() if name not in self._state]

    def is_setting(self, dotted: str, sources: Collection[bytes]) -> bool:
        """Return whether only the program assigns a name. Otherwise it is state, such as a cache, and is no longer compared."""
        owner, _, name = dotted.rpartition(".")
        word = re.escape(name).encode()
        statements = definitions.bindings(self._source, owner or name)
        is_state = _occurs(rb"(?<!\bself)\.%s\s*[-+|]?=(?!=)" % word, sources)

        if not owner:
            is_submodule = type(self._values.get(name)) is types.ModuleType  # an import assigns it to its package
            own_store = rb"\bglobal\s[\w, \t]*\b%s\b|\bglobals\(\)|\bmodules\[" % word
            is_state = is_state or is_submodule or not statements or _occurs(own_store, [self._source])
        elif name.startswith("_") and not _occurs(rb"\b%s\b" % word, sources):  # Python and libraries keep their notes there
            is_state = True
        elif not is_state and not any(isinstance(statement, ast.ClassDef) for statement in statements):
            methods = (_SETTER.sub(b"", source) for source in sources)  # those store what the program gives them
            is_state = _occurs(rb"\bself\.%s\s*(?::[^=\n]+|[-+|])?=(?!=)|cached\w*\s+def %s\b" % (word, word), methods)

        if is_state:
            self._state.add(dotted)
        return not is_state


def _constants(source: bytes) -> Iterator[tuple[str, str, str]]:
    """Yield the prefix, name and text of what look like a module's constants. Parsing every module would be slow."""
    scopes = [(-1, "")]  # the indentation and prefix of each enclosing definition
    for indent, definition, name, text in _LINE.findall(source.decode(errors="replace")):
        while scopes[-1][0] >= len(indent):
            scopes.pop()

        if definition:
            scopes.append((len(indent), f"{scopes[-1][1]}{definition}."))
        else:
            yield scopes[-1][1], name, text


def _occurs(pattern: bytes, sources: Iterable[bytes]) -> bool:
    return any(map(re.compile(pattern).search, sources))


def marks_of(values: dict[str, Any]) -> Marks:
    """Return the marks of a module's globals, and of the attributes that can be reached from them."""
    marks: Marks = {}
    owners = [("", values.copy())]
    seen = set()
    for prefix, attributes in owners:  # grows during the loop
        marks[prefix] = {name: _mark(value) for name, value in attributes.items()}
        for name, value in attributes.items():
            if type(value) in _LEAVES or id(value) in seen or len(owners) >= MAX_OBJECTS:
                continue

            seen.add(id(value))
            if (inner := _attributes(value, values.get("__name__"))) is not None:
                owners.append((f"{prefix}{name}.", inner))
    return marks


def _attributes(value: Any, module: str | None) -> dict[str, Any] | None:
    """Return the attributes of a class that a module defines, or of an instance of the user's classes. Run none of their code."""
    kind = type(value)  # isinstance would wake lazy proxies
    if issubclass(kind, type):
        return vars(value).copy() if vars(value).get("__module__") == module else None
    if kind is not types.SimpleNamespace and not _is_users(str(getattr(kind, "__module__", ""))):
        return None

    attributes = {}
    for name, slot in list(vars(kind).items()) if "__slots__" in vars(kind) else ():
        with suppress(AttributeError):  # it is empty
            if type(slot) is types.MemberDescriptorType:
                attributes[name] = slot.__get__(value)
    with suppress(AttributeError, TypeError):
        attributes.update(object.__getattribute__(value, "__dict__"))
    return attributes


@functools.cache
def _is_users(module: str) -> bool:
    file = getattr(sys.modules.get(module), "__file__", None)
    return isinstance(file, str) and not coderoots.is_installed(Path(file).resolve())


def _mark(value: Any) -> Any:
    """Return a stand-in for a value that does not keep large objects alive. Only a scalar's is a tuple."""
    if type(value) is not types.FunctionType:
        return (value,) if type(value) in _SCALARS else id(value)
    if value.__defaults__ or value.__kwdefaults__:
        return [id(value), *map(_mark, value.__defaults__ or ()), *map(_mark, (value.__kwdefaults__ or {}).values())]
    return id(value)


def _literal(expression: Any) -> Any:
    """Return the mark of a scalar literal, or None for any other expression."""
    with suppress(SyntaxError, ValueError, TypeError):
        if type(value := ast.literal_eval(expression)) in _SCALARS:
            return _mark(value)
    return None
