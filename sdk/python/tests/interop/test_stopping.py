"""Interrupts, timeouts and the other task options, on workers with a class in Go around one in Python."""

import json
import os
import pathlib
import random
import re
import signal
import subprocess
import sys
import threading
import time
import traceback
import types
import warnings

import dask
import dask.array as da
import dask.bag as db
import dask.dataframe as dd
import distributed
import pandas as pd
import psutil
import pytest

import gdask
import stoppedjobs as jobs
from conftest import ROOT, START, Process, start_scheduler, until

BINARY = pathlib.Path(os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask"))


class Cluster:
    """Worker "one" has one thread and no class. Worker "two" has two threads and both classes."""

    def __init__(self, grace, replace):
        self.processes = [start_scheduler(GDASK_SCHEDULER__INTERRUPT_GRACE=grace, GDASK_SCHEDULER__REPLACE_AFTER_INTERRUPT=replace)]
        self.address = self.processes[0].address
        classes = ["--worker-class=mycustom,stoppedjobs.Passing", f"--plugin-dir={BINARY.parent / 'plugins'}"]
        path = os.pathsep.join([str(pathlib.Path(__file__).parent), str(ROOT / "sdk" / "python")])
        for name, options in {"one": ["--nthreads=1"], "two": ["--nthreads=2", *classes]}.items():
            command = BINARY, "worker", self.address, "--host=127.0.0.1", "--memory-limit=2GB", f"--name={name}", *options
            self.processes.append(Process(name, *command, GDASK_PYTHON=sys.executable, PYTHONPATH=path))
            self.processes[-1].wait_for("Worker at: ")

    def command(self, name, *arguments):
        return subprocess.run([BINARY, name, self.address, *arguments], capture_output=True, text=True, timeout=START, check=False).stdout

    def report(self):
        return "\n".join(f"---- {p.name}\n{p.text()[-6000:]}" for p in self.processes)


@pytest.fixture(scope="class")
def cluster(request):
    started = Cluster(request.cls.grace, getattr(request.cls, "replace", "false"))
    yield started
    for process in reversed(started.processes):
        process.stop()


@pytest.fixture
def client(cluster):
    with gdask.Client(cluster.address, timeout=START) as connected:
        connected.gather([connected.submit(jobs.unique, workers=[name], pure=False) for name in ("one", "two")])
        yield connected


def starts(directory):
    """Return the process ID of each run."""
    return [int(file.name.split("-")[1]) for file in directory.glob("started-*")]


def start(client, function, directory, worker, **options):
    directory.mkdir(exist_ok=True)
    future = client.submit(function, directory, workers=[worker], **options)
    until(lambda: starts(directory), what="the task to start")
    return future


def has_exited(pid):
    try:
        return psutil.Process(pid).status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


def press_ctrl_c_in(compute, directory, running=1):
    """Return the texts of the warnings."""
    main = threading.main_thread().ident

    def press():
        until(lambda: len(starts(directory)) >= running, what="the tasks to start")
        until(lambda: "in gather" in "".join(traceback.format_stack(sys._current_frames()[main])), what="the call to wait")
        signal.pthread_kill(main, signal.SIGINT)

    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    threading.Thread(target=press, daemon=True).start()
    with warnings.catch_warnings(record=True) as warned, pytest.raises(KeyboardInterrupt):
        warnings.simplefilter("always")
        compute()
    signal.signal(signal.SIGINT, previous)
    return [str(w.message) for w in warned if "Ctrl-C" in str(w.message)]


@pytest.fixture
def interrupt_on_ctrl_c():
    with dask.config.set({"gdask.client.interrupt-on-ctrl-c": True}):
        yield


class TestException:
    grace = "1h"  # only the exception can stop these tasks

    @pytest.mark.parametrize("worker", ["one", "two"])
    @pytest.mark.parametrize("function", [jobs.loop, jobs.printing, jobs.logs, jobs.coroutine])
    def test_interrupt_runs_finally_blocks(self, client, tmp_path, function, worker):
        start(client, function, tmp_path, worker).cancel(interrupt=True)
        until((tmp_path / "cleaned").exists, what="the finally block")
        assert [client.submit(os.getpid, workers=[worker], pure=False).result(START)] == starts(tmp_path)

    @pytest.mark.parametrize("function", [jobs.parent, jobs.computing_parent, jobs.awaiting_parent, jobs.retrying_parent])
    def test_interrupt_stops_nested_tasks(self, client, tmp_path, function):
        start(client, function, tmp_path, "two").cancel(interrupt=True)
        until(lambda: (tmp_path / "cleaned").exists() and (tmp_path / "parent").exists(), what="both finally blocks")

    def test_parent_finishes_its_cleanup(self, client, tmp_path):
        future = start(client, jobs.slow_parent, tmp_path, "two")
        until(lambda: "in result" in str(client.call_stack([future])), what="the parent to wait")
        future.cancel(interrupt=True)
        until((tmp_path / "complete").exists, what="the end of the finally block")

    def test_cleanup_in_progress_may_submit_tasks(self, client, tmp_path):
        start(client, jobs.cleanup_that_submits, tmp_path, "two").cancel(interrupt=True)
        until(lambda: any(client.run(lambda: "_follow" in str(sys._current_frames()), workers=["two"]).values()), what="the interrupt")
        (tmp_path / "finish").touch()
        until((tmp_path / "complete").exists, what="the end of the finally block")

    def test_interrupt_reaches_a_named_executor(self, client, tmp_path):
        with dask.annotate(executor="offload"):
            start(client, jobs.loop, tmp_path, "one").cancel(interrupt=True)
        until((tmp_path / "cleaned").exists, what="the finally block")

    @pytest.mark.parametrize("how", ["command", "client"])
    def test_cancelled_run_is_named_and_delays_only_its_key(self, cluster, client, tmp_path, how):
        future = start(client, jobs.neighbor, tmp_path, "one")
        future.cancel(force=True)
        client.gather(client.map(time.sleep, [0.02] * 20, pure=False))

        until(lambda: "interrupt --cancelled" in " ".join(cluster.command("status").split()), what="the status to name the run")
        assert "is still running on worker one" in cluster.command("explain", "neighbor")
        assert not (tmp_path / "cleaned").exists()

        if how == "command":
            again = client.submit(abs, -1, key=future.key)
            until(lambda: "its earlier run" in " ".join(cluster.command("explain", future.key).split()), what="the rerun to wait")
            assert cluster.command("interrupt", "--cancelled") == "interrupted 1 task\n"
            assert again.result(START) == 1
        else:
            future.cancel(interrupt=True)
        until((tmp_path / "cleaned").exists, what="the finally block")

    def test_command_stops_a_function(self, cluster, client, tmp_path):
        future = start(client, jobs.loop, tmp_path, "two")
        assert json.loads(cluster.command("interrupt", "loop", "--json")) == {"keys": [future.key]}
        with pytest.raises(gdask.CancelledError, match="gdask interrupt"):
            future.result(START)
        until((tmp_path / "cleaned").exists, what="the finally block")

    def test_interrupt_spares_what_another_client_wants(self, cluster, client, tmp_path):
        ours = start(client, jobs.neighbor, tmp_path, "two")
        with gdask.Client(cluster.address, set_as_default=False) as other:
            theirs = other.submit(jobs.neighbor, tmp_path, key=ours.key)
            other.submit(abs, 1, pure=False).result(START)
            ours.cancel(interrupt=True)
            client.submit(abs, 1, workers=["two"], pure=False).result(START)
            (tmp_path / "finish").touch()
            assert [theirs.result(START)] == starts(tmp_path)

    def test_ctrl_c_lets_running_tasks_finish(self, cluster, client, tmp_path):
        other = start(client, jobs.neighbor, tmp_path / "other", "one")
        parts = [dask.delayed(jobs.finisher)(tmp_path, dask_key_name=("write-1f", i)) for i in range(10)]
        [warning] = press_ctrl_c_in(dask.delayed(len)(parts).compute, tmp_path, running=2)
        assert "2 tasks that are still running" in warning

        until(lambda: "was cancelled" in cluster.command("explain", "write"), what="the runs to be reported")
        (tmp_path / "finish").touch()
        until(lambda: len(list(tmp_path.glob("finished-*"))) == 2, what="both tasks to finish")
        (tmp_path / "other" / "finish").touch()
        other.result(START)
        assert len(starts(tmp_path)) == 2

    @pytest.mark.parametrize("how", ["call", "command"])
    def test_ctrl_c_says_how_to_interrupt(self, cluster, client, tmp_path, how):
        other = start(client, jobs.neighbor, tmp_path / "other", "two")
        other.cancel()
        [warning] = press_ctrl_c_in(dask.delayed(str)(dask.delayed(jobs.loop)(tmp_path)).compute, tmp_path)
        assert "1 task that is still running" in warning

        if how == "call":
            exec(re.search(r"call (\S+),", warning)[1])
        else:
            until(lambda: "was cancelled" in cluster.command("explain", "loop"), what="the run to be reported")
            subprocess.run([BINARY, *warning.partition("run: gdask ")[2].split()], timeout=START, check=True)
        until((tmp_path / "cleaned").exists, what="the finally block")

        assert not (tmp_path / "other" / "cleaned").exists()
        (tmp_path / "other" / "finish").touch()

    def test_ctrl_c_without_a_count_names_its_own_tasks(self, client, tmp_path, monkeypatch):
        monkeypatch.setattr("gdask._adapter.interrupts.Interrupts._running", lambda _: None)  # as with Dask's workers
        [warning] = press_ctrl_c_in(dask.delayed(str)(dask.delayed(jobs.loop)(tmp_path)).compute, tmp_path)
        client.interrupt_leftovers()
        until((tmp_path / "cleaned").exists, what="the finally block")
        assert "any tasks" in warning and warning.endswith("--cancelled loop str")

    def test_leftover_that_is_wanted_again_is_spared(self, client, tmp_path):
        graph = {"again": (jobs.neighbor, tmp_path)}
        press_ctrl_c_in(lambda: client.get(graph, "again"), tmp_path)
        future = client.get(graph, "again", sync=False)
        client.interrupt_leftovers()
        client.nthreads()
        (tmp_path / "finish").touch()
        assert future.result(START) in starts(tmp_path)

    @pytest.mark.usefixtures("interrupt_on_ctrl_c")
    def test_ctrl_c_stops_dependencies(self, client, tmp_path):
        assert not press_ctrl_c_in(dask.delayed(str)(dask.delayed(jobs.loop)(tmp_path)).compute, tmp_path)
        until((tmp_path / "cleaned").exists, what="the finally block")

    @pytest.mark.usefixtures("interrupt_on_ctrl_c")
    def test_ctrl_c_spares_what_the_program_holds(self, client, tmp_path):
        graph = {"held": (jobs.neighbor, tmp_path)}
        held = client.get(graph, "held", sync=False)
        other = tmp_path / "other"
        other.mkdir()
        press_ctrl_c_in(lambda: client.get(graph | {"other": (jobs.loop, other)}, ["held", "other"]), other)
        until((other / "cleaned").exists, what="the finally block")
        (tmp_path / "finish").touch()
        assert [held.result(START)] == starts(tmp_path)

    @pytest.mark.parametrize("worker", ["one", "two"])
    @pytest.mark.parametrize("function", [jobs.loop, jobs.coroutine, jobs.partial_result])
    def test_timeout_has_the_stack_and_retries(self, client, tmp_path, function, worker):
        future = client.submit(gdask.with_options(function, timeout="500ms"), tmp_path, workers=[worker], retries=1)
        with pytest.raises(gdask.TaskTimeoutError, match=r"^timeout of 0\.5 s exceeded") as raised:
            future.result(START)

        assert f"in {function.__name__}" in raised.value.stack
        assert f"in {function.__name__}" in "".join(traceback.format_exception(raised.value))
        assert len(starts(tmp_path)) == 2

    @pytest.mark.parametrize("worker", ["one", "two"])
    def test_timeout_spares_tasks_that_were_sent_along(self, client, tmp_path, worker):
        limited = gdask.with_options(lambda n, timeout: jobs.loop(tmp_path) if n in (150, 151) else n + timeout, timeout=2)
        futures = client.map(limited, range(200), timeout=1, workers=[worker])
        assert [n for n, future in enumerate(futures) if future.exception(START)] == [150, 151]

    @pytest.mark.parametrize("build", [
        lambda f: dask.delayed(str)(dask.delayed(f)(1)),
        lambda f: ((da.ones(4, chunks=4) + 1).map_blocks(f, meta=da.ones(0)._meta) * 2).sum(),
        lambda f: db.range(1, npartitions=1).map(f).map(str),
        lambda f: (dd.from_pandas(pd.Series([1.0]), 1).map_partitions(f, meta=(None, float)) + 1).sum(),
        lambda f: dd.from_pandas(pd.DataFrame({"a": [1], "b": [2]}), 1).groupby("a").b.apply(f, meta=("b", float)),
    ], ids=["delayed", "array", "bag", "series", "groupby"])
    def test_timeout_survives_fusion(self, client, tmp_path, build):
        with pytest.raises(gdask.TaskTimeoutError):
            build(gdask.with_options(lambda _: jobs.loop(tmp_path), timeout=0.2)).compute()

    def test_threads_and_memory_are_reserved(self, cluster, client):
        def name(_):
            return gdask.get_worker().name

        assert client.gather(client.map(gdask.with_options(name, threads=2), range(8))) == ["two"] * 8
        plain = client.submit(name, 0)
        too_large = client.submit(gdask.with_options(name, memory="1TiB"), 0)
        assert too_large.key != plain.key
        until(lambda: "TiB of memory" in cluster.command("explain", too_large.key), what="the explanation")

    def test_options_that_miss_their_task_cause_a_warning(self, cluster, client):
        hidden = types.SimpleNamespace(function=gdask.with_options(hex, threads=1))
        with warnings.catch_warnings(record=True) as warned, distributed.Client(cluster.address, set_as_default=False) as plain:
            warnings.simplefilter("always")
            client.submit(gdask.with_options(bin, threads=1), 1, workers=["two"]).result(START)
            client.submit(lambda: hidden.function(1), workers=["two"]).result(START)
            plain.submit(gdask.with_options(oct, threads=1), 1, workers=["two"]).result(START)

            def named():
                return {name for w in warned for name in re.findall(r"has called (\w+) without", str(w.message))}

            until(lambda: named() >= {"hex", "oct"}, what="both warnings")
            assert "bin" not in named()

    def test_example_in_the_manual(self, client):
        def train(data):
            return data + 1

        data, parts, frame = 1, [2, 3], dd.from_pandas(pd.Series([4]), 1)
        limited = gdask.with_options(train, timeout="10m", threads=2, memory="1GB")

        future = client.submit(limited, data, retries=2)
        futures = client.map(limited, parts)
        trained = frame.map_partitions(limited).compute()
        model = dask.delayed(limited)(data).compute()

        assert (future.result(START), client.gather(futures), list(trained), model) == (2, [3, 4], [5], 2)

    def test_interrupts_hit_no_other_task(self, client):
        def add(n, count):
            return n + sum(1 for _ in range(count))

        rng = random.Random(1)
        for n in range(200):
            stopped = client.submit(add, -n, rng.choice([1, 10**3, 10**4, 10**12]))
            others = client.map(add, [n] * 4, range(1000, 1004), pure=False)
            time.sleep(rng.random() / 500)
            stopped.cancel(interrupt=True)
            assert client.gather(others) == list(range(n + 1000, n + 1004))


class TestReplacement:
    grace = "200ms"

    @staticmethod
    def interrupt_in_call(client, future, function):
        until(lambda: function in str(client.call_stack([future])), what="the blocking call")
        future.cancel(interrupt=True)

    def test_keeps_results_and_lets_neighbors_finish(self, cluster, client, tmp_path):
        kept = client.submit(jobs.unique, workers=["two"], pure=False)
        value = client.submit(str, kept, workers=["two"]).result(START)
        neighbor = start(client, jobs.neighbor, tmp_path / "neighbor", "two")
        self.interrupt_in_call(client, start(client, jobs.child, tmp_path, "two"), "waitpid")

        until(lambda: any(w.get("switching_to") for w in json.loads(cluster.command("workers", "--json"))), what="the cordon")
        (tmp_path / "neighbor" / "finish").touch()
        assert [neighbor.result(START)] == starts(tmp_path)

        for pid in (*starts(tmp_path), int((tmp_path / "child").read_text())):
            until(lambda: has_exited(pid), what="the process to exit")  # noqa: B023
        assert client.submit(repr, kept, workers=["two"]).result(START) == value
        assert not json.loads(cluster.command("status", "--json"))["unexpected_exits"]["latest"]

    def test_waits_for_an_actor(self, client, tmp_path):
        future = client.submit(jobs.Counter, actor=True, workers=["one"])
        actor = future.result(START)
        with warnings.catch_warnings(record=True) as warned:
            warnings.simplefilter("always")
            self.interrupt_in_call(client, start(client, jobs.blocked, tmp_path, "one"), "recv")
            until(lambda: any("would lose its actors" in str(w.message) for w in warned), what="the warning")
        assert actor.value().result() == 1

        future.cancel()
        until(lambda: has_exited(*starts(tmp_path)), what="the process to exit")

    def test_waits_for_a_value_that_cannot_move(self, client, tmp_path):
        lock = client.submit(threading.Lock, workers=["two"], pure=False)
        gdask.wait(lock)
        with warnings.catch_warnings(record=True) as warned:
            warnings.simplefilter("always")
            self.interrupt_in_call(client, start(client, jobs.blocked, tmp_path, "two"), "recv")
            until(lambda: any(re.search(f"{lock.key}.*release them", str(w.message)) for w in warned), what="the warning")
        assert [client.submit(lambda _: os.getpid(), lock, workers=["two"]).result(START)] == starts(tmp_path)

        lock.cancel()
        until(lambda: has_exited(*starts(tmp_path)), what="the process to exit")

    def test_ends_a_call_that_holds_the_gil(self, cluster, client, tmp_path):
        frame = client.persist(dd.from_pandas(pd.DataFrame({"a": range(100)}), 4), workers=["two"])
        scattered = client.scatter({"scattered": {1, 2}}, workers=["two"])["scattered"]
        gdask.wait(frame)

        with warnings.catch_warnings(record=True) as warned:
            warnings.simplefilter("always")
            with pytest.raises(gdask.TaskTimeoutError) as raised:
                client.submit(gdask.with_options(jobs.backtracking, timeout=1), tmp_path, workers=["two"]).result(START)
            until(lambda: any("held the GIL" in str(w.message) for w in warned), what="the warning")
        assert any(re.search("were discarded.*frompandas", str(w.message)) for w in warned)
        assert "in backtracking" in str(raised.value) or sys.platform != "linux"

        # Its time does not count while it cannot start.
        assert client.submit(gdask.with_options(abs, timeout=3), -1, workers=["two"]).result(START) == 1
        assert frame.a.sum().compute() == 4950
        assert client.submit(len, scattered).result(START) == 2
        until(lambda: has_exited(*starts(tmp_path)), what="the process to exit")
        assert not json.loads(cluster.command("status", "--json"))["unexpected_exits"]["latest"]


class TestReplaceAfterInterrupt:
    grace = "1h"
    replace = "true"

    @pytest.mark.parametrize("worker", ["one", "two"])
    def test_waiting_tasks_get_a_new_process(self, client, tmp_path, worker):
        kept = client.submit(jobs.unique, workers=[worker], pure=False)
        value = client.submit(str, kept, workers=[worker]).result(START)
        running = [start(client, jobs.spoil, tmp_path / str(i), worker) for i in range(1 if worker == "one" else 2)]
        waiting = client.map(jobs.is_spoiled, range(4), workers=[worker], pure=False)

        client.cancel(running, interrupt=True)
        assert client.gather(waiting) == [False] * 4
        assert (tmp_path / "0" / "cleaned").exists()
        assert client.submit(repr, kept, workers=[worker]).result(START) == value

    def test_retry_after_a_timeout_gets_a_new_process(self, client, tmp_path):
        future = client.submit(gdask.with_options(jobs.spoil, timeout=1), tmp_path, workers=["one"], retries=1)
        assert isinstance(future.exception(START), gdask.TaskTimeoutError)
        assert len(set(starts(tmp_path))) == 2

    def test_interrupt_waits_for_the_neighbor_and_its_nested_task(self, cluster, client, tmp_path):
        neighbor = start(client, jobs.late_parent, tmp_path / "neighbor", "two")
        start(client, jobs.spoil, tmp_path, "two").cancel(interrupt=True)
        until(lambda: "gets its interrupt once" in " ".join(cluster.command("status").split()), what="the interrupt to be held")
        assert not (tmp_path / "cleaned").exists()

        (tmp_path / "neighbor" / "finish").touch()
        assert [neighbor.result(START)] == starts(tmp_path)
        until((tmp_path / "cleaned").exists, what="the finally block")
        assert not client.submit(jobs.is_spoiled, 0, workers=["two"], pure=False).result(START)


class TestDisplacedNeighbors:
    grace = "1s"
    replace = "true"

    @pytest.mark.filterwarnings("ignore:.*is stopped and runs again")
    def test_neighbor_runs_again_in_a_new_process(self, client, tmp_path):
        neighbor = start(client, jobs.late_parent, tmp_path / "neighbor", "two")
        start(client, jobs.spoil, tmp_path, "two").cancel(interrupt=True)
        until(lambda: len(starts(tmp_path / "neighbor")) == 2, what="the second run")

        (tmp_path / "neighbor" / "finish").touch()
        assert [neighbor.result(START)] != starts(tmp_path)
        assert (tmp_path / "cleaned").exists()
