"""A generator of client programs, and a model of what Dask returns for them.

Each rule is one statement of a program. It runs on the cluster, and is also evaluated locally.

Dask leaves some outcomes undefined, so the model avoids them or accepts each possibility:

- If several inputs of a task or a gather failed, any one of their errors is raised.
- Cancelling a future may also cancel its dependents, even finished ones, so they are dropped.
- A late report about a cancelled or unfinished task can be applied to a new future with the same
  key. Only keys that never recur are cancelled, or released before they finish.
- The token of an object of an importable module ignores its code, so calls that use a module
  registered for pickling by value are impure. Classes are redefined but never modified, because
  tasks on the same worker share them.
- Whether map and delayed resolve futures inside containers depends on the release and the container.
- gather(errors="skip") fails by accident on a list that has both an error and an unhashable item.

The model demands more than Dask in two places. A call that follows the release of its key always
runs again, where Dask has a race. Cancelling the input of an intermediate task leaves unrelated
futures alone, where Dask's scheduler fails an assertion and drops the client.
"""

from __future__ import annotations

import itertools
import signal
import sys
import types
from collections import OrderedDict, deque, namedtuple
from collections.abc import Callable, Iterator
from concurrent.futures import CancelledError
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import cloudpickle
import dask
import dask.array
import dask.bag
import distributed
from distributed.utils_comm import pack_data, unpack_remotedata
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, precondition, rule

from conftest import TEST

# Workers cannot import this module, so everything in it must arrive by value.
LIBRARY = """
SCALE = {n}

def make():
    def inner(): return SCALE
    return inner

inner = make()

def version(): return {n}

class Thing:
    def __call__(self): return {n}
"""

NOTEBOOK = """
import functools, zlib

number, numbers = 0, [0]

def helper(): return number
def attributed(): return getattr(attributed, "factor", 0)
def default(x=0): return x
def keyword(*, x=0): return x
def mutable(): return numbers[0]
def ping(n=1): return pong(n) if n else number
def pong(n): return ping(n - 1)
def late():
    try: return optional
    except NameError: return None
closure = (lambda x: lambda: x)(0)
wrapped = functools.wraps(helper)(lambda: wrapped.__wrapped__())
steps = (helper, (default,))

def answer(state, value, form):
    result = (repr(state), zlib.crc32(repr(value).encode()))
    if form == "error": raise ValueError(*result)
    return {"small": result, "large": (*result, "x" * 5000), "list": [*result], "none": None}[form]

def simple(value, form): return answer(number, value, form)
def own_attribute(value, form): return answer(getattr(own_attribute, "factor", 0), value, form)
def signatures(value, form): return answer((default(), keyword(), closure(), late()), value, form)
def helpers(value, form): return answer((helper(), attributed(), inner()), value, form)
def indirect(value, form): return answer((ping(), wrapped(), steps[0](), steps[1][0]()), value, form)
def uncached(value, form): return answer(mutable(), value, form)

def shift(x): return x + helper() + attributed()
def call(function): return function()
def read(path, extra=None):
    with open(path) as file: return file.read(), extra
"""

EDITS = [
    "number = {n}", "numbers[0] = {n}", "library.SCALE = {n}", "optional = {n}", "globals().pop('optional', None)",
    "attributed.factor = own_attribute.factor = {n}", "vars(attributed).clear()", "default.__defaults__ = ({n},)",
    "keyword.__kwdefaults__['x'] = {n}", "closure.__closure__[0].cell_contents = {n}", "helper.__code__ = (lambda: {n}).__code__",
    "def helper(): return number + {n}", "def pong(n): return {n}", "wrapped.__wrapped__ = lambda: {n}",
    "def simple(value, form): return answer(({n}, number), value, form)",
]  # fmt: skip

Pair = namedtuple("Pair", "first rest", module="__main__")  # pickled by value


class Row(list):  # type: ignore[type-arg]
    """A subclass that gather does not look into."""


CONTAINERS: dict[str, Callable[[list[Any]], Any]] = {
    "list": list,
    "tuple": tuple,
    "dict": lambda items: dict(enumerate(items)),
    "namedtuple": lambda items: Pair(items[0] if items else None, tuple(items[1:])),
    "set": lambda items: set(filter(is_hashable, items)),
    "frozenset": lambda items: frozenset(filter(is_hashable, items)),
    "dict keys": lambda items: dict.fromkeys(filter(is_hashable, items)),
    "OrderedDict": lambda items: OrderedDict(enumerate(items)),
    "subclass": Row,
    "deque": deque,
    "iterator": iter,
}


def shapes(shape: st.SearchStrategy[Any], *kinds: str) -> st.SearchStrategy[Any]:
    """Return a strategy for nested containers, as (kind, items)."""
    for _ in range(2):
        shape = st.tuples(st.sampled_from(kinds), st.lists(shape, max_size=3)) | shape
    return shape


INDEXES = st.integers(-4, 3)  # of the newest and the oldest futures
NUMBERS = st.sampled_from([1, 2, 3, True, 1.0])
FUNCTIONS = st.sampled_from(["simple", "own_attribute", "signatures", "helpers", "indirect", "uncached"])
FORMS = st.sampled_from(["small", "small", "small", "large", "list", "none", "error"])
FUTURES = st.tuples(st.just("future"), INDEXES)
PLAIN = st.tuples(st.just("plain"), st.sampled_from([0, 1, True, 1.0, -0.0, 2**70, "text", b"bytes", None]))
ARGUMENTS = shapes(FUTURES | PLAIN, "list", "tuple", "dict", "namedtuple")
UNNESTED_FUTURES = FUTURES | shapes(PLAIN, "list", "tuple", "dict")
MAPPED = UNNESTED_FUTURES if distributed.__version__ < "2026.11" else ARGUMENTS
CANCELLED = ("CancelledError", None)

_serials = itertools.count()  # keeps the keys of different programs and statements apart


@dataclass(frozen=True)
class Outcome:
    """A value, or the errors of which one is raised."""

    value: Any = None
    errors: frozenset[Any] = frozenset()


@dataclass
class Held:
    """A future that the program holds."""

    future: Any
    outcome: Outcome
    ancestors: frozenset[Any]  # keys of all direct and indirect inputs
    unique: bool  # no later call has the same key


def evaluate(function: Callable[..., Any], *args: Any, **keywords: Any) -> Outcome:
    try:
        return Outcome(function(*args, **keywords))
    except CancelledError:
        return Outcome(errors=frozenset([CANCELLED]))
    except (ValueError, TypeError) as error:
        return Outcome(errors=frozenset([(type(error).__name__, error.args if isinstance(error, ValueError) else None)]))


def compare(actual: Outcome, expected: Outcome) -> None:
    if expected.errors:
        assert actual.errors and actual.errors <= expected.errors, f"got {actual}, expected {expected}"
    else:
        assert not actual.errors and typed(actual.value) == typed(expected.value), f"got {actual}, expected {expected}"


def typed(value: Any) -> Any:
    """Return a form of a value that is equal to another only if all their types are."""
    if isinstance(value, dict):
        return type(value), typed(list(value.items()))
    if isinstance(value, (set, frozenset)):
        return type(value), len(value), value  # which of 1 and True remains depends on the order
    return type(value), [typed(item) for item in value] if isinstance(value, (list, tuple, deque)) else value


def is_hashable(value: Any) -> bool:
    return not evaluate(hash, value).errors


class Program(RuleBasedStateMachine):
    """A notebook session with one client."""

    def __init__(self, client: distributed.Client, directory: Path) -> None:
        super().__init__()
        signal.alarm(TEST)  # for each program, because Hypothesis runs more of them after a failure
        self.client, self.serial = client, next(_serials)
        self.path = directory / f"state-{self.serial}"
        self.held: list[Held] = []
        self.library = sys.modules["notebooklibrary"] = types.ModuleType("notebooklibrary")
        exec(LIBRARY.format(n=0), vars(self.library))
        self.scope: dict[str, Any] = {"__name__": "__main__", "library": self.library, "inner": self.library.inner}
        exec(NOTEBOOK.replace("repr(value)", f"repr(({self.serial}, value))"), self.scope)

    def teardown(self) -> None:
        del sys.modules["notebooklibrary"]
        while self.held:
            self.result(0, "result")
            self.held.pop(0).future.release()

    def build(self, shape: Any, leaf: Callable[[Held], Any], choices: list[Held]) -> Any:
        """Return the containers of a shape, with `leaf(held)` wherever it has a future."""
        kind, content = shape
        if kind == "future":
            return leaf(choices[content % len(choices)]) if choices else None
        return content if kind == "plain" else CONTAINERS[kind]([self.build(item, leaf, choices) for item in content])

    def prepare(self, name: str, shape: Any, form: str) -> tuple[Any, Outcome, frozenset[Any]]:
        """Return the argument of a call, its expected outcome, and the keys that it depends on."""
        choices = [held for held in self.held if CANCELLED not in held.outcome.errors]
        inputs: list[Held] = []
        argument = self.build(shape, lambda held: inputs.append(held) or held.future, choices)
        ancestors = frozenset(key for held in inputs for key in (held.future.key, *held.ancestors))
        if errors := frozenset(error for held in inputs for error in held.outcome.errors):
            return argument, Outcome(errors=errors), ancestors
        return argument, evaluate(self.scope[name], self.build(shape, lambda held: held.outcome.value, choices), form), ancestors

    @rule(name=FUNCTIONS, shape=ARGUMENTS, form=FORMS, how=st.sampled_from(["pure", "keywords", "impure", "named", "retries"]))
    def submit(self, name: str, shape: Any, form: str, how: str) -> None:
        argument, outcome, ancestors = self.prepare(name, shape, form)
        if how == "keywords":
            future = self.client.submit(self.scope[name], value=argument, form=form)
        else:
            options = {"pure": {}, "impure": {"pure": False}, "named": {"key": ("named", next(_serials))}, "retries": {"retries": 1}}[how]
            future = self.client.submit(self.scope[name], argument, form, **options)
        self.held.append(Held(future, outcome, ancestors, how in ("impure", "named")))

    @rule(name=FUNCTIONS, calls=st.lists(st.tuples(MAPPED, FORMS), min_size=1, max_size=3), pure=st.booleans())
    def map(self, name: str, calls: list[tuple[Any, str]], pure: bool) -> None:
        prepared = [self.prepare(name, shape, form) for shape, form in calls]
        futures = self.client.map(self.scope[name], [call[0] for call in prepared], [form for _, form in calls], pure=pure)
        for future, (_, outcome, ancestors) in dict(zip(futures, prepared)).items():  # equal calls share one Future object
            self.held.append(Held(future, outcome, ancestors, not pure))

    @rule(first=FUNCTIONS, second=FUNCTIONS, shape=UNNESTED_FUTURES, form=FORMS, keep=st.booleans())
    def delayed(self, first: str, second: str, shape: Any, form: str, keep: bool) -> None:
        argument, outcome, ancestors = self.prepare(first, shape, form)
        inner = dask.delayed(self.scope[first])(argument, form)
        outer = dask.delayed(self.scope[second])([inner, {"again": inner}], form="small")
        if not outcome.errors:
            outcome = evaluate(self.scope[second], [outcome.value, {"again": outcome.value}], "small")
        if keep:
            self.held.append(Held(self.client.compute(outer), outcome, ancestors, True))
        else:
            compare(evaluate(outer.compute, scheduler=self.client), outcome)

    @rule(kind=st.sampled_from(["array", "bag"]), size=st.integers(1, 4))
    def collection(self, kind: str, size: int) -> None:
        start, shift = 10 * next(_serials), self.scope["shift"]
        if kind == "array":
            total = dask.array.arange(start, start + size, chunks=2, dtype=float).map_blocks(shift, dtype=float).sum()
        else:
            total = dask.bag.from_sequence(range(start, start + size), partition_size=2).map(shift).sum()
        assert total.compute(scheduler=self.client) == sum(map(shift, range(start, start + size)))

    @rule(edit=st.sampled_from(EDITS), n=NUMBERS, name=FUNCTIONS)
    def edit(self, edit: str, n: Any, name: str) -> None:
        """Change the notebook between two calls that would otherwise have the same key."""
        self.submit(name, ("plain", 0), "small", "pure")
        exec(edit.format(n=n), self.scope)
        self.submit(name, ("plain", 0), "small", "pure")

    @rule(n=NUMBERS, what=st.sampled_from(["version", "Thing()"]), how=st.sampled_from(["submit", "map", "delayed"]))
    def by_value(self, n: Any, what: str, how: str) -> None:
        exec(LIBRARY.format(n=n), vars(self.library))
        argument = eval(what, vars(self.library))
        cloudpickle.register_pickle_by_value(self.library)
        try:
            assert typed(self.call_once(how, self.scope["call"], argument, pure=False)) == typed(n)
        finally:
            cloudpickle.unregister_pickle_by_value(self.library)

    @rule(how=st.sampled_from(["submit", "map", "delayed"]), named=st.booleans(), size=st.sampled_from([1, 5000]))
    def repeat(self, how: str, named: bool, size: int) -> None:
        """Repeat a call with the same key after its result was released and the file that it reads has changed."""
        for _ in range(2):
            self.path.write_text(text := str(next(_serials)).ljust(size))
            options = {"key": f"read-{self.serial}", "extra": text} if named else {}
            assert self.call_once(how, self.scope["read"], str(self.path), **options) == (text, options.get("extra"))

    def call_once(self, how: str, function: Any, argument: Any, pure: bool = True, key: str | None = None, **keywords: Any) -> Any:
        """Return the result of a call, and release it."""
        if how == "delayed":
            return dask.delayed(function, pure=pure)(argument, dask_key_name=key, **keywords).compute(scheduler=self.client)
        if how == "map":
            [future] = self.client.map(function, [argument], pure=pure, key=key and [key], **keywords)
        else:
            future = self.client.submit(function, argument, pure=pure, key=key, **keywords)
        try:
            return future.result()
        finally:
            future.release()

    @precondition(lambda self: self.held)
    @rule(index=INDEXES, how=st.sampled_from(["result", "gather"]))
    def result(self, index: int, how: str) -> None:
        held = self.held[index % len(self.held)]
        compare(evaluate(held.future.result) if how == "result" else evaluate(self.client.gather, held.future), held.outcome)

    @precondition(lambda self: self.held)
    @rule(shape=shapes(FUTURES | PLAIN, "list", *CONTAINERS), errors=st.sampled_from(["raise", "skip"]))
    def gather(self, shape: Any, errors: str) -> None:
        futures = self.build(shape, lambda held: held.future, self.held)
        if isinstance(futures, Iterator):  # gathered lazily, item by item
            items = [item for item in futures if not isinstance(item, Iterator)]
            results = self.client.gather(iter(items), errors=errors)
            for item in items:
                if self.check_gather(lambda: next(results), item, errors).errors:
                    break
        else:
            self.check_gather(lambda: self.client.gather(futures, errors=errors), futures, errors)

    def check_gather(self, gather: Callable[[], Any], futures: Any, errors: str) -> Outcome:
        actual = evaluate(gather)
        keys, found = unpack_remotedata(futures)
        outcomes = {held.future.key: held.outcome for held in self.held if held.future in found}
        failed = {key for key, outcome in outcomes.items() if outcome.errors}
        if failed and errors == "raise":
            compare(actual, Outcome(errors=frozenset(error for key in failed for error in outcomes[key].errors)))
            return actual
        if failed and isinstance(keys, list):
            if not all(map(is_hashable, keys)):
                return actual
            keys = [key for key in keys if key not in failed]
        compare(actual, evaluate(pack_data, keys, {key: outcome.value for key, outcome in outcomes.items()}))
        return actual

    @precondition(lambda self: self.held)
    @rule(index=INDEXES)
    def release(self, index: int) -> None:
        if not self.held[index % len(self.held)].unique:
            self.result(index, "result")
        self.held.pop(index % len(self.held)).future.release()

    @precondition(lambda self: any(held.unique for held in self.held))
    @rule(index=INDEXES)
    def cancel(self, index: int) -> None:
        choices = [held for held in self.held if held.unique]
        cancelled = choices[index % len(choices)]
        cancelled.future.cancel()
        cancelled.outcome, cancelled.unique = Outcome(errors=frozenset([CANCELLED])), False
        dropped = [held for held in self.held if cancelled.future.key in held.ancestors]
        self.held = [held for held in self.held if cancelled.future.key not in held.ancestors]
        for held in dropped:
            held.future.release()
