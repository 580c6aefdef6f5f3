"""Tests for programs that use functions from modules that only the client can import."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

PROGRAM = """
import dask
import gdask
import prices

if __name__ == "__main__":
    with gdask.LocalCluster(n_workers=1, threads_per_worker=1) as cluster, gdask.Client(cluster):
        print(dask.delayed(prices.double)(4).compute())
"""


def test_graphs_use_local_modules(tmp_path: Path) -> None:
    (tmp_path / "prices.py").write_text("def double(x):\n    return 2 * x\n")
    (tmp_path / "program.py").write_text(PROGRAM)
    done = subprocess.run([sys.executable, str(tmp_path / "program.py")], check=False, capture_output=True, text=True)
    assert done.stdout == "8\n", done.stderr
