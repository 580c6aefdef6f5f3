"""Tests against other releases of Dask, and changed copies of distributed that stand for future ones."""

from __future__ import annotations

import json
import os
import re
import runpy
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import distributed
import pytest

import gdask
import gdask_compat
from conftest import TEST, WAIT
from gdask_compat.table import NEWEST

PROGRAM = """
import json, sys, warnings
from gdask import Client

if __name__ == "__main__":
    import dask.dataframe as dd, pandas as pd

    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        with Client(n_workers=1, processes=sys.argv[1] == "True", dashboard_address=None) as client:
            table = dd.from_pandas(pd.DataFrame({"key": range(1000), "x": 1}), npartitions=4)
            merged = table.merge(table.assign(y=2), on="key", shuffle_method="p2p", broadcast=False).compute()
            found = {"rows": len(merged), "result": client.submit(abs, -3).result(), "workers": type(client.cluster.workers[0]).__name__}
            with Client(client.cluster, send="code") as sender:
                import helper
                found["sent"] = sender.submit(helper.rate).result()
                found["command"] = sender.submit_command(["echo", "a"]).result()["stdout"].decode()
        with Client(processes=False, n_workers=2, threads_per_worker=1, dashboard_address=None) as client:
            found["in threads"] = sum(client.gather(client.map(abs, range(-10, 0))))
    print(json.dumps(found | {"warnings": [str(w.message) for w in caught if "gdask does not" in str(w.message)]}))
"""
RIGHT = {"rows": 1000, "result": 3, "in threads": 55, "sent": 7, "command": "a\n"}


def run_with(directory: Path, changes: dict[str, str], processes: bool) -> tuple[dict[str, Any], list[str]]:
    """Run PROGRAM with a copy of distributed in which each pattern is replaced. Return its results and warnings."""
    copy = shutil.copytree(Path(distributed.__file__).parent, directory / "distributed", ignore=shutil.ignore_patterns("tests"))
    unused = set(changes)
    for path in copy.rglob("*.py"):
        text = path.read_text(encoding="utf-8")
        for pattern, replacement in changes.items():
            text, count = re.subn(pattern, replacement, text)
            if count:
                unused.discard(pattern)
                path.write_text(text, encoding="utf-8")
    assert not unused
    return run_program(directory, processes)


def run_program(directory: Path, processes: bool) -> tuple[dict[str, Any], list[str]]:
    """Run PROGRAM with the packages in a directory. Return its results and warnings."""
    project = directory.with_name(f"{directory.name}-project")
    project.mkdir()
    (project / "program.py").write_text(PROGRAM)
    (project / "helper.py").write_text("def rate(): return 7")
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(filter(None, [str(directory), os.environ.get("PYTHONPATH")]))}
    environment["XDG_CACHE_HOME"] = str(directory / "cache")
    command = [sys.executable, "program.py", str(processes)]
    done = subprocess.run(command, cwd=project, env=environment, capture_output=True, text=True, timeout=TEST - 10, check=False)
    assert done.returncode == 0 and gdask_compat.PREFIX not in done.stderr, done.stderr
    found = json.loads(done.stdout)
    return found, found.pop("warnings")


def test_changed_methods_fall_back_with_warning(tmp_path: Path) -> None:
    found, warnings = run_with(tmp_path, {
        "_flush_comm": "_flush_shards",
        r"def finish\(self, type=None": r"\g<0>, worker=None",
        r"state\.finish\(type": r"\g<0>, worker=None",
        r"\bFreeKeysEvent": "ForgetKeysEvent",
    }, processes=True)  # fmt: skip
    assert found == RIGHT | {"workers": "PythonWorker"}
    assert len(warnings) == 3, warnings
    assert re.search("(?s)FutureState.finish.* has changed.*each call has a higher latency", warnings[0])
    assert "ShuffleRun._flush_comm is missing. As a result, shuffles" in warnings[1]  # from python workers
    assert "FreeKeysEvent.__init__ is missing" in warnings[2]  # from Dask's workers


def test_new_version_number_disables_nothing(tmp_path: Path) -> None:
    """The comment makes every process compare fingerprints, including Dask's workers, which get gdask_compat as text."""
    found, warnings = run_with(tmp_path, {
        f"(?<=['\"]){re.escape(distributed.__version__)}(?=['\"])": "2099.1.0",
        r"\nclass Worker\(": r"\n# A comment\g<0>",
    }, processes=True)  # fmt: skip
    assert found == RIGHT | {"workers": "PythonWorker"} and not warnings, warnings


def test_changed_bodies_fall_back_with_one_warning(tmp_path: Path) -> None:
    """With gdask's code, the barrier would no longer send the batched shards."""
    found, warnings = run_with(tmp_path, {r"await self\._flush_comm\(\)": "await self._comm_buffer.flush()"}, processes=True)
    assert found == RIGHT | {"workers": "PythonWorker"}
    assert len(warnings) == 1 and "ShuffleRun.inputs_done has changed" in warnings[0], warnings


def test_features_survive_a_change_to_every_method(tmp_path: Path) -> None:
    found, warnings = run_with(tmp_path, {
        r"(?m)^    (async )?def \w+\(\s*self\b[^()]*\)( -> [^:\n]+)?:\n": r"\g<0>        unused = 0\n",
        r"def (_ensure_connected|_reconnect|_gather|_cancel|_get_client)\(self[^()*]*": r"\g<0>, added=None",
    }, processes=True)  # fmt: skip
    assert found == RIGHT | {"workers": "PythonWorker"}
    assert ["All features remain available" in warning for warning in warnings] == [True], warnings


@pytest.mark.parametrize(("earlier", "later", "changed"), [
    ("2025.11.0", "2025.12.0", "distributed.client.Client.map"),
    ("2026.3.0", "2026.6.0", "distributed.client.Client.submit"),  # and code that python workers replace
    ("2026.8.0", "2026.11.0", None),
])  # fmt: skip
def test_real_release_as_unknown(earlier: str, later: str, changed: str | None, tmp_path: Path) -> None:
    """The program's gdask_compat knows only the releases up to `earlier`."""
    if later != distributed.__version__:
        options = ["--quiet", "--disable-pip-version-check", "--no-deps", "--no-compile", "--target", str(tmp_path)]
        subprocess.run([sys.executable, "-m", "pip", "install", *options, f"dask=={later}", f"distributed=={later}"], check=True)

    table = shutil.copytree(Path(gdask_compat.__file__).parent, tmp_path / "gdask_compat") / "table.py"
    table.write_text(table.read_text().replace(f'"{NEWEST}"', f'"{earlier}"'))
    found, warnings = run_program(tmp_path, processes=True)

    assert found == RIGHT | {"workers": "PythonWorker"}
    assert [changed in warning for warning in warnings] == [True] * bool(changed), warnings
    assert list((tmp_path / "cache").rglob("dask-changes/*.json")), "the release was not treated as unknown"


@pytest.fixture(scope="module")
def address() -> Iterator[str]:
    with gdask.LocalCluster(n_workers=1, processes=False, dashboard_address=None) as cluster:
        yield cluster.scheduler_address


@pytest.mark.parametrize("part", ["client startup", "client", "short calls", "shuffle plans"])
def test_client_with_part_disabled(part: str, address: str, monkeypatch: pytest.MonkeyPatch) -> None:
    import dask.array as da

    monkeypatch.setattr(gdask_compat, "_reported", set())
    monkeypatch.setattr(gdask_compat, "problem", lambda asked: "is off" * (asked == part))
    client_class = runpy.run_path(str(Path(gdask.__file__).with_name("client.py")), run_name="gdask.client")["Client"]
    with pytest.warns(UserWarning, match="is off"), client_class(address, timeout=WAIT) as client:
        assert client.submit(sum, [client.scatter(1), client.submit(abs, -2)]).result(WAIT) == 3
        assert client.gather(client.map(abs, [-1, -2])) == [1, 2]
        assert da.ones((4, 4), chunks=(1, 4)).rechunk((4, 1), method="p2p").sum().compute() == 16
        gdask_compat.usable(part)  # some parts are checked only for certain graphs
