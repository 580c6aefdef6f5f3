"""Tests of which changes to a module's globals count as assignments that workers lack."""

import pytest

from gdask._code import assignments

SOURCE = b'''
import os
RATE: int = 2  # percent
COLUMNS = ["a"]
HOME = os.path.join("a", "b")
MODE = "slow"
if os.sep:
    MODE = "fast"
HELP = """
HOME = "c"
"""
CACHE = {}
MISSING = float("nan")
shared = None
_model = None

def model():
    global _model
    _model = CACHE["model"] = object()
'''


@pytest.mark.parametrize(("before", "after", "want"), [
    ("", "", []),
    ("RATE = 300", "", ["RATE"]),
    ("RATE = 300", "RATE = 2", []),
    ("", "COLUMNS = ['b']; HOME = 'c'; model = len", ["COLUMNS", "HOME", "model"]),
    ("model()", "", []),
    ("", "model()", []),
    ("", "shared = 1", []),
])  # fmt: skip
def test_settings_differ_from_state(before, after, want):
    values = {}
    exec(SOURCE, values)
    exec(before, values)
    watched = assignments.Globals(values, SOURCE)
    exec(after, values)

    sources = [SOURCE, b"def connect(self):\n    self.RATE = pricing.shared = 1"]
    assert [name for name, _ in watched.changed() if watched.is_setting(name, sources)] == want
