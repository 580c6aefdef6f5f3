"""Tests that a change to Dask's code switches off the parts that depend on it, and no others."""

from __future__ import annotations

import ast
import compileall
import functools
import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import distributed
import pytest

import fingerprinting
from gdask_compat import comparison, fingerprints, installed, recorded
from gdask_compat.table import NEWEST, OLDEST, PARTS, entries, parse_names
from guards import ROOT

SITE = Path(distributed.__file__).parents[1]
STALE = "gdask_compat/recorded.py is stale; run make fingerprints"

parse_once = functools.cache(fingerprints.parse_module)


def once_per_statement(function):
    """Cache a function of syntax trees. A changed module has new statements."""
    cached = functools.cache(lambda node: list(function(node)))
    return lambda node: cached(node) if isinstance(node, ast.stmt) else function(node)


shape_once = once_per_statement(fingerprints._shape)
used_once = once_per_statement(fingerprints._used)


@pytest.fixture(autouse=True)
def fast(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(comparison, "parse_module", parse_once)
    monkeypatch.setattr(fingerprints, "_shape", shape_once)
    monkeypatch.setattr(fingerprints, "_used", used_once)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A copy of the modules that gdask compares, which stands for the installed Dask."""
    for module in ["dask", "distributed", *recorded.MODULES.split()]:
        path = Path(*module.split("."))
        path = path / "__init__.py" if (SITE / path).is_dir() else path.with_suffix(".py")
        (tmp_path / "site" / path).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(SITE / path, tmp_path / "site" / path)

    monkeypatch.setattr(comparison, "Files", lambda: installed.Files([str(tmp_path / "site")]))
    return tmp_path / "site"


def change_body(site: Path, path: str) -> None:
    """Add a statement to the end of the function "module:name"."""
    module, _, name = path.partition(":")
    file = site.joinpath(*module.split(".")).with_suffix(".py")
    source = file.read_bytes()
    last = parse_once(module, source, False).definitions[name][-1].body[-1]

    lines = source.splitlines(keepends=True)
    lines.insert(last.end_lineno, b" " * last.col_offset + b"print()\n")
    file.write_bytes(b"".join(lines))


def test_record_is_current() -> None:
    assert (fingerprinting.RELEASES[0], fingerprinting.RELEASES[-1]) == (OLDEST, NEWEST)
    assert fingerprinting.overrides() == recorded.OVERRIDES, STALE
    assert installed.is_tested_code(), STALE

    code = comparison.code_of(installed.Files())
    assert comparison.compare(code, recorded.OVERRIDES, recorded.FINGERPRINTS, NEWEST) == {}, STALE
    assert fingerprinting.modules_of(code) <= set(recorded.MODULES.split()), STALE


def test_replaced_names_exist_and_are_public_or_listed() -> None:
    listed = {f"{owner}.{name}" for part in PARTS for owner, name, _ in entries(part)}
    code = comparison.code_of(installed.Files())

    for part in PARTS.values():
        assert part.essential or part.replaces, "nothing would switch this speedup off"
        for path in comparison.paths_in(part.replaces):
            assert code.resolve(fingerprints.Symbol(*path.split(":"))), path

        for owner, name, _ in parse_names(part.replaces):
            is_public = not re.match("_[^_]", name) and (hasattr(distributed, name) or hasattr(distributed, owner.rpartition(".")[2]))
            is_listed = any(f"{path}.".startswith(f"{owner}.{name}.") for path in listed)
            assert is_public or is_listed or name.endswith("__"), (owner, name)


@pytest.mark.parametrize(("path", "parts"), [
    ("distributed.client:Client.submit", {"short calls"}),  # overridden, and public
    ("distributed.client:Future._result", {"short calls"}),  # a helper of Future.result
    ("distributed.client:FutureState.lose", {"short calls"}),  # inherited by a subclass with more state
    ("distributed.client:Client._ensure_connected", {"short calls", "client"}),
    ("distributed.comm.tcp:_add_frames_header", {"direct TCP", "short calls"}),
    ("distributed.queues:Queue.close", {"short calls", "client"}),  # patched
    ("distributed.worker:_run_task_simple", {"python workers"}),  # a helper of a helper
    ("distributed.worker:Worker._register_with_scheduler", {"worker reconnection"}),
    ("distributed.shuffle._core:ShuffleRun.inputs_done", {"batched shards"}),  # calls an overridden method
    ("distributed.shuffle._shuffle:split_by_worker", {"batched shards"}),
    ("distributed.shuffle._shuffle:_get_worker_for_range_sharding", {"shuffle plans"}),
    ("distributed.client:Client._update_scheduler_info", set()),  # a helper of a method that gdask always calls
    ("distributed.client:Client._get_computation_code", set()),  # a helper that gdask's replacement calls too
    ("distributed.client:Client.map", {"short calls"}),
    ("distributed.client:Client.persist", set()),
    ("distributed.client:Client.publish_dataset", set()),
    ("distributed.worker:Worker.close", set()),
])  # fmt: skip
def test_changed_body_affects_its_parts(site: Path, path: str, parts: set[str]) -> None:
    change_body(site, path)
    assert comparison.changed_definitions() == {part: [path.replace(":", ".")] for part in parts}


@pytest.mark.parametrize(("file", "addition", "name"), [
    ("client.py", "Client.submit = print", "distributed.client.Client.submit"),
    ("comm/tcp.py", "C_INT_MAX = 1", "distributed.comm.tcp.C_INT_MAX"),
])  # fmt: skip
def test_reassigned_name_is_a_change(site: Path, file: str, addition: str, name: str) -> None:
    with (site / "distributed" / file).open("a") as source:
        source.write(f"\n{addition}\n")
    assert comparison.changed_definitions()["short calls"] == [name]


def test_helper_in_new_module_is_a_change(site: Path) -> None:
    worker = site / "distributed" / "worker.py"
    text = worker.read_text(encoding="utf-8").replace("def _run_task_simple(", "def unused(")
    worker.write_text(f"{text}\nfrom .running import _run_task_simple\n", encoding="utf-8")

    running = site / "distributed" / "running.py"
    running.write_text("def _run_task_simple(): ...")
    assert comparison.changed_definitions() == {"python workers": ["distributed.running._run_task_simple"]}

    running.write_text("from distributed.worker import unused as _run_task_simple")  # the cache must notice
    assert comparison.changed_definitions() == {"python workers": ["distributed.worker.unused"]}


class WithoutTypesAndDocs(ast.NodeTransformer):
    def visit_arg(self, node: ast.arg) -> ast.arg:
        return ast.arg(node.arg)

    def visit_FunctionDef(self, node: ast.FunctionDef) -> ast.AST:
        node.returns = None
        node.body.insert(0, ast.Expr(ast.Constant("Another docstring.")))
        return self.generic_visit(node)


def test_formatting_docstrings_and_annotations_are_no_change(site: Path) -> None:
    for name in "client.py", "shuffle/_core.py", "comm/tcp.py":
        file = site / "distributed" / name
        file.write_text(ast.unparse(WithoutTypesAndDocs().visit(ast.parse(file.read_bytes()))), encoding="utf-8")
    assert comparison.changed_definitions() == {}


def fingerprint(source: str) -> str:
    code = fingerprints.Code(lambda name: fingerprints.parse_module(name, source.encode(), False))
    return code.fingerprint(fingerprints.Symbol("m", "f"))


@pytest.mark.parametrize(("one", "other", "is_same"), [
    ("def f(): x = g()", "def f():\n y: str\n x: int = cast(int, g())  # why", True),
    ("def f(): return 'a' 'b'", 'def f(): return (f"ab")', True),
    ("def f(): return 1", "def f(): return True", False),
    ("def f(): return f'{a!r}'", "def f(): return f'{a}'", False),
    ("def f(a=1): ...", "def f(a=2): ...", False),
    ("def f(): ...", "@g\ndef f(): ...", False),
    ("def f(): ...", "async def f(): ...", False),
    ("def f():\n if a:\n  b()\n c()", "def f():\n if a:\n  b()\n  c()", False),
    ("class f: ...", "class f:\n def g(): ...", False),
    ("@dataclass\nclass f: a: int", "@dataclass\nclass f: b: int", False),
])  # fmt: skip
def test_fingerprint_follows_behavior(one: str, other: str, is_same: bool) -> None:
    assert (fingerprint(one) == fingerprint(other)) == is_same


def test_cache_is_used_only_if_intact(site: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    change_body(site, "distributed.client:Client.submit")
    expected = comparison.changed_definitions()
    (file,) = (tmp_path / "cache").rglob("*.json")
    text = file.read_text()

    with monkeypatch.context() as patch:
        patch.delattr(comparison, "compare")
        assert comparison.changed_definitions() == expected

    for damaged in text[:50], "[]", json.dumps(json.loads(text) | {"changes": {}}):
        file.write_text(damaged)
        assert comparison.changed_definitions() == expected

    monkeypatch.setenv("XDG_CACHE_HOME", str(file))  # not a directory
    assert comparison.changed_definitions() == expected


def test_missing_or_invalid_source_is_reported(site: Path) -> None:
    file = site / "distributed" / "batched.py"
    compileall.compile_file(file, legacy=True, quiet=1)
    file.write_text("def")
    assert comparison.changed_definitions() is None

    file.unlink()
    assert comparison.changed_definitions() is None


def test_zipped_release_is_recognized(site: Path) -> None:
    files = installed.Files([shutil.make_archive(str(site), "zip", site)])
    assert files.checksum(recorded.MODULES.split()) in recorded.CHECKSUMS


def test_tested_release_needs_no_parsing_or_imports(tmp_path: Path) -> None:
    program = """
import sys, distributed, gdask_compat
before = set(sys.modules)
assert all(map(gdask_compat.usable, gdask_compat.PARTS))
print(*(name for name in set(sys.modules) - before if name.startswith(("dask", "distributed", "gdask"))))
"""
    environment = os.environ | {"PYTHONPATH": str(ROOT)}
    done = subprocess.run([sys.executable, "-c", program], env=environment, capture_output=True, text=True, check=True)
    assert done.stdout.split() == [] and not (tmp_path / "cache").exists()
