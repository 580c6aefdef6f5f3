"""A retry or rerun never runs beside the attempt that it replaces."""

import concurrent.futures
import contextlib
import multiprocessing
import os
import signal
import subprocess
import sys
import threading
import time
import traceback
import warnings
from concurrent.futures import ThreadPoolExecutor

import psutil
import pytest

import gdask
from conftest import WAIT, until


@pytest.fixture
def jobs():
    """Return task functions that are pickled by value. Each records its processes as files in a directory."""

    class Jobs:
        @staticmethod
        def write(directory, part=0):
            """Run until the file "finish" exists, and return whether another call is running."""
            others = list(directory.glob("running-*"))
            own = directory / f"running-{time.monotonic_ns()}"
            own.touch()
            try:
                while not (directory / "finish").exists():
                    time.sleep(0.01)
            finally:
                own.unlink()
            return bool(others)

        @staticmethod
        def convert(directory, script, blocks):
            """Start an endless program on the first attempt. On the second, return whether it is still running."""
            recorded = directory / "pid"
            if recorded.exists():
                pid = int(recorded.read_text())
                return psutil.pid_exists(pid) and psutil.Process(pid).status() != psutil.STATUS_ZOMBIE

            process = subprocess.Popen(["sh", "-c", script], cwd=directory)
            if blocks:
                process.wait()
            while True:
                time.sleep(0.01)

    return Jobs


def new_client(**options):
    return gdask.Client(**{"n_workers": 2, "threads_per_worker": 2, "host": "127.0.0.1", "dashboard_address": None, **options})


@pytest.fixture(scope="module")
def client():
    with pytest.MonkeyPatch.context() as environment:
        environment.setenv("GDASK_SCHEDULER__INTERRUPT_GRACE", "300ms")
        with new_client() as client:
            yield client


@pytest.fixture
def warned():
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("default", UserWarning)
        yield lambda part: [str(each.message) for each in caught if part in str(each.message)]


def started(future, directory, count=1):
    until(lambda: len(list(directory.glob("running-*"))) == count, what="the task to start")
    return future


def start_python(client):
    """Keep a timeout from being spent on a worker's start."""
    client.wait_for_workers(2)
    for worker in client.nthreads():
        client.submit(psutil.pids, workers=[worker], pure=False).result(WAIT)


ENDLESS = "echo $$ >pid; exec sleep 1000"
SCRIPTS = {
    "child": ENDLESS,
    "orphan": f"env -i /bin/sh -c '{ENDLESS}' &",
    "daemon": f"{sys.executable} -c \"import os; os.setsid(); os.execlp('sh', 'sh', '-c', '{ENDLESS.replace('$', chr(92) + '$')}')\" &",
}


@pytest.mark.parametrize(("kind", "blocks"), [("child", True), ("child", False), ("orphan", False), ("daemon", False)])
def test_retry_waits_for_the_attempts_processes(client, jobs, tmp_path, kind, blocks):
    if kind == "daemon" and sys.platform != "linux":
        pytest.skip("only on Linux does a worker kill processes in other sessions")

    start_python(client)
    future = client.submit(gdask.with_options(jobs.convert, timeout=2), tmp_path, SCRIPTS[kind], blocks, retries=1)
    assert future.result(WAIT) is False


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux says which thread has started a process")
def test_stopped_task_does_not_wait_for_other_tasks_processes(jobs, tmp_path, monkeypatch):
    monkeypatch.setenv("GDASK_SCHEDULER__REPLACE_AFTER_INTERRUPT", "false")
    with new_client(n_workers=1, threads_per_worker=3) as client:
        before = client.submit(lambda: subprocess.Popen(["sleep", "1000"]).pid).result(WAIT)
        until(lambda: client.submit(lambda: time.time() > psutil.Process(before).create_time() + 1.1, pure=False).result(WAIT))

        stopped = started(client.submit(jobs.write, tmp_path, key="write"), tmp_path)
        neighbor = client.submit(subprocess.call, ["sh", "-c", "touch other; until [ -e done ]; do sleep 0.05; done"], cwd=tmp_path)
        until((tmp_path / "other").exists, what="the other task's process")
        stopped.cancel(interrupt=True)

        assert client.submit(os.getpid, key="write").result(WAIT / 2) == psutil.Process(before).ppid()
        (tmp_path / "done").touch()
        assert neighbor.result(WAIT) == 0


def test_retry_waits_while_the_worker_exits(client, tmp_path):
    """Python waits for such a process when it exits, which is after the worker has left the cluster."""

    def convert(recorded):
        if recorded.exists():
            return psutil.pid_exists(int(recorded.read_text()))
        recorded.write_text(str(os.getpid()))
        process = multiprocessing.get_context("fork").Process(target=time.sleep, args=(1000,))
        process.start()
        process.join()

    start_python(client)
    assert client.submit(gdask.with_options(convert, timeout=2), tmp_path / "pid", retries=1).result(WAIT) is False


def test_leftover_process_does_not_keep_the_thread(jobs, tmp_path, monkeypatch):
    monkeypatch.setenv("GDASK_SCHEDULER__REPLACE_AFTER_INTERRUPT", "false")
    with new_client(n_workers=1, threads_per_worker=1) as client, warnings.catch_warnings():
        warnings.filterwarnings("ignore", "task .* did not stop")
        actor = client.submit(list, actor=True).result(WAIT)  # so that the worker cannot be replaced
        stopped = client.submit(jobs.convert, tmp_path, ENDLESS, False)
        until((tmp_path / "pid").exists, what="the task's process")
        stopped.cancel(interrupt=True)
        assert client.submit(abs, -1).result(WAIT) == 1 and actor.copy().result(WAIT) == []


def test_rerun_waits_for_its_cancelled_run(client, jobs, tmp_path, warned):
    client.wait_for_workers(2)
    started(client.submit(jobs.write, tmp_path), tmp_path).cancel()
    again = client.submit(jobs.write, tmp_path)
    assert client.submit(abs, -1).result(WAIT) == 1

    until(lambda: warned("waits up to a minute"), what="the warning")
    (tmp_path / "finish").touch()
    assert again.result(WAIT) is False


def test_other_calls_of_the_function_wait(client, jobs, tmp_path, warned):
    client.wait_for_workers(2)
    started(client.submit(jobs.write, tmp_path, 1), tmp_path).cancel()
    other = client.submit(jobs.write, tmp_path, 2)
    until(lambda: warned("wait for the abandoned write tasks"), what="the announcement")
    assert len(warned("call client.interrupt_leftovers()")) == 1

    (earlier,) = tmp_path.glob("running-*")
    client.interrupt_leftovers()
    until(lambda: not earlier.exists(), what="the interrupt")
    (tmp_path / "finish").touch()
    assert other.result(WAIT) is False


def test_rerun_of_a_fused_function_waits(client, jobs, tmp_path, warned):
    import dask.array as da

    write = jobs.write

    def save(block):
        return block + write(tmp_path)

    save.__module__ = "__main__"
    saved = da.zeros(1).map_blocks(save, meta=da.zeros(1)._meta)
    client.wait_for_workers(2)
    started(client.compute(saved + 1), tmp_path).cancel()
    rerun = client.compute(saved * 2)
    until(lambda: warned("wait for the abandoned"), what="the announcement")
    (tmp_path / "finish").touch()
    assert rerun.result(WAIT) == 0


def test_dropped_futures_delay_nothing(client, jobs, tmp_path, warned):
    client.wait_for_workers(2)
    started(client.submit(jobs.write, tmp_path, 1), tmp_path).release()
    other = started(client.submit(jobs.write, tmp_path, 2), tmp_path, 2)
    (tmp_path / "finish").touch()
    assert other.result(WAIT) is True and not warned("write")


WAITS = {
    "gather": lambda futures: futures[0].client.gather(futures),
    "result": lambda futures: futures[0].result(),
    "wait": gdask.wait,
    "as_completed": lambda futures: list(gdask.as_completed(futures)),
}
BLOCKING = {"block", "__next__"}  # functions that are on the stack during those


def press_ctrl_c_in(wait, futures, blocking=BLOCKING):
    main = threading.main_thread().ident

    def press():
        def is_waiting():
            names = {call.name for call in traceback.extract_stack(sys._current_frames()[main])}
            return blocking & names and "start" not in names  # starting this thread waits too

        until(is_waiting, what="the wait")
        signal.pthread_kill(main, signal.SIGINT)

    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    presser = threading.Thread(target=press)
    presser.start()
    with pytest.raises(KeyboardInterrupt):
        wait(futures)
    presser.join()
    signal.signal(signal.SIGINT, previous)


@pytest.mark.parametrize("wait", WAITS)
def test_rerun_waits_after_ctrl_c(client, jobs, tmp_path, warned, wait):
    client.wait_for_workers(2)
    futures = started(client.map(jobs.write, [tmp_path] * 2, [1, 2]), tmp_path, 2)
    press_ctrl_c_in(WAITS[wait], futures)

    again = client.submit(jobs.write, tmp_path, 3)
    until(lambda: warned("wait for the abandoned write tasks"), what="the announcement")
    (tmp_path / "finish").touch()
    assert again.result(WAIT) is False
    assert len(client.gather(futures)) == 2


@pytest.mark.parametrize("wait", [
    lambda futures: futures[0].result(),
    lambda futures: futures[0].exception(),
    concurrent.futures.wait,
    lambda futures: list(concurrent.futures.as_completed(futures)),
])  # fmt: skip
def test_rerun_waits_after_ctrl_c_in_an_executor(client, jobs, tmp_path, warned, wait):
    client.wait_for_workers(2)
    executor = client.get_executor()
    futures = started([executor.submit(jobs.write, tmp_path, part) for part in (1, 2)], tmp_path, 2)
    press_ctrl_c_in(wait, futures, blocking={"exception", "wait"})

    again = executor.submit(jobs.write, tmp_path, 3)
    until(lambda: warned("wait for the abandoned write tasks"), what="the announcement")
    (tmp_path / "finish").touch()
    assert again.result(WAIT) is False


def test_rerun_waits_after_ctrl_c_has_broken_the_connection(jobs, tmp_path, warned):
    with new_client(n_workers=1) as client:
        futures = started([client.submit(jobs.write, tmp_path, 1)], tmp_path)
        abandoned = client._gdask.submissions.abandoned
        reconnect = client._ensure_connected

        async def interrupted_meanwhile(*args, **options):
            abandoned.after_ctrl_c(futures)
            return await reconnect(*args, **options)

        client._ensure_connected = interrupted_meanwhile
        client.loop.add_callback(client.scheduler_comm.abort)
        until(lambda: abandoned.marked, what="the interrupt")

        again = client.submit(jobs.write, tmp_path, 2)
        until(lambda: warned("wait for the abandoned write tasks"), what="the announcement")
        (tmp_path / "finish").touch()
        assert again.result(WAIT) is False


@pytest.mark.parametrize("with_results", [False, True])
def test_rerun_waits_after_an_error_has_ended_as_completed(client, jobs, tmp_path, warned, with_results):
    def run(directories):
        futures = started(client.map(jobs.write, directories, [with_results] * 2), tmp_path)
        for future in gdask.as_completed(futures, with_results=with_results):
            future.result()

    client.wait_for_workers(2)
    with contextlib.suppress(AttributeError):
        run([None, tmp_path])

    again = gdask.as_completed(client.map(jobs.write, [tmp_path], [2]), with_results=True, timeout=0)
    with pytest.raises(gdask.TimeoutError):
        next(again)
    until(lambda: warned("wait for the abandoned write tasks"), what="the announcement")
    (tmp_path / "finish").touch()
    until(again.has_ready, what="the rerun")
    assert next(again)[1] is False


def test_search_that_skips_an_error_and_drops_its_losers_delays_nothing(client, jobs, tmp_path):
    client.wait_for_workers(2)
    winner = tmp_path / "winner"
    winner.mkdir()
    for future in gdask.as_completed(started(client.map(jobs.write, [None, tmp_path, winner], ["search"] * 3), tmp_path)):
        try:
            future.result()
            break
        except AttributeError:
            (winner / "finish").touch()

    other = started(client.submit(jobs.write, tmp_path, 2), tmp_path, 2)
    (tmp_path / "finish").touch()
    assert other.result(WAIT) is True


def test_leftovers_include_futures_that_the_program_still_has(client, jobs, tmp_path, warned):
    client.wait_for_workers(2)
    futures = started([client.submit(jobs.write, tmp_path, 1)], tmp_path)
    press_ctrl_c_in(gdask.wait, futures)
    again = client.submit(jobs.write, tmp_path, 2)
    until(lambda: warned("still has their futures"), what="the announcement")

    client.interrupt_leftovers()
    (tmp_path / "finish").touch()
    assert futures[0].cancelled() and again.result(WAIT) is False


def test_waiting_again_takes_ctrl_c_back(client, jobs, tmp_path):
    client.wait_for_workers(2)
    futures = started([client.submit(jobs.write, tmp_path, 1)], tmp_path)
    press_ctrl_c_in(gdask.wait, futures)
    with pytest.raises(gdask.TimeoutError):
        futures[0].result(0.01)

    other = started(client.submit(jobs.write, tmp_path, 2), tmp_path, 2)
    (tmp_path / "finish").touch()
    assert other.result(WAIT) is True


@pytest.mark.parametrize("wait", ["gather", "result"])
@pytest.mark.parametrize("keeps_futures", [False, True])
def test_rerun_after_an_error_waits_unless_the_program_handles_it(client, jobs, tmp_path, warned, wait, keeps_futures):
    client.wait_for_workers(2)
    futures = started(client.map(jobs.write, [None, tmp_path], [wait + str(keeps_futures)] * 2), tmp_path)
    try:
        WAITS[wait](futures)
    except AttributeError:
        kept = futures if keeps_futures else None

    futures = client.map(jobs.write, [tmp_path], [2])
    if kept:
        started(futures, tmp_path, 2)
    else:
        until(lambda: warned("wait for the abandoned write tasks"), what="the announcement")
    (tmp_path / "finish").touch()
    assert client.gather(futures) == [keeps_futures]


@pytest.mark.parametrize(("kind", "ending"), [("thread", "timeout"), ("pool", "timeout"), ("thread", "error"), ("pool", "error")])
def test_retry_waits_for_the_attempts_threads(client, tmp_path, kind, ending):
    def upload():
        time.sleep(3)
        (tmp_path / "uploaded").touch()

    def attempt():
        if (tmp_path / "pid").exists():
            return (tmp_path / "uploaded").exists() or not psutil.pid_exists(int((tmp_path / "pid").read_text()))

        (tmp_path / "pid").write_text(str(os.getpid()))
        _ = threading.Thread(target=upload).start() if kind == "thread" else ThreadPoolExecutor().submit(upload)
        while ending == "timeout":
            time.sleep(0.01)
        raise OSError("the first attempt fails")

    start_python(client)
    function = gdask.with_options(attempt, timeout=1) if ending == "timeout" else attempt
    assert client.submit(function, retries=1).result(WAIT)


def test_retry_does_not_wait_for_daemons_and_idle_pools(client, tmp_path):
    def attempt():
        if (tmp_path / "tried").exists():
            return True

        (tmp_path / "tried").touch()
        threading.Thread(target=threading.Event().wait, daemon=True).start()
        os.kept_pool = ThreadPoolExecutor()
        os.kept_pool.submit(abs, 1).result()
        raise OSError("the first attempt fails")

    assert client.submit(attempt, retries=1).result(WAIT)


@pytest.mark.parametrize("configuration", ["{}", "pools: {only: {n-workers: 2}}"])
def test_interrupted_closing_counts_running_tasks(jobs, tmp_path, warned, configuration):
    (tmp_path / "cluster.yaml").write_text(configuration)
    with pytest.raises(KeyboardInterrupt):
        cluster = gdask.LocalCluster(config=tmp_path / "cluster.yaml", n_workers=2, threads_per_worker=1)
        with cluster, gdask.Client(cluster) as client:
            started(client.map(jobs.write, [tmp_path] * 3, range(3)), tmp_path, 2)
            raise KeyboardInterrupt
    assert len(warned("2 tasks were still running when the cluster closed (write)")) == 1


def test_closing_dask_workers_prints_nothing(warned, capfd):
    with new_client(n_workers=1, worker_class="dask") as client:
        client.submit(abs, 1).result(WAIT)
    assert warned("cut off") == [] and "No handler" not in capfd.readouterr().err
