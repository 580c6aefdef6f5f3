"""Tests of when the copies of sent files in which tasks run are removed."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from gdask_tasks import sentfiles

PROCESS = """
import os, shutil, sys
from gdask_tasks import sentfiles

sentfiles.start_thread = lambda function, *args: function(*args)
print(sentfiles.enter_copy(sys.argv[1], "0/empty", sys.argv[2]), flush=True)
exec(sys.argv[3])
"""


@pytest.fixture
def start(tmp_path):
    sent = tmp_path / "code" / "0" / "params.txt"
    sent.parent.mkdir(parents=True)
    sent.write_text("7")
    os.utime(sent, (1 << 30, 1 << 30))

    def start(task):
        command = [sys.executable, "-c", PROCESS, tmp_path / "code", tmp_path / "copies", task]
        env = {"PYTHONPATH": str(Path(sentfiles.__file__).parents[1])}
        process = subprocess.Popen(command, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        return process, Path(process.stdout.readline().strip())

    yield start
    assert sent.read_text() == "7"


def finish(process, copy):
    process.communicate()
    return copy


@pytest.mark.parametrize("end", ["", "os.kill(os.getpid(), 9)"])
@pytest.mark.parametrize(
    ("task", "is_kept"),
    [
        ("open('../params.txt').read()", False),
        ("open('new', 'w').close()", True),
        ("open('../params.txt', 'w').write('8')", True),
        ("shutil.copy2('../params.txt', 'old')", True),
    ],
)
def test_only_unchanged_copies_are_removed(start, task, is_kept, end):
    # A file with an old modification time is recognized once the file system's clock has advanced.
    tick = "\nwhile os.utime('.') or os.stat('.').st_mtime_ns <= os.stat('../../.gdask-in-use').st_mtime_ns: pass\n"
    copy = finish(*start(f"{tick}{task}\n{end}"))
    finish(*start(""))
    assert copy.exists() == is_kept


def test_copy_in_use_stays(start):
    process, copy = start("sys.stdin.read()")
    finish(*start(""))
    assert (copy / "0" / "params.txt").exists()
    assert not finish(process, copy).exists()


def test_interrupted_removal_is_finished(start):
    copies = finish(*start("shutil.rmtree = lambda path: os._exit(1)")).parent
    assert list(copies.iterdir())

    finish(*start(""))
    assert not list(copies.iterdir())
