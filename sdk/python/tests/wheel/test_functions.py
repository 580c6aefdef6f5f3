"""Tests that a cached pickle or token of a function is the one that Dask would compute."""

from __future__ import annotations

import gc
import importlib
import sys
import types
import weakref
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import cloudpickle
import dask.config
import pytest
from dask.base import normalize_token, tokenize
from dask.utils import funcname
from distributed.protocol.pickle import dumps

from gdask._fast import functions

LIBRARY = """
SCALE = 1

class Thing:
    @staticmethod
    def method(): return SCALE

def helper(): return SCALE

def make():
    def inner(): return SCALE
    return inner

inner = make()
"""

# A program that defines f, and a statement that changes its pickle or its key.
CHANGES = {
    "new attribute": ("def f(): pass", "f.factor = 3"),
    "changed attribute": ("def f(): pass\nf.factor = 2", "f.factor = 3"),
    "attribute of a helper": ("def g(): pass\ndef f(): g()", "g.factor = 3"),
    "mutable attribute": ("def f(): pass", "f.seen = []\ncheck(f)\nf.seen.append(1)"),
    "wrapped function": ("import functools\nn = 1\n@functools.wraps(lambda: n)\ndef f(): pass", "n = 2"),
    "name": ("from cached import helper as f", "f.__name__ = 'other'"),
    "qualified name": ("from cached import helper as f", "f.__qualname__ = 'other'"),
    "inner function under its own name": ("import cached.other\nf = cached.other.inner", "cached.other.SCALE = 3"),
    "reloaded function": ("import cached.other\nf = cached.other.helper", "reload(cached.other)"),
    "reloaded method": ("import cached\nf = cached.Thing.method", "reload(cached)"),
    "reloaded helper": ("import cached\ng = cached.helper\ndef f(): g()", "reload(cached)"),
    "reloaded class": ("import cached\nThing = cached.Thing\ndef f(): Thing()", "reload(cached)"),
    "reloaded class in an annotation": ("import cached\ndef f(x: list[cached.Thing] | None): pass", "reload(cached)"),
    "reloaded class in typing": ("import cached, typing\ndef f(x: typing.Optional[cached.Thing]): pass", "reload(cached)"),
    "mutable annotation": ("import typing\ndef f(x: int): pass", "m = []\ndef f(x: typing.Annotated[int, m]): pass\ncheck(f)\nm += [1]"),
    "removed module": ("import cached.sub as sub\ndef f(): sub.VALUE", "del sys.modules['cached.sub']"),
    "renamed module": ("import cached.sub as sub\ndef f(): sub.VALUE", "sub.__name__ = 'os'"),
    "imported submodule": ("import cached\ndef f(): cached.sub.VALUE", "import cached.sub"),
    "swapped submodule": ("import cached.other\ndef f(): cached.sub.VALUE", "del sys.modules['cached.other']\nimport cached.sub"),
    "by value": ("import cached\ndef f(): cached.SCALE", "cloudpickle.register_pickle_by_value(cached)"),
    "cell": ("f = (lambda n: lambda: n)(1)", "f.__closure__[0].cell_contents = 2"),
    "emptied cell": ("f = (lambda n: lambda: n)(1)", "del f.__closure__[0].cell_contents"),
    "default": ("def f(x=1): pass", "f.__defaults__ = (True,)"),
    "keyword default": ("def f(*, x=0.0): pass", "f.__kwdefaults__['x'] = -0.0"),
    "annotation": ("def f(x: int): pass", "f.__annotations__['x'] = str"),
    "annotation that becomes a default": ("def f(*, x: 1): pass", "f.__kwdefaults__, f.__annotations__ = f.__annotations__, {}"),
    "docstring": ("def f(): pass", "f.__doc__ = 'text'"),
    "code": ("def f(): pass", "f.__code__ = (lambda: 1).__code__"),
    "mutable constant": ("def f(): pass", "m = []\nf.__code__ = f.__code__.replace(co_consts=(None, m))\ncheck(f)\nm += [1]"),
    "added global": ("def f(): n", "n = 1"),
    "deleted global": ("n = 1\ndef f(): n", "del n"),
    "moved global": ("a = 1\ndef f(): a, b", "b = a\ndel a"),
    "global of nested code": ("n = 1\ndef f(): lambda: [n for _ in ()]", "n = 2"),
    "self-reference": ("def f(): g\ng = f", "g = 'itself'"),
    "file name": ("def f(): pass", "__file__ = 'program.py'"),
    "mutual recursion": ("n = 1\ndef f(): g()\ndef g(): f(), n", "n = 2"),
    "helper in a tuple": ("n = 1\nsteps = (1, (lambda: n,))\ndef f(): steps", "n = 2"),
    "helper as a default": ("n = 1\ndef f(g=lambda: n): pass", "n = 2"),
    "custom token": ("from cached import helper as f", "n = 1\nf.__dask_tokenize__ = lambda: n\ncheck(f)\nn = 2"),
}


@pytest.fixture
def scope(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[dict[str, Any]]:
    """Return the globals of a main program that can import the package `cached`."""
    (tmp_path / "cached").mkdir()
    for name, source in (("__init__", LIBRARY), ("sub", "VALUE = 1"), ("other", LIBRARY)):
        (tmp_path / "cached" / f"{name}.py").write_text(source)
    monkeypatch.syspath_prepend(tmp_path)
    yield {"__name__": "__main__", "reload": importlib.reload, "sys": sys, "cloudpickle": cloudpickle, "check": check}
    if "cached" in cloudpickle.list_registry_pickle_by_value():
        cloudpickle.unregister_pickle_by_value(sys.modules["cached"])
    for name in ("cached", "cached.sub", "cached.other"):
        sys.modules.pop(name, None)


def run(source: str, scope: dict[str, Any]) -> None:
    exec(compile(source, "<program>", "exec", dont_inherit=True), scope)  # with evaluated annotations


def dasks_key(function: Any, *args: Any, **keywords: Any) -> str:
    return f"{funcname(function)}-{tokenize(function, keywords, *args)}"


def check(function: Any) -> functions.Pickled | None:
    known = functions.pickled(function)
    if known:
        assert known.data == dumps(function)
        assert known.key((1,), {}) == dasks_key(function, 1)
    return known


@pytest.mark.parametrize("name", CHANGES)
def test_cache_detects_changes(scope: dict[str, Any], name: str) -> None:
    program, change = CHANGES[name]
    run(program, scope)
    before = check(scope["f"])
    assert before and functions.pickled(scope["f"]) is before
    run(change, scope)
    assert check(scope["f"]) is not before


def test_key_matches_dask_for_unbound_function(monkeypatch: pytest.MonkeyPatch) -> None:
    main = types.ModuleType("__main__")
    monkeypatch.setitem(sys.modules, "__main__", main)
    run("def f(): pass", vars(main))
    function = main.f
    assert check(function)
    del main.f
    assert check(function)


def test_cache_skips_change_during_pickling(scope: dict[str, Any], monkeypatch: pytest.MonkeyPatch) -> None:
    run("n = 1\ndef f(): n", scope)
    with monkeypatch.context() as patch:
        patch.setattr(functions, "dumps", lambda function: scope.update(n=2) or dumps(function))
        assert functions.pickled(scope["f"]) is None
    scope["n"] = 1
    assert check(scope["f"])


def test_registered_tokenizer_always_called(monkeypatch: pytest.MonkeyPatch) -> None:
    assert check(run)
    monkeypatch.setitem(normalize_token._lookup, types.FunctionType, lambda function: "custom")
    assert functions.pickled(run) is None


@pytest.mark.parametrize("strict", [False, True])
def test_cache_skips_random_tokens(scope: dict[str, Any], monkeypatch: pytest.MonkeyPatch, strict: bool) -> None:
    run("def f(): pass", scope)
    monkeypatch.setattr("pickle.loads", lambda *_, **__: 1 // 0)  # Dask checks that a pickle loads before it hashes it
    monkeypatch.setattr("cloudpickle.loads", lambda *_, **__: 1 // 0)
    with dask.config.set({"tokenize.ensure-deterministic": strict}):
        assert functions.pickled(scope["f"]) is None


def test_key_matches_dask_for_arguments() -> None:
    known = functions.pickled(run)
    assert known
    shared = [1]
    for value in (10**400, float("nan"), -0.0, 0.0, complex(-0.0, 1), True, "\ud800", "'\"\xe9\n", b"\xff", None, (), [shared, shared]):
        assert known.key((value,), {}) == dasks_key(run, value)
        assert known.key((value, value), {"x": value}) == dasks_key(run, value, value, x=value)
    assert known.key((), {}) == dasks_key(run)


def test_cache_holds_weak_references(scope: dict[str, Any]) -> None:
    program = {"__name__": "__main__"}
    run("def f(): g()\ndef g(): f()\nfrom cached import helper", program)
    assert check(program["f"]) and check(program["helper"])
    alive = [weakref.ref(program[name]) for name in ("f", "g", "helper")]
    del program
    importlib.reload(sys.modules["cached"])
    gc.collect()
    assert [function() for function in alive] == [None] * 3
