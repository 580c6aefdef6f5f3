"""Check that the manual's Python reference matches the docstrings."""

import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[4]


def test_reference_is_current():
    generated = subprocess.check_output([sys.executable, ROOT / ".tools/python_reference.py"], text=True)
    assert (ROOT / "core/docs/reference/python.md").read_text() == generated, "run make pages"
