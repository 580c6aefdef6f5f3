"""Tests that a worker with other code than the program's causes a warning or an error, and survives it."""

from __future__ import annotations

import importlib
import importlib.metadata
import itertools
import os
import subprocess
import sys
import sysconfig
import warnings
from contextlib import ExitStack
from pathlib import Path

import dask
import pytest

import gdask
from conftest import WAIT
from gdask import command
from gdask.mismatches import MismatchWarning
from gdask_compat import importedcode
from lostschedulers import ENDING, Scheduler, worker

_numbers = itertools.count()


class Cluster:
    """A scheduler, a gdask worker and a Dask worker. They see the directories `shared` and `theirs`."""

    def __init__(self, root: Path, stack: ExitStack) -> None:
        self.shared, self.theirs, self.ours = (root / name for name in ("shared", "theirs", "ours"))
        for directory in (self.shared, self.theirs, self.ours):
            directory.mkdir()

        self.scheduler = Scheduler(root)
        stack.callback(self.scheduler.end)
        address = self.scheduler.address
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("PYTHONPATH", f"{self.shared}{os.pathsep}{self.theirs}", prepend=os.pathsep)
            patch.setenv("GDASK_PYTHON", sys.executable)
            stack.enter_context(worker(address, "--no-nanny", "--name=dask"))
            process = subprocess.Popen([command.find(), "worker", address, "--name=gdask", "--nthreads=2", "--host=127.0.0.1"])
            stack.callback(process.wait, ENDING)
            stack.callback(process.terminate)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with ExitStack() as stack:
        yield Cluster(tmp_path_factory.mktemp("mismatches"), stack)


@pytest.fixture
def warned():
    """Return a function that takes the mismatch warnings since its last call."""
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")

        def take():
            texts = [str(warning.message) for warning in caught if warning.category is MismatchWarning]
            caught.clear()
            return texts

        yield take


@pytest.fixture
def client(cluster, monkeypatch, warned):
    monkeypatch.syspath_prepend(cluster.shared)
    monkeypatch.syspath_prepend(cluster.ours)
    with gdask.Client(cluster.scheduler.address, timeout=WAIT) as client:
        client.wait_for_workers(2, WAIT)
        client.run(importlib.invalidate_caches)
        yield client
    for directory in (cluster.shared, cluster.ours):  # the workers keep what they have imported
        for path in directory.glob("*.*"):
            sys.modules.pop(path.stem, None)
            if path.is_file():
                path.unlink()


@pytest.fixture
def name():
    return f"project{next(_numbers)}x"


@pytest.fixture(params=["gdask", "dask"])
def on(request):
    return {"workers": [request.param], "pure": False}


def write(directory: Path, name: str, value: int) -> None:
    (directory / f"{name}.py").write_text(f"def value(*_): return {value}\nclass Thing: pass\n")
    importlib.invalidate_caches()


def install(directory: Path, name: str, version: int, source: str = "") -> None:
    """Install a module under a distribution name that differs from its own."""
    (directory / f"{name}.py").write_text(source or f"def value(): return {version}\n")
    metadata = directory / f"dist_of_{name}-{version}.0.dist-info"
    metadata.mkdir()
    (metadata / "METADATA").write_text(f"Metadata-Version: 2.1\nName: dist-of-{name}\nVersion: {version}.0\n")
    (metadata / "RECORD").write_text(f"{name}.py,,\n")
    importlib.invalidate_caches()


def importing(name: str):
    return lambda: __import__(name).value()


ON_GDASK = {"workers": ["gdask"], "pure": False}


def test_differing_module_fails_only_the_tasks_that_reach_it(cluster, client, warned, name, tmp_path):
    (cluster.shared / f"user_{name}.py").write_text(f"def value(path):\n    path.touch()\n    import {name}\n    return {name}.value()\n")
    write(cluster.shared, name, 2)
    module, user = map(importlib.import_module, (name, f"user_{name}"))
    assert client.submit(module.value, **ON_GDASK).result(WAIT) == 2

    (cluster.shared / f"{name}.py").write_text("# a comment\n" + (cluster.shared / f"{name}.py").read_text())
    importlib.reload(module)
    assert client.submit(module.value, **ON_GDASK).result(WAIT) == 2
    thing = client.scatter(module.Thing(), workers=["gdask"])

    write(cluster.shared, name, 30)
    importlib.reload(module)
    for call in (module.value,), (user.value, tmp_path / "ran"), (lambda: module.value(1),), (repr, thing):
        with pytest.raises(RuntimeError, match=f'module {name} on worker .* differs.*send="code"'):
            client.submit(*call, **ON_GDASK).result(WAIT)
    assert client.submit(abs, -1, **ON_GDASK).result(WAIT) == 1
    assert not (tmp_path / "ran").exists() and not warned()

    with dask.config.set({"gdask.client.allow-code-differences": True}), gdask.Client(cluster.scheduler.address) as other:
        assert other.submit(module.value, **ON_GDASK).result(WAIT) == 2
    assert not warned()


def test_differing_module_is_not_imported(cluster, client, name):
    write(cluster.theirs, name, 2)
    write(cluster.ours, name, 30)
    importlib.import_module(name)
    with pytest.raises(RuntimeError, match="differs"):
        client.submit(lambda halves: __import__("".join(halves)).value(), [name[:3], name[3:]], **ON_GDASK).result(WAIT)


def test_assignment_is_refused_and_not_sent(cluster, client, name):
    (cluster.shared / f"{name}.py").write_text("PASSWORD = 'none'\ndef value(): return PASSWORD\n")
    module = importlib.import_module(name)
    module.PASSWORD = "open sesame"
    with pytest.raises(RuntimeError, match=f"has assigned {name}.PASSWORD"):
        client.submit(module.value, **ON_GDASK).result(WAIT)
    assert b"sesame" not in b"".join(client._gdask.session.link.outbox.topics["gdask-modules"]["description"])


def test_reloaded_module_warns_once_before_result(cluster, client, warned, name):
    on = {"workers": ["dask"], "pure": False}
    write(cluster.shared, name, 2)
    module = importlib.import_module(name)
    assert client.submit(module.value, **on).result(WAIT) == 2

    write(cluster.shared, name, 30)
    assert client.submit(module.value, **on).result(WAIT) == 2
    assert not warned(), "both sides still run the old code"

    importlib.reload(module)
    assert client.submit(module.value, **on).result(WAIT) == 2
    [text] = warned()
    assert f"module {name} differs on worker tcp://" in text and 'send="code"' in text and "client.restart()" in text

    client.gather(client.map(module.value, range(20), pure=False))
    assert not warned()


def test_program_with_old_module_warns(cluster, client, warned, name):
    on = {"workers": ["dask"], "pure": False}
    write(cluster.shared, name, 2)
    module = importlib.import_module(name)
    write(cluster.shared, name, 30)

    assert client.submit(module.value, **on).result(WAIT) == 30
    [text] = warned()
    assert name in text and "changed since this program imported it" in text


def test_module_that_only_task_imports(cluster, client, warned, name, on):
    write(cluster.theirs, name, 2)
    write(cluster.ours, name, 30)

    intermediate = client.submit(importing(name), **on)
    other = {"gdask": "dask", "dask": "gdask"}[on["workers"][0]]
    assert client.submit(abs, intermediate, workers=[other], pure=False).result(WAIT) == 2
    [text] = warned()
    assert name in text and name not in sys.modules


def test_no_warning_for_unrelated_code(cluster, client, warned, name):
    write(cluster.theirs, name, 2)
    write(cluster.theirs, f"only_{name}", 2)
    write(cluster.ours, name, 30)
    with gdask.Client(cluster.scheduler.address, timeout=WAIT, set_as_default=False) as other:
        other.submit(importing(name), workers=["dask"]).result(WAIT)
        other.submit(importing(f"only_{name}"), workers=["gdask"]).result(WAIT)
    warned()

    assert client.submit(abs, -1, workers=["gdask"], pure=False).result(WAIT) == 1
    assert not warned()

    client.get_versions(check=True)
    [text] = warned()
    assert f"module {name} differs" in text and "only_" not in text


def test_standard_library_and_gdask_are_not_compared():
    sysconfig.get_config_vars()  # imports a module that differs between builds of Python
    report = importedcode.tracker().report()
    assert report["packages"]["pyyaml"] == importlib.metadata.version("PyYAML")
    assert not [name for name in report["modules"] if f"{name}.".startswith(("_sysconfigdata", "gdask", "__main__", "json."))]


def test_result_of_another_program(cluster, client, warned, name):
    write(cluster.theirs, name, 2)
    write(cluster.ours, name, 30)
    with gdask.Client(cluster.scheduler.address, timeout=WAIT, set_as_default=False) as other:
        held = other.submit(importing(name), key=name)
        assert held.result(WAIT) == 2
        warned()

        importlib.import_module(name)
        assert client.submit(importing(name), key=name).result(WAIT) == 2
        assert [name in text for text in warned()] == [True]


def test_package_version_warns_and_explains_unpickling(cluster, client, warned, name, on):
    install(cluster.theirs, name, 1)
    install(cluster.ours, name, 2, "def added(): pass\n")

    error = client.submit(importlib.import_module(name).added, **on).exception(WAIT)
    mismatch = f"package dist-of-{name} is 2.0 here, but 1.0 on worker"
    [text] = warned()
    assert mismatch in text and 'send="environment"' in text and f"module {name}" not in text
    assert isinstance(error, AttributeError) and mismatch in error.__notes__[-1]

    for directory in (cluster.ours, cluster.theirs):
        for metadata in directory.glob("*.dist-info"):
            metadata.rename(metadata.with_suffix(".removed"))


def test_identical_code_subscribes_only_after_changes(cluster, client, name, monkeypatch):
    write(cluster.shared, name, 2)
    for _ in range(3):
        client.submit(importing(name), pure=False).result(WAIT)

    sent = []
    send = client._send_to_scheduler
    monkeypatch.setattr(client, "_send_to_scheduler", lambda message: sent.append(message["op"]) or send(message))
    for _ in range(20):
        client.submit(importing(name), pure=False).result(WAIT)
    assert "update-graph" in sent and "subscribe-topic" not in sent


def test_missing_module_fails_only_its_task(cluster, client, name, on):
    write(cluster.ours, name, 1)
    module = importlib.import_module(name)
    before = set(client.nthreads())
    shared = bytes(1000)
    futures = [
        client.submit(module.value, **on),
        client.submit(module.Thing, actor=True, **on),
        *client.map(lambda i: module.value(i, shared), range(20), **on),
        client.compute(dask.delayed(module.value)(), workers=on["workers"]),
    ]
    for future in futures:
        error = future.exception(WAIT)
        assert isinstance(error, ModuleNotFoundError)
        assert "tcp://" in error.__notes__[0] and sys.executable in error.__notes__[0] and 'send="code"' in error.__notes__[0]

    with dask.annotate(label=module.Thing()):
        client.submit(abs, -1, **on).exception(WAIT)
    assert client.submit(abs, -1, **on).result(WAIT) == 1
    assert set(client.nthreads()) == before


def test_warning_after_scheduler_restart(cluster, client, warned, name):
    write(cluster.theirs, name, 2)
    client.gather([client.submit(importing(name), workers=[worker], pure=False) for worker in ("gdask", "dask")])
    client.close()  # it could send those tasks again after the restart, and warn too
    write(cluster.ours, name, 30)
    cluster.scheduler.end(9)
    cluster.scheduler.start()

    for where in ("gdask", "dask"):
        with gdask.Client(cluster.scheduler.address, timeout=WAIT, set_as_default=False) as other:
            warned()
            assert other.submit(importing(name), workers=[where], pure=False).result(WAIT) == 2
            assert [name in text for text in warned()] == [True]
