"""Tests of how the client knows which version of a module the program has loaded, and keeps the keys of versions apart."""

import importlib
import os
import sys

import dask
import pytest
from dask._task_spec import Alias, List, Task, TaskRef

from gdask._adapter import earlierkeys, graphs
from gdask._code import definitions, loadedcode

SOURCE = """
RATE = 2
SEEN = []
SEEN.append(1)
CALLS = 0

class A:
    @staticmethod
    def f():
        return 1

    @property
    def p(self):
        return 5
"""


@pytest.fixture
def file(tmp_path, monkeypatch):
    file = tmp_path.resolve() / "edited_module.py"
    file.write_text(SOURCE)
    monkeypatch.syspath_prepend(file.parent)
    monkeypatch.setattr(sys, "dont_write_bytecode", False)
    importlib.import_module("edited_module")
    loadedcode.program.check()
    yield file
    del sys.modules["edited_module"]


def loaded(file):
    return next(version.source.decode() for version in loadedcode.program.versions() if version.file == str(file))


def test_edit_that_is_not_loaded_is_ignored(file):
    file.write_text(SOURCE.replace("RATE = 2", "RATE = 30"))
    sys.modules["edited_module"].CALLS += 1
    assert loaded(file) == SOURCE


def test_reload_counts_although_the_file_has_changed_again(file):
    file.write_text("RATE = 30")
    importlib.reload(sys.modules["edited_module"])
    file.write_text("RATE = 400")
    assert loaded(file) == "RATE = 30"


def test_reload_ignores_bytecode_of_the_same_second_and_size(file):
    before = file.stat()
    file.write_text(SOURCE.replace("2", "3"))
    os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))
    assert importlib.reload(sys.modules["edited_module"]).RATE == 3
    assert "RATE = 3" in loaded(file)


def test_failed_reload_keeps_the_earlier_version(file):
    file.write_text("RATE =")
    with pytest.raises(SyntaxError):
        importlib.reload(sys.modules["edited_module"])
    assert loaded(file) == SOURCE


@pytest.mark.parametrize("function", [lambda A: A.f, lambda A: A.p.fget])
def test_new_code_in_an_existing_function_counts(file, function):
    edited = SOURCE.replace("return 1", "return 10").replace("return 5", "return 50")
    file.write_text(edited)
    assert loaded(file) == SOURCE

    new = {}
    exec(edited, new)
    function(sys.modules["edited_module"].A).__code__ = function(new["A"]).__code__
    assert loaded(file) == edited


@pytest.mark.parametrize(("old", "new", "want"), [("2", "30", True), ("return 5", "return 5 # why", False), ("RATE", "\n\nRATE", False)])
def test_edit_before_gdask_was_imported(file, old, new, want):
    assert definitions.differs(sys.modules["edited_module"], str(file), SOURCE.replace(old, new).encode()) == want


def test_earlier_keys_are_renamed_with_their_uses():
    nodes = [Task(("raw", 0), abs, -2), Alias("same", ("raw", 0)), Task("total", sum, List(TaskRef("same"), TaskRef(("raw", 0))))]
    graph = graphs.Graph({node.key: node for node in nodes}, {("raw", 0): 7}, {"retries": {("raw", 0): 3}})

    renamed, new = earlierkeys.EarlierKeys(["raw"], "environment").apply(graph, ["total"], ())
    key = new["raw", 0]
    assert renamed.nodes.keys() == {key, "same", "total"} and dask.utils.key_split(key) == "raw"
    assert dask.get(renamed.nodes, "total") == 4
    assert (renamed.order, renamed.annotations) == ({key: 7}, {"retries": {key: 3}})
