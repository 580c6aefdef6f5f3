"""Type checkers and help() understand the installed package as well as they understand Dask."""

import os
import pydoc
import subprocess
import sys
from pathlib import Path

import pytest

import gdask

PROGRAM = Path(__file__).with_name("typedprogram.py").read_text()
CHECKERS = {"mypy": ["mypy", "--follow-imports=silent"], "pyright": ["pyright", "--pythonpath", sys.executable]}


@pytest.mark.parametrize("checker", CHECKERS)
def test_checker_accepts_a_program_and_finds_a_mistake(checker, tmp_path):
    programs = {
        "with_dask.py": PROGRAM,
        "with_gdask.py": PROGRAM.replace("from distributed import", "from gdask import"),
        "mistake.py": 'from gdask import Client\n\nname: str = Client().submit(len, "text").result()\n',
    }
    for name, text in programs.items():
        (tmp_path / name).write_text(text)

    environment = os.environ | {"PYRIGHT_PYTHON_IGNORE_WARNINGS": "1"}  # or it asks for its latest version
    command = [sys.executable, "-m", *CHECKERS[checker], *programs]
    output = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=600, check=False).stdout

    errors = [line for line in output.splitlines() if " error: " in line]
    assert len(errors) == 1 and "mistake.py:3" in errors[0], output


def test_help_describes_the_constructors_parameters():
    about_the_class = pydoc.render_doc(gdask.Client, renderer=pydoc.plaintext).partition("Method resolution order")[0]
    for parameter in ("address:", "timeout:", "scheduler_file:", "connection_limit", "`weight`", "`send`"):
        assert parameter in about_the_class
    assert "threads_per_worker" in pydoc.render_doc(gdask.LocalCluster, renderer=pydoc.plaintext)
