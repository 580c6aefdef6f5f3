"""Tests of gdask.resumable on clusters. tests/unit/test_resume_*.py cover what is checked and stored."""

from __future__ import annotations

import asyncio
import functools
import importlib
import os
import signal
import subprocess
import sys
import threading
import traceback
import warnings
from pathlib import Path

import dask
import dask.array as da
import dask.bag as db
import dask.dataframe as dd
import distributed
import numpy as np
import pandas as pd
import pytest

import gdask
from conftest import WAIT, until

PARTS = 6
resumable = functools.partial(gdask.resumable, reuse=[sys.modules[__name__], os])


@pytest.fixture(scope="module")
def cluster():
    with gdask.LocalCluster(n_workers=2, threads_per_worker=1, dashboard_address=None, resources={"slot": 1}) as cluster:
        yield cluster


@pytest.fixture
def client(cluster):
    with gdask.Client(cluster) as client:
        yield client


@pytest.fixture
def progress(tmp_path):
    return tmp_path / "progress"


class Abort(Exception):
    """Fails a block, so that its results stay."""


class Steps:
    """Counts the executions of each partition. Until the repair, the last to arrive fails after the others have been recorded."""

    def __init__(self, directory):
        self.log = directory / "executions.log"
        self.log.touch()
        log = str(self.log)

        def visit(number):
            with open(log, "a") as file:
                file.write(f"{int(number)}\n")
                file.flush()
                is_last = file.tell() == 2 * PARTS
            if is_last:
                raise ValueError("bad partition")
            return number

        self.visit = visit

    def executions(self):
        return sorted(map(int, self.log.read_text().split()))


def frames(directory, visit):
    def clean(frame):
        visit(frame.part.iloc[0])
        return frame.assign(value=frame.value * 2)

    frame = dd.read_parquet(directory / "raw")
    return frame.map_partitions(clean, meta=frame._meta)


def blocks(visit):
    array = da.from_array(np.arange(PARTS).repeat(PARTS * 100).reshape(PARTS, -1), chunks=(1, -1))
    return array.map_blocks(lambda block: visit(block[0, 0]) + block, meta=array._meta)


def write_parquet(directory, visit):
    frames(directory, visit).to_parquet(directory / "out")
    return pd.read_parquet(directory / "out").value.tolist()


def fused_rechunk(_, visit):
    with dask.config.set({"array.chunk-size": "5kB"}):  # otherwise, Dask joins small chunks before their transfer
        return blocks(visit).rechunk((-1, 100), method="p2p").sum(axis=0).compute().tolist()


JOBS = {
    "to_parquet": write_parquet,
    "group mean": lambda directory, visit: frames(directory, visit).groupby("group").value.mean(split_out=2).compute().to_dict(),
    "set_index": lambda directory, visit: frames(directory, visit).set_index("value").compute().part.tolist(),
    "rechunk": lambda _, visit: blocks(visit).rechunk((-1, 100), method="p2p").sum(axis=0).compute().tolist(),
    "fused rechunk": fused_rechunk,
    "bag": lambda _, visit: sorted(db.range(PARTS, PARTS).map(visit).foldby(lambda n: n % 2, max).compute()),
    "delayed": lambda _, visit: dask.delayed(sum)([dask.delayed(visit)(n) for n in range(PARTS)]).compute(),
    "computations": lambda _, visit: [dask.delayed(visit)(n).compute() for n in range(PARTS)],
}


@pytest.mark.parametrize("name", JOBS)
def test_resume_repeats_no_finished_partition(name, client, tmp_path, progress, capsys):
    (tmp_path / "raw").mkdir()
    for part in range(PARTS):
        frame = pd.DataFrame({"part": part, "group": np.arange(100) % 7, "value": np.arange(100) * PARTS + part})
        frame.to_parquet(tmp_path / "raw" / f"{part}.parquet")

    steps = Steps(tmp_path)
    with pytest.raises(ValueError, match="bad partition"), resumable(progress):
        JOBS[name](tmp_path, steps.visit)
    until(lambda: not any(client.run(lambda dask_worker: len(dask_worker.state.executing)).values()))
    assert capsys.readouterr().err == ""

    with resumable(progress):
        resumed = JOBS[name](tmp_path, steps.visit)
    assert f"gdask: resuming from {progress}: reusing" in capsys.readouterr().err
    assert len(steps.executions()) == PARTS * (2 if name == "set_index" else 1) + 1  # set_index first computes its divisions
    assert list(progress.iterdir()) == []
    assert resumed == JOBS[name](tmp_path, lambda number: number)


KNOWN_JOBS = [
    lambda frame, _: frame.groupby("group").value.mean(split_out=2).compute(),
    lambda frame, _: frame.merge(frame, on="value").set_index("value").describe().compute(),
    lambda frame, directory: frame[frame.url.str.startswith("https://")].to_parquet(directory / "out", partition_on=["group"]),
    lambda frame, directory: frame.to_csv(directory / "csv"),
    lambda frame, _: np.sin(frame.value.to_dask_array()).std().compute(),
    lambda _, directory: db.read_text(str(directory / "in*.csv")).map(str.split).flatten().frequencies().compute(),
]


@pytest.mark.parametrize("job", KNOWN_JOBS)
def test_known_steps_need_no_declaration(job, client, tmp_path, progress, capsys):
    for part in range(2):
        pd.DataFrame({"group": [0, 1], "value": [part, part + 2], "url": "https://a"}).to_csv(tmp_path / f"in{part}.csv")
    for _ in range(2):
        with pytest.raises(Abort), gdask.resumable(progress):
            job(dd.read_csv(tmp_path / "in*.csv"), tmp_path)
            raise Abort

    report = capsys.readouterr().err
    assert "reusing" in report and "Computing" not in report and "reuse=" not in report


def test_undeclared_function_runs_again_and_is_named(client, tmp_path, progress, capsys):
    steps = Steps(tmp_path)
    visit = steps.visit
    for _ in range(2):
        with pytest.raises(Abort), gdask.resumable(progress):
            dask.delayed(visit)(1).compute()
            raise Abort
        assert capsys.readouterr().err.count("  reuse=[visit]\n") == 1

    with gdask.resumable(progress, reuse=[visit]):
        dask.delayed(visit)(1).compute()
    assert steps.executions() == [1, 1]


KILLED = """
import dataclasses, os, sys, time
import dask, gdask

@dataclasses.dataclass
class Part:
    number: int

def step(number, previous):
    print("step", number, flush=True)
    if number == 3 and "HANG" in os.environ:
        time.sleep(600)
    return [*previous, Part(number)]

if __name__ == "__main__":
    with gdask.resumable("progress", reuse=[step]), gdask.Client(n_workers=1, dashboard_address=None):
        parts = []
        for number in range(5):
            parts = dask.delayed(step)(number, parts)
        assert parts.compute() == [Part(number) for number in range(5)]
"""


def test_resume_after_sigkill(tmp_path):
    (tmp_path / "job.py").write_text(KILLED)
    options = {"cwd": tmp_path, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen([sys.executable, "job.py"], env={**os.environ, "HANG": "1"}, start_new_session=True, **options) as job:
        try:
            assert "step 3\n" in job.stdout
            with pytest.raises(RuntimeError, match="another job is using"), gdask.resumable(tmp_path / "progress"):
                pass
        finally:
            os.killpg(job.pid, signal.SIGKILL)

    assert subprocess.run([sys.executable, "job.py"], check=True, timeout=WAIT, **options).stdout == "step 3\nstep 4\n"


def test_tasks_look_as_outside_block(client, progress):
    def inspect():
        task = distributed.get_worker().state.tasks[distributed.get_worker().get_current_task()]
        return task.key, task.annotations, os.environ.get("OMP_NUM_THREADS")

    async def coroutine():
        await asyncio.sleep(0)
        return "awaited"

    def observe():
        with dask.annotate(priority=3, resources={"slot": 1}, color="red"):
            task = dask.delayed(gdask.with_options(inspect, timeout=WAIT))(dask_key_name="inspect-1")
        with pytest.raises(ZeroDivisionError) as error:
            dask.delayed(lambda: 1 / 0)().compute()

        frames = [frame.name for frame in traceback.extract_tb(error.tb)]
        return dask.compute(task, dask.delayed(coroutine)(), optimize_graph=False), frames

    with resumable(progress):
        inside = observe()
    assert inside == observe()


def test_futures_are_not_stored_and_say_so_once(client, progress):
    with pytest.warns(UserWarning, match="submit, map and persist are not stored") as caught, pytest.raises(Abort):
        with resumable(progress):
            assert client.submit(abs, -1).result() == 1
            assert client.submit(abs, -2, priority=1).result() == 2
            assert client.gather(client.map(abs, [-3, -4])) == [3, 4]
            assert da.ones(4, chunks=2).persist().sum().compute() == 4
            raise Abort
    assert [warning.filename for warning in caught] == [__file__]
    assert [log.read_text() for log in progress.glob("*/*/*") if "result" in log.read_text()] == []


def test_unpicklable_results_warn_once(client, progress):
    task = dask.delayed(lambda _: threading.Lock())
    worker = next(iter(client.nthreads()))
    with pytest.warns(UserWarning, match="cannot store the result of lambda.*pickle") as caught, resumable(progress):
        assert dask.compute([dask.delayed(bool)(task(i)) for i in range(4)], workers=[worker]) == ([True] * 4,)
        until(lambda: len(caught))
    assert len(caught) == 1


def test_result_that_cannot_be_loaded_is_computed(client, progress):
    class Unloadable:
        def __reduce__(self):
            return int, ("no number",)

    def attempt(*functions):
        source = dask.delayed(lambda: [Unloadable()][0])()
        return dask.compute(*(dask.delayed(function)(source) for function in functions), workers=next(iter(client.nthreads())))

    with pytest.raises(TypeError), resumable(progress):
        attempt(len)
    with pytest.warns(UserWarning, match="cannot load a stored result of lambda.*no number"), resumable(progress):
        assert attempt(bool) == (True,)


def test_repeated_random_task_gives_up_earlier_results(client, tmp_path, progress, capsys):
    steps = Steps(tmp_path)
    worker = next(iter(client.nthreads()))

    def attempt(size, *others):
        sample = dask.delayed(os.urandom)(1000)
        return dask.compute(sample[:10], sample[:size], *others, workers=worker, optimize_graph=False)

    with pytest.raises(Abort), resumable(progress):
        attempt(20)
        raise Abort
    with dask.annotate(priority=10):
        first = dask.delayed(steps.visit)(1)
    with resumable(progress):
        short, long, _ = attempt(30, first)
    assert long.startswith(short)
    assert steps.executions() == [1]  # the second plan keeps what the first has finished
    assert "differs in every run" in capsys.readouterr().err


def test_pending_computations_share_their_tasks(client, progress, capsys):
    def attempt():
        event = distributed.Event("shared")
        event.clear()
        shared = dask.delayed(lambda: distributed.Event("shared").wait())()
        futures = [client.compute(dask.delayed(max)(shared, i)) for i in (2, 3)]
        event.set()
        return client.gather(futures)

    with pytest.raises(Abort), resumable(progress):
        attempt()
        raise Abort
    with resumable(progress):
        assert attempt() == [2, 3]
    assert "Computing" not in capsys.readouterr().err


def test_result_of_outdated_module_is_not_stored(tmp_path, progress, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "resumed_helper.py").write_text("def version(): return 1")
    helper = importlib.import_module("resumed_helper")
    with dask.config.set({"gdask.client.allow-code-differences": True}), gdask.Client(n_workers=1, dashboard_address=None) as client:
        assert client.submit(helper.version).result() == 1
        (tmp_path / "resumed_helper.py").write_text("def version(): return 22")
        importlib.reload(helper)

        with warnings.catch_warnings(record=True) as caught, pytest.raises(Abort), resumable(progress, reuse=[helper]):
            assert dask.delayed(helper.version)().compute() == 1
            until(lambda: any("another version of the module resumed_helper" in str(warning.message) for warning in caught))
            raise Abort

        client.restart()
        with resumable(progress, reuse=[helper]):
            assert dask.delayed(helper.version)().compute() == 22


def test_worker_that_cannot_see_directory_is_named(tmp_path, progress):
    def hide(root):
        """Stand in for a host without the file system."""

        def refuse(event, arguments):
            if event == "open" and str(arguments[0]).startswith(root):
                raise FileNotFoundError(arguments[0])

        isdir = os.path.isdir
        os.path.isdir = sys.modules[isdir.__module__].isdir = lambda path: isdir(path) and not str(path).startswith(root)
        sys.addaudithook(refuse)

    def job():
        return dask.compute(*(dask.delayed(bytes)(1000 + i) for i in range(8)))

    with gdask.Client(n_workers=2, threads_per_worker=1, dashboard_address=None) as client:
        with pytest.raises(Abort), resumable(progress):
            expected = job()
            raise Abort

        worker = next(iter(client.nthreads()))
        client.run(hide, str(progress), workers=[worker])
        with pytest.warns(UserWarning, match=f"worker {worker} cannot see") as caught, resumable(progress):
            assert job() == expected
        assert len(caught) == 1


def test_pending_futures_keep_their_results(client, progress):
    event = distributed.Event()
    with pytest.warns(UserWarning, match="futures are still pending"), resumable(progress):
        future = client.compute(dask.delayed(lambda event: event.wait())(event))
    event.set()
    assert future.result()
    assert list(progress.glob("*/v2-*"))


def test_local_scheduler_is_named(progress):
    with pytest.warns(UserWarning, match="local schedulers"), resumable(progress):
        assert dask.delayed(abs)(-1).compute(scheduler="sync") == 1


@pytest.mark.parametrize("url", ["s3://bucket/progress", "simplecache::gs://bucket", ""])
def test_url_is_refused(url):
    with pytest.raises(ValueError, match=f"got '{url}'"), gdask.resumable(url):
        pass


def test_other_programs_do_not_import_package():
    program = "import sys, dask, gdask\nwith gdask.Client(processes=False, dashboard_address=None): dask.delayed(1).compute()\n"
    subprocess.run([sys.executable, "-c", program + "sys.exit('gdask._resume' in sys.modules)"], check=True, timeout=WAIT, cwd=Path.home())
