"""Describe all the code that a task can reach: its version, and how it may use files."""

from __future__ import annotations

import ast
import dis
import functools
import inspect
import os
import re
import sys
import types
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from gdask._code import definitions, references
from gdask._code.nameuses import Uses, uses_in
from gdask._code.references import Definition
from gdask._resume.digests import CACHE, CODE, FILE_NAME, INSTANCE, OPAQUE, PATH, WORD, Digester, Mention, digest_of
from gdask._resume.known import UNOBSERVABLE_WORDS, is_observable
from gdask._resume.observer import ANY_FUNCTION
from gdask_compat import importstatements

_HOLE = "*"  # the part of a path that is known only when the task runs
_PLACEHOLDER = re.compile(r"\{[^{}]*\}|%(?:\(\w+\))?[-+0-9.]*[A-Za-z]")
_JOINS = ("join", "joinpath", "Path", "PurePath")


class Code(NamedTuple):
    """All definitions that a task can reach."""

    id: str
    definitions: list[list[str]]  # the label and digest of each
    uncomparable: tuple[str, ...]  # why a later run cannot tell whether they have changed
    modules: tuple[tuple[str, str], ...]  # the name and version of each of the project's modules that they are from

    # See observer.Reach.
    paths: frozenset[str]
    patterns: tuple[str, ...]
    sources: frozenset[str]
    is_observable: bool
    keepers: frozenset[str]
    keeping_methods: frozenset[str]  # these assign attributes, so they are keepers if a task has an object from before it


@dataclass
class _Facts:
    """What one definition says, without those that it refers to."""

    digest: str = ""
    referenced: list[Definition] = field(default_factory=list)
    uncomparable: str = ""
    paths: set[str] = field(default_factory=set)  # with holes or without
    sources: set[str] = field(default_factory=set)
    is_observable: bool = True
    has_instance: bool = False
    keepers: set[str] = field(default_factory=set)  # those that are known without the other definitions
    keeping_methods: set[str] = field(default_factory=set)
    uses: Uses = field(default_factory=Uses)
    keeper: str = ""  # what counts as a keeper if `uses` changes something that lasts


class CodeIndex:
    """The code of the tasks in one graph."""

    def __init__(self, digester: Digester) -> None:
        self._digester = digester
        self._facts = functools.cache(self._describe)
        self.code_of = functools.cache(self._code_of)

    def _code_of(self, direct: frozenset[Definition]) -> Code:
        """Return the code of a task that has some definitions among its functions and arguments."""
        found: dict[Definition, _Facts] = {}
        pending = _in_order(direct)
        while pending:
            if (definition := pending.pop()) not in found:
                found[definition] = self._facts(definition)
                pending += found[definition].referenced

        facts = found.values()
        listed = sorted(map(list, {(definition.label, found[definition].digest) for definition in found}))
        homes = sorted({definition.module for definition in found})
        paths = {path for each in facts for path in each.paths}
        script = getattr(sys.modules.get("__main__"), "__file__", None) or ""  # a warning reads it for its line
        sources = {path for each in facts for path in each.sources} | {script}
        keepers, methods = _keepers(list(facts))
        return Code(
            id=digest_of(ascii(listed).encode()).hex()[:16],
            definitions=listed,
            uncomparable=tuple(sorted({each.uncomparable for each in facts} - {""})),
            modules=tuple((module, version) for module in homes if (version := references.version_of_module(module))),
            paths=frozenset(path for path in paths if _HOLE not in path),
            patterns=tuple(path for path in paths if _HOLE in path),
            sources=frozenset(resolve(path) for path in sources if path for resolve in (os.path.abspath, os.path.realpath)),
            is_observable=all(each.is_observable for each in facts),
            keepers=frozenset(keepers | methods if any(each.has_instance for each in facts) else keepers),
            keeping_methods=frozenset(methods),
        )

    def _describe(self, definition: Definition) -> _Facts:
        facts = _Facts()
        self._digester.mentions = set()
        try:
            content, used = definition.content()
            facts.digest = digest_of(self._digester.digest(content)).hex()[:16]
        except Exception as error:
            used = []
            facts.uncomparable = f"{definition.label} ({error if isinstance(error, references.UnresolvedError) else repr(error)})"

        mentions = self._digester.mentions
        if opaque := [kind.__name__ for what, kind in mentions if what == OPAQUE and kind.__module__ != "_thread"]:  # a lock has no content
            facts.uncomparable = f"{definition.label} (it holds a {opaque[0]}, which cannot be pickled)"

        facts.referenced = _in_order({*used, *(subject for kind, subject in mentions if kind == CODE)})
        facts.paths = {subject for kind, subject in mentions if kind in (PATH, WORD)}
        facts.keepers = {subject for kind, subject in mentions if kind == CACHE}
        facts.has_instance = Mention(INSTANCE, None) in mentions
        facts.is_observable = all(is_observable(other.module) for other in facts.referenced if other.label.startswith(references.PACKAGE))

        subject = definition.subject
        if isinstance(subject, types.FunctionType) and references.is_project(str(subject.__globals__.get("__name__"))):
            _read_function(facts, subject)
        elif isinstance(subject, type):
            facts.keeping_methods = {name for name, member in vars(subject).items() if isinstance(member, functools.cached_property)}
        elif isinstance(subject, str):
            for file in references.files_of(subject):
                _read_module(facts, file)
        return facts


def _in_order(found: Iterable[Definition]) -> list[Definition]:
    """Return definitions in a fixed order, since the digest of a cycle depends on where the walk enters it."""
    return sorted(found, key=lambda definition: definition.label)


def _read_function(facts: _Facts, function: types.FunctionType) -> None:
    nodes = definitions.nodes_of(function)
    parts = list(definitions.code_in(function.__code__))
    facts.sources.add(function.__code__.co_filename)
    templates = (part for node in nodes for part in ast.walk(node) if isinstance(part, ast.JoinedStr))
    facts.paths -= {part.value for template in templates for part in template.values if isinstance(part, ast.Constant)}
    facts.paths.update(path for node in nodes for path in _paths_in(node, function.__globals__))
    facts.is_observable &= all(UNOBSERVABLE_WORDS.isdisjoint(code.co_names) for code in parts)

    # np.append changes no module, and a new object's attributes last only as long as the object.
    facts.uses = uses_in(*nodes)
    facts.uses.mutates -= {name for name, value in function.__globals__.items() if type(value) is types.ModuleType}
    if function.__name__ in ("__init__", "__post_init__"):
        facts.uses.name_self(":")

    # A function with parameters may keep what its callers have read.
    code = function.__code__
    parameters = inspect.signature(function, follow_wrapped=False).parameters
    facts.keeper = code.co_name if {"self", "cls"}.issuperset(parameters) else ANY_FUNCTION

    steps = (step for part in parts for step in dis.get_instructions(part))
    assigns_nonlocal = any(step.opname == "STORE_DEREF" and step.argval in code.co_freevars for step in steps)
    defaults = *(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()
    is_unreadable = not nodes and not code.co_name.startswith(("__", "<lambda>"))  # a record's generated methods have no source
    if is_unreadable or assigns_nonlocal or any(type(value) in (dict, list, set) for value in defaults):
        facts.keepers.add(facts.keeper)


def _read_module(facts: _Facts, file: Path) -> None:
    """Add a file of a module that counts as a whole. This process may not have imported it."""
    source = file.read_bytes()
    imported = (name.partition(".")[0] for name in importstatements.imports_in(source))
    facts.sources.add(str(file))
    facts.paths.update(_paths_in(importstatements.parse(source), {"__file__": str(file)}))
    facts.keepers.add(ANY_FUNCTION)
    facts.is_observable &= file.suffix == ".py" and UNOBSERVABLE_WORDS.isdisjoint(re.findall(r"\w+", source.decode("latin-1")))
    facts.is_observable &= all(not name or references.is_project(name) or is_observable(name) for name in imported)


def _keepers(all_facts: list[_Facts]) -> tuple[set[str], set[str]]:
    """Return the functions that change something other than their local variables, and those that change only their own object."""
    keepers = {name for facts in all_facts for name in facts.keepers}
    methods = {name for facts in all_facts for name in facts.keeping_methods}
    links = {link for facts in all_facts for link in facts.uses.aliases | facts.uses.parts}
    links |= {(f"{name}:return", name) for name in keepers}
    for facts in (facts for facts in all_facts if facts.uses.mutates or facts.uses.assigns):
        words = facts.uses.changed_through(links) | facts.uses.assigns
        lasting = {word for word in words if ":" not in word and not word.startswith(".")}  # see nameuses.Uses
        if lasting:
            (methods if all(word.startswith("self.") for word in lasting) else keepers).add(facts.keeper)
    return keepers, methods


def _paths_in(tree: ast.AST, scope: dict[str, Any]) -> Iterator[str]:
    """Yield the paths that some code may build, alone or in a query or a command."""
    home = os.path.dirname(str(scope.get("__file__") or ""))
    pending = [tree]
    while pending:
        node = pending.pop()
        text = re.sub(r"\*+", _HOLE, _text_of(node, scope, pending))
        if text == _HOLE:
            continue

        # An unknown base is either a directory that is named elsewhere, or the module's own.
        for word in {text, *re.split(r"[\s'\"=<>|;,()]+", text)}:
            rest = re.sub(r"^(\*/)+", "", word)
            if len(word) < 1024 and re.search(r"\w\w", rest) and (FILE_NAME.fullmatch(word) or (word == text and _HOLE in word)):
                yield from {rest, os.path.join(home, rest) if rest != word else rest}


def _text_of(node: ast.AST, scope: dict[str, Any], others: list[ast.AST]) -> str:
    """Return the value of an expression as far as it is known, and add the expressions behind its holes to `others`."""
    called = getattr(node.func, "attr", getattr(node.func, "id", "")) if isinstance(node, ast.Call) else ""
    if isinstance(node, ast.Constant) and isinstance(node.value, str):
        return _PLACEHOLDER.sub(_HOLE, node.value)
    if isinstance(node, ast.Name) and issubclass(type(value := scope.get(node.id)), (str, os.PathLike)):
        return str(value)
    if isinstance(node, ast.FormattedValue):
        return _text_of(node.value, scope, others)
    if isinstance(node, ast.JoinedStr):
        return "".join(_text_of(part, scope, others) for part in node.values)
    if isinstance(node, ast.BinOp) and isinstance(node.op, (ast.Add, ast.Div)):
        separator = "/" if isinstance(node.op, ast.Div) else ""
        return separator.join([_text_of(node.left, scope, others), _text_of(node.right, scope, others)])
    if isinstance(node, ast.Call) and called in _JOINS and node.args:
        others.append(node.func)
        return "/".join(_text_of(argument, scope, others) for argument in node.args)

    others += ast.iter_child_nodes(node)
    return _HOLE
