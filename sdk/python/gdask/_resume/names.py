"""Name each task of a graph by its call and the names of its inputs, so that a later run can find its result."""

from __future__ import annotations

import functools
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

from dask._task_spec import Alias, DataNode, Dict, GraphNode, NestedContainer, Task, TaskRef
from dask.utils import M

from gdask._code import references
from gdask._resume.digests import (
    CACHE,
    CODE,
    EXTERNAL,
    INSTANCE,
    METHOD,
    OPAQUE,
    PATH,
    USE,
    WORD,
    Digester,
    Mention,
    UnstableError,
    digest_of,
)
from gdask._resume.known import CLOCK, is_observable, is_record, only_computes
from gdask._resume.observer import ANY_FUNCTION, Reach
from gdask._resume.shuffles import is_barrier
from gdask._resume.taskcode import Code, CodeIndex
from gdask_pickle.runspecs import BARRIER_PREFIX

_CONTAINERS = [("builtins", name) for name in ("dict", "list", "set", "tuple")]
_CONTAINERS += [("dask._task_spec", "_identity_cast"), ("itertools", "repeat")]  # a bag's arguments


@dataclass(slots=True)
class Call:
    """A task of a graph. Aliases and literals are not calls: they count as part of the calls that use them."""

    name: str
    code: Code
    inputs: list[Any]  # the keys of other calls
    steps: frozenset[frozenset[Mention]]  # the uses and external inputs of each function call that Dask has fused into it
    is_known: bool  # whether all its steps are known
    reach: tuple[Any, ...]  # an observer.Reach, as workers can unpickle it


class _Step:
    """One function call in a task, with its literal arguments."""

    __slots__ = ("mentions", "keys")

    def __init__(self) -> None:
        self.mentions: set[Mention] = set()
        self.keys: list[Any] = []  # of the nodes that it uses


class _Kind(NamedTuple):
    """What the calls with the same functions have in common."""

    code: Code
    steps: frozenset[frozenset[Mention]]
    known_steps: set[frozenset[Mention]]
    is_known: bool
    reach: tuple[Any, ...]  # without the paths in the arguments


class _Node(NamedTuple):
    """What a node passes on to its dependents."""

    name: bytes
    calls: list[Any]  # its key; for an alias, the target's key
    mentions: Iterable[Mention]  # what a literal mentions


class Names:
    """The calls of a graph."""

    def __init__(self, nodes: Mapping[Any, GraphNode], outputs: Iterable[Any], setup_paths: tuple[str, ...] = ()) -> None:
        self.calls: dict[Any, Call] = {}  # by key, inputs first
        self.unstable: dict[Any, str] = {}  # why the other nodes have no name, by key

        self._digester = Digester(key.removeprefix(BARRIER_PREFIX) for key in nodes if is_barrier(key))
        self.classes = self._digester.classes
        self._index = CodeIndex(self._digester)
        self._nodes = nodes
        self._named: dict[Any, _Node] = {}
        self._twins: Counter[bytes] = Counter()
        self._steps: list[_Step] = []  # of the node that is being described
        self._step = _Step()  # the current one
        self._kind_of = functools.cache(self._describe_kind)
        self._setup_paths = setup_paths  # any function may use what the workers' setup has read from these

        # The order is depth first, by position of the arguments. Unlike the keys' order, it is the same in every run.
        described: dict[Any, tuple[bytes, list[Any], list[_Step]]] = {}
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

    def _describe(self, key: Any, node: GraphNode) -> tuple[bytes, list[Any], list[_Step]]:
        """Return the digest of a node without its inputs, their keys in the order of use, and its steps."""
        positions: dict[Any, bytes] = {}

        def resolve(used: Any) -> bytes:
            self._step.keys.append(used)
            return positions.setdefault(used, b"input%d" % len(positions))

        self._steps = []
        self._enter(_Step())
        try:
            digest = self._expression(node, resolve)
        except Exception as error:
            self.unstable[key] = str(error) if isinstance(error, UnstableError) else f"an argument that cannot be compared ({error!r})"
            return b"", list(node.dependencies), []

        self._leave(self._step)
        unused = (key for key in node.dependencies.difference(positions) if not isinstance(self._nodes.get(key), DataNode))
        return digest, [*positions, *unused], self._steps

    def _enter(self, step: _Step) -> None:
        self._step = step
        self._digester.mentions = step.mentions

    def _leave(self, outer: _Step) -> None:
        self._step.mentions = self._digester.mentions
        if self._step.mentions or self._step.keys:
            self._steps.append(self._step)
        self._enter(outer)

    def _expression(self, node: Any, resolve: Callable[[Any], bytes]) -> bytes:
        """Return the digest of a node or one of its arguments. `resolve` returns the digest that stands for a key."""
        digest = self._digester.digest
        if not isinstance(node, Task):
            if isinstance(node, TaskRef):
                return resolve(node.key)
            if type(node) is str:
                self._digester.add_word(node)
            if not isinstance(node, GraphNode):
                return digest(node)
            if isinstance(node, Alias):
                return resolve(node.target)
            if isinstance(node, DataNode):
                return digest(node.value)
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

        outer = self._step
        if not _is_container(node, function):
            outer.mentions = self._digester.mentions
            self._enter(_Step())

        parts = [digest(node.func), *[self._expression(argument, resolve) for argument in arguments]]
        for name, argument in node.kwargs.items():
            parts += b"keyword", name.encode(), self._expression(argument, resolve)
        if type(node) is not Task:
            parts.append(digest(getattr(node, "spec", None)))  # a barrier describes its shuffle
        if self._step is not outer:
            self._leave(outer)
        return digest_of(b"call", *parts)

    def _fused(self, resolve_outer: Callable[[Any], bytes], graph: Mapping[Any, Any], output: Any, keys: Any, *inputs: Any) -> bytes:
        arguments = dict(zip(keys, inputs, strict=True))
        digests: dict[Any, bytes] = {}

        def resolve(key: Any) -> bytes:
            node = arguments[key] if key in arguments else graph[key]
            if key not in digests or not isinstance(node, Task):  # each step that uses a literal mentions it
                digests[key] = self._expression(node, resolve_outer if key in arguments else resolve)
            return digests[key]

        return resolve(output)

    def _add(self, key: Any, node: GraphNode, digest: bytes, dependencies: list[Any], steps: list[_Step]) -> None:
        """Name a node whose dependencies have been visited."""
        if unnamed := [dependency for dependency in dependencies if dependency not in self._named]:
            self.unstable[key] = self.unstable.get(unnamed[0], "a cycle")
            return

        inputs = [self._named[dependency] for dependency in dependencies]
        if not isinstance(node, Task):
            self._named[key] = inputs[0] if inputs else _Node(digest, [], steps[0].mentions if steps else ())
            return

        arguments = [_split(step.mentions.union(*[self._named[used].mentions for used in step.keys])) for step in steps]
        kind = self._kind_of(frozenset([functions for functions, _ in arguments]))
        if isinstance(kind, str):
            self.unstable[key] = kind
            return

        # Identical calls under different keys, as in a simulation, may have different results.
        name = digest_of(digest, *(named.name for named in inputs))
        self._twins[name] += 1
        name = digest_of(name, b"%d" % self._twins[name])
        self._named[key] = _Node(name, [key], ())

        calls = [call for named in inputs for call in named.calls]
        self.calls[key] = Call(name.hex(), kind.code, calls, kind.steps, kind.is_known, _reach_of(kind, arguments, type(key) is tuple))

    def _describe_kind(self, steps: frozenset[frozenset[Mention]]) -> _Kind | str:
        """Return the kind of a call, or why it has no name."""
        if opaque := [subject for step in steps for kind, subject in step if kind == OPAQUE]:
            return f"an argument that cannot be compared ({opaque[0].__name__})"

        code = self._index.code_of(frozenset(subject for step in steps for kind, subject in step if kind == CODE))
        known_steps = set()
        declarable = set()
        is_seen = code.is_observable
        opens_urls = False
        for step in steps:
            uses = [subject for kind, subject in step if kind == USE]
            if all(use.is_known for use in uses):
                known_steps.add(step)
            else:
                is_seen &= all(is_observable(use.module) or references.is_project(use.module) for use in uses)

            has_output = any(kind == METHOD and subject.startswith(("to_", "save", *CLOCK)) for kind, subject in step)
            is_plain = not has_output and all(only_computes(use.module) for use in uses)
            opens_urls |= not is_plain
            declarable.add(frozenset(mention for mention in step if mention.kind == USE or (mention.kind == EXTERNAL and not is_plain)))

        kinds = {kind for step in steps for kind, _ in step}
        is_known = len(known_steps) == len(steps)
        keepers = code.keepers.union(code.keeping_methods if INSTANCE in kinds else (), () if is_seen else [ANY_FUNCTION])
        keepers |= {subject for step in steps - known_steps for kind, subject in step if kind == CACHE}
        paths = () if is_known else (*code.paths, *self._setup_paths)
        reach = Reach((), paths, code.patterns, code.sources, is_seen, keepers, opens_urls, METHOD in kinds)
        return _Kind(code, frozenset(declarable), known_steps, is_known, tuple(reach))


def paths_named_by(values: Iterable[Any]) -> tuple[str, ...]:
    """Return the paths and patterns that some functions, classes and strings name."""
    digester = Digester(())
    for value in values:
        digester.digest(value)

    others, strings = _split(digester.mentions)
    code = CodeIndex(digester).code_of(frozenset(subject for kind, subject in others if kind == CODE))
    return *(text for _, text in strings), *code.paths, *code.patterns


def _reach_of(kind: _Kind, arguments: list[tuple[frozenset[Mention], list[Mention]]], is_partition: bool) -> tuple[Any, ...]:
    """Add the strings in each step's arguments to a kind's reach."""
    if not any(strings for _, strings in arguments):
        return kind.reach

    library_paths, paths, *others = kind.reach
    for functions, strings in arguments:
        if functions in kind.known_steps:  # in a step of a collection, words are names of columns
            library_paths += tuple(text for what, text in strings if what == PATH or not is_partition)
        else:
            paths += tuple({text for _, text in strings})
    return library_paths, paths, *others


def _split(mentions: set[Mention]) -> tuple[frozenset[Mention], list[Mention]]:
    """Separate the strings, which differ between the tasks of a layer, from the other mentions."""
    strings = [mention for mention in mentions if mention[0] in (PATH, WORD)]
    mentions.difference_update(strings)
    return frozenset(mentions), strings


def _is_container(task: Task, function: tuple[Any, Any]) -> bool:
    """Return whether a task only builds an argument, which is then part of the step that gets it."""
    if function[0] in ("dask.utils", "dask.delayed"):
        return any(map(is_record, task.args))
    return isinstance(task, NestedContainer) or function in _CONTAINERS
