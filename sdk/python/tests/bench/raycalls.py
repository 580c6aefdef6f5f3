"""Run two of client.py's workloads on Ray, as its subprocess. Ray has its own environment, so this imports nothing of Dask's."""

from __future__ import annotations

import json
import os
import sys
import time

import ray


def same(x: int) -> int:
    return x


def main() -> None:
    os.environ["RAY_USAGE_STATS_ENABLED"] = "0"
    ray.init(num_cpus=2, include_dashboard=False, log_to_driver=False, _node_ip_address="127.0.0.1")
    submit = ray.remote(same).remote
    workloads = {
        "latency": lambda tasks: [ray.get(submit(n)) for n in range(tasks)],
        "submit": lambda tasks: ray.get([submit(n) for n in range(tasks)]),
    }

    ray.get([submit(n) for n in range(100)])  # warm up imports and connections
    print(json.dumps("ready"), flush=True)
    for line in sys.stdin:
        name, tasks = line.split()
        seconds = {}
        if workload := workloads.get(name):
            start = time.perf_counter()
            results = workload(int(tasks))
            seconds["wall"] = (time.perf_counter() - start) / int(tasks)
            assert results == list(range(int(tasks)))
        print(json.dumps(seconds), flush=True)
    ray.shutdown()


if __name__ == "__main__":
    main()
