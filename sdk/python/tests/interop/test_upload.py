"""Uploading an environment to a scheduler that has its own program store."""

import os
import random
import shutil

import pytest
from distributed import Client

from conftest import START, start_scheduler
from gdask._code import progressbar, upload


@pytest.fixture(scope="module")
def scheduler(tmp_path_factory):
    process = start_scheduler("--no-dashboard", GDASK_PROGRAMS__DIRECTORY=str(tmp_path_factory.mktemp("scheduler") / "store"))
    yield process
    process.stop()


@pytest.fixture
def client(scheduler, tmp_path, monkeypatch):
    monkeypatch.setenv("GDASK_PROGRAMS__DIRECTORY", str(tmp_path / "store"))
    with Client(scheduler.address, timeout=START, set_as_default=False) as client:
        yield client


@pytest.fixture
def spec(tmp_path):
    (tmp_path / "main.py").write_text(f"NAME = {tmp_path.name!r}")
    (tmp_path / "big.so").write_bytes(random.randbytes(4 * upload.CHUNK_SIZE))
    roles = {"main.py": "code", "big.so": "package"}
    layers = [{"name": name, "role": role, "files": [[name, str(tmp_path / name)]]} for name, role in roles.items()]
    return {"send": "environment", "name": "project", "python": {"version": "3.11"}, "path": ["."], "layers": layers}


@pytest.fixture
def chunks(monkeypatch):
    """The size of each chunk that is uploaded."""
    sizes = []
    call = upload._Upload._call

    async def record(self, operation, **fields):
        if "data" in fields:
            sizes.append(len(fields["data"]))
        return await call(self, operation, **fields)

    monkeypatch.setattr(upload._Upload, "_call", record)
    return sizes


def test_only_changes_are_sent(client, spec, chunks, tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(progressbar, "DELAY", 0)
    first = client.sync(upload.send, client, spec)
    output = capsys.readouterr().err
    assert "gdask: sending: " in output
    assert f"gdask: sent project (1 code file, 1 package) as environment {first[:12]}; uploaded 4.00 MiB\n" in output

    # A client keeps its snapshot, as it must after a reconnection.
    (tmp_path / "main.py").write_text("edited")
    chunks.clear()
    assert client.sync(upload.send, client, spec) == first
    assert not chunks and not capsys.readouterr().err

    with Client(client.scheduler.address, timeout=START, set_as_default=False) as second:
        assert second.sync(upload.send, second, spec) != first
    assert 0 < sum(chunks) < 1000


def test_upload_resumes_after_a_lost_connection_and_eviction(client, spec, chunks, tmp_path, monkeypatch):
    call = upload._Upload._call
    failures = [OSError("connection lost")]

    async def fail_once(self, operation, **fields):
        if fields.get("offset") == 3 * upload.CHUNK_SIZE and failures:
            shutil.rmtree(tmp_path / "store")
            raise failures.pop()
        return await call(self, operation, **fields)

    monkeypatch.setattr(upload._Upload, "_call", fail_once)
    client.sync(upload.send, client, spec)
    assert not failures
    assert 4 * upload.CHUNK_SIZE < sum(chunks) < 6 * upload.CHUNK_SIZE


def test_errors_give_the_reason(client, spec, tmp_path, monkeypatch):
    call = upload._Upload._call

    async def claim_huge_manifest(self, operation, manifest_size, **fields):
        return await call(self, operation, manifest_size=2**40, **fields)

    monkeypatch.setattr(upload._Upload, "_call", claim_huge_manifest)
    with pytest.raises(RuntimeError, match="environment: invalid environment"):
        client.sync(upload.send, client, spec)

    os.remove(tmp_path / "main.py")
    with pytest.raises(RuntimeError, match=r"main\.py: no such file"):
        upload.pack(spec)
