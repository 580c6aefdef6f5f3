"""Check that the client's speedups change nothing but time, by running generated programs with and without them.

A speedup leaves no state of the process changed, evaluates nothing that Dask would not, and holds nothing that a signal
handler, callback or finalizer could need. speedupprograms.py has the programs. To search other seeds:

    GDASK_SPEEDUPS_FIRST=1000 GDASK_SPEEDUPS_SEEDS=200 pytest sdk/python/tests/versions/test_speedups.py

Threads are scheduled by the operating system, so a seed that has failed may need several runs to fail again.
After adding a step, set GDASK_SPEEDUPS_REFERENCE=dask to check that it works with Dask's own client.
"""

import contextlib
import functools
import multiprocessing
import os
import pathlib
import pickle
import re
import shutil
import signal
import subprocess
import sys
from collections import Counter

import pytest

from gdask import command
from speedupprograms import CONDITIONS, Run, conditions_of, main

HERE = pathlib.Path(__file__).parent
sys.path.append(str(HERE.parents[2] / "helper" / "testing" / "testprofile"))
from testprofile import PATIENCE, background_policies, process_profile, until  # noqa: E402, F401

pytestmark = pytest.mark.usefixtures("background_policies")

FIRST = int(os.environ.get("GDASK_SPEEDUPS_FIRST") or 0)
SEEDS = range(FIRST, FIRST + int(os.environ.get("GDASK_SPEEDUPS_SEEDS") or len(CONDITIONS)))
REFERENCE = os.environ.get("GDASK_SPEEDUPS_REFERENCE") or "plain"


@contextlib.contextmanager
def running_cluster(directory, work_stealing):
    """Run a scheduler with two workers, and yield its address and process ID."""
    environment = os.environ | {
        "GDASK_DISTRIBUTED__SCHEDULER__WORK_STEALING": str(work_stealing).lower(),
        "GDASK_PYTHON": sys.executable,
        "PYTHONPATH": os.pathsep.join([str(HERE), str(pathlib.Path(command.__file__).resolve().parents[1])]),
        "XDG_STATE_HOME": str(directory),
    }
    options = ["--n-workers=2", "--threads-per-worker=1", "--host=127.0.0.1", "--port=0", "--dashboard-address=none"]
    log = directory / "log"
    with log.open("w") as output:
        process = subprocess.Popen([command.find(), *options], cwd=directory, env=environment, stdout=output, stderr=output)

    try:
        until(lambda: "Ctrl-C" in log.read_text() or process.poll() is not None, what="the cluster to start")
        assert process.poll() is None, log.read_text()
        yield re.search(r"Scheduler at: +(\S+)", log.read_text())[1], process.pid
    finally:
        process.terminate()
        process.wait(PATIENCE)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Return a function that starts a cluster, or reuses the one with the same settings."""
    with contextlib.ExitStack() as stack:
        yield functools.cache(lambda work_stealing: stack.enter_context(running_cluster(tmp_path_factory.mktemp("cluster"), work_stealing)))


def run_in_new_process(run):
    """Return a program's outcomes, and the hooks that it evaluated."""
    context = multiprocessing.get_context("forkserver")
    context.set_forkserver_preload(["distributed", "gdask.client", "unittest.mock"])  # importing takes longer than most programs
    gates = run.directory / "gates"
    gates.mkdir(parents=True)

    process = context.Process(target=main, args=(run,), daemon=True)
    process.start()
    try:
        process.join()
    finally:  # a program that failed must not block the cluster
        process.kill()
        os.kill(run.scheduler_pid, signal.SIGCONT)
        shutil.rmtree(gates)

    if process.exitcode != 0:
        log = re.sub(r"(interrupting .*\n)+", r"\1", (run.directory / "log").read_text())  # only the last one matters
        repeat = f"GDASK_SPEEDUPS_FIRST={run.seed} GDASK_SPEEDUPS_SEEDS=1"
        pytest.fail(f"seed {run.seed} failed in mode {run.mode!r}; to repeat it, set {repeat}\n{log}", pytrace=False)
    return pickle.loads((run.directory / "outcomes").read_bytes())


@pytest.mark.parametrize("seed", SEEDS, ids=lambda seed: "-".join([str(seed), *conditions_of(seed)]))
def test_speedups_change_nothing_but_time(seed, cluster, tmp_path):
    address, pid = cluster(work_stealing="settings" not in conditions_of(seed))
    expected, allowed_evaluations = run_in_new_process(Run(seed, REFERENCE, address, pid, tmp_path / REFERENCE, PATIENCE))
    outcomes, evaluations = run_in_new_process(Run(seed, "speedups", address, pid, tmp_path / "speedups", PATIENCE))

    assert outcomes == expected
    assert set(evaluations) <= set(allowed_evaluations)
    if REFERENCE == "plain":  # even without speedups, gdask repeats some of Dask's checks
        assert not Counter(evaluations) - Counter(allowed_evaluations), "the speedups evaluated these more often"
