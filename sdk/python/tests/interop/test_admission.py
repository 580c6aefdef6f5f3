"""An admission plugin, as gdask's and Dask's clients experience it."""

import os
import pickle
import subprocess
import sys
import threading
import uuid

import dask
import dask.array as da
import dask.bag as db
import dask.dataframe as dd
import distributed
import pytest

import gdask
from conftest import ROOT, START, Process, start_scheduler, until

BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")


@pytest.fixture(scope="module")
def admitting(tmp_path_factory):
    directory = tmp_path_factory.mktemp("plugins")
    plugin = directory / "gdask-plugin-admission-policy"
    as_make = {**os.environ, "CGO_ENABLED": "0"}
    subprocess.run(["go", "build", "-o", plugin, "./sdk/python/tests/interop/testdata/policy"], cwd=ROOT, check=True, env=as_make)

    forbidden = directory / "forbidden"
    processes = [start_scheduler("--admission=policy", f"--plugin-dir={directory}", GDASK_TEST_FORBIDDEN=str(forbidden))]
    try:
        for name in "ab":
            command = BINARY, "worker", processes[0].address, "--host", "127.0.0.1", "--name", name, "--nthreads", "1"
            processes.append(Process(name, *command, GDASK_PYTHON=sys.executable))
            processes[-1].wait_for("Worker at: ")
        yield processes[0].address, forbidden
    finally:
        for process in reversed(processes):
            process.stop()


@pytest.fixture
def forbid(admitting):
    yield admitting[1].write_text
    admitting[1].write_text("")


@pytest.fixture(params=[gdask.Client, distributed.Client], ids=["gdask", "dask"])
def client(request, admitting):
    with request.param(admitting[0]) as connected:
        yield connected


CALLS = [
    ("graph", lambda client, file: client.submit(abs, -1, pure=False).result(START)),
    ("graph", lambda client, file: client.submit(abs, client.submit(abs, -2, pure=False)).result(START)),
    ("graph", lambda client, file: client.gather(client.map(abs, range(-9, -3), pure=False))),
    ("graph", lambda client, file: da.ones(8, chunks=2, name=str(uuid.uuid4())).sum().compute()),
    ("run", lambda client, file: client.run(os.getpid)),
    ("run-on-scheduler", lambda client, file: client.run_on_scheduler(os.getpid)),
    ("scatter", lambda client, file: client.scatter(b"through the scheduler", direct=False, hash=False).result(START)),
    ("scatter", lambda client, file: client.scatter(b"to a worker", direct=True, hash=False).result(START)),
    ("upload", lambda client, file: client.upload_file(str(file))),
    ("plugin", lambda client, file: client.register_plugin(distributed.WorkerPlugin())),
]


def test_rejected_call_raises_and_can_be_repeated(client, forbid, tmp_path):
    file = tmp_path / "uploaded.py"
    file.write_text("")

    for kind, call in CALLS:
        forbid(kind)
        with pytest.raises(gdask.AdmissionError, match=f"rejected by admission plugin policy: no {kind}") as caught:
            call(client, file)
        assert (caught.value.plugin, caught.value.reason, caught.value.unavailable) == ("policy", f"no {kind}", False)

        forbid("")
        call(client, file)


def test_rejected_environment_raises(admitting, forbid, tmp_path):
    forbid("program")
    script = f"import gdask; gdask.Client({admitting[0]!r}, send='code')"
    environment = {**os.environ, "PYTHONPATH": str(ROOT / "sdk" / "python"), "GDASK_BIN": str(BINARY)}
    command = [sys.executable, "-c", script]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=START, check=False)
    assert "AdmissionError: rejected by admission plugin policy: no program" in done.stderr


def test_changes_take_effect(client):
    names = client.map(lambda _: distributed.get_worker().name, range(8), key="pinned", workers=["a"])
    assert client.gather(names) == ["b"] * 8

    def endless():
        while True:
            threading.Event().wait(0.01)

    with pytest.raises(gdask.TaskTimeoutError, match=r"timeout of 0\.1 s exceeded"):
        client.submit(endless, key=f"endless-{uuid.uuid4()}", workers=["b"]).result(START)
    until(lambda: "endless" not in str(client.call_stack()), what="the function to stop")


def test_fused_steps_are_seen(client):
    def pinned(data):
        assert distributed.get_worker().name == "b"
        return data

    frame = dd.from_dict({"x": range(16)}, npartitions=16)
    assert da.ones(16, chunks=1).map_blocks(pinned, dtype=float).sum().compute() == 16
    assert db.range(16, npartitions=16).map(pinned).sum().compute(scheduler=client) == 120
    assert frame.map_partitions(pinned, meta=frame._meta).x.sum().compute() == 120


def test_connected_client_reports_fused_steps_to_a_new_policy(admitting, tmp_path, capfd):
    def pinned(data):
        assert distributed.get_worker().name == "b"
        return data

    file = tmp_path / "cluster.yaml"
    file.write_text("")
    with (
        dask.config.set({"distributed.client.scheduler-info-interval": "1h"}),
        gdask.LocalCluster(config=str(file), n_workers=0, dashboard_address=None) as cluster,
        gdask.Client(cluster) as client,
    ):
        for name in "ab":
            cluster.worker_spec[name] = cluster.new_spec
        cluster.scale(2)
        client.wait_for_workers(2)

        file.write_text(f"{{admission: [policy], plugins: {{dirs: ['{admitting[1].parent}']}}}}")
        with pytest.warns(UserWarning, match="leaves these workers alone: a, b"):
            cluster.reload()
        assert da.ones(16, chunks=1).map_blocks(pinned, dtype=float).sum().compute() == 16

    assert "Traceback" not in capfd.readouterr().err


def test_rejected_call_is_asked_about_again(admitting, forbid):
    with gdask.Client(admitting[0]) as client:
        for options in {}, {"priority": 1}:
            forbid("graph")
            rejected = client.submit(abs, -len(options) - 20, **options)
            assert isinstance(pickle.loads(pickle.dumps(rejected.exception(START))), gdask.AdmissionError)
            with pytest.raises(Exception, match="submit it again"):
                rejected.retry()

            forbid("")
            assert client.submit(abs, -len(options) - 20, **options).result(START) == len(options) + 20


def test_sharing_a_rejected_future_raises(client, forbid):
    forbid("graph")
    rejected = client.submit(abs, -4, pure=False)
    distributed.wait(rejected, START)
    with pytest.raises(gdask.AdmissionError):
        distributed.Queue(client=client).put(rejected, timeout=0.01)


def test_job_continues_when_the_plugin_exits(client, forbid, admitting):
    forbid("")
    assert client.submit(abs, -3, key=f"exit-{uuid.uuid4()}").result(START) == 3
    assert not admitting[1].exists()


@pytest.mark.parametrize("how", ["submit", "compute", "grandchild", "coroutine", "actor"])
def test_nested_graph_has_its_parents_sender(client, how):
    key = f"whose-1{uuid.uuid4().hex}"

    def submit():
        with distributed.worker_client() as nested:
            nested.submit(abs, 1, key=key).result(START)

    def compute():
        dask.delayed(abs)(1, dask_key_name=key).compute()

    def grandchild():
        with distributed.worker_client() as nested:
            nested.submit(submit).result(START)

    async def coroutine():
        await distributed.get_client().submit(abs, 1, key=key, workers=["b"])

    class Actor:
        def submit(self):
            distributed.get_client().submit(abs, 1, key=key).result(START)

    function = {"submit": submit, "compute": compute, "grandchild": grandchild, "coroutine": coroutine, "actor": Actor}[how]
    with dask.annotate(project="maps"):
        future = client.submit(function, actor=how == "actor", workers=["a"])
    if how == "actor":
        future = future.result(START).submit()

    with pytest.raises(RuntimeError, match=f"{client.id} for maps"):
        future.result(START)


def test_unread_rejection_warns_once(client, forbid):
    forbid("graph")
    with pytest.warns(UserWarning) as caught:
        for _ in range(3):
            distributed.fire_and_forget(client.submit(abs, -5, pure=False))
        distributed.wait(client.submit(abs, -6, pure=False), START)
    assert sum("rejected by admission plugin policy: no graph" in str(warning.message) for warning in caught) == 1
