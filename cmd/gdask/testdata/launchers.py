"""For each configuration file, print what Python's local cluster classes would start. See launchers_test.go."""

import asyncio
import json
import sys
import warnings

import gdask
from gdask._clusters import scheduleroptions
from gdask._clusters.pythonworker import PythonWorker


def plan(cls, file):
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        cluster = cls(config=file, asynchronous=True)  # nothing starts until it is awaited
    cluster.status = gdask.Status.closed

    found = {"Warnings": " ".join(str(warning.message) for warning in caught), "Name": cluster.name, "Workers": len(cluster.worker_spec)}
    options = cluster.scheduler_spec["options"]
    if cluster._pools:
        return found | {"Cluster": {"Args": options["options"].flags}}

    if adapt := cluster._gdask_plan.configured.adapt:
        found["Adapt"] = adapt | {name: int(adapt[name] * 1e9) for name in ("interval", "target_duration")}

    options = gdask.Scheduler(**options).options
    found["Scheduler"] = {"Args": scheduleroptions.arguments(options), "Env": scheduleroptions.environment(options)}
    if issubclass(cluster.new_spec["cls"], PythonWorker):
        arguments, variables = cluster.new_spec["cls"]("tcp://127.0.0.1:1", **cluster.new_spec["options"]).command()
        found["Worker"] = {"Args": arguments[3:], "Env": variables}
    return found


async def main():
    classes = gdask.LocalCluster, gdask.SubprocessCluster
    print(json.dumps({file: {cls.__name__: plan(cls, file) for cls in classes} for file in sys.argv[1:]}))


asyncio.run(main())
