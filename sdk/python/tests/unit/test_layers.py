"""Tests of the client's structure: the session core, the adapter and the speedups import each other in one direction."""

import ast
import graphlib
import inspect
import subprocess
import sys

import distributed
import pytest

import gdask
from gdask_compat.table import entries
from guards import ROOT, SOURCES
from test_imports import imported_names

MODULES = [module for module in SOURCES if module.startswith("gdask.") and not module.endswith("__init__")]
IMPORTS = {module: set(imported_names(ROOT / f"{module.replace('.', '/')}.py")) for module in MODULES}


def within(name, *packages):
    return any(f"{name}.".startswith(f"{package}.") for package in packages)


@pytest.mark.parametrize(("part", "users"), [
    ("gdask._fast", ["gdask.client"]),
    ("gdask._adapter", ["gdask.client", "gdask._fast", "gdask._resume"]),
    ("gdask._session", ["gdask._adapter", "gdask._fast"]),
    ("gdask.client", ["gdask._clusterbase", "gdask.replacements"]),
])  # fmt: skip
def test_only_higher_parts_import(part, users):
    importers = {module for module, names in IMPORTS.items() if any(within(name, part) for name in names)}
    assert importers
    assert {module for module in importers if not within(module, part, *users)} == set()


def test_no_import_cycle():
    graph = {module: {other for other in MODULES if any(within(name, other) for name in IMPORTS[module])} for module in MODULES}
    assert "gdask.replacements" in graph["gdask.patch"]
    graphlib.TopologicalSorter(graph).prepare()  # raises a CycleError that lists the modules


def test_session_has_no_dask_clock_or_io():
    core = [module for module in MODULES if within(module, "gdask._session")]
    pure = ["__future__", "collections", "dataclasses", "enum", "typing", "gdask._session", "gdask_pickle.size_of"]
    assert {name for module in core for name in IMPORTS[module] if not within(name, *pure)} == set()

    program = f"import sys, {', '.join(core)}; sys.exit('dask' in sys.modules)"
    subprocess.run([sys.executable, "-c", program], cwd=ROOT, check=True, timeout=60)


def test_private_names_stay_in_adapter():
    """gdask.Client itself only hands Dask's methods to the adapter."""
    private = {name for _, name, _ in entries("client") if name.startswith("_") and not name.endswith("__")}
    for module in MODULES:
        if within(module, "gdask.client", "gdask.mismatches", "gdask._code", "gdask._session"):
            allowed = "super()" if module == "gdask.client" else "self"
            used = (node for node in ast.walk(SOURCES[module]) if isinstance(node, ast.Attribute) and node.attr in private)
            assert [ast.unparse(node) for node in used if ast.unparse(node.value) != allowed] == [], module


def test_client_has_dasks_signatures():
    assert gdask.Client.__bases__ == (distributed.Client,)
    for name in "submit", "map", "persist", "get", "run", "sync", "close", "get_versions", "subscribe_topic", "__init__":
        ours, theirs = (defaults_of(getattr(cls, name)) for cls in (gdask.Client, distributed.Client))
        assert ours == theirs, name


def defaults_of(method):
    parameters = inspect.signature(method).parameters.values()
    return [(p.name, p.default or None) for p in parameters if p.kind != p.VAR_KEYWORD and p.name not in ("weight", "send")]
