"""Progress in every stored format opens. The samples must never change."""

import json
import os
from pathlib import Path

import pytest
from dask._task_spec import Task, TaskRef

from gdask._resume.entries import decode_line, encode_line
from resuming import define, running

SAMPLE = [Task("a", bytes, 600), Task("b", len, TaskRef("a"))]


@pytest.fixture(autouse=True)
def in_project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def attempt(nodes, reuse=()):
    with running(Path("progress").absolute(), reuse=reuse) as run:
        return run.compute(nodes, [node.key for node in nodes], order=str), run.computed


@pytest.mark.parametrize("version", [1, 2])
def test_sample_is_read(version):
    for name, text in json.loads((Path(__file__).parent / "testdata" / f"resume-v{version}.json").read_text()).items():
        path = Path("progress/gdask-resume", name)
        for directory in reversed(path.parents):
            directory.mkdir(0o700, exist_ok=True)
        path.write_bytes(text.encode("latin-1"))
        path.chmod(0o600)

    assert attempt(SAMPLE) == ([bytes(600), 600], [])


def downgrade():
    """Rewrite the only run in version 1, which has a record of "in/1.txt" and of no other file."""
    (run,) = Path("progress/gdask-resume").glob("v2-*")
    for log in run.glob("*.log"):
        lines = [line[:6] for line in map(decode_line, log.read_bytes().split(b"\n")) if line and line[0] not in ("scope", "writing")]
        for line in lines:
            if line[0] == "result":
                line[3] = [file for file in line[3] if file[1].endswith("in/1.txt")]
            elif line[0] == "computation":
                line[3] = {}
        log.write_bytes(b"".join(encode_line(*line) for line in lines))
    run.rename(run.with_name("v1" + run.name[2:]))


@pytest.mark.parametrize(("body", "is_reused"), [
    ("day", True),
    ('open(f"in/{day}.txt").read()', True),
    ('open(f"in/{day}.txt").read(), os.path.exists(f"late{day}.txt")', False),
    ('open(f"in/{day}.txt").read(), len("in")', False),
    ('os.path.expanduser("~/rates.json")', False),
    ("cached()", False),
])  # fmt: skip
def test_version_1_counts_only_if_it_has_every_file(body, is_reused, monkeypatch):
    os.mkdir("in")
    Path("in/1.txt").write_text("1")
    step = define(monkeypatch, f"import functools, os\n@functools.cache\ndef cached(): pass\ndef step(day): return {body}").step
    attempt([Task("a", step, 1)], [step])
    downgrade()
    assert attempt([Task("a", step, 1)], [step])[1] == ([] if is_reused else ["a"])
