"""Name each task of a graph by its call and the names of its inputs, so that a later run can find its result."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

from dask._task_spec import Alias, DataNode, Dict, GraphNode, Task, TaskRef
from dask.utils import M

from gdask._resume import projectcode
from gdask._resume.digests import CODE, OPAQUE, PATH, UNCHECKED, WORD, Digester, Mention, UnstableError, digest_of, without_excess_paths
from gdask._resume.shuffles import is_barrier
from gdask_pickle.runspecs import BARRIER_PREFIX

MAX_WORD = 255  # characters in a file name


class Code(NamedTuple):
    """All definitions that a task can reach."""

    id: str
    definitions: list[list[str]]  # the label and digest of each
    mentions: frozenset[Mention]  # of other kinds
    is_project: bool  # whether any definition is the program's own
    modules: tuple[tuple[str, str], ...]  # the name and digest of each of the project's modules that they are from


@dataclass
class Call:
    """A task of a graph. Aliases and literals are not calls: they count as part of the calls that use them."""

    name: str
    code: Code
    inputs: list[Any]  # the keys of other calls
    paths: tuple[str, ...]
    unchecked: list[str]


class _Node(NamedTuple):
    """What a node passes on to its dependents."""

    name: bytes
    calls: list[Any]  # its key; for an alias, the target's key
    mentions: Iterable[Mention]  # what a literal mentions


class Names:
    """The calls of a graph."""

    def __init__(self, nodes: Mapping[Any, GraphNode], outputs: Iterable[Any]) -> None:
        self.calls: dict[Any, Call] = {}  # by key, inputs first
        self.unstable: dict[Any, str] = {}  # why the other nodes have no name, by key

        self._digester = Digester(key.removeprefix(BARRIER_PREFIX) for key in nodes if is_barrier(key))
        self.classes = self._digester.classes
        self._nodes = nodes
        self._named: dict[Any, _Node] = {}
        self._twins: Counter[bytes] = Counter()
        self._definitions: dict[projectcode.Definition, tuple[str, set[Mention]]] = {}
        self._code: dict[frozenset[Mention], Code] = {}

        # The order is depth first, by position of the arguments. Unlike the keys' order, it is the same in every run.
        described: dict[Any, tuple[bytes, list[Any], set[Mention]]] = {}
        pending = list(outputs)[::-1]
        while pending:
            key = pending[-1]
            if key in self._named or key in self.unstable:
                pending.pop()
            elif key in described:
                self._add(pending.pop(), nodes[key], *described.pop(key))
            elif key in nodes:
                described[key] = self._describe(key, nodes[key])
                pending += reversed(described[key][1])
            else:
                self.unstable[key] = "a future"

    def calls_of(self, key: Any) -> list[Any]:
        """Return the key of the call whose result a node has, if any."""
        return self._named[key].calls if key in self._named else []

    def _describe(self, key: Any, node: GraphNode) -> tuple[bytes, list[Any], set[Mention]]:
        """Return the digest of a node without its inputs, their keys in the order of use, and its mentions."""
        positions: dict[Any, bytes] = {}
        self._digester.mentions = set()
        try:
            digest = self._expression(node, lambda key: positions.setdefault(key, b"input%d" % len(positions)))
            if opaque := [subject for kind, subject in self._digester.mentions if kind == OPAQUE]:
                raise UnstableError(f"an argument that cannot be compared ({opaque[0].__name__})")
        except Exception as error:
            cause = str(error) if isinstance(error, UnstableError) else f"an argument that cannot be compared ({error!r})"
            return b"", list(node.dependencies), {Mention(UNCHECKED, cause)}

        unused = (key for key in node.dependencies.difference(positions) if not isinstance(self._nodes.get(key), DataNode))
        return digest, [*positions, *unused], self._digester.mentions

    def _expression(self, node: Any, resolve: Callable[[Any], bytes]) -> bytes:
        """Return the digest of a node or one of its arguments. `resolve` returns the digest that stands for a key."""
        digest = self._digester.digest
        if isinstance(node, TaskRef):
            return resolve(node.key)
        if not isinstance(node, GraphNode):
            if type(node) is str and len(node) <= MAX_WORD and "://" not in node:  # it may name an output that does not exist yet
                self._digester.mentions.add(Mention(WORD, node))
            return digest(node)
        if isinstance(node, Alias):
            return resolve(node.target)
        if isinstance(node, DataNode):
            return digest(node.value)
        if not isinstance(node, Task):
            raise UnstableError(f"a graph node of type {type(node).__name__}")

        arguments = node.args
        function = getattr(node.func, "__module__", None), getattr(node.func, "__name__", None)
        if function == ("dask._task_spec", "_execute_subgraph"):
            return self._fused(resolve, *arguments)
        if function == ("dask.dataframe.partitionquantiles", "percentiles_summary"):
            arguments = arguments[:-1]  # the seed of set_index's sample derives from a token, and any sample will do
        elif node.func is M.isin and isinstance(values := self._nodes.get(getattr(arguments[-1], "key", None)), DataNode):
            is_shuffled = getattr(values.value, "ndim", 0) == 1 and not hasattr(values.value, "index")  # Dask has made a set of a list
            arguments = (*arguments[:-1], frozenset(values.value)) if is_shuffled else arguments
        elif type(node) is Dict:
            keys = (self._digester.digest_key(key) if type(key) is str else key for key in arguments[::2])
            arguments = (*keys, *arguments[1::2])

        parts = [digest(node.func), *(self._expression(argument, resolve) for argument in arguments)]
        for name, argument in node.kwargs.items():
            parts += b"keyword", name.encode(), self._expression(argument, resolve)
        if type(node) is not Task:
            parts.append(digest(getattr(node, "spec", None)))  # a barrier describes its shuffle
        return digest_of(b"call", *parts)

    def _fused(self, resolve_outer: Callable[[Any], bytes], graph: Mapping[Any, Any], output: Any, keys: Any, *inputs: Any) -> bytes:
        arguments = dict(zip(keys, inputs, strict=True))
        digests: dict[Any, bytes] = {}

        def resolve(key: Any) -> bytes:
            if key not in digests and key in arguments:
                digests[key] = self._expression(arguments[key], resolve_outer)
            elif key not in digests:
                digests[key] = self._expression(graph[key], resolve)
            return digests[key]

        return resolve(output)

    def _add(self, key: Any, node: GraphNode, digest: bytes, dependencies: list[Any], mentions: set[Mention]) -> None:
        """Name a node whose dependencies have been visited."""
        if not digest:
            self.unstable[key] = mentions.pop().subject
            return
        if unnamed := [dependency for dependency in dependencies if dependency not in self._named]:
            self.unstable[key] = self.unstable.get(unnamed[0], "a cycle")
            return

        inputs = [self._named[dependency] for dependency in dependencies]
        if not isinstance(node, Task):
            self._named[key] = inputs[0] if inputs else _Node(digest, [], mentions)
            return

        # Identical calls under different keys, as in a simulation, may have different results.
        name = digest_of(digest, *(named.name for named in inputs))
        self._twins[name] += 1
        name = digest_of(name, b"%d" % self._twins[name])
        self._named[key] = _Node(name, [key], ())

        mentions.update(*(named.mentions for named in inputs))
        code = self._code_of(frozenset(mention for mention in mentions if mention.kind == CODE))
        mentions = without_excess_paths(mentions) | code.mentions
        takes_words = code.is_project or type(key) is not tuple  # for a step of a collection, they are names of columns
        paths = [subject for kind, subject in mentions if kind == PATH or (kind == WORD and takes_words)]
        unchecked = [subject for kind, subject in mentions if kind == UNCHECKED]
        self.calls[key] = Call(name.hex(), code, [call for named in inputs for call in named.calls], tuple(set(paths)), unchecked)

    def _code_of(self, direct: frozenset[Mention]) -> Code:
        if direct not in self._code:
            found = set(direct)
            pending = _definitions_in(direct)
            definitions = set()
            while pending:
                digest, mentions = self._definition(definition := pending.pop())
                definitions.add((definition.label, digest))
                pending += _definitions_in(mentions - found)
                found |= mentions

            listed = sorted(map(list, definitions))
            others = frozenset(without_excess_paths({mention for mention in found if mention.kind != CODE}))
            homes = sorted({definition.module for definition in _definitions_in(found)})
            modules = tuple((module, digest) for module in homes if (digest := projectcode.digest_of_module(module)))
            is_project = any(not label.startswith(projectcode.PACKAGE) for label, _ in listed)
            self._code[direct] = Code(digest_of(ascii(listed).encode()).hex()[:16], listed, others, is_project, modules)
        return self._code[direct]

    def _definition(self, definition: projectcode.Definition) -> tuple[str, set[Mention]]:
        if definition not in self._definitions:
            mentions = self._digester.mentions = set()
            try:
                content, used = definition.content()
                mentions.update(Mention(CODE, other) for other in used)
                digest = self._digester.digest(content)
                unknown = [subject for kind, subject in mentions if kind == OPAQUE]
            except Exception as error:
                digest = b""
                unknown = [type(error)]

            if unknown:  # such as a module's connection, which workers create by importing the module
                digest += self._digester.digest(projectcode.sources_of(definition.module))
            if definition in projectcode.HIDDEN_INPUTS.values() or any(kind.__module__ != "_thread" for kind in unknown):
                mentions.add(Mention(UNCHECKED, definition.label))
            self._definitions[definition] = digest_of(digest).hex()[:16], mentions
        return self._definitions[definition]


def _definitions_in(mentions: Iterable[Mention]) -> list[projectcode.Definition]:
    """Return definitions in a fixed order, since the digest of a cycle depends on where the walk enters it."""
    return sorted((subject for kind, subject in mentions if kind == CODE), key=lambda definition: definition.label)
