"""Find what a piece of source code does with the names of globals and attributes."""

from __future__ import annotations

import ast
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
ANY_NAME = "?"  # of an attribute that `setattr` assigns under a computed name

_COMPREHENSIONS = (ast.ListComp, ast.SetComp, ast.DictComp, ast.GeneratorExp)
_MUTATORS = {"add", "append", "appendleft", "clear", "discard", "extend", "insert", "move_to_end", "pop", "popitem", "remove", "setdefault",
             "sort", "update"}  # fmt: skip
_GETTERS = {"get", "items", "setdefault", "values"}  # they return parts of a container, not copies
_INDEXERS = {"at", "flat", "iat", "iloc", "loc"}  # of arrays and tables

# The word of each local variable, such as "load:cache". It is empty for one that is bound twice, since it may refer to a copy.
_Scope = dict[str, str]
_Function = ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda


def whole(name: str) -> str:
    """Return the word for using a module or object as a value, as in `getattr`, after which any of its attributes may be read."""
    return f"*{name.rpartition('.')[2]}"


@dataclass
class Uses:
    """What some code does with names."""

    reads: set[str] = field(default_factory=set)

    # In these, "Model.x" is an attribute of self, "Model." is self, and ".x" is an attribute of an unknown object.
    # A plain name is a global, or an attribute of one.
    assigns: set[str] = field(default_factory=set)
    mutates: set[str] = field(default_factory=set)  # containers; "globals" stands for globals()
    aliases: set[tuple[str, str]] = field(default_factory=set)  # a local variable or a parameter, and what it is given
    parts: set[tuple[str, str]] = field(default_factory=set)  # the same, or a function's result, and what it is taken from

    def may_read(self, module: str, name: str) -> bool:
        """Return whether the code may read a module's global."""
        return name in self.reads or whole(module) in self.reads

    def name_self(self, name: str) -> None:
        """Replace "self" in the words of a method with the name of its class."""

        def named(word: str) -> str:
            return name + word.removeprefix("self") if word.startswith("self.") else word

        self.assigns = set(map(named, self.assigns))
        self.mutates = set(map(named, self.mutates))
        self.aliases = {(alias, named(source)) for alias, source in self.aliases}
        self.parts = {(part, named(source)) for part, source in self.parts}

    def changed_through(self, links: Iterable[tuple[str, str]]) -> set[str]:
        """Return the containers that are changed, also under the names that some aliases or parts give them."""
        sources: defaultdict[str, set[str]] = defaultdict(set)
        for alias, source in links:
            sources[alias].add(source)

        changed = set(self.mutates)
        pending = list(changed)
        while pending:
            new = sources[pending.pop()] - changed
            changed |= new
            pending += new
        return changed


def uses_in(*nodes: ast.AST) -> Uses:
    """Return what some statements or expressions of a module do, including the functions that they define."""
    uses = Uses()
    parts = list(_walk(nodes, uses))
    attributes = (node for node, _ in parts if isinstance(node, ast.Attribute))
    owners = {id(_indexed(node.value)) for node in attributes if node.attr != "__dict__" and node.attr not in _GETTERS}
    declared = {name for node, _ in parts if isinstance(node, ast.Global) for name in node.names}

    for node, scope in parts:
        is_stored = not isinstance(getattr(node, "ctx", ast.Load()), ast.Load)
        if isinstance(node, ast.Name) and node.id not in scope:
            if not is_stored:
                uses.reads.add(node.id)
            elif node.id in declared:
                uses.assigns.add(node.id)
        elif isinstance(node, ast.Attribute) and is_stored:
            uses.assigns.add(_word(node, scope))
        elif isinstance(node, ast.Attribute):
            uses.reads.add(node.attr)
        elif isinstance(node, ast.alias):
            uses.reads.add(node.name)
        elif isinstance(node, (ast.Call, ast.Assign)):
            uses.aliases.update(pair for pair in _aliases(node, scope) if all(pair))

        is_local = isinstance(node, ast.Name) and node.id in scope and node.id != "self"  # whatever gave it its value has used that whole
        if isinstance(node, (ast.Name, ast.Attribute)) and id(node) not in owners and not is_stored and not is_local:
            uses.reads.add(whole(_last_name(node)))
        if changed := _changed_by(node, is_stored, scope):
            uses.mutates.add(_container(changed, scope))
        if isinstance(node, ast.Call) and _last_name(node.func) in ("setattr", "__setattr__") and len(node.args) == 3:
            owner, name, _ = node.args
            uses.assigns.add(_word(ast.Attribute(owner, str(name.value) if isinstance(name, ast.Constant) else ANY_NAME), scope))
        uses.parts.update(pair for pair in _parts(node, scope) if all(pair))

    uses.mutates.discard("")
    return uses


def _changed_by(node: ast.AST, is_stored: bool, scope: _Scope) -> ast.AST | None:
    """Return the expression whose value a node changes in place."""
    if isinstance(node, (ast.Subscript, ast.Attribute)) and (is_stored or getattr(node, "attr", "") in _MUTATORS):
        return node.value
    if isinstance(node, ast.keyword) and node.arg == "out":
        return node.value
    if isinstance(node, ast.AugAssign) and not scope:  # it may be another module's container, under an imported name
        return node.target
    return None


def _walk(roots: tuple[ast.AST, ...], uses: Uses) -> Iterator[tuple[ast.AST, _Scope]]:
    """Yield each node with the local variables that it can see, and record which argument each parameter gets."""
    pending: list[tuple[ast.AST, _Scope]] = [(root, {}) for root in roots]
    while pending:
        node, scope = pending.pop()
        yield node, scope

        if isinstance(node, (*FUNCTIONS, ast.Lambda)):
            body = node.body if isinstance(node.body, list) else [node.body]
            inner = _scope_of(node, body, scope)
            uses.aliases.update(pair for pair in _parameters(node, inner, scope) if all(pair))
            pending += ((child, scope) for child in (node.args, *getattr(node, "decorator_list", ())))
            pending += ((child, inner) for child in body)
        elif isinstance(node, _COMPREHENSIONS):
            targets = (part.id for loop in node.generators for part in ast.walk(loop.target) if isinstance(part, ast.Name))
            inner = scope | dict.fromkeys(targets, "")
            pending.append((node.generators[0].iter, scope))
            pending += ((child, inner) for child in ast.iter_child_nodes(node))
        else:
            pending += ((child, scope) for child in ast.iter_child_nodes(node))


def _scope_of(function: _Function, body: list[ast.stmt] | list[ast.expr], outer: _Scope) -> _Scope:
    bindings = Counter(part.arg for part in ast.iter_child_nodes(function.args) if isinstance(part, ast.arg))
    scope = dict(outer)
    declared: list[str] = []
    pending: list[ast.AST] = list(body)
    while pending:
        node = pending.pop()
        if isinstance(node, ast.Name) and not isinstance(node.ctx, ast.Load):
            bindings[node.id] += 1
        elif isinstance(node, ast.Global):
            declared += node.names
        elif not isinstance(node, (*FUNCTIONS, *_COMPREHENSIONS, ast.Lambda, ast.ClassDef)):
            pending += ast.iter_child_nodes(node)

    scope.update((name, f"{getattr(function, 'name', '')}:{name}" if count == 1 else "") for name, count in bindings.items())
    scope["return"] = f"{getattr(function, 'name', '')}:return"
    for name in declared:
        scope.pop(name, None)
    return scope


def _parameters(function: _Function, inner: _Scope, outer: _Scope) -> Iterator[tuple[str, str]]:
    """Pair each positional parameter with the word for its position, and with its default."""
    names = [parameter.arg for parameter in (*function.args.posonlyargs, *function.args.args)]
    for name, default in zip(reversed(names), reversed(function.args.defaults)):
        yield inner.get(name, ""), _word(default, outer)
    for position, name in enumerate(name for name in names if name not in ("self", "cls")):
        yield inner.get(name, ""), f"{getattr(function, 'name', '')}:{position}"


def _aliases(node: ast.Call | ast.Assign, scope: _Scope) -> Iterator[tuple[str, str]]:
    if isinstance(node, ast.Assign):
        yield from ((scope.get(target.id, ""), _word(node.value, scope)) for target in node.targets if isinstance(target, ast.Name))
    elif function := _last_name(node.func):
        yield from ((f"{function}:{position}", _word(argument, scope)) for position, argument in enumerate(node.args))
        yield from ((f"{function}:{keyword.arg}", _word(keyword.value, scope)) for keyword in node.keywords)


def _parts(node: ast.AST, scope: _Scope) -> Iterator[tuple[str, str]]:
    if isinstance(node, ast.Return) and node.value:
        yield scope.get("return", ""), _origin(node.value, scope)
    elif isinstance(node, (ast.Assign, ast.For)):
        targets, value = (node.targets, node.value) if isinstance(node, ast.Assign) else ([node.target], node.iter)
        names = (part for target in targets for part in getattr(target, "elts", [target]) if isinstance(part, ast.Name))
        yield from ((scope.get(name.id, ""), _origin(value, scope)) for name in names)


def _origin(node: ast.AST, scope: _Scope) -> str:
    """Return the word of the container or function from which an expression takes its value."""
    if not isinstance(node := _indexed(node), ast.Call):
        return _word(node, scope)
    if isinstance(node.func, ast.Attribute) and node.func.attr in _GETTERS:
        return _origin(node.func.value, scope)
    return f"{_last_name(node.func)}:return"


def _indexed(node: ast.AST) -> ast.AST:
    while isinstance(node, ast.Subscript):
        node = node.value
    return node


def _container(node: ast.AST, scope: _Scope) -> str:
    """Return the word of the outermost container that an expression indexes."""
    while isinstance(node, ast.Subscript) or (isinstance(node, ast.Attribute) and node.attr in _INDEXERS):
        node = node.value
    if isinstance(node, ast.Call) and _last_name(node.func) == "globals":
        return "globals"
    return f"{node.func.id}:return" if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) else _word(node, scope)


def _word(node: ast.AST, scope: _Scope) -> str:
    if isinstance(node, ast.Name):
        return "self." if node.id == "self" else scope.get(node.id, node.id)
    if not isinstance(node, ast.Attribute):
        return ""
    if isinstance(node.value, ast.Name) and node.value.id == "self":
        return f"self.{node.attr}"

    root = node.value
    while isinstance(root, (ast.Attribute, ast.Subscript)):
        root = root.value
    is_global = isinstance(root, ast.Name) and root.id not in scope
    is_class = _last_name(getattr(node.value, "func", node.value)) in ("cls", "__class__", "type")
    return node.attr if is_global or is_class else f".{node.attr}"


def _last_name(node: ast.AST) -> str:
    return node.id if isinstance(node, ast.Name) else node.attr if isinstance(node, ast.Attribute) else ""
