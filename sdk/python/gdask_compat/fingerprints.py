"""Fingerprint the definitions in Dask's source code, without importing it.

A fingerprint covers what a definition does. It is the same on every version of Python, and ignores
comments, docstrings, annotations and formatting.
"""

from __future__ import annotations

import ast
import hashlib
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
_IGNORED_FIELDS = frozenset(["annotation", "ctx", "kind", "returns", "type_comment", "type_params"])


class Symbol(NamedTuple):
    """A name in a module, such as "Client.submit". The name is empty for the module itself."""

    module: str
    name: str

    def __str__(self) -> str:
        return f"{self.module}.{self.name}"


class Module(NamedTuple):
    """The names of a module and its classes."""

    definitions: dict[str, list[ast.stmt]]  # several for a property with a setter, or for alternatives in an if statement
    imports: dict[str, Symbol]  # from the same top-level package; gdask calls what distributed takes from dask
    is_package: bool


class Dependencies(NamedTuple):
    """The Dask definitions that a part uses, each as "module:name"."""

    replaced: list[str]  # the part depends on their code and on that of their helpers
    wrapped: list[str]  # it depends on their code, but always runs it, and therefore their helpers too
    called: list[str]  # it only calls them


class Code:
    """The source code of dask and distributed. `load` returns a module, or None if it does not exist."""

    def __init__(self, load: Callable[[str], Module | None]) -> None:
        self._load = load
        self.modules: dict[str, Module | None] = {}  # those that were needed so far
        self._fingerprints: dict[Symbol, str] = {}
        self._helpers: dict[Symbol, list[Symbol]] = {}

    def unknown(self, dependencies: Dependencies, is_known: Callable[[Symbol, str], bool]) -> list[str]:
        """Return the definitions that a part depends on and whose fingerprints are not known. Their helpers are left out."""
        wrapped = set(map(self._locate, dependencies.wrapped))
        pending = {member for path in dependencies.replaced for member in self._members(self._locate(path))}
        seen = pending | wrapped
        unknown = {symbol for symbol in wrapped if not is_known(symbol, self.fingerprint(symbol))}

        while pending:
            symbol = pending.pop()
            if is_known(symbol, self.fingerprint(symbol)):
                helpers = set(self.helpers(symbol)) - seen
                seen |= helpers
                pending |= {helper for helper in helpers if not self._is_among(helper, dependencies.called)}
            else:
                unknown.add(symbol)

        return sorted(map(str, unknown))

    def fingerprint(self, symbol: Symbol) -> str:
        """Return the fingerprint of a definition. A missing one has a fingerprint too."""
        if symbol not in self._fingerprints:
            nodes = self._nodes(symbol)
            shapes = [self._outline(symbol, node) if isinstance(node, ast.ClassDef) else _shape(node) for node in nodes]
            self._fingerprints[symbol] = hashlib.sha256(ascii(shapes).encode()).hexdigest()[:10]
        return self._fingerprints[symbol]

    def helpers(self, symbol: Symbol) -> list[Symbol]:
        """Return the functions and constants that a definition names, and the methods that it uses through self."""
        if symbol not in self._helpers:
            nodes = [node for node in self._nodes(symbol) if not isinstance(node, ast.ClassDef)]
            found = (self._evaluate(symbol, used) for node in nodes for used in _used(node))
            self._helpers[symbol] = [helper for helper in dict.fromkeys(found) if helper and self._is_helper(helper)]
        return self._helpers[symbol]

    def resolve(self, symbol: Symbol, depth: int = 0) -> Symbol | None:
        """Follow imports and base classes to the definition of a name. Return None if Dask has none."""
        module = self._module(symbol.module)
        if module is None or depth > 20:
            return None
        if not symbol.name or symbol.name in module.definitions:
            return symbol

        owner, _, name = symbol.name.rpartition(".")
        if owner:
            return self._attribute(self.resolve(Symbol(symbol.module, owner), depth + 1), name)
        if module.imports.get(name, symbol) != symbol:
            return self.resolve(module.imports[name], depth + 1)
        return self.resolve(Symbol(str(symbol), ""), depth + 1) if module.is_package else None

    def _locate(self, path: str) -> Symbol:
        module, _, name = path.partition(":")
        return self.resolve(Symbol(module, name)) or Symbol(module, name)

    def _is_among(self, symbol: Symbol, paths: list[str]) -> bool:
        name = symbol.name.rpartition(".")[2]  # compared first, to avoid parsing other modules
        return any(path.endswith((f".{name}", f":{name}")) and self._locate(path) == symbol for path in paths)

    def _module(self, name: str) -> Module | None:
        if name not in self.modules:
            self.modules[name] = self._load(name)
        return self.modules[name]

    def _nodes(self, symbol: Symbol) -> list[ast.stmt]:
        module = self._module(symbol.module)
        return module.definitions.get(symbol.name, []) if module else []

    def _is_helper(self, symbol: Symbol) -> bool:
        return any(not isinstance(node, ast.ClassDef) for node in self._nodes(symbol))

    def _members(self, symbol: Symbol) -> list[Symbol]:
        """Return a definition, followed by its members if it is a class."""
        module = self._module(symbol.module)
        names = module.definitions if module else ()
        members = (name for name in names if name.startswith(f"{symbol.name}.") and not name.endswith((".__repr__", ".__str__")))
        return [symbol, *(Symbol(symbol.module, name) for name in members)]

    def _outline(self, cls: Symbol, node: ast.ClassDef) -> Any:
        """Return what the fingerprints of a class's members do not cover. In a dataclass, annotations define fields."""
        members = sorted(member.name for member in self._members(cls))
        bases = [base.name for base in self._bases(cls)]
        fields = [field.target for field in node.body if isinstance(field, ast.AnnAssign) and node.decorator_list]
        return members, bases, _shape(node.decorator_list), _shape(fields)

    def _bases(self, cls: Symbol) -> Iterator[Symbol]:
        for node in self._nodes(cls):
            for base in getattr(node, "bases", ()):
                found = self._evaluate(cls, base.value if isinstance(base, ast.Subscript) else base)
                if found and found != cls:
                    yield found

    def _attribute(self, owner: Symbol | None, name: str) -> Symbol | None:
        if owner is None:
            return None
        if not owner.name:
            return self.resolve(Symbol(owner.module, name))

        own = Symbol(owner.module, f"{owner.name}.{name}")
        return own if self._nodes(own) else self._inherited(owner, name)

    def _inherited(self, cls: Symbol, name: str) -> Symbol | None:
        return next(filter(None, (self._attribute(base, name) for base in self._bases(cls))), None)

    def _evaluate(self, scope: Symbol, node: ast.AST) -> Symbol | None:
        """Return the definition that an expression in `scope` refers to."""
        cls = Symbol(scope.module, scope.name.rpartition(".")[0])
        if isinstance(node, ast.Name):
            return cls if cls.name and node.id in ("self", "cls") else self.resolve(Symbol(scope.module, node.id))
        if not isinstance(node, ast.Attribute):
            return None
        if isinstance(node.value, ast.Call) and getattr(node.value.func, "id", "") == "super":
            return self._inherited(cls, node.attr)
        return self._attribute(self._evaluate(scope, node.value), node.attr)


def parse_module(name: str, source: bytes, is_package: bool) -> Module:
    """Return the names in a module's source code."""
    package = name if is_package else name.rpartition(".")[0]
    tree = ast.parse(source)
    definitions: dict[str, list[ast.stmt]] = {}
    for defined, node in _definitions(tree, ""):
        definitions.setdefault(defined, []).append(node)

    imports = {}
    for node in _statements(tree, ast.stmt):  # also those in functions, which Dask uses to break import cycles
        if isinstance(node, ast.ImportFrom):
            parent = [package.rsplit(".", node.level - 1)[0]] if node.level else []
            origin = ".".join(filter(None, [*parent, node.module]))
            imports.update({alias.asname or alias.name: Symbol(origin, alias.name) for alias in node.names})
        elif isinstance(node, ast.Import):
            for alias in node.names:
                top = alias.name.partition(".")[0]
                imports[alias.asname or top] = Symbol(alias.name if alias.asname else top, "")

    own = {alias: symbol for alias, symbol in imports.items() if symbol.module.partition(".")[0] == package.partition(".")[0]}
    return Module(definitions, own, is_package)


def _statements(node: ast.AST, enter: Any) -> Iterator[ast.stmt]:
    """Yield the statements in a node, and in nested statements of the types `enter`."""
    for child in ast.iter_child_nodes(node):
        if isinstance(child, ast.stmt):
            yield child
        if isinstance(child, (enter, ast.ExceptHandler)):
            yield from _statements(child, enter)


def _definitions(scope: ast.AST, prefix: str) -> Iterator[tuple[str, ast.stmt]]:
    for node in _statements(scope, (ast.If, ast.Try, ast.With)):
        if _has_no_effect(node):
            continue
        if isinstance(node, (*_FUNCTIONS, ast.ClassDef)):
            yield prefix + node.name, node
        if isinstance(node, ast.ClassDef):
            yield from _definitions(node, f"{prefix}{node.name}.")
        elif isinstance(node, (ast.Assign, ast.AnnAssign, ast.AugAssign)):
            for target in node.targets if isinstance(node, ast.Assign) else [node.target]:
                yield from ((prefix + ast.unparse(name), node) for name in getattr(target, "elts", [target]))


def _has_no_effect(node: Any) -> bool:
    if isinstance(node, ast.Expr):
        return isinstance(node.value, ast.Constant)
    if isinstance(node, ast.AnnAssign):
        return node.value is None
    if isinstance(node, _FUNCTIONS):
        return any(getattr(decorator, "id", getattr(decorator, "attr", "")) == "overload" for decorator in node.decorator_list)
    if isinstance(node, ast.If):
        return getattr(node.test, "id", "") == "TYPE_CHECKING" and not node.orelse
    return isinstance(node, ast.Pass)


def _simplified(node: Any) -> Any:
    """Return a node without the parts that exist only for type checkers."""
    if isinstance(node, ast.AnnAssign) and node.value:
        return ast.Assign([node.target], node.value)
    if isinstance(node, ast.Call) and getattr(node.func, "id", "") == "cast" and len(node.args) == 2:
        return _simplified(node.args[1])
    return node


def _fields(node: ast.AST) -> Iterator[tuple[str, Any]]:
    for name, value in sorted(ast.iter_fields(node)):
        if isinstance(value, list):
            value = [_simplified(item) for item in value if not _has_no_effect(item)]
        if name not in _IGNORED_FIELDS and value is not None and value != []:  # new versions of Python add optional fields
            yield name, _simplified(value)


def _shape(node: Any) -> Any:
    """Return the meaning of a syntax tree as nested lists. Unlike ast.dump, it does not depend on the version of Python."""
    if isinstance(node, list):
        return [_shape(item) for item in node]
    if not isinstance(node, ast.AST):
        return node
    if isinstance(node, ast.Constant):
        return ["Constant", node.value]
    if isinstance(node, ast.JoinedStr):
        return _text_shape(node)

    node = _simplified(node)
    return [type(node).__name__, *([name, _shape(value)] for name, value in _fields(node))]


def _text_shape(node: ast.JoinedStr) -> Any:
    """Return the shape of an f-string, whose literal text each version of Python divides differently."""
    pieces: list[Any] = [""]
    for value in node.values:
        if isinstance(value, ast.Constant):
            pieces[-1] += value.value
        else:
            pieces += [_shape(value), ""]
    return ["Constant", *pieces]


def _used(node: Any) -> Iterator[ast.AST]:
    """Yield the names and attributes in a syntax tree."""
    if isinstance(node, list):
        for item in node:
            yield from _used(item)
    elif isinstance(node, ast.AST):
        if isinstance(node, (ast.Name, ast.Attribute)):
            yield node
        for _, value in _fields(_simplified(node)):
            yield from _used(value)
