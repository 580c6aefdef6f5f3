"""Tests for large graphs and preloads in the graph reader, the process that runs the scheduler's Python code."""

import os
import signal

import numpy as np
import pytest
from distributed import Client

from conftest import START, start_scheduler, start_worker, until


def test_reader_large_graph(client):
    large = np.arange(300 << 20, dtype="u1")  # exceeds the gRPC message size limit
    with pytest.warns(UserWarning, match="Sending large graph"):
        total = client.submit(lambda a: (len(a), int(a[-1]), a[1 << 28] == 0), large)
    assert total.result(START) == (len(large), int(large[-1]), True)


def test_run_on_scheduler_large_payload(client):
    size = 5 << 20
    assert client.run_on_scheduler(lambda data: data[::-1], b"a" + bytes(size)) == bytes(size) + b"a"


PRELOAD = """
import click, pathlib

@click.command()
@click.argument("path")
def dask_setup(scheduler, path):
    scheduler.greeting = f"hello from {scheduler.address}"
    scheduler.path = pathlib.Path(path)

def dask_teardown(scheduler):
    scheduler.path.write_text("ended")
"""


def test_preloads_run_in_each_reader(tmp_path):
    module, ended = tmp_path / "my_preload.py", tmp_path / "ended"
    module.write_text(PRELOAD)
    scheduler = start_scheduler("--preload", str(module), "--preload-argv", str(ended))
    worker = start_worker(scheduler.address, "bare", "--no-nanny")
    try:
        with Client(scheduler.address, timeout=START) as client:
            def greeting(dask_scheduler):
                return dask_scheduler.greeting

            assert client.run_on_scheduler(greeting) == f"hello from {scheduler.address}"
            os.kill(client.run_on_scheduler(os.getpid), signal.SIGKILL)
            until(lambda: answers(client, greeting), what="the preload in the next process")
            client.submit(abs, -1).result(START)
    finally:
        codes = worker.stop(), scheduler.stop()
    assert codes[1] == 0 and ended.read_text() == "ended", scheduler.text()


def answers(client, function):
    try:
        return client.run_on_scheduler(function)
    except Exception:
        return None


def test_preload_import_error(tmp_path):
    module = tmp_path / "broken.py"
    module.write_text("import no_such_module\n")
    with pytest.raises(AssertionError, match="--preload.*broken.py.*no_such_module"):
        start_scheduler("--preload", str(module))
