"""Find assignments such as `pricing.RATE = 300`, which workers lack because they import a module from its source."""

from __future__ import annotations

import ast
import dis
import functools
import itertools
import operator
import re
import sys
import traceback
import types
import zlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from gdask._code import coderoots, contents, definitions, valuemarks
from gdask._code.nameuses import ANY_NAME, whole
from gdask._code.valuemarks import Marks, marks_of
from gdask_compat.settingvalues import follow, item_step

if TYPE_CHECKING:
    from gdask._code.taskreach import Reach

MAX_ARRAY = 16 << 10  # bytes of a NumPy array whose content can be watched
MAX_WATCHED_ARRAYS = 4
MAX_WATCHED = 250  # places that each submission looks at; the others are searched as time permits

_LINE = re.compile(r"""(?m)^([ \t]*)(?=\w)(?:(?:class|def) (\w+)|(\w+) *(?::[^=\n]+)?= *((?:[-\d"']|True|False|None)[^\\\n]*)$)""")
_DYNAMIC = re.compile(rb"\b(?:globals|locals|vars)\(\)|\bexec\(|\bmodules\[|import \*")  # may bind any name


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
                names = [name for name in expected | marks if marks.get(name) != expected.get(name) != valuemarks.LAZY]
                changes.update((f"{prefix}{name}", marks.get(name, "deleted")) for name in names)

        return [(name, mark) for name, mark in changes.items() if not self._is_bookkeeping(name)]

    def _is_bookkeeping(self, dotted: str) -> bool:
        """Return whether Python has assigned a name, as an import does with a package's submodule."""
        value = _lookup(self.values, dotted)
        if type(value) is types.ModuleType:
            return value.__name__ == f"{self._name}.{dotted}"
        return dotted.rpartition(".")[2].startswith("__") and type(value) is not types.FunctionType

    def is_setting(self, dotted: str, uses: Reach) -> bool:
        """Return whether tasks need a name's new value, because they read it and do not assign it themselves."""
        owner, _, name = dotted.rpartition(".")
        if not uses.may_read(self._name, dotted.partition(".")[0]):
            return False
        if owner and not self._may_read_attribute(dotted, uses):
            return False
        if _is_assigned_by_caller(name):
            return True

        if "[" in owner and uses.may_change(name):  # tasks get such an object from a loop or a lookup, under any name
            return False

        holder = _lookup(self.values, owner) if owner else None
        initial = self._initial(dotted)
        if self._is_changed_in_place(dotted):
            is_private = name.startswith("_") and (owner or not initial.marks) and name not in uses.changed_anywhere  # a library's cache
            words = [name, *_own_words(holder, name), *_own_words(_lookup(self.values, dotted), "")]
            if isinstance(holder, valuemarks.WRAPPERS):
                words += [owner.rpartition(".")[2], *_own_words(holder, "")]
            return not (is_private or any(uses.is_mutated(self._name, word) for word in words))
        if not owner:
            return name not in uses.assigns and not (initial is None and "globals" in uses.mutates)

        # A library's base class keeps its own state in the object, as do Python and libraries under private names.
        bases = () if type(holder) in valuemarks.NAMESPACES else (holder if isinstance(holder, type) else type(holder)).__mro__[1:-1]
        is_foreign = (name.startswith("_") and not name.endswith("__")) or not all(coderoots.is_users(base.__module__) for base in bases)
        is_own = not isinstance(holder, type) and (_is_own(holder, name, uses.assigns) or _is_own(holder, ANY_NAME, uses.assigns))
        return name not in uses.assigns and not is_own and (name in uses.reads or not is_foreign)

    def may_be_state(self, dotted: str, uses: Reach) -> bool:
        """Return whether tasks may make a setting's value themselves. It is sent if possible, and otherwise taken for a resource."""
        owner, _, name = dotted.rpartition(".")
        if not self._is_changed_in_place(dotted):
            return bool(owner) and uses.may_assign(name)

        kind = type(_lookup(self.values, dotted))
        return (kind is not dict and issubclass(kind, dict)) or uses.may_change(name)  # a lookup can fill a subclass, as in defaultdict

    def is_set_by(self, dotted: str, uses: Reach) -> bool:
        """Return whether some code assigns a name or changes its container. An attribute of an unknown object does not count."""
        owner, _, name = dotted.rpartition(".")
        words = [name]
        if owner:
            holder = _lookup(self.values, owner)
            words += [ANY_NAME, *_own_words(holder, name), *_own_words(holder, ANY_NAME)]

        is_named = (dotted.partition(".")[0] if owner else name) in uses.reads | uses.assigns
        return is_named and not (uses.assigns | uses.mutates).isdisjoint(words)

    def _initial(self, dotted: str) -> Any:
        owner, dot, name = dotted.rpartition(".")
        return self._expected.get(owner + dot, {}).get(name)

    def _is_changed_in_place(self, dotted: str) -> bool:
        """Return whether a name that has changed still has the container that the import gave it."""
        initial = self._initial(dotted)
        return isinstance(initial, valuemarks.Items) and initial.identity == id(_lookup(self.values, dotted))

    def _may_read_attribute(self, dotted: str, uses: Reach) -> bool:
        """Return whether tasks name an attribute, or let code have the whole object. Python itself reads a class's."""
        *owners, name = dotted.split(".")
        holder = _lookup(self.values, ".".join(owners))
        if name in uses.reads or isinstance(holder, (type, *valuemarks.WRAPPERS)):
            return True
        return type(holder) is not types.FunctionType and not uses.reads.isdisjoint(map(whole, (self._name, "self", *owners)))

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
                is_item = bool(prefix) and holder is None
                dotted = f"{prefix}{item_step(name) if is_item else name}."
                if _can_watch_items(value) and dotted.count(".") <= valuemarks.MAX_NESTING:
                    if not (uses and (uses.is_mutated(self._name, name) or _is_own(holder, name, uses.mutates))):
                        owners.append((dotted, value if isinstance(value, dict) else _Indexed(value), None))
                elif dotted in self._expected or (not prefix and valuemarks.has_users_attributes(type(value))):
                    if isinstance(attributes := getattr(value, "__dict__", None), Mapping):
                        owners.append((dotted, attributes, value))


class _Indexed:
    """Presents a list like a dictionary. A set has no places, and a tuple has them only for items that can change."""

    def __init__(self, values: Any) -> None:
        self.values = values

    def items(self) -> Iterable[tuple[int, Any]]:
        if type(self.values) is tuple:
            return [(index, item) for index, item in enumerate(self.values) if type(item) not in valuemarks.SCALARS]
        return enumerate(self.values) if type(self.values) is list else ()


class Watch:
    """Notices assignments, quickly enough to be asked for each task."""

    def __init__(self, modules: Sequence[Globals], uses: Reach | None = None) -> None:
        places = list(itertools.islice(itertools.chain.from_iterable(module.places(uses) for module in modules), MAX_WATCHED))
        self._containers = [container for container, _ in places]
        self._keys = [key for _, key in places]

        values = [_item(container, key) for container, key in places]
        self._freed: list[Any] = []  # after two assignments, a new value can have the address of the first
        self._handles = [valuemarks.handle_of(value, self._freed.append) for value in values if not _is_array(value)]
        is_state = [bool(uses and key in uses.mutates) for key in self._keys]
        settings = [value for value, skips in zip(values, is_state) if not skips]
        self._sized = [value for value in settings if type(value) in contents.CONTAINERS or _can_watch_items(value)]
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


def _item(container: Any, key: Any) -> Any:
    with suppress(LookupError):
        return container[key]
    return None


def _lookup(values: dict[str, Any], dotted: str) -> Any:
    first, *rest = dotted.split(".")
    return follow(values.get(first), rest)


def _is_own(holder: Any, name: str, words: set[str]) -> bool:
    return not words.isdisjoint(_own_words(holder, name))


def _own_words(holder: Any, name: str) -> list[str]:
    """Return the words for an attribute of self in the class of an object, or in the class that it is."""
    return [f"{each.__name__}.{name}" for each in (holder if issubclass(type(holder), type) else type(holder)).__mro__]


def _can_watch_items(value: Any) -> bool:
    """Return whether a container is small, and reading it runs none of the program's code."""
    kind: Any = type(value)
    is_dict = issubclass(kind, dict) and all(getattr(kind, name) is getattr(dict, name) for name in ("__getitem__", "__len__", "items"))
    return (is_dict or kind in valuemarks.CONTAINERS) and len(value) <= valuemarks.MAX_ITEMS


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


def _literal(expression: Any) -> Any:
    """Return the mark of a scalar literal, or None for any other expression."""
    with suppress(SyntaxError, ValueError, TypeError):
        if type(value := ast.literal_eval(expression)) in valuemarks.SCALARS:
            return valuemarks.mark_of(value)
    return None
