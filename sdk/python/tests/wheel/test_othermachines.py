"""Tests that untrusted Dask clients and workers, such as remote ones, authenticate with a token or certificates."""

from __future__ import annotations

import asyncio
import functools
import itertools
import os
import secrets
import shutil
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from distributed import Client
from distributed.comm import Comm, CommClosedError, core, listen, tcp

import gdask
import gdask_token
from conftest import WAIT
from gdask._clusters import security
from gdask_token import peers, tokens

Start = Callable[..., str]
TOKEN = secrets.token_hex(16)

run = functools.partial(subprocess.run, check=False, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Give the cluster an empty home directory, isolated from the user's files and environment variables."""
    for name in ("GDASK_TOKEN", "GDASK_TOKEN_FILE", "GDASK_SCHEDULER_ADDRESS", "DASK_SCHEDULER_ADDRESS", "XDG_CONFIG_HOME"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("HOME", str(tmp_path / "here"))
    monkeypatch.setattr(tokens, "_remembered", {})
    return tmp_path / "there"


@pytest.fixture
def start(gdask_command: str, home: Path) -> Iterator[Start]:
    """Start a scheduler that treats every peer as remote instead of as its own user, and return its address."""
    processes = []

    def start(*flags: str, knows_user: bool = False, **variables: str) -> str:
        words = [gdask_command, "scheduler", "--port=0", "--dashboard-address=none", *flags]
        if not knows_user:
            if run([shutil.which("unshare") or "false", "--user", "true"]).returncode != 0:
                pytest.skip("this system lets nobody make a user namespace")
            words[:0] = ["unshare", "--user"]
        environment = {**os.environ, "HOME": str(home), "GDASK_PYTHON": sys.executable, **variables}
        process = subprocess.Popen(words, env=environment, stdout=subprocess.PIPE, text=True)
        processes.append(process)
        assert process.stdout
        return process.stdout.readline().split()[-1]

    yield start
    for process in processes:
        process.terminate()
        process.communicate()


def token_file(home: Path) -> Path:
    return home / ".config" / "gdask" / "token"


@pytest.mark.parametrize("place", ["GDASK_TOKEN", "GDASK_TOKEN_FILE", "home", "scheduler file"])
def test_client_presents_token(start: Start, home: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, place: str) -> None:
    address: str | None = start(f"--scheduler-file={tmp_path / 'scheduler.json'}")
    arguments = {}
    if place == "GDASK_TOKEN":
        monkeypatch.setenv(place, token_file(home).read_text())
    elif place == "GDASK_TOKEN_FILE":
        monkeypatch.setenv(place, str(token_file(home)))
    elif place == "home":
        monkeypatch.setenv("HOME", str(home))
    else:
        address, arguments = None, {"scheduler_file": str(tmp_path / "scheduler.json")}
    with gdask.Client(address, **arguments) as client:
        assert client.scheduler_info()["type"] == "Scheduler"


def test_client_missing_token_error(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    address = start()
    with pytest.raises(gdask_token.TokenError, match="no token found.*set GDASK_TOKEN to the output of `gdask token`"):
        gdask.Client(address)
    monkeypatch.setenv("GDASK_TOKEN", "x" * 32)
    with pytest.raises(gdask_token.TokenError, match="this program uses a different token") as refused:
        gdask.Client(address)
    assert "xxx" not in str(refused.value)


@pytest.mark.parametrize("scheme", ["tcp", "tls"])
def test_read_only_token_rejected_for_same_user(
    start: Start, gdask_command: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, scheme: str
) -> None:
    scheduler_file = tmp_path / "scheduler.json"
    address = start(f"--scheduler-file={scheduler_file}", knows_user=True, GDASK_TOKEN=TOKEN, GDASK_SECURITY=str(scheme == "tls").lower())
    assert address.startswith(scheme)
    shared = tmp_path / "shared"
    shared.write_text(run([gdask_command, "token", "--read-only", address], check=True).stdout)
    shared.chmod(0o644)
    monkeypatch.setenv("GDASK_TOKEN_FILE", str(shared))
    with pytest.raises(gdask_token.TokenError, match="registering a client.*the token is read-only"):
        gdask.Client(scheduler_file=str(scheduler_file))
    if scheme == "tcp":
        with pytest.raises(gdask_token.TokenError, match="the token is read-only"):
            Client(address)


@pytest.fixture
def installed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Let Dask's commands discover what the installed package provides, even when testing the source tree."""
    package = Path(gdask_token.__file__).parent
    information = tmp_path / "installed" / "gdask-0.dist-info"
    information.mkdir(parents=True)
    (information / "METADATA").write_text("Metadata-Version: 2.1\nName: gdask\nVersion: 0\n")
    (information / "entry_points.txt").write_text("[dask_cli]\ngdask = gdask_token.daskcommand:main\n")
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join([str(information.parent), str(package.parent)]))


def dask_worker(address: str, *flags: str) -> subprocess.Popen[str]:
    return subprocess.Popen([sys.executable, "-m", "dask", "worker", address, "--nthreads=1", *flags], stderr=subprocess.PIPE, text=True)


@pytest.fixture
def machines(home: Path) -> Iterator[tuple[list[str], list[str], str]]:
    """Simulate two hosts with network namespaces. Yield a command prefix for each and the first one's address."""
    here, there = f"gdask-{os.getpid()}-1", f"gdask-{os.getpid()}-2"
    if os.getuid() != 0 or not shutil.which("ip") or run(["ip", "netns", "add", here]).returncode != 0:
        pytest.skip("only root can make machines of namespaces, with the command ip")
    try:
        run(["ip", "netns", "add", there], check=True)
        run(["ip", "link", "add", "wire", "netns", here, "type", "veth", "peer", "name", "wire", "netns", there], check=True)
        for name, address in ((here, "10.99.0.1"), (there, "10.99.0.2")):
            run(["ip", "-n", name, "address", "add", f"{address}/24", "dev", "wire"], check=True)
            run(["ip", "-n", name, "link", "set", "lo", "up"], check=True)
            run(["ip", "-n", name, "link", "set", "wire", "up"], check=True)
        yield ["ip", "netns", "exec", here], ["ip", "netns", "exec", there], "10.99.0.1"
    finally:
        for name in (here, there):
            run(["ip", "netns", "delete", name])


PROGRAM = """
import sys
import gdask
with gdask.Client(sys.argv[1]) as client:
    client.wait_for_workers(2)
    values = [client.submit(pow, i, 2, workers=[w]) for i, w in enumerate(client.scheduler_info()["workers"], 2)]
    print([client.submit(lambda *v: sum(v), *values, workers=[w], pure=False).result() for w in client.scheduler_info()["workers"]])
"""

STRANGER = """
import asyncio, sys
from distributed import rpc
async def ask():
    async with rpc(sys.argv[1]) as worker:
        print(await worker.identity())
asyncio.run(ask())
"""


def test_token_authenticates_remote_dask(
    gdask_command: str, home: Path, installed: None, machines: tuple[list[str], list[str], str]
) -> None:
    here, there, host = machines
    environment = {**os.environ, "GDASK_PYTHON": sys.executable, "GDASK_TOKEN": TOKEN}
    start = functools.partial(subprocess.Popen, text=True, env=environment)
    flags = ["--host", host, "--port=0", "--worker-class=python", "--n-workers=1", "--dashboard-address=none"]
    cluster = start([*here, gdask_command, *flags], stdout=subprocess.PIPE)
    assert cluster.stdout
    printed = itertools.takewhile(lambda line: "Interrupt" not in line, cluster.stdout)
    lines = {line.partition(":")[0].strip(): line.split() for line in printed}
    address, worker_here = lines["Scheduler at"][2], lines["Worker 0"][2]
    worker = start([*there, sys.executable, "-m", "dask", "worker", address, "--nthreads=1"], stderr=subprocess.PIPE)
    try:
        assert run([*there, sys.executable, "-c", PROGRAM, address], env=environment, timeout=WAIT).stdout == "[13, 13]\n"
        stranger = run([*there, sys.executable, "-c", STRANGER, worker_here])
        assert "a certificate or its token; set GDASK_TOKEN" in stranger.stderr
        assert stranger.stdout == ""
    finally:
        worker.terminate()
        _, log = worker.communicate()
        cluster.terminate()
        cluster.communicate()
    assert "Registered to" in log
    assert TOKEN not in log


SSH = """#!/bin/sh
# Runs a command on the other machine. The options of ssh that have a value are -o.
while [ "$1" != "${1#-}" ]; do [ "$1" = -o ] && shift; shift; done
shift
exec %s sh -c "$*"
"""


@pytest.mark.parametrize(("flags", "scheme"), [([], "tls"), (["--protocol=tcp"], "tcp")])
def test_credentials_passed_to_remote_workers(
    gdask_command: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, machines: tuple[list[str], list[str], str],
    flags: list[str], scheme: str,
) -> None:
    here, there, host = machines
    (tmp_path / "ssh").write_text(SSH % " ".join(there))
    (tmp_path / "ssh").chmod(0o700)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setenv("GDASK_PYTHON", sys.executable)
    command = [gdask_command, "ssh", "10.99.0.2", "--host", host, "--port=0", "--worker-class=python", "--dashboard-address=none"]
    cluster = subprocess.Popen([*here, *command, *flags], stdout=subprocess.PIPE, text=True)
    try:
        assert cluster.stdout
        printed = "".join(itertools.takewhile(lambda line: "Interrupt" not in line, cluster.stdout))
        assert f"Worker 0:      {scheme}://10.99.0.2:" in printed
    finally:
        cluster.terminate()
        cluster.communicate()


class Worker:
    """A stub with only the worker attributes that the listener needs."""

    scheduler = SimpleNamespace(address="tcp://127.0.0.1:1")
    accepted = 0

    async def handle_comm(self, comm: Comm) -> None:
        self.accepted += 1
        await comm.write(await comm.read())


@pytest.mark.parametrize("first", ["proof", "other token", "request", "pickle"])
def test_worker_challenges_unknown_peers(monkeypatch: pytest.MonkeyPatch, home: Path, first: str) -> None:
    monkeypatch.setattr(peers, "user_of", lambda connection: None)  # simulate a remote peer
    monkeypatch.setattr(tokens, "asking", {Worker.scheduler.address})
    monkeypatch.setattr(tokens, "_remembered", {Worker.scheduler.address: TOKEN})
    worker = Worker()

    async def connect() -> Any:
        async with listen("tcp://127.0.0.1:0", worker.handle_comm) as listener:
            address = listener.contact_address
            tokens.remember(address, "x" * 32 if first == "other token" else TOKEN)
            if first in ("proof", "other token"):
                comm = await core.connect(address)
            else:
                comm = await tcp.TCPConnector().connect(address.removeprefix("tcp://"))  # Dask's own connector
                await comm.write(comm.handshake_info() if first == "request" else {"compression": Explosive()})
                await comm.read()
            await comm.write({"op": "identity"})
            try:
                return await comm.read()
            finally:
                comm.abort()

    if first == "proof":
        assert asyncio.run(connect()) == {"op": "identity"}
    elif first == "other token":
        with pytest.raises(gdask_token.TokenError, match="this program uses a different token"):
            asyncio.run(connect())
    elif first == "request":
        assert "install gdask" in asyncio.run(connect())["exception_text"]
    else:
        with pytest.raises(CommClosedError):
            asyncio.run(connect())
    assert worker.accepted == (first == "proof")
    assert not Explosive.exploded


class Explosive:
    """An object that has a harmful side effect when unpickled."""

    exploded = False

    def __reduce__(self) -> tuple[Callable[..., Any], tuple[Any, ...]]:
        return setattr, (Explosive, "exploded", True)


def test_worker_missing_token_exits(start: Start, installed: None) -> None:
    worker = dask_worker(start(), "--no-nanny")
    _, log = worker.communicate()
    assert "set GDASK_TOKEN to the output of `gdask token`" in log
    assert worker.returncode != 0


JOIN = """
import asyncio, sys, dask, distributed

async def join():
    assert "gdask_token" not in sys.modules
    async with getattr(distributed, sys.argv[1])(sys.argv[2], nthreads=1):
        assert "gdask" not in str(dask.config.get("distributed.worker.preload"))

asyncio.run(join())
"""


@pytest.mark.parametrize("server", ["Worker", "Nanny"])
def test_worker_in_process_uses_token(start: Start, installed: None, monkeypatch: pytest.MonkeyPatch, server: str) -> None:
    monkeypatch.setenv("GDASK_TOKEN", TOKEN)
    done = run([sys.executable, "-c", JOIN, server, start()], timeout=WAIT)
    assert done.returncode == 0, done.stderr


def test_nanny_propagates_token_and_preloads(start: Start, installed: None, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("GDASK_TOKEN", TOKEN)
    address = start()
    monkeypatch.setenv("DASK_DISTRIBUTED__WORKER__PRELOAD", "['colorsys']")
    worker = dask_worker(address)
    try:
        with gdask.Client(address) as client:
            client.wait_for_workers(1, timeout=WAIT)
    finally:
        worker.terminate()
        _, log = worker.communicate()
    assert "preload: colorsys" in log and "gdask_token" not in log


def test_jobqueue_refuses_configured_class(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    jobqueue = pytest.importorskip("dask_jobqueue")
    monkeypatch.setenv("GDASK_WORKER_CLASS", "sandbox")
    options = {"host": "127.0.0.1", "dashboard_address": False}
    with pytest.raises(RuntimeError, match="selects worker class sandbox"):
        jobqueue.SLURMCluster(cores=1, memory="1GB", scheduler_cls=gdask.Scheduler, scheduler_options=options)

    options["worker_class"] = "dask"
    jobqueue.SLURMCluster(cores=1, memory="1GB", scheduler_cls=gdask.Scheduler, scheduler_options=options).close()


def test_jobs_without_certificates_load_token_support(home: Path) -> None:
    jobqueue = pytest.importorskip("dask_jobqueue")
    options = {"host": "127.0.0.1", "dashboard_address": ":0"}
    with jobqueue.SLURMCluster(cores=1, memory="1GB", protocol="tcp://", scheduler_cls=gdask.Scheduler, scheduler_options=options) as slurm:
        assert f"{sys.executable} -m gdask_token -m distributed.cli.dask_worker tcp://" in slurm.job_script()
    assert "--nthreads" in run([sys.executable, "-m", "gdask_token", "-m", "distributed.cli.dask_worker", "--help"]).stdout


def test_client_finds_own_certificates(start: Start) -> None:
    made = security.temporary()
    address = start(knows_user=True, **security.scheduler_environment(made))
    with gdask.Client(address) as client:
        assert client.scheduler_info()["address"] == address
        assert "PRIVATE KEY" not in repr(client.security)
    with pytest.raises(ValueError, match="requires a client certificate"):
        gdask.Client("tls://127.0.0.1:1")


@pytest.mark.parametrize("with_certificates", [False, True])
def test_scheduler_from_environment(
    start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, with_certificates: bool
) -> None:
    file = tmp_path / "scheduler.json"
    variables = security.scheduler_environment(security.temporary()) if with_certificates else {}
    address = start(f"--scheduler-file={file}", knows_user=with_certificates, **variables)
    monkeypatch.setenv("GDASK_SCHEDULER_FILE", str(file))
    with gdask.Client() as client:
        assert client.scheduler_info()["address"] == address
    monkeypatch.setenv("GDASK_SCHEDULER_ADDRESS", address)
    monkeypatch.setenv("GDASK_SCHEDULER_FILE", "not read")
    with gdask.Client() as client:
        assert client.scheduler_info()["address"] == address


def test_token_proof_withheld_from_other_user(start: Start, home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("GDASK_TOKEN", TOKEN)
    address = start()
    token_file(home).parent.mkdir(parents=True, exist_ok=True)
    token_file(home).write_text(TOKEN)
    token_file(home).chmod(0o600)
    monkeypatch.setattr(peers, "user_of", lambda connection: os.getuid() + 1)
    with gdask.Client(address):  # the token belongs to the other user
        pass
    monkeypatch.setenv("HOME", str(home))
    with pytest.raises(gdask_token.TokenError, match=f"belongs to another user \\(UID {os.getuid() + 1}\\)"):
        gdask.Client(address)


@pytest.mark.parametrize("host", ["127.0.0.1", "::1", "::ffff:127.0.0.1"])
def test_server_user_lookup(host: str) -> None:
    family = {"family": socket.AF_INET6, "dualstack_ipv6": True} if ":" in host else {}
    with socket.create_server(("", 0), **family) as server, socket.create_connection((host, server.getsockname()[1])) as connection:
        accepted, _ = server.accept()
        with accepted:
            assert peers.user_of(connection) == peers.user_of(accepted) == os.getuid()


@pytest.mark.parametrize(("text", "mode", "problem"), [
    ("short", 0o600, "is invalid: got 5 characters"), ("x" * 32, 0o644, "is accessible to other users"),
])
def test_token_file_invalid(
    start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, text: str, mode: int, problem: str
) -> None:
    path = tmp_path / "token"
    path.write_text(text)
    path.chmod(mode)
    monkeypatch.setenv("GDASK_TOKEN_FILE", str(path))
    with pytest.raises(gdask_token.TokenError, match=f"{path} {problem}"):
        gdask.Client(start())
