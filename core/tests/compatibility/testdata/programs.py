"""Python programs that worked with a release. Usage: programs.py FUNCTION [ARGUMENT...]

Never adapt a program to a later release: that is the break which it exists to find.
"""

import sys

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


def calling(current_task):
    """Return a function whose pickle names the module that defines current_task."""
    return lambda: current_task().key


def store_state(address):
    with gdask.Client(address) as client:
        pending = client.submit(pow, 2, 10, resources={"later": 1})
        distributed.fire_and_forget(pending)
        client.publish_dataset(pending=pending)
        client.publish_dataset(own_key=client.submit(calling(gdask.current_task), key="own-key", resources={"later": 1}))
        client.set_metadata(["a", "b"], 1)
        client.register_plugin(distributed.diagnostics.plugin.ForwardLoggingPlugin("stored", 0, "stored"), name="stored")
        distributed.Variable("variable").set(3)
        distributed.Event("event").set()

        queue = distributed.Queue("queue")
        queue.put(4)
        queue.put("five")


def check_state(address, *checks):
    with gdask.Client(address) as client:
        assert client.get_dataset("pending").result() == 1024
        assert client.get_metadata(["a", "b"]) == 1
        assert any(client.run(lambda dask_worker: "stored" in dask_worker.plugins).values())
        assert distributed.Variable("variable").get() == 3
        assert distributed.Event("event").is_set()
        assert distributed.Queue("queue").get(batch=True) == [4, "five"]
        if "current_task" in checks:
            assert client.get_dataset("own_key").result() == "own-key"


def import_in_task(address):
    with gdask.Client(address) as client:
        client.submit(lambda: __import__("gdask").__name__).result()


def cache_result(address):
    with gdask.Client(address) as client:
        assert client.submit(pow, 2, 10).result() == 1024


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])
