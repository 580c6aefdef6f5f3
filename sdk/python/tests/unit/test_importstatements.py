"""Tests of finding import statements, and of pickling functions that use lazy ones."""

import subprocess
import sys
import warnings

import pytest

from gdask._code import coderoots
from gdask_compat.importstatements import imports_in
from guards import ROOT

needs_lazy = pytest.mark.skipif(sys.version_info < (3, 15), reason="needs lazy imports")


@pytest.mark.parametrize(("source", "names"), [
    ("import a.b as c, d", {"a.b", "d"}),
    ("from . import a\nfrom ..b.c import (d,  # )\n e)\nfrom f import *", {".a", "..b.c.d", "..b.c.e", "f.*"}),
    ("class A:\n async def f():\n  try: import a\n  except E: import b\n  else: import c\n  finally: import d", set("abcd")),
    ("match x:\n case 1: import a", {"a"}),
    ("'''\nimport a\n'''\n# import b", set()),
    ("import a\n(", set()),
    ("import a\0", set()),
    pytest.param("lazy import a\nlazy from b import c", {"a", "b.c"}, marks=needs_lazy),
])  # fmt: skip
def test_finds_statements(source, names):
    assert imports_in(source.encode()) == names


@pytest.mark.parametrize("action", ["always", "error"])
def test_invalid_escape_is_silent(action):
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter(action)
        assert imports_in(f"import {action}; '\\d'".encode()) == {action}
    assert not caught


def test_edit_is_seen(tmp_path):
    for name in "ab":
        (tmp_path / f"{name}.py").write_text("")
        (tmp_path / "main.py").write_text(f"import {name}")
        assert coderoots.imported_files([tmp_path / "main.py"], [tmp_path], {}) == {tmp_path / f"{name}.py"}


@needs_lazy
@pytest.mark.parametrize(("statement", "expression"), [
    ("import colorsys", "colorsys.ONE_THIRD < 1"),
    ("import xml.dom.minidom\nlazy import xml.sax", "xml.dom.minidom.Node.ELEMENT_NODE == 1"),
    ("import email.mime.text as text", "bool(text.MIMEText)"),
    ("from fractions import Fraction", "(lambda: Fraction(2, 2) == 1)()"),
    ("from math import pi", "pi > 3"),
    ("import only_there", "only_there.VALUE"),
    ("from only_there import VALUE as other", "other"),
    ("import nowhere", "True or nowhere"),
])  # fmt: skip
def test_script_with_lazy_import_is_pickled(statement, expression, tmp_path):
    script = f"""
import sys, cloudpickle, gdask.client
from dask.base import tokenize
lazy {statement}
lazy import this as real
class Model:
    def check(self): return (1).real and {expression}
token = tokenize(Model().check)
sys.stdout.buffer.write(cloudpickle.dumps(Model().check))
assert tokenize(Model().check) == token and "this" not in sys.modules
"""
    data = subprocess.run([sys.executable, "-c", script], cwd=ROOT, check=True, stdout=subprocess.PIPE, timeout=60).stdout

    (tmp_path / "only_there.py").write_text("VALUE = True")
    worker = "import pickle, sys; assert pickle.load(sys.stdin.buffer)() is True"
    subprocess.run([sys.executable, "-c", worker], cwd=tmp_path, input=data, check=True, timeout=60)
