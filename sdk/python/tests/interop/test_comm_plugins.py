"""Tests for Python programs on clusters whose protocol is a comm plugin."""

import json
import os
import pathlib
import subprocess
import sys
import tempfile

import pytest

from conftest import ROOT, TEST, Process, state_directory, until

BINARY = pathlib.Path(os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask"))

pytestmark = pytest.mark.skipif(not (BINARY.parent / "plugins" / "gdask-plugin-comm-quic").exists(), reason="make plugins builds quic")

PRELUDE = """
import asyncio, os
import distributed, gdask, psutil, pytest

OPTIONS = dict(n_workers=2, threads_per_worker=1, dashboard_address=None)

class Counter:
    n = 0

    def add(self):
        self.n += 1
        return self.n

def nested():
    with distributed.worker_client() as client:
        return client.submit(pow, 2, 5).result()

def use_everything(client):
    import dask.array as da

    first, second = client.nthreads()
    data = client.scatter(b"x" * 3_000_000, workers=[first], direct=True)
    assert client.gather(client.submit(bytes.upper, data, workers=[second]), direct=True) == b"X" * 3_000_000
    assert client.submit(nested).result() == 32

    counter = client.submit(Counter, actor=True, workers=[first]).result()
    assert counter.add().result() == 1
    assert client.submit(lambda counter: counter.add().result(), counter, workers=[second]).result() == 2

    shuffled = da.arange(64, chunks=8).reshape(8, 8).rechunk((8, 1), method="p2p")
    assert client.compute(shuffled).result().ravel().tolist() == list(range(64))
"""


@pytest.fixture
def env():
    """The environment of a test's programs, in which they share no plugin process with other tests."""
    with tempfile.TemporaryDirectory(dir="/tmp") as directory:  # socket paths must be short
        variables = {
            "GDASK_BIN": str(BINARY), "GDASK_PYTHON": sys.executable, "PYTHONPATH": str(ROOT / "sdk" / "python"),
            "XDG_RUNTIME_DIR": directory, "XDG_CONFIG_HOME": directory, "GDASK_SCHEDULER__STATE_DIRECTORY": state_directory().name,
            "GDASK_PLUGINS__COMM__QUIC__CONFIG": '{"idle_timeout": "60s"}',  # without settings, they would join any process
        }  # fmt: skip
        yield variables
        until(lambda: not list(pathlib.Path(directory).glob("gdask/comm/*.sock")))


def run(env, directory, body, *command):
    (directory / "main.py").write_text(PRELUDE + '\nif __name__ == "__main__":' + body)
    arguments = [*command, sys.executable, directory / "main.py"]
    done = subprocess.run(arguments, env=os.environ | env, capture_output=True, text=True, timeout=TEST, check=False)
    assert done.returncode == 0 and "Traceback" not in done.stderr, done.stderr


def test_relayed_with_token(env, tmp_path):
    run(env, tmp_path, """
    with gdask.LocalCluster(protocol="quic", **OPTIONS) as cluster, gdask.Client(cluster) as client:
        assert all(address.startswith("quic://") for address in client.nthreads())
        use_everything(client)
        with distributed.Client(cluster.scheduler_address) as plain:
            use_everything(plain)
            assert plain.run_on_scheduler(lambda dask_scheduler: dask_scheduler.ip) == "127.0.0.1"

    assert not psutil.wait_procs(psutil.Process().children(), timeout=60)[1]

    with pytest.raises(ValueError, match='Dask.s workers cannot use protocol .quic.*worker_class="python"'):
        gdask.LocalCluster(protocol="quic", worker_class="dask")
    with pytest.raises(ValueError, match="(?s)unknown address scheme 'quick'.*did you mean .quic.*gdask plugin install"):
        gdask.Client("quick://127.0.0.1:1")
""")


def test_run_with_certificates(env, tmp_path):
    run(env, tmp_path, """
    from gdask._clusters.security import temporary

    with gdask.Client() as client:
        assert client.submit(nested).result() == 32

        own = client.security
        distrustful = distributed.Security(
            tls_ca_file=temporary().tls_ca_file, tls_client_cert=own.tls_client_cert, tls_client_key=own.tls_client_key)
        connector = distributed.comm.registry.get_backend("quic").get_connector()
        with pytest.raises(OSError, match="certificate signed by unknown authority"):
            asyncio.run(connector.connect(client.scheduler.address.removeprefix("quic://"), **distrustful.get_connection_args("client")))

    import dask

    dask.config.set({"distributed.comm.tls": dict.fromkeys(dask.config.get("distributed.comm.tls")) | {
        role: {"cert": None, "key": None} for role in ("client", "scheduler", "worker")}})
    with gdask.Client() as client:  # it asks the cluster's own files for the certificates
        assert client.security.tls_client_cert
""", BINARY, "run", "--protocol=quic", "--security", "--n-workers=1", "--dashboard-address=none", "--")


@pytest.fixture(scope="module")
def named_plugin(tmp_path_factory):
    """A plugin with addresses of its own. The module's scope keeps the build out of the test's time limit."""
    plugin = tmp_path_factory.mktemp("plugins") / "gdask-plugin-comm-named"
    as_make = {"CGO_ENABLED": "0"} | os.environ  # same as make, to reuse its build cache
    subprocess.run(["go", "build", "-o", plugin, "./sdk/python/tests/interop/testdata/named"], cwd=ROOT, check=True, env=as_make)
    plugin.chmod(0o700)
    return plugin


def test_own_addresses_and_configuration(env, tmp_path, named_plugin):
    settings = {"cmd": str(named_plugin), "config": {"directory": env["XDG_RUNTIME_DIR"]}}
    (tmp_path / "cluster.yaml").write_text(json.dumps({"plugins": {"comm": {"named": settings}}}))

    run(env, tmp_path, f"""
    with gdask.LocalCluster(protocol="named", config={str(tmp_path / "cluster.yaml")!r}, **OPTIONS) as cluster:
        with gdask.Client(cluster.scheduler_address) as client:
            use_everything(client)
            assert set(client.run(lambda dask_worker: dask_worker.ip).values()) == {{"here"}}

        with pytest.raises(RuntimeError, match="named is not encrypted"):
            gdask.Client(cluster.scheduler_address, security=distributed.Security(require_encryption=True))

        with pytest.MonkeyPatch.context() as patch, pytest.raises(ImportError, match="belongs to another user .UID 54321"):
            patch.setattr("gdask_token.peers.user_of_plugin_connection", lambda *_: 54321)
            gdask.Client(cluster.scheduler_address)
""")


def test_client_starts_plugin_and_survives_its_death(env, tmp_path):
    elsewhere = pathlib.Path(env["XDG_RUNTIME_DIR"], "other")  # the client cannot see the scheduler's plugin
    elsewhere.mkdir(mode=0o700)
    options = ["--protocol=quic", "--host=127.0.0.1", "--port=0", "--dashboard-address=none"]
    other = env | {"XDG_RUNTIME_DIR": str(elsewhere)}
    scheduler = Process("scheduler", BINARY, "scheduler", *options, **other)
    try:
        address = scheduler.wait_for(r"quic://127\.0\.0\.1:\d+")
        run(env, tmp_path, f"""
    import gdask_token.pluginsocket

    gdask_token.pluginsocket.KEEP_TIME = {TEST}  # both clients use the plugin process whose ID the backend has

    with pytest.MonkeyPatch.context() as patch, pytest.raises(ImportError, match="uses a different token"):
        patch.setenv("GDASK_TOKEN", "x" * 32)
        gdask.Client({address!r})

    with gdask.Client({address!r}) as client:
        future = client.submit(pow, 2, 3, key="kept")
        client.set_metadata("before", 1)
        plugin = psutil.Process(distributed.comm.registry.get_backend("quic").info["pid"])
        assert psutil.Process() in plugin.parents()
        plugin.kill()
        plugin.wait(60)

        with gdask.Client({address!r}, set_as_default=False) as second:
            assert second.get_metadata("before") == 1
        worker = psutil.Popen([{str(BINARY)!r}, "worker", {address!r}, "--nthreads=1", "--no-dashboard"])
        try:
            assert future.result(60) == 8
        finally:
            worker.terminate()
            worker.wait(60)
""")
    finally:
        scheduler.stop()


def test_reload_tells_peers_that_have_their_own_plugin_process(env, tmp_path):
    run(env, tmp_path, """
    import pathlib
    file = pathlib.Path(__file__).with_name("cluster.yaml")
    file.write_text("plugins: {comm: {quic: {env: {EDITION: first}}}}")
    with gdask.Cluster(config=str(file), protocol="quic", **OPTIONS) as cluster:
        import subprocess, sys
        client = '''if True:
            import gdask, pathlib, subprocess, sys, os
            with gdask.Client(sys.argv[1]) as client:
                value = client.scatter(-41)
                pathlib.Path(sys.argv[2]).write_text("plugins: {comm: {quic: {env: {EDITION: second}}}}")
                subprocess.run([os.environ["GDASK_BIN"], "reload", sys.argv[1]], check=True)
                assert client.submit(abs, value).result() == 41'''
        subprocess.run([sys.executable, "-c", client, cluster.scheduler_address, file], check=True)
    """)
