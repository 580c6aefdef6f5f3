"""Run a cluster on test hosts and act as its client, as a subprocess of network.py.

Usage: networkcluster.py SIDE SCALE HOSTS DIRECTORY

The process prints a line when it is ready. For each job name that it then reads, it saves the result and
prints another line.
"""

from __future__ import annotations

import json
import os
import pickle
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

import distributed
from networkjobs import JOBS

TIMEOUT = 600  # seconds for the workers to start

# Without its profiler and with slower monitors, Dask spends its CPU time on the job alone.
DASK_SETTINGS = {
    "DASK_DISTRIBUTED__WORKER__PROFILE__ENABLED": "False",
    "DASK_DISTRIBUTED__ADMIN__TICK__INTERVAL": "500ms",
    "DASK_DISTRIBUTED__ADMIN__SYSTEM_MONITOR__INTERVAL": "5s",
    "MALLOC_TRIM_THRESHOLD_": "65536",  # as its nanny would set; without it, Dask keeps the memory that it has freed
}


def import_jobs() -> None:
    import networkjobs  # noqa: F401


def start_cluster(stack: ExitStack, side: str, hosts: list[dict[str, str]], directory: Path) -> distributed.Client:
    if side == "dask":
        program = [sys.executable, "-m", "dask"]
        scheduler = ["scheduler", "--no-dashboard"]
        worker = ["worker", "--no-dashboard", "--no-nanny"]
        env = {**os.environ, **DASK_SETTINGS}
        client_class = distributed.Client
    else:
        import gdask

        program = [os.environ["GDASK_BIN"]]
        scheduler = ["scheduler", "--state-directory", f"/tmp/{directory.name}"]
        worker = ["worker", "--worker-class=python"]
        env = dict(os.environ)
        client_class = gdask.Client

    file = str(directory / "scheduler.json")
    for host in hosts:
        role = scheduler if host is hosts[0] else [*worker, "--nthreads=1", "--memory-limit=2GB"]
        command = [*host["Enter"], *program, *role, "--host", host["IP"], "--scheduler-file", file]
        process = stack.enter_context(subprocess.Popen(command, env=env, stdin=subprocess.DEVNULL, stdout=sys.stderr))
        stack.callback(process.terminate)

    client: distributed.Client = stack.enter_context(client_class(scheduler_file=file, timeout=TIMEOUT))
    client.wait_for_workers(len(hosts) - 1, timeout=TIMEOUT)
    client.run(import_jobs)
    return client


def main() -> None:
    side, scale, hosts, directory = sys.argv[1:]
    with ExitStack() as stack:
        client = start_cluster(stack, side, json.loads(hosts), Path(directory))
        print(flush=True)

        for line in sys.stdin:
            result = JOBS[line.strip()](float(scale))
            Path(directory, "result").write_bytes(pickle.dumps(result))

            while any(client.has_what().values()):  # releasing the data is part of the job
                time.sleep(0.05)
            print(flush=True)


if __name__ == "__main__":
    main()
