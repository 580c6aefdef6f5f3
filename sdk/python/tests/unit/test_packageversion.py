"""A Python host refuses a gdask package with another protocol version, and nothing else."""

import subprocess
import sys
from pathlib import Path

import pytest

PACKAGES = Path(__file__).parents[2]
PROGRAM = "import sys; sys.path[:0] = sys.argv[1:]; from gdask_plugin import packageversion; packageversion.require(5); import gdask.part"


@pytest.mark.parametrize(("files", "error"), [
    ({"__init__": "import gdask.part"}, "has protocol version 1, but this process has version 5; upgrade that package"),
    ({"__init__": "import gdask.part", "_protocol": "VERSION = 6"}, "version 6, but this process has version 5; upgrade the worker"),
    ({"__init__": "import gdask.part", "_protocol": "VERSION = 5"}, ""),
    ({}, ""),  # only generated modules
])  # fmt: skip
def test_import_of_package(files, error, tmp_path):
    (tmp_path / "gdask").mkdir()
    (tmp_path / "gdask_plugin").symlink_to(PACKAGES / "gdask_plugin")
    for name, text in (files | {"part": ""}).items():
        (tmp_path / "gdask" / f"{name}.py").write_text(text)

    done = subprocess.run([sys.executable, "-I", "-S", "-c", PROGRAM, tmp_path], check=False, capture_output=True, text=True)
    assert error in done.stderr
    assert done.returncode == bool(error), done.stderr
