"""Find assignments such as `pricing.RATE = 300`, which workers lack because they import a module from its source."""

from __future__ import annotations

import argparse
import ast
import dis
import functools
import itertools
import operator
import re
import sys
import traceback
import types
import weakref
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, NamedTuple

from gdask._code import coderoots, contents, definitions
from gdask._code.nameuses import whole

if TYPE_CHECKING:
    from gdask._code.taskreach import Reach

MAX_OBJECTS = 1000  # whose attributes are compared, per module; the outermost come first
MAX_ITEMS = 200  # in a list or dictionary whose items each have a mark, and can be watched
MAX_ARRAY = 16 << 10  # bytes of a NumPy array whose content can be watched
MAX_WATCHED_ARRAYS = 4
MAX_WATCHED = 250  # places that each submission looks at; the others are searched as time permits

_SCALARS = frozenset((type(None), bool, int, float, str))
_LEAVES = _SCALARS | {types.FunctionType, types.ModuleType, types.GetSetDescriptorType, dict, list, tuple}  # a shortcut for common types
_NAMESPACES = (types.SimpleNamespace, argparse.Namespace)  # libraries' classes whose attributes are all the user's
_LAZY = "lazy"  # the mark of a lazy import, which its first use replaces
_LINE = re.compile(r"""(?m)^([ \t]*)(?=\w)(?:(?:class|def) (\w+)|(\w+) *(?::[^=\n]+)?= *((?:[-\d"']|True|False|None)[^\\\n]*)$)""")
_DYNAMIC = re.compile(rb"\b(?:globals|locals|vars)\(\)|\bexec\(|\bmodules\[|import \*")  # may bind any name

# The marks of the attributes of a module and the objects in it, by the prefix of their names, such as "" or "Settings.".
Marks = dict[str, dict[str, Any]]


class Globals:
    """The globals of one version of a module, and the attributes of the user's classes and instances among them."""

    def __init__(self, values: dict[str, Any], source: bytes, found: Marks | None = None) -> None:
        self.values = values
        self._name = str(values.get("__name__"))
        self._source = source
        self._found = found or marks_of(values)  # at the end of the import, or else some time after it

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
        for prefix, marks in marks_of(self.values).items():
            expected = self._expected.get(prefix, marks)
            if replaced := next((name for name in changes if prefix.startswith(f"{name}.")), None):  # it is part of another object
                changes[replaced] = changes[replaced], marks
            elif marks != expected:
                names = [name for name in expected | marks if marks.get(name) != expected.get(name) != _LAZY]
                changes.update((f"{prefix}{name}", marks.get(name, "deleted")) for name in names)

        # Python and imports add these.
        return [(name, mark) for name, mark in changes.items() if not _is_bookkeeping(name, _lookup(self.values, name))]

    def is_setting(self, dotted: str, uses: Reach) -> bool:
        """Return whether tasks need a name's new value, because they read it and do not assign it themselves."""
        owner, _, name = dotted.rpartition(".")
        if not uses.may_read(self._name, dotted.partition(".")[0]):
            return False
        if owner and not self._may_read_attribute(dotted, uses):
            return False
        if _is_assigned_by_caller(name):
            return True

        holder = _lookup(self.values, owner) if owner else None
        initial = self._expected.get(f"{owner}." if owner else "", {}).get(name)
        if isinstance(initial, _Items) and initial.identity == id(_lookup(self.values, dotted)):
            is_private = name.startswith("_") and (owner or not initial.marks)
            return not (is_private or uses.is_mutated(self._name, name) or _is_own(holder, name, uses.mutates))
        if not owner:
            return name not in uses.assigns and not (initial is None and "globals" in uses.mutates)

        # A library's base class keeps its own state in the object, as do Python and libraries under private names.
        bases = () if type(holder) in _NAMESPACES else (holder if isinstance(holder, type) else type(holder)).__mro__[1:-1]
        is_foreign = (name.startswith("_") and not name.endswith("__")) or not all(coderoots.is_users(base.__module__) for base in bases)
        is_own = not isinstance(holder, type) and _is_own(holder, name, uses.assigns)
        return name not in uses.assigns and not is_own and (name in uses.reads or not is_foreign)

    def _may_read_attribute(self, dotted: str, uses: Reach) -> bool:
        """Return whether tasks name an attribute, or let code have the whole object. Python itself reads a class's."""
        *owners, name = dotted.split(".")
        if name in uses.reads or isinstance(_lookup(self.values, ".".join(owners)), type):
            return True
        return not uses.reads.isdisjoint(map(whole, (self._name, "self", *owners)))

    def places(self, uses: Reach | None) -> Iterator[tuple[Any, Any]]:
        """Yield the container and key of each value that could be a setting."""
        owners: list[tuple[str, Any, Any]] = [("", self.values, None)]  # the last is the object whose attributes those are
        for prefix, container, holder in owners:  # grows during the loop
            for name, value in list(container.items()):
                if str(name).startswith("__") or type(value) is types.ModuleType:
                    continue
                if uses and not prefix and not uses.may_read(self._name, name):
                    continue
                if uses and (name in uses.assigns or _is_own(holder, name, uses.assigns)) and not _is_assigned_by_caller(name):
                    continue

                yield container.values if type(container) is _Indexed else container, name
                dotted = f"{prefix}{name}."
                if _is_small_container(value) and dotted.count(".") < 4:
                    if not (uses and (uses.is_mutated(self._name, name) or _is_own(holder, name, uses.mutates))):
                        owners.append((dotted, value if isinstance(value, dict) else _Indexed(value), None))
                elif dotted in self._expected or (not prefix and _has_users_attributes(type(value))):
                    if isinstance(attributes := getattr(value, "__dict__", None), Mapping):
                        owners.append((dotted, attributes, value))


class _Indexed:
    """Presents a list like a dictionary. A set has no places."""

    def __init__(self, values: Any) -> None:
        self.values = values

    def items(self) -> Iterable[tuple[int, Any]]:
        return enumerate(self.values) if type(self.values) is list else ()


class Watch:
    """Notices assignments, quickly enough to be asked for each task."""

    def __init__(self, modules: Sequence[Globals], uses: Reach | None = None) -> None:
        places = list(itertools.islice(itertools.chain.from_iterable(module.places(uses) for module in modules), MAX_WATCHED))
        self._containers = [container for container, _ in places]
        self._keys = [key for _, key in places]

        values = [_item(container, key) for container, key in places]
        self._freed: list[Any] = []  # after two assignments, a new value can have the address of the first
        self._handles = [_handle(value, self._freed.append) for value in values if not _is_array(value)]
        is_state = [bool(uses and key in uses.mutates) for key in self._keys]
        settings = [value for value, skips in zip(values, is_state) if not skips]
        self._sized = [value for value in settings if type(value) in contents.CONTAINERS]
        self._sized += [module.values for module in modules[:MAX_WATCHED]]  # for new globals
        self._arrays = list(filter(_is_small_array, settings))[:MAX_WATCHED_ARRAYS]
        self._seen = self._look()

    def _look(self) -> list[int] | None:
        try:
            return [*map(id, map(operator.getitem, self._containers, self._keys)), *map(len, self._sized), *map(zlib.crc32, self._arrays)]
        except (LookupError, ValueError):
            return None

    def has_changed(self) -> bool:
        """Return whether one of the places has another value."""
        return self._look() != self._seen or bool(self._freed)


class _Items(NamedTuple):
    """The mark of a container, an array or a table."""

    identity: int
    marks: Any


def _item(container: Any, key: Any) -> Any:
    with suppress(LookupError):
        return container[key]
    return None


def _lookup(values: dict[str, Any], dotted: str) -> Any:
    first, *rest = dotted.split(".")
    return functools.reduce(lambda owner, name: getattr(owner, name, None), rest, values.get(first))


def _is_own(holder: Any, name: str, words: set[str]) -> bool:
    """Return whether the words include an attribute of self in the class of an object, or in the class that it is."""
    classes = (holder if issubclass(type(holder), type) else type(holder)).__mro__
    return any(f"{each.__name__}.{name}" in words for each in classes)


def _is_bookkeeping(dotted: str, value: Any) -> bool:
    name = dotted.rpartition(".")[2]
    return type(value) is types.ModuleType or (name.startswith("__") and type(value) is not types.FunctionType)


def _is_small_container(value: Any) -> bool:
    return type(value) in contents.CONTAINERS and len(value) <= MAX_ITEMS


def _is_array(value: Any) -> bool:
    return type(value) is getattr(sys.modules.get("numpy"), "ndarray", None)


def _is_small_array(value: Any) -> bool:
    return _is_array(value) and value.nbytes <= MAX_ARRAY and value.flags.c_contiguous and value.dtype.kind in "biufc"


def _is_assigned_by_caller(name: str) -> bool:
    """Return whether one of the program's functions that led to this submission assigns an attribute. Tasks do not run those."""
    frames = (frame for frame, _ in traceback.walk_stack(sys._getframe()) if name in frame.f_code.co_names)
    return any(coderoots.is_users(str(frame.f_globals.get("__name__"))) and name in _stored_attributes(frame.f_code) for frame in frames)


@functools.lru_cache(256)
def _stored_attributes(code: types.CodeType) -> set[str]:
    return {step.argval for step in dis.get_instructions(code) if step.opname == "STORE_ATTR"}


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
    if not _has_users_attributes(kind):
        return None

    attributes = {}
    for name, slot in list(vars(kind).items()) if "__slots__" in vars(kind) else ():
        with suppress(AttributeError):  # it is empty
            if type(slot) is types.MemberDescriptorType:
                attributes[name] = slot.__get__(value)
    with suppress(AttributeError, TypeError):
        attributes.update(object.__getattribute__(value, "__dict__"))
    return attributes


def _has_users_attributes(kind: type) -> bool:
    return kind in _NAMESPACES or coderoots.is_users(str(getattr(kind, "__module__", "")))


def _mark(value: Any, depth: int = 3) -> Any:
    """Return a stand-in for a value that does not keep large objects alive. Only a scalar's is a plain tuple."""
    if type(value) in _SCALARS:
        return value, type(value)
    if depth and _is_small_container(value):
        items = [*value.copy(), *value.copy().values()] if isinstance(value, dict) else value.copy()
        return _Items(id(value), [_mark(item, depth - 1) for item in items])
    if type(value).__name__ == "lazy_import":
        return _LAZY
    if type(value) is not types.FunctionType:
        summary = contents.summary_of(value)
        return [id(value), _handle(value)] if summary is None else _Items(id(value), summary)
    return [id(value), _handle(value), *map(_mark, value.__defaults__ or ()), *map(_mark, (value.__kwdefaults__ or {}).values())]


def _handle(value: Any, on_free: Callable[[Any], Any] | None = None) -> Any:
    """Return what tells an object from a later one at its address: a weak reference, or else the object itself, which then stays there.

    Comparing two handles of one address runs none of the program's code.
    """
    return weakref.ref(value, on_free) if type(value).__weakrefoffset__ else value


def _literal(expression: Any) -> Any:
    """Return the mark of a scalar literal, or None for any other expression."""
    with suppress(SyntaxError, ValueError, TypeError):
        if type(value := ast.literal_eval(expression)) in _SCALARS:
            return _mark(value)
    return None
