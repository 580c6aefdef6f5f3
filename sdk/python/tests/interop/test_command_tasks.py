"""Commands as futures of a Python client."""

import os
import pathlib

import pytest

import gdask
from conftest import ROOT, START, Process

BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")

CLASS = """
import gdask

class Assigner(gdask.WorkerClass):
    def execute(self, task):
        return task.run({"DEVICE": task.runtime})
"""


@pytest.fixture(scope="module")
def client(tmp_path_factory):
    directory = tmp_path_factory.mktemp("classes")
    (directory / "assigner.py").write_text(CLASS)
    p = Process("gdask", BINARY, "--worker-class", "assigner.Assigner", "--port", "0", "--n-workers", "1", "--dashboard-address", "none",
                PYTHONPATH=os.pathsep.join([str(directory), str(ROOT / "sdk" / "python")]))  # fmt: skip
    try:
        address = p.wait_for(r"tcp://127\.0\.0\.1:\d+")
        with gdask.Client(address, timeout=START, set_as_default=False) as client:
            yield client
    finally:
        p.stop()


def test_arguments_arrive_unchanged(client):
    futures = [client.submit(str, "a b"), client.submit(int, "3"), client.submit(bytes, b"\xfd")]
    args = ["$(x)", os.fsdecode(b"\xff"), pathlib.Path(os.fsdecode(b"p/\xfe")), b"", 0.5, *futures]
    future = client.submit_command(["printf", "%s,", *args])
    assert future.result(START) == {"stdout": b"$(x),\xff,p/\xfe,,0.5,a b,3,\xfd,", "stderr": b""}
    assert future.key.startswith("printf-")
    assert client.submit(lambda result: result["stdout"][:4], future).result(START) == b"$(x)"


def test_files_and_environment(client, tmp_path):
    (tmp_path / "in").write_text("text ")
    script = 'cat; echo "$NAME $DEVICE"; echo e >&2'
    future = client.submit_command(["sh", "-c", script], cwd=tmp_path, env={"NAME": "n"}, stdin="in", stdout=pathlib.Path("out/1"))
    assert future.result(START) == {"stdout": b"", "stderr": b"e\n"}
    assert (tmp_path / "out/1").read_text() == "text n command\n"


def test_failures(client):
    with pytest.raises(gdask.CommandError, match="^exit code 3: l\xe4st$") as raised:
        client.submit_command(["sh", "-c", "echo first >&2; echo l\xe4st >&2; exit 3"]).result(START)
    assert raised.value.returncode == 3
    with pytest.raises(gdask.CommandError, match="cannot start: no-such-program: command not found"):
        client.submit_command(["no-such-program"]).result(START)
    with pytest.raises(TypeError, match="expected a list"):
        client.submit_command("ls -l")
    with pytest.raises(TypeError, match=r'"args\[1\]" is null'):
        client.submit_command(["ls", None])
