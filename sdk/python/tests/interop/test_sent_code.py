"""Tests of Client(send="code") with whole programs, on one worker that sees none of their files."""

import json
import os
import subprocess
import sys

import pytest

import gdask
from conftest import ROOT, START, Process, start_scheduler

BINARY = os.environ.get("GDASK_BIN", str(ROOT / "bin" / "gdask"))
SECRET = "planted-secret"

UTILS = """
import dask
from distributed import get_client, worker_client

RATE = {rate}

class Box:
    def __init__(self, value):
        self.value = value

def scale(x):
    return x * RATE

def unbox(box):
    return scale(box.value)

def late():
    import plain.late, renamed
    from importlib import metadata, resources
    return plain.late.NAME, resources.files("renamed").joinpath("words.txt").read_text(), metadata.version("renamed")

def nested(x):
    before = dask.delayed(scale, pure=True)(x)
    with worker_client() as client:
        future = client.submit(scale, x)
        return future.result(), before.compute(), future.key, before.key, client is get_client()

def environment_of(address):
    import gdask
    with gdask.Client(address, set_as_default=False) as client:
        return client._gdask.code.environment

def sent_files():
    import pathlib
    code = pathlib.Path(__file__).parents[1]
    return {{str(file.relative_to(code)): file.read_text("latin-1") for file in code.rglob("*") if file.is_file()}}
"""

# Evaluates one expression per line, so that a program keeps its futures while others run.
MAIN = """
import json, site, sys
site.addsitedir(sys.argv[2])
import dask, dask.bag, gdask, utils

with gdask.Client(sys.argv[1], send="code") as client:
    for line in sys.stdin:
        print(json.dumps(eval(line)), flush=True)
"""

# What setuptools installs for a package whose directory has another name.
FINDER = """
import importlib.util, sys
MAPPING = {{"renamed": {source!r}}}

class Finder:
    @classmethod
    def find_spec(cls, name, path=None, target=None):
        return importlib.util.spec_from_file_location(name, MAPPING[name] + "/__init__.py") if name in MAPPING else None

sys.meta_path.append(Finder)
"""


class Program:
    def __init__(self, directory, address, rate):
        secrets = ".env", "id_rsa", "local.py", "rows.csv", "a.ipynb", "../library/lib/credentials.json", "../library/lib/.netrc"
        files = dict.fromkeys(secrets, f"# {SECRET}") | {
            "main.py": MAIN, "utils.py": UTILS.format(rate=rate), "plain/late.py": f"NAME = {directory.name!r}", ".gitignore": "local.py",
            "../library/lib/__init__.py": "", "../library/lib/words.txt": "words", "../library/lib/db.yaml": f"password: {SECRET}",
            "../site-packages/__editable__.renamed.pth": "import __editable___renamed_finder",
            "../site-packages/__editable___renamed_finder.py": FINDER.format(source=str(directory / "library" / "lib")),
            "../site-packages/renamed-1.5.dist-info/METADATA": "Name: renamed\nVersion: 1.5\n",
            "../site-packages/renamed-1.5.dist-info/direct_url.json": json.dumps({"url": SECRET, "dir_info": {"editable": True}}),
        }  # fmt: skip
        for name, content in files.items():
            file = (directory / "project" / name).resolve()
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(content)

        command = [sys.executable, directory / "project" / "main.py", address, directory / "site-packages"]
        env = os.environ | {"PYTHONPATH": str(ROOT / "sdk" / "python"), "GDASK_BIN": BINARY}
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=env)

    def __call__(self, expression):
        print(expression, file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline() or pytest.fail(f"the program exited at {expression}"))

    def close(self):
        try:
            self.process.communicate(timeout=START)
        finally:
            self.process.kill()


@pytest.fixture(scope="module")
def address(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_CACHE_HOME", str(tmp_path_factory.mktemp("cache")))
        scheduler = start_scheduler("--dashboard-address", "none", GDASK_PYTHON="/no/python")
        options = "--nthreads", "1", "--no-dashboard", "--host", "127.0.0.1"
        env = {"GDASK_PYTHON": sys.executable, "PYTHONPATH": "", "DASK_GDASK__CLIENT__SEND": "environment"}  # tasks must ignore that
        worker = Process("worker", BINARY, "worker", scheduler.address, *options, **env)
        yield scheduler.address

        worker.stop()
        scheduler.stop()
        print(scheduler.text(), worker.text(), sep="\n")


@pytest.fixture(scope="module")
def start(address, tmp_path_factory):
    programs = []
    root = tmp_path_factory.mktemp("projects")

    def start(name, rate):
        programs.append(Program(root / name, address, rate))
        return programs[-1]

    yield start
    for program in programs:
        program.close()


@pytest.fixture(scope="module")
def first(start):
    return start("first", 2)


def test_late_import_and_editable_package(first):
    assert first("client.submit(utils.late).result()") == ["first", "words", "1.5"]


def test_secrets_stay_at_home(first):
    files = first("client.submit(utils.sent_files).result()")
    assert {"0/utils.py", "editable/renamed/words.txt"} < set(files)
    assert not [name for name, content in files.items() if SECRET in content]


def test_nested_tasks_have_the_same_keys(first):
    keys = first("client.submit(utils.scale, 7).key, dask.delayed(utils.scale, pure=True)(7).key")
    assert first("client.submit(utils.nested, 7).result()") == [14, 14, *keys, True]


def test_task_client_inherits_only_where_the_environment_is(first, address):
    assert first(f"client.submit(utils.environment_of, {address!r}).result()") == first("client._gdask.code.environment")

    other = start_scheduler("--dashboard-address", "none")
    try:
        assert first(f"client.submit(utils.environment_of, {other.address!r}).result()") == ""
    finally:
        other.stop()


def test_projects_and_edits_share_a_worker(first, start, address):
    calls = "client.gather(kept := [client.submit(utils.scale, 10), client.submit(utils.unbox, box)])"
    bag = "(numbers := dask.bag.range(4, npartitions=2).persist()).map(utils.scale).sum().compute()"
    scatter = "(box := client.scatter(utils.Box(5))).key"

    first(scatter)
    assert (first(calls), first(bag)) == ([20, 10], 12)

    for program, rate in (start("second", 300), 300), (start("first", 30), 30):
        program(scatter)
        assert (program(calls), program(bag)) == ([10 * rate, 5 * rate], 6 * rate)

    with gdask.Client(address, timeout=START, set_as_default=False) as plain, pytest.raises(ModuleNotFoundError):
        plain.submit(lambda: __import__("utils").RATE).result()

    assert first("client.submit(utils.unbox, box, pure=False).result(), box.result().value") == [10, 5]
