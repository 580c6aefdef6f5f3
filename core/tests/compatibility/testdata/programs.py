"""Python programs that worked with a release. Usage: programs.py FUNCTION [ARGUMENT...]

Never adapt a program to a later release: that is the break which it exists to find.
"""

import contextlib
import importlib
import os
import pathlib
import sys
import time

import dask
import distributed

import gdask


class Counter:
    value = 0

    def add(self, amount):
        self.value += amount
        return self.value


class Marker(distributed.WorkerPlugin):
    def setup(self, worker):
        worker.marked = True


def nested(x):
    with distributed.worker_client() as client:
        return client.submit(abs, x).result()


def check_tasks(client):
    assert client.submit(sum, client.map(abs, range(-100, 0))).result() == 5050
    assert client.submit(len, client.scatter(bytes(3_000_000))).result() == 3_000_000
    assert isinstance(client.submit(int, "x").exception(), ValueError)
    assert client.submit(nested, -3).result() == 3
    assert client.submit(Counter, actor=True).result().add(2).result() == 2

    table = list(range(5000))

    def look_up(i):  # large enough for the tasks to share its pickle
        return table[i]

    graph = {("item", i): (look_up, i) for i in range(300)}
    graph["total"] = (sum, list(graph))
    assert client.get(graph, "total") == sum(range(300))

    client.register_plugin(Marker())
    assert list(client.run(lambda dask_worker: dask_worker.marked).values()) == [True]


def tasks(address):
    with gdask.Client(address) as client:
        check_tasks(client)


def local_cluster(worker_class, *checks):
    pathlib.Path("nearby.py").write_text("def one(): return 1")
    sys.path.append(os.getcwd())
    dask.config.set({"mine.value": 2})

    options = {"n_workers": 1, "threads_per_worker": 1, "dashboard_address": None}
    with gdask.LocalCluster(worker_class=worker_class, **options) as cluster, gdask.Client(cluster) as client:
        check_tasks(client)
        if "inherits" in checks:
            assert client.submit(importlib.import_module("nearby").one).result() == 1
            assert client.submit(lambda: dask.config.get("mine.value")).result() == 2


def inspected_tuple(address):
    with gdask.Client(address) as client:
        assert client.submit(divmod, 7, 2).result() == (3, 1)


def rate(address, *uploads):
    with gdask.Client(address) as client:
        for path in uploads:
            client.upload_file(path)
        print(client.submit(lambda: importlib.import_module("rates").RATE).result())


def worker_names(address):
    def name(_):
        return distributed.get_worker().name

    with gdask.Client(address) as client:
        names = set(client.gather(client.map(name, range(40))))
        names.update(client.run(lambda dask_worker: dask_worker.name).values())
        print(*sorted(names))


def refused_code(address):
    with gdask.Client(address) as client:
        for nanny in (False, True):
            with contextlib.suppress(Exception):
                client.run(os.mkdir, os.path.abspath("ran"), nanny=nanny)
            assert not os.path.exists("ran"), f"client.run(nanny={nanny}) ran code"


def one_task(address):
    with gdask.Client(address) as client:
        print("result:", client.submit(abs, -1).result(), flush=True)


def dashboard_port(address, template):
    with gdask.Client(address) as client:
        print(client.run_on_scheduler(lambda dask_scheduler: template.format(dask_scheduler.services["dashboard"])))


def sleeping_tasks(address, prefix, finished, unfinished):
    """Finish some tasks of a prefix, and leave others waiting for a task that never finishes."""
    with gdask.Client(address) as client:
        done = [client.submit(time.sleep, 0.05, key=f"{prefix}-{i}") for i in range(int(finished))]
        client.gather(done)

        never = client.submit(float, key="never", resources={"missing": 1})
        waiting = [client.submit(time.sleep, never, key=f"{prefix}-{len(done) + i}") for i in range(int(unfinished))]
        client.publish_dataset(done + waiting, name=prefix)


def store_state(address):
    with gdask.Client(address) as client:
        pending = client.submit(pow, 2, 10, resources={"later": 1})
        distributed.fire_and_forget(pending)
        client.publish_dataset(pending=pending)
        client.set_metadata(["a", "b"], 1)
        client.register_plugin(distributed.diagnostics.plugin.ForwardLoggingPlugin("stored", 0, "stored"), name="stored")
        distributed.Variable("variable").set(3)
        distributed.Event("event").set()

        queue = distributed.Queue("queue")
        queue.put(4)
        queue.put("five")


def check_state(address):
    with gdask.Client(address) as client:
        assert client.get_dataset("pending").result() == 1024
        assert client.get_metadata(["a", "b"]) == 1
        assert any(client.run(lambda dask_worker: "stored" in dask_worker.plugins).values())
        assert distributed.Variable("variable").get() == 3
        assert distributed.Event("event").is_set()
        assert distributed.Queue("queue").get(batch=True) == [4, "five"]


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])
