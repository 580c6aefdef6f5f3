"""Tests that gdask_compat's table is complete, and that a change to any of its entries is detected."""

from __future__ import annotations

import ast
import functools
import importlib
import inspect
import warnings
from collections.abc import Iterator
from typing import Any

import dask
import distributed
import pytest

import gdask_compat
from gdask_compat import comparison, table
from gdask_compat.table import NEWEST, OLDEST, PARTS
from guards import ROOT, SOURCES, guards_of, is_dask

SPEEDUPS = {"batched shards", "direct TCP", "short calls", "small results"}
NOT_OF_DASK = {  # of the standard library, cloudpickle, pandas, dask-jobqueue and gdask_program
    "_current_frames", "_exit", "_getframe", "_inheriting", "_run_exitfuncs", "_run_module_as_main", "_get_worker_security", "_job_kwargs",
    "_args_from_interpreter_flags", "_dask_task", "_concat_same_type", "_set_running_loop", "_data", "_mgr", "_is_owned",
    "_current_exceptions", "_acquire_restore", "_release_save", "_function_getstate",
}  # fmt: skip

nodes_of = functools.cache(lambda tree: list(ast.walk(tree)))
parse_once = functools.cache(lambda text, parse=table.parse_names: list(parse(text)))


def is_private(name: str) -> bool:
    return name.startswith("_") and not name.endswith("__") and name != "_repr_html_"  # IPython's protocol


def is_public(module: str, name: str) -> bool:
    if any(map(is_private, [*module.split("."), name])):
        return False
    return module.startswith("dask") or name == "*" or hasattr(distributed, name)


def imported(tree: ast.AST) -> Iterator[tuple[str, str]]:
    for node in nodes_of(tree):
        if isinstance(node, ast.ImportFrom) and node.module and is_dask(node.module):
            yield from ((node.module, alias.name) for alias in node.names if not is_public(node.module, alias.name))


def attributes(tree: ast.AST) -> Iterator[ast.Attribute]:
    return (node for node in nodes_of(tree) if isinstance(node, ast.Attribute) and is_private(node.attr))


def assigned(tree: ast.AST) -> set[str]:
    return {a.attr for a in attributes(tree) if isinstance(a.ctx, ast.Store) and getattr(a.value, "id", "") == "self"}


def defined(tree: ast.AST) -> Iterator[str]:
    yield from assigned(tree)
    for node in nodes_of(tree):
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
            yield node.name
        elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            yield node.id
        elif isinstance(node, ast.Assign) and getattr(node.targets[0], "id", "") == "__slots__":
            yield from (item.value for item in ast.walk(node) if isinstance(item, ast.Constant))


def inherited(module: str) -> Iterator[tuple[type, str]]:
    """Yield the private members of Dask's classes that a module's classes override or use, each with Dask's class."""
    for node in SOURCES[module].body:
        if isinstance(node, ast.ClassDef) and node.bases:
            cls = getattr(importlib.import_module(module.removesuffix(".__init__")), node.name)
            methods = {n.name for n in node.body if isinstance(n, (ast.FunctionDef, ast.AsyncFunctionDef)) and not n.name.endswith("__")}
            used = {a.attr for a in attributes(node) if ast.unparse(a.value) in ("self", "super()")}
            for base in [base for base in cls.__mro__ if is_dask(base.__module__)][:1]:
                for name in methods | used:
                    known = hasattr(base, name) or (name in used and gdask_compat._is_instance_attribute(base, name))
                    if known and (is_private(name) or not is_public(base.__module__, base.__name__)):
                        yield base, name


def test_table_lists_all_private_names() -> None:
    ours = {name for tree in SOURCES.values() for name in defined(tree)} | NOT_OF_DASK
    missing = set()
    for module, tree in SOURCES.items():
        parts = guards_of(module)
        listed = [entry for part in parts for entry in gdask_compat.entries(part)]
        paths = [f"{owner}.{name}." for owner, name, _ in listed]
        found = [f"{m}: {name}" for m, name in imported(tree) if not any(path.startswith(f"{m}.{name}.") for path in paths)]
        found += [f"?: {a.attr}" for a in attributes(tree) if a.attr not in ours and not any(a.attr == name for _, name, _ in listed)]
        for base, name in inherited(module):
            owners = [(gdask_compat.find(owner), parameters) for owner, other, parameters in listed if other == name]
            is_method = inspect.isfunction(getattr(base, name, None))
            if not any(owner in base.__mro__ and (parameters is not None or not is_method) for owner, parameters in owners):
                found.append(f"{base.__module__}.{base.__name__}: {name}{'(...)' * is_method}")
        missing.update(f"{parts[0]} | {entry} | {module}" for entry in found)
    assert not missing, "add these to gdask_compat/table.py, or the module to guards.py:\n" + "\n".join(sorted(missing))


def test_release_range_matches_requirements() -> None:
    for name, release in ("requirements.txt", NEWEST), ("requirements-oldest.txt", OLDEST):
        assert f"\ndistributed=={release}\n" in (ROOT / name).read_text()


def forget() -> None:
    gdask_compat._mismatch.cache_clear()
    gdask_compat._changes.cache_clear()
    gdask_compat._reported.clear()


@pytest.fixture(autouse=True)
def fresh(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setattr(table, "parse_names", parse_once)
    forget()
    yield
    forget()


def check(parts: Any) -> tuple[set[str], list[str]]:
    """Ask twice for each part, as a new process would. Return those that are off, and the warnings."""
    forget()
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        off = {part for part in [*parts, *parts] if not gdask_compat.usable(part)}
    return off, [str(warning.message) for warning in caught]


def rename(patch: pytest.MonkeyPatch, owner: Any, name: str) -> None:
    for holder in getattr(owner, "__mro__", [owner, object])[:-1]:
        if name in vars(holder):
            patch.delattr(holder, name)
        patch.delitem(vars(holder).get("__dataclass_fields__", {}), name, raising=False)
        for function in map(inspect.unwrap, filter(inspect.isfunction, vars(holder).values())):
            if name in (names := function.__code__.co_names):
                patch.setattr(function, "__code__", function.__code__.replace(co_names=tuple(n + "2" * (n == name) for n in names)))


def add_parameter(patch: pytest.MonkeyPatch, owner: Any, name: str) -> None:
    def changed() -> None: ...

    parameters = [*inspect.signature(getattr(owner, name)).parameters.values(), inspect.Parameter("new", inspect.Parameter.KEYWORD_ONLY)]
    changed.__signature__ = inspect.Signature(sorted(parameters, key=lambda parameter: parameter.kind))
    patch.setattr(owner, name, changed)


def test_installed_release_enables_all_parts(monkeypatch: pytest.MonkeyPatch) -> None:
    assert check(PARTS) == (set(), [])

    monkeypatch.setattr(gdask_compat, "_is_tested_module", lambda module: False)  # so that every name in the table is checked
    assert check(PARTS) == (set(), [])


@pytest.mark.parametrize("part", PARTS)
def test_mismatch_disables_part(part: str) -> None:
    for owner, name, parameters in gdask_compat.entries(part):
        for change in [rename] if parameters is None or parameters.endswith("...") else [rename, add_parameter]:
            with pytest.MonkeyPatch.context() as patch:
                change(patch, gdask_compat.find(owner), name)
                off, messages = check([part])
            assert off == {part} and len(messages) == 1, (owner, name, change)
            assert name in messages[0] and all(effect in messages[0] for effect in PARTS[part].without.split("; "))


def test_mismatch_in_two_parts_warns_once(monkeypatch: pytest.MonkeyPatch) -> None:
    rename(monkeypatch, distributed.Client, "_ensure_connected")
    off, (message,) = check(PARTS)
    assert {"short calls", "client"} <= off and all(PARTS[part].without in message for part in off)


@pytest.mark.parametrize("package", [dask, distributed])
@pytest.mark.parametrize("release", ["2099.1.0", "2099.1.1.dev3+gabc", "0+unknown"])
def test_version_number_alone_disables_nothing(package: Any, release: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(package, "__version__", release)
    assert check(PARTS) == (set(), [])


def pretend(monkeypatch: pytest.MonkeyPatch, release: str, changes: dict[str, list[str]] | None) -> None:
    """Make Dask look like a release with changed definitions, or without source files."""
    monkeypatch.setattr(distributed, "__version__", release)
    monkeypatch.setattr(gdask_compat, "is_tested_code", lambda: False)
    monkeypatch.setattr(comparison, "changed_definitions", lambda: changes)


@pytest.mark.parametrize("release", [NEWEST, "2099.1.0"])
def test_changed_code_warns_once(release: str, monkeypatch: pytest.MonkeyPatch) -> None:
    pretend(monkeypatch, release, {"short calls": ["distributed.a"], "batched shards": ["distributed.a", "distributed.b"]})
    off, (message,) = check(PARTS)
    assert off == {"short calls", "batched shards"} and all(PARTS[part].without in message for part in off)
    assert "the code of distributed.a, distributed.b has changed" in message and f"{gdask_compat.ACCEPT}={release}" in message


def test_without_source_version_number_decides(monkeypatch: pytest.MonkeyPatch) -> None:
    pretend(monkeypatch, NEWEST, None)
    assert check(PARTS) == (set(), [])

    for release in "2099.1.0", "2024.1.0", "0+unknown":
        pretend(monkeypatch, release, None)
        off, (message,) = check(PARTS)
        assert off == {name for name, part in PARTS.items() if not part.essential} and "source files" in message


@pytest.mark.parametrize("changes", [None, {"short calls": ["distributed.a"]}])
def test_accepted_release_still_checked(changes: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(dask.config.config, "gdask", dask.config.collect_env({gdask_compat.ACCEPT: "2099.1.0"})["gdask"])
    pretend(monkeypatch, "2099.1.0", changes)
    rename(monkeypatch, distributed.Worker, "_register_with_scheduler")
    assert check(PARTS)[0] == {"worker reconnection"}
    monkeypatch.setattr(distributed, "__version__", "2099.2.0")
    assert "short calls" in check(PARTS)[0]


def test_client_needs_only_the_parameters_that_it_uses(monkeypatch: pytest.MonkeyPatch) -> None:
    for owner, name, parameters in gdask_compat.entries("client"):
        if parameters:
            add_parameter(monkeypatch, gdask_compat.find(owner), name)
    assert check(["client"]) == (set(), [])

    monkeypatch.setattr(distributed.Client, "_ensure_connected", lambda self, deadline: None)
    assert check(["client"])[0] == {"client"}


def test_changed_code_disables_only_speedups(monkeypatch: pytest.MonkeyPatch) -> None:
    pretend(monkeypatch, "2099.1.0", {part: ["distributed.a"] for part in PARTS})
    off, (message,) = check(PARTS)
    assert off == SPEEDUPS
    assert "All features remain available" in message


def test_setting_disables_speedups_silently() -> None:
    with dask.config.set(dask.config.collect_env({"DASK_GDASK__SPEEDUPS": "false"})):
        assert check(PARTS) == (SPEEDUPS, [])


def test_python_workers_need_only_names(monkeypatch: pytest.MonkeyPatch) -> None:
    from gdask._clusters.pythonworker import PythonWorker
    from gdask._clusters.workerchoice import choose

    pretend(monkeypatch, "2099.1.0", {"python workers": ["distributed.a"]})
    with pytest.warns(UserWarning, match="2099.1.0"):
        assert choose("python", {}) is PythonWorker
    assert choose(None, {}) is PythonWorker
    rename(monkeypatch, distributed.worker, "_worker_cvar")
    forget()
    with pytest.raises(ImportError, match='_worker_cvar is missing.*worker_class="dask"'):
        choose("python", {})
    with pytest.warns(UserWarning, match="_worker_cvar is missing"):
        assert choose(None, {}) is distributed.Nanny


def test_cluster_managers_fall_back_on_mismatch(monkeypatch: pytest.MonkeyPatch) -> None:
    import gdask

    rename(monkeypatch, distributed.SpecCluster, "_correct_state")
    with pytest.warns(UserWarning, match="_correct_state is missing"):
        for name in "LocalCluster", "Scheduler", "SSHCluster", "SubprocessCluster":
            assert getattr(importlib.import_module(gdask._module_of(name)), name) is getattr(distributed, name)
