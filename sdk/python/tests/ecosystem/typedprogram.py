"""A typical user's program, which test_editors.py gives to type checkers. It is never run."""

from typing import Any

from distributed import (
    Client,
    Future,
    LocalCluster,
    Lock,
    SSHCluster,
    SubprocessCluster,
    Variable,
    WorkerPlugin,
    as_completed,
    default_client,
    get_client,
    wait,
    worker_client,
)
from typing_extensions import assert_type


def square(x: int) -> int:
    return x * x


def total(client: Client) -> int:
    future = client.submit(square, 2, retries=1)
    assert_type(future, Future[int])
    futures = client.map(square, range(3))
    assert_type(futures, list[Future[int]])

    wait(futures)
    client.cancel(list(as_completed(futures)))
    return future.result()


def in_a_task() -> int:
    with worker_client() as client, Lock("shared"):
        Variable("answer").set(total(client))
    return total(get_client()) + total(default_client()) + total(Client.current())


class Setup(WorkerPlugin):
    def setup(self, worker: Any) -> None: ...


class OwnCluster(LocalCluster):
    def __init__(self) -> None:
        super().__init__(n_workers=1)


def main() -> None:
    cluster = LocalCluster(n_workers=2, threads_per_worker=1, memory_limit="1GB")
    with cluster, Client(cluster, timeout="5s") as client:
        cluster.scale(3)
        cluster.adapt(minimum=1, maximum=2)
        client.register_plugin(Setup())
        client.run(square, 1)
        print(total(client), total(cluster.get_client()), cluster.scheduler_address, client.dashboard_link)
        if cluster.scheduler:
            print(cluster.scheduler.address)

    Client(n_workers=2).close()
    SSHCluster(["first", "second"], worker_options={"nthreads": 2}).close()
    SubprocessCluster(n_workers=2).close()


async def asynchronous() -> int:
    async with LocalCluster(asynchronous=True) as cluster, Client(cluster, asynchronous=True) as client:
        return await client.submit(square, 1)
