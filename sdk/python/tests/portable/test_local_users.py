"""Who can use a cluster on a system that cannot identify local users. Another user is a process with other directories."""

import contextlib
import os
import re
import subprocess
import sys
import tempfile
import urllib.error
import urllib.request

import pytest

TIMEOUT = 120
GDASK = os.environ.get("GDASK_BIN", "gdask")


def new_user():
    with tempfile.TemporaryDirectory(dir="/tmp") as home:  # pytest's paths are too long for sockets
        os.mkdir(f"{home}/gdask", 0o700)  # an existing run directory takes precedence over the shared one in /tmp
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("XDG_", "GDASK_TOKEN"))}
        yield inherited | {"HOME": home, "XDG_RUNTIME_DIR": home}


@pytest.fixture
def owner():
    yield from new_user()


@pytest.fixture
def stranger():
    yield from new_user()


def run(user, *command):
    """Return whether the command succeeded, and its output."""
    done = subprocess.run(command, env=user, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=TIMEOUT, check=False)
    return done.returncode == 0, done.stdout


def succeeds(user, *command):
    ok, output = run(user, *command)
    assert ok, output
    return output.strip()


def fails(user, *command):
    ok, output = run(user, *command)
    assert not ok, output
    return output.strip()


@contextlib.contextmanager
def scheduler(user):
    """Yield the address and the dashboard link of a new scheduler."""
    command = [GDASK, "scheduler", "--port=0", "--dashboard-address=127.0.0.1:0"]
    with subprocess.Popen(command, env=user, stdout=subprocess.PIPE, text=True) as process:
        try:
            printed = (line.split()[-1] for line in process.stdout if line.startswith(("Scheduler at:", "Dashboard at:")))
            address, public = next(printed), next(printed)
            assert "/key-" not in public
            yield address, re.search(r"http://\S+/status", succeeds(user, GDASK, "status", address))[0]
        finally:
            process.kill()


def http_status(url):
    try:
        with urllib.request.urlopen(url, timeout=TIMEOUT) as response:
            return response.status
    except urllib.error.HTTPError as error:
        with error:
            return error.code


def test_default_access_owner_only(owner, stranger):
    with scheduler(owner) as (address, link):
        assert link in succeeds(owner, GDASK, "status", address)
        assert "requires the cluster token" in fails(stranger, GDASK, "status", address)
        assert "requires a token" in fails(stranger, sys.executable, "-c", f"import gdask; gdask.Client({address!r})")
        assert "add `import gdask_token`" in fails(owner, sys.executable, "-c", f"import distributed; distributed.Client({address!r})")
        succeeds(stranger | {"GDASK_TOKEN": succeeds(owner, GDASK, "token", address)}, GDASK, "status", address)

        assert (http_status(link), http_status(re.sub("/key-[^/]+", "", link))) == (200, 403)
        reader = stranger | {"GDASK_TOKEN": succeeds(owner, GDASK, "token", "--read-only", address)}
        assert "/key-" not in succeeds(reader, GDASK, "status", address) + succeeds(reader, GDASK, "logs", address)


def test_configured_token_found_by_owner(owner):
    with scheduler(owner | {"GDASK_TOKEN": "a-token-that-is-in-no-file"}) as (address, link):
        succeeds(owner, GDASK, "status", address)
        assert link in succeeds(owner, sys.executable, "-c", f"import gdask; print(gdask.Client({address!r})._repr_html_())")


def test_worker_rejects_unauthenticated_scheduler(owner, stranger):
    with scheduler(stranger | {"GDASK_ALLOW_UNAUTHENTICATED": "true"}) as (address, _):
        assert "did not prove that it knows your token" in fails(owner, GDASK, "worker", address, "--worker-class=threadpool")
        succeeds(stranger, GDASK, "status", address)


def test_conformance_suite_without_setup(owner):
    succeeds(owner, GDASK, "plugin", "test", "mycustom", "--run=^lifecycle/")


LOCAL_CLUSTER = """
import urllib.request
import distributed, gdask
from gdask_token import tokens

with gdask.LocalCluster(n_workers=2, threads_per_worker=1, worker_class=WORKER_CLASS, dashboard_address="127.0.0.1:0") as cluster:
    with gdask.Client(cluster) as client:
        first, second = client.nthreads()
        assert client.submit(len, client.submit(bytes, 10**6, workers=[first]), workers=[second]).result() == 10**6
        assert client.submit(lambda: distributed.get_client().scheduler_info()["type"]).result() == "Scheduler"
        assert urllib.request.urlopen(client.dashboard_link).status == 200
        tokens.remember(first, "another-token-of-enough-length")
        try:
            client.sync(distributed.comm.connect, first)
        except tokens.TokenError as error:
            assert "different token" in str(error), error
        else:
            raise AssertionError("the worker did not check the token")
        finally:
            tokens._remembered.clear()
"""


@pytest.mark.parametrize("worker_class", ["None", "'dask'", "distributed.Nanny"])
def test_local_cluster_checks_token_without_setup(owner, worker_class):
    succeeds(owner, sys.executable, "-c", LOCAL_CLUSTER.replace("WORKER_CLASS", worker_class))
