"""A resume refuses to repeat an append of Dask, and leaves other writes alone. The ecosystem tests have SQL and Zarr."""

import inspect
import os
import pickle
import re
import shutil
import subprocess
import sys
import threading
from contextlib import contextmanager, suppress
from pathlib import Path

import dask
import dask.dataframe as dd
import pandas as pd
import pytest
from dask.dataframe import to_parquet as save

import gdask
from gdask._resume import appends

pytestmark = pytest.mark.filterwarnings("ignore:.*local schedulers")


class Abort(Exception):
    """Fails a block."""


@pytest.fixture(autouse=True)
def in_project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with dask.config.set(scheduler="sync"):
        yield


@contextmanager
def failing():
    with suppress(Abort), gdask.resumable("progress"):
        yield
        raise Abort


def frame(*numbers):
    return dd.from_pandas(pd.DataFrame({"n": numbers}), npartitions=len(numbers))


def append(source):
    source.to_parquet("lake", append=True, write_index=False)


def rows():
    return sorted(pd.read_parquet("lake").n)


@pytest.mark.parametrize("write", [
    append,
    lambda source: save(source, Path("lake"), append=True, write_index=False),
    lambda source: source.to_csv("lake/all.csv", single_file=True, mode="a"),
    lambda source: dd.to_csv(source, ["lake/a.csv", "lake/b.csv"], mode="a"),
])  # fmt: skip
def test_finished_append_is_refused_before_it_writes(write):
    with failing():
        write(frame(1, 2))
    before = {path: path.read_bytes() for path in Path("lake").iterdir()}

    for _ in range(2):
        with pytest.raises(RuntimeError, match="refuses to append to .*lake"), gdask.resumable("progress"):
            write(frame(1, 3))
    assert {path: path.read_bytes() for path in Path("lake").iterdir()} == before


def test_partial_append_is_refused_until_it_is_undone():
    def check(part):
        if os.listdir("lake") != ["part.0.parquet"]:
            raise Abort
        return part

    append(frame(1))
    with failing():
        append(frame(2, 3).map_partitions(check, meta=frame(1)._meta))
    assert len(rows()) == 2

    with pytest.raises(RuntimeError, match="refuses"), gdask.resumable("progress"):
        append(frame(2, 3))
    for name in set(os.listdir("lake")) - {"part.0.parquet"}:
        os.unlink(f"lake/{name}")
    with gdask.resumable("progress"):
        append(frame(2, 3))
    assert rows() == [1, 2, 3]


def test_deleting_the_marker_allows_other_data():
    with failing():
        append(frame(1))
    with pytest.raises(RuntimeError) as error, gdask.resumable("progress"):
        append(frame(2))

    os.unlink(re.search(r"delete (\S+)$", str(error.value))[1])
    with gdask.resumable("progress"):
        append(frame(2))
    assert rows() == [1, 2]


@pytest.mark.parametrize("start", [
    lambda count: (shutil.rmtree("lake", ignore_errors=True), append(frame(*[0] * count))),
    lambda count: (shutil.rmtree("lake", ignore_errors=True), frame(*[0] * count).to_parquet("lake", write_index=False)),
    lambda count: frame(*[0] * count).to_parquet("lake", overwrite=True, write_index=False),
])  # fmt: skip
def test_job_that_starts_over_is_left_alone(start):
    for count in 1, 3:
        with failing():
            start(count)
            append(frame(1))
            append(frame(2))
    assert rows() == [0, 0, 0, 1, 2]


def test_job_that_deletes_each_part_before_appending_it_is_left_alone():
    for _ in range(3):
        with failing():
            for day in 1, 2:
                Path(f"lake/{day}.parquet").unlink(missing_ok=True)
                frame(day).to_parquet("lake", append=True, write_index=False, name_function=lambda i, day=day: f"{day}.parquet")
    assert rows() == [1, 2]


def test_target_that_cannot_be_measured_delays_no_first_run(tmp_path, monkeypatch):
    monkeypatch.setattr(appends, "MEASURE_TIMEOUT", 0)
    responds = threading.Event()
    try:
        with appends.Appends(str(tmp_path)).guard(appends.Write("db://table", True, False, responds.wait)):
            pass
    finally:
        responds.set()

    monkeypatch.undo()  # also of the working directory, on which a URL does not depend
    with pytest.raises(RuntimeError, match="refuses"):
        with appends.Appends(str(tmp_path)).guard(appends.Write("db://table", True, False, lambda: 0)):
            pass


def test_writer_keeps_its_identity_and_signature():
    with failing():
        assert pickle.loads(pickle.dumps(save)) is dd.to_parquet
        assert inspect.signature(save).parameters["append"].default is False


def test_success_forgets_appends():
    for _ in range(2):
        with gdask.resumable("progress"):
            append(frame(1))
    append(frame(1))
    assert (rows(), os.listdir("progress")) == ([1, 1, 1], [])


PROGRAM = """
import gdask
with gdask.resumable("progress"):
    import dask.dataframe as dd, pandas as pd
    dd.to_parquet(dd.from_pandas(pd.DataFrame({"n": [1]})), "lake", append=True, write_index=False)
    raise SystemExit
"""


def test_module_that_is_imported_inside_the_block_is_guarded():
    env = {**os.environ, "PYTHONPATH": os.pathsep.join(map(os.path.abspath, sys.path))}
    subprocess.run([sys.executable, "-W", "ignore", "-c", PROGRAM], env=env, check=True, timeout=300)
    with pytest.raises(RuntimeError, match="refuses"), gdask.resumable("progress"):
        append(frame(1))
