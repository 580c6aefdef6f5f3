"""Measure what send="environment" costs, and check it against its targets (Linux).

    environments.py TREE RELEASED_TREE [--rounds N]

Each tree has bin/gdask and sdk/python. The packages of the interpreter that runs this are sent, so it should have
Dask, pandas, PyArrow, scikit-learn, IPython and little else. The command fails if a result is wrong or a target is missed.

Transfers go to two workers that share a host and have no Python. Proxies count the bytes that they receive, and
the client's bytes in both directions. The client's bytes and CPU time are those of connecting, less those of connecting
without `send`. For short tasks, four clusters take turns, and a ratio is the median of the rounds' ratios.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any

TIMEOUT = 600  # seconds for one program

WORK = """
import os

import pandas
import pyarrow
import sklearn.linear_model

RATE = 2


def fit():
    table = pyarrow.table({"x": [0, 1], "y": [0, RATE]}).to_pandas()
    return round(sklearn.linear_model.LinearRegression().fit(table[["x"]], table.y).coef_[0]), os.getpid()
"""

# The program waits after connecting, so that the bytes of connecting can be read.
PROGRAM = """
import json, os, sys, time

from gdask import Client

import work

address, send, action, *workers = sys.argv[1:]
cpu, start = sum(os.times()[:4]), time.perf_counter()
with Client(address, **({"send": send} if send else {})) as client:
    print(json.dumps({"cpu": sum(os.times()[:4]) - cpu}), flush=True)
    sys.stdin.readline()

    if action == "fit":
        rates, pids = zip(*client.gather([client.submit(work.fit, pure=False, workers=[worker]) for worker in workers]))
        print(json.dumps({"rates": rates, "pids": pids, "seconds": time.perf_counter() - start}))
"""

SHORT_TASKS = """
import json, sys, time

from gdask import Client

import short

address, send, first = sys.argv[1:]
with Client(address, **({"send": send} if send else {})) as client:
    client.wait_for_workers(2)
    times = []
    for low in range(int(first), int(first) + 20_000, 5_000):
        start = time.perf_counter()
        assert client.gather(client.map(short.inc, range(low, low + 5_000))) == list(range(low + 1, low + 5_001))
        times.append(time.perf_counter() - start)
    print(json.dumps(min(times[1:])))
"""


# Cells run in IPython itself, without a kernel's messages. Those without an edit take turns with and without gdask's hooks.
NOTEBOOK = """
import importlib, json, pathlib, statistics, sys, time

from IPython.core.interactiveshell import InteractiveShell

shell = InteractiveShell.instance()
address, *workers = sys.argv[1:]

def run(cell):
    start = time.perf_counter()
    shell.run_cell(cell).raise_error()
    return time.perf_counter() - start

run("%load_ext autoreload\\n%autoreload 2\\nimport importlib, os")
hooks = {event: list(functions) for event, functions in shell.events.callbacks.items()}
run(f"import gdask\\nclient = gdask.Client({address!r}, send='environment')")
run("modules = [importlib.import_module(f'many.m{i}') for i in range(2000)]")
ALL = f"rates = client.gather([client.submit(modules[0].rate, pure=False, workers=[worker]) for worker in {workers}])"
run(ALL)

ours = shell.events.callbacks
added = []
for _ in range(20):
    with_gdask = run("client._gdask.code.follow_edits()")  # what a submission does first
    shell.events.callbacks = hooks
    added.append(with_gdask - run("pass"))
    shell.events.callbacks = ours

print(json.dumps({"added": statistics.median(added)}), flush=True)
sys.stdin.readline()

file = pathlib.Path("many/m0.py")
file.write_text(file.read_text().replace("return 2", "return 3"))
seconds = run(ALL)
print(json.dumps({"seconds": seconds, "rates": shell.user_ns["rates"]}))
run("client.close()")
"""


class Proxy:
    """Forwards connections to a local port, and counts their bytes."""

    def __init__(self, stack: ExitStack, port: int) -> None:
        self.port = port
        self.bytes = 0
        self.received = 0  # the part of them that came from the port
        self.lock = threading.Lock()
        self.listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.address = f"tcp://127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        with contextlib.suppress(OSError):  # the cluster has stopped
            while True:
                near, _ = self.listener.accept()
                far = socket.create_connection(("127.0.0.1", self.port))
                for source, target in ((near, far), (far, near)):
                    target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    threading.Thread(target=self.copy, args=(source, target, source is far), daemon=True).start()

    def copy(self, source: socket.socket, target: socket.socket, is_from_port: bool) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 20):
                with self.lock:
                    self.bytes += len(data)
                    self.received += len(data) if is_from_port else 0
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)


class Cluster:
    """A scheduler with its own home directory. Its clients share another one, and its workers a third."""

    def __init__(self, stack: ExitStack, tree: Path, project: Path) -> None:
        self.stack, self.tree, self.project = stack, tree, project
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.log = stack.enter_context(open(self.directory / "log", "a"))

        # As installed from the wheel. The source tree would count as the program's code.
        self.packages = self.directory / "site-packages"
        for name in ("gdask", "gdask_compat", "gdask_pickle", "gdask_token"):
            shutil.copytree(tree / "sdk/python" / name, self.packages / name, ignore=shutil.ignore_patterns("*.go"))

        file = self.directory / "scheduler.json"
        scheduler = self.start("scheduler", "--port", "0", "--dashboard-address", "none", "--scheduler-file", str(file))
        while not file.exists():
            if scheduler.poll() is not None:
                raise self.failure("the scheduler exited")
            time.sleep(0.05)

        self.address = json.loads(file.read_text())["address"]
        self.port = int(self.address.rpartition(":")[2])

    def variables(self, role: str) -> dict[str, str]:
        (self.directory / role).mkdir(exist_ok=True)
        return {"HOME": str(self.directory / role), "PATH": "/nonexistent"}

    def start(self, role: str, *arguments: str, **variables: str) -> subprocess.Popen[bytes]:
        command = [self.tree / "bin/gdask", role, "--host", "127.0.0.1", *arguments]
        env = self.variables(role) | variables
        process = self.stack.enter_context(subprocess.Popen(command, cwd=self.directory, env=env, stdout=self.log, stderr=self.log))
        self.stack.callback(process.terminate)
        return process

    def start_workers(self, address: str, **variables: str) -> list[str]:
        names = ["first", "second"]
        for name in names:
            self.start("worker", address, "--nthreads", "1", "--name", name, **variables)
        return names

    def client(self, *arguments: str) -> subprocess.Popen[str]:
        env = self.variables("client") | {"GDASK_BIN": str(self.tree / "bin/gdask"), "PYTHONPATH": str(self.packages)}
        process = subprocess.Popen(
            [sys.executable, *arguments], cwd=self.project, env=env, text=True,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self.log,
        )  # fmt: skip

        timer = threading.Timer(TIMEOUT, process.kill)
        timer.start()
        self.stack.callback(timer.cancel)
        return process

    def output(self, client: subprocess.Popen[str]) -> Any:
        out, _ = client.communicate("\n")
        if client.returncode:
            raise self.failure(f"a client exited with code {client.returncode}")
        return json.loads(out or "{}")

    def failure(self, what: str) -> SystemExit:
        return SystemExit(f"{what}:\n{(self.directory / 'log').read_text()[-5000:]}")


class Report:
    """Prints the rows of a table, and remembers whether any missed its target."""

    def __init__(self) -> None:
        self.missed = False
        print("| Measurement | Result | Target | |\n| --- | --- | --- | --- |", flush=True)

    def row(self, label: str, result: float, target: float) -> None:
        self.missed |= result > target
        print(f"| {label} | {result:.4g} | {target:.4g} | {'missed' if result > target else 'met'} |", flush=True)


def transfers(stack: ExitStack, tree: Path, project: Path, report: Report) -> None:
    cluster = Cluster(stack, tree, project)
    uplink, downlink = Proxy(stack, cluster.port), Proxy(stack, cluster.port)
    workers = cluster.start_workers(downlink.address)

    def run(send: str, rate: int | None = None) -> dict[str, Any]:
        up, down = uplink.bytes, downlink.received
        client = cluster.client("program.py", uplink.address, send, "fit" if rate else "connect", *workers)
        assert client.stdout
        costs = json.loads(client.stdout.readline() or "{}") | {"up": uplink.bytes - up}
        costs |= cluster.output(client) | {"down": downlink.received - down}
        if rate and costs["rates"] != [rate, rate]:
            raise cluster.failure(f"got the rates {costs['rates']}, expected {rate}")
        return costs

    run("")  # compiles the client's modules
    plain = run("")

    first = run("environment", 2)
    report.row("First use: client to scheduler (MB)", (first["up"] - plain["up"]) / 1e6, 200)
    report.row("First use: scheduler to a host with two workers (MB)", first["down"] / 1e6, 200)
    report.row("First use: client CPU time (s)", first["cpu"] - plain["cpu"], 12)

    same = run("environment", 2)
    report.row("Unchanged: client to scheduler (kB)", (same["up"] - plain["up"]) / 1e3, 10)
    report.row("Unchanged: client CPU time (s)", same["cpu"] - plain["cpu"], 0.5)
    report.row("Unchanged: restarted workers", len({*same["pids"]} - {*first["pids"]}), 0)

    start = time.perf_counter()
    for process in [cluster.client("-c", "import distributed, work") for _ in workers]:
        cluster.output(process)
    imports = time.perf_counter() - start

    (project / "work.py").write_text(WORK.replace("RATE = 2", "RATE = 3"))
    edited = run("environment", 3)
    report.row("One-line edit: client to scheduler (kB)", (edited["up"] - plain["up"]) / 1e3, 100)
    report.row("One-line edit: scheduler to the host (kB)", edited["down"] / 1e3, 100)
    report.row(f"One-line edit: time to the new result, less {imports:.1f} s of imports (s)", edited["seconds"] - imports, 2)


def notebook(stack: ExitStack, tree: Path, report: Report) -> None:
    project = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    (project / "many").mkdir()
    (project / "many/__init__.py").touch()
    for number in range(2000):
        others = "".join(f"\n\ndef f{i}(x):\n    return x * {number} + {i}\n" for i in range(50))
        (project / f"many/m{number}.py").write_text(f"def rate():\n    return 2\n{others}")

    cluster = Cluster(stack, tree, project)
    uplink = Proxy(stack, cluster.port)
    workers = cluster.start_workers(cluster.address)
    client = cluster.client("-c", NOTEBOOK, uplink.address, *workers)
    assert client.stdout
    idle = json.loads(client.stdout.readline() or "{}")

    start = time.perf_counter()
    for process in [cluster.client("-c", "import distributed, many.m0") for _ in workers]:
        cluster.output(process)
    imports = time.perf_counter() - start

    up = uplink.bytes
    edited = cluster.output(client)
    if edited["rates"] != [3, 3]:
        raise cluster.failure(f"got the rates {edited['rates']}, expected 3")

    report.row("Notebook with 2,000 modules: time added to a cell without an edit (ms)", idle["added"] * 1e3, 20)
    report.row("Notebook, one-line edit: client to scheduler (kB)", (uplink.bytes - up) / 1e3, 100)
    report.row(f"Notebook, one-line edit: results of both workers, less {imports:.1f} s of imports (s)", edited["seconds"] - imports, 1)


def short_tasks(stack: ExitStack, tree: Path, released: Path, project: Path, report: Report, rounds: int) -> None:
    sides = [(source, send) for source in (released, tree) for send in ("", "environment")]
    clusters = {side: Cluster(stack, side[0], project) for side in sides}
    for cluster in clusters.values():
        cluster.start_workers(cluster.address, GDASK_PYTHON=sys.executable, PYTHONPATH=str(project))

    times: dict[tuple[Path, str], list[float]] = {side: [] for side in sides}
    for number in range(rounds):
        for side in sorted(sides, reverse=number % 2 == 1):
            cluster = clusters[side]
            times[side].append(cluster.output(cluster.client("shorttasks.py", cluster.address, side[1], str(number * 100_000))))

    for send, label in (("", "without send"), ("environment", "with send")):
        before = times[released, send]
        ratio = statistics.median(ours / theirs for ours, theirs in zip(times[tree, send], before))
        report.row(f"5,000 short tasks {label}: time divided by a release's {statistics.median(before):.2f} s", ratio, 1.02)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("tree", type=Path, help="the source tree to measure")
    parser.add_argument("released", type=Path, help="the source tree of a release, for the speed of short tasks")
    parser.add_argument("--rounds", type=int, default=15, help="rounds of short tasks; 0 skips them (default: 15)")
    options = parser.parse_args()

    report = Report()
    with tempfile.TemporaryDirectory() as directory:
        project = Path(directory)
        files = {"work.py": WORK, "program.py": PROGRAM, "shorttasks.py": SHORT_TASKS, "short.py": "def inc(x):\n    return x + 1\n"}
        for name, text in files.items():
            (project / name).write_text(text)

        with ExitStack() as stack:
            transfers(stack, options.tree.resolve(), project, report)
        with ExitStack() as stack:
            notebook(stack, options.tree.resolve(), report)
        if options.rounds:
            with ExitStack() as stack:
                short_tasks(stack, options.tree.resolve(), options.released.resolve(), project, report, options.rounds)

    sys.exit(report.missed)


if __name__ == "__main__":
    main()
