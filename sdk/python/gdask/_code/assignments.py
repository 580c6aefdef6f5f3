"""Find assignments such as `pricing.RATE = 300`, which workers lack because they import a module from its source."""

from __future__ import annotations

import ast
import functools
import itertools
import operator
import re
import sys
import traceback
import types
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from gdask._code import coderoots, definitions
from gdask_compat import importedcode

MAX_OBJECTS = 1000  # whose attributes are compared, per module; the outermost come first
MAX_ITEMS = 200  # in a list or dictionary whose items are compared
MAX_WATCHED = 250  # places that each submission looks at; the others are searched as time permits

_SCALARS = frozenset((type(None), bool, int, float, str))
_LEAVES = _SCALARS | {types.FunctionType, types.ModuleType, types.GetSetDescriptorType, dict, list, tuple}  # a shortcut for common types
_CODE = (types.FunctionType, types.ModuleType)
_LAZY = "lazy"  # the mark of a lazy import, which its first use replaces
_LINE = re.compile(r"""(?m)^([ \t]*)(?=\w)(?:(?:class|def) (\w+)|(\w+) *(?::[^=\n]+)?= *((?:[-\d"']|True|False|None)[^\\\n]*)$)""")
_DYNAMIC = re.compile(rb"\b(?:globals|locals|vars)\(\)|\bexec\(|\bmodules\[|import \*")  # may bind any name
_SETTER = re.compile(rb"(?m)^([ \t]+)(?:def __(?:post_)?init__|@\w+\.setter\s+def)\b.*\n(?:\1[ \t)].*\n|[ \t\r]*\n)*")  # with its body
_MUTATION = rb"\b%s(?:\[[^\n]*\]\s*[-+|]?=(?!=)|\.(?:add|append|clear|extend|insert|pop\w*|remove|setdefault|sort|update)\()"

# The marks of the attributes of a module and the objects in it, by the prefix of their names, such as "" or "Settings.".
Marks = dict[str, dict[str, Any]]


class Globals:
    """The globals of one version of a module, and the attributes of the user's classes and instances among them."""

    def __init__(self, values: dict[str, Any], source: bytes, found: Marks | None = None) -> None:
        self._values = values
        self._source = source
        self._found = found or marks_of(values)  # at the end of the import, or else some time after it
        self._state: set[str] = set()  # the dotted names that is_setting has rejected
        self._settings: set[str] = set()  # those that it has accepted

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
                names = [name for name in expected | marks if marks.get(name) != expected.get(name) != _LAZY]
                changes.update((f"{prefix}{name}", marks.get(name, "deleted")) for name in names)
        return [(name, mark) for name, mark in changes.items() if name not in self._state]

    def is_setting(self, dotted: str, sources: Collection[bytes]) -> bool:
        """Return whether tasks should see a name's new value. Otherwise it is state, such as a cache, which each process has for itself."""
        if dotted not in self._settings:
            (self._state if self._is_state(dotted, sources) else self._settings).add(dotted)
        return dotted in self._settings

    def _is_state(self, dotted: str, sources: Collection[bytes]) -> bool:
        owner, _, name = dotted.rpartition(".")
        word = re.escape(name).encode()
        initial = self._expected.get(f"{owner}." if owner else "", {}).get(name)
        statements = definitions.bindings(self._source, owner or name)

        if not owner and (not statements or type(self._values.get(name)) is types.ModuleType):  # an import assigns a module to its package
            return True
        if owner and name.startswith("_") and not _occurs(rb"\b%s\b" % word, sources):  # Python and libraries keep their notes there
            return True
        if isinstance(initial, _Items) and initial.identity == id(_lookup(self._values, dotted)):
            return initial.is_empty or (_occurs(_MUTATION % word, sources) and not _is_named_by_caller(name))

        if not owner:
            is_own = _occurs(rb"\bglobal\s[\w, \t]*\b%s\b|\bglobals\(\)|\bmodules\[" % word, [self._source])
        else:
            methods = (_SETTER.sub(b"", source) for source in sources)  # those store what the program gives them
            is_class = any(isinstance(statement, ast.ClassDef) for statement in statements)
            is_own = not is_class and _occurs(rb"\bself\.%s\s*(?::[^=\n]+|[-+|])?=(?!=)|cached\w*\s+def %s\b" % (word, word), methods)

        is_assigned = is_own or _occurs(rb"\b(?:%s)\.%s\s*[-+|]?=(?!=)" % (self._names_of(owner, sources), word), sources)
        if not is_assigned or (not is_own and _is_named_by_caller(name)):
            return False

        # A function of the project assigns it, which tasks may call too. Caches, flags and counters start empty, unlike a default.
        if type(initial) is tuple:
            is_default = bool(initial[0]) and initial[0] is not True
        else:
            is_default = not is_own and initial is not None and not getattr(initial, "is_empty", False)
        return name.startswith("_") or not is_default or _occurs(rb"\b%s\s*[-+*|]=" % word, sources)

    def _names_of(self, owner: str, sources: Collection[bytes]) -> bytes:
        """Return a pattern for the names by which sources refer to this module, or to an object in it."""
        name = re.escape((owner or str(self._values.get("__name__"))).rpartition(".")[2]).encode()
        aliases = [alias for source in sources for alias in re.findall(rb"\b%s\s+as\s+(\w+)" % name, source)]
        return b"|".join([name, *aliases, *([rb"cls|__class__|self\)"] if owner else [])])

    def places(self) -> Iterator[tuple[Any, Any]]:
        """Yield the container and key of each value that is or could become a setting."""
        owners: list[tuple[str, Any]] = [("", self._values)]
        for prefix, container in owners:  # grows during the loop
            for name, value in list(container.items()):
                dotted = f"{prefix}{name}"
                if dotted in self._state or str(name).startswith("__") or (type(value) in _CODE and dotted not in self._settings):
                    continue

                yield container, name
                if type(value) is dict and len(value) <= MAX_ITEMS:
                    owners.append((f"{dotted}.", value))
                elif type(value) is list and len(value) <= MAX_ITEMS:
                    yield from ((value, i) for i in range(len(value)))
                elif f"{dotted}." in self._expected and isinstance(attributes := getattr(value, "__dict__", None), Mapping):
                    owners.append((f"{dotted}.", attributes))


class Watch:
    """Notices assignments, quickly enough to be asked for each task."""

    def __init__(self, modules: Iterable[Globals]) -> None:
        places = list(itertools.islice(itertools.chain.from_iterable(module.places() for module in modules), MAX_WATCHED))
        self._containers = [container for container, _ in places]
        self._keys = [key for _, key in places]

        values = [_item(container, key) for container, key in places]
        self._scalars = [value for value in values if type(value) in _SCALARS]  # kept, or a new value could get the address of one
        self._sized = [value for value in values if type(value) in (dict, list, set) and len(value) <= MAX_ITEMS]
        self._seen = [*map(id, values), *map(len, self._sized)]

    def has_changed(self) -> bool:
        """Return whether one of the places has another value."""
        try:
            return self._seen != [*map(id, map(operator.getitem, self._containers, self._keys)), *map(len, self._sized)]
        except LookupError:
            return True


class _Items(NamedTuple):
    """The mark of a list, set or dictionary."""

    identity: int
    is_empty: bool
    marks: Any


def _item(container: Any, key: Any) -> Any:
    with suppress(LookupError):
        return container[key]
    return None


def _lookup(values: dict[str, Any], dotted: str) -> Any:
    first, *rest = dotted.split(".")
    return functools.reduce(lambda owner, name: getattr(owner, name, None), rest, values.get(first))


def _is_named_by_caller(name: str) -> bool:
    """Return whether one of the program's functions that led to this submission uses a name. Tasks do not run those."""
    frames = (frame for frame, _ in traceback.walk_stack(sys._getframe()))
    return any(name in frame.f_code.co_names and _is_users(str(frame.f_globals.get("__name__"))) for frame in frames)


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
    is_gdask = module.partition(".")[0] in importedcode.NEVER_COMPARED
    return isinstance(file, str) and not is_gdask and not coderoots.is_installed(Path(file).resolve())


def _mark(value: Any, depth: int = 3) -> Any:
    """Return a stand-in for a value that does not keep large objects alive. Only a scalar's is a plain tuple."""
    if type(value) in (dict, list, set) and depth and len(value) <= MAX_ITEMS:
        items = [*value.copy(), *value.copy().values()] if type(value) is dict else value.copy()
        return _Items(id(value), not value, [_mark(item, depth - 1) for item in items])
    if type(value).__name__ == "lazy_import":
        return _LAZY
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
