"""A private Slurm cluster for tests, built from the files of the Go package slurmtest."""

from __future__ import annotations

import contextlib
import getpass
import os
import re
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from conftest import reserve_port

SOURCE = Path(__file__).parents[3] / "helper" / "testing" / "slurmtest"


@contextlib.contextmanager
def start(nodes: int = 2) -> Iterator[str]:
    """Run a controller and nodes with two CPUs each. Yield the config file path to use as SLURM_CONF."""
    if missing := [name for name in ("munged", "slurmctld", "slurmd", "sbatch") if not shutil.which(name)]:
        message = f"this test requires {', '.join(missing)}; install Slurm and MUNGE (Debian packages slurm-wlm and munge)"
        (pytest.fail if os.environ.get("CI") else pytest.skip)(message)
    folder = Path(tempfile.mkdtemp(prefix="slurm", dir="/tmp"))  # socket paths must be short
    names = [f"node{i + 1}" for i in range(nodes)]
    (folder / "slurm.conf").write_text(_configuration(folder, names))
    command = ["sh", "-c", (SOURCE / "cluster.sh").read_text(), "cluster.sh", *names]  # removes the directory on EOF
    with subprocess.Popen(command, cwd=folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as slurm:
        assert slurm.stdin and slurm.stdout
        try:
            assert slurm.stdout.readline() == "ready\n", [path.read_text()[-1000:] for path in folder.glob("*.out")]
            yield str(folder / "slurm.conf")
        finally:
            slurm.stdin.close()


def _configuration(folder: Path, nodes: list[str]) -> str:
    """Render the slurm.conf template."""
    host = socket.gethostname()
    address = socket.gethostbyname(host)
    ports = [reserve_port(address) for _ in range(len(nodes) + 1)]
    text = (SOURCE / "slurm.conf").read_text()
    each = re.search(r"{{range \.Nodes}}(.*?){{end}}", text, re.DOTALL)
    assert each
    values = {"Host": host, "Address": address, "Port": ports[0], "User": getpass.getuser(), "Dir": folder, "Lines": ""}
    lines = [_fill(each[1].replace("{{$.", "{{."), {**values, "Name": name, "Port": port}) for name, port in zip(nodes, ports[1:])]
    return _fill(text.replace(each[0], "".join(lines)), values)


def _fill(template: str, values: dict[str, object]) -> str:
    return re.sub(r"{{\.(\w+)}}", lambda found: str(values[found[1]]), template)
