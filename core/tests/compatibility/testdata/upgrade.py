"""Builds up state on a released scheduler, and checks it once the file "upgraded" exists."""

import os
import sys
import time

import distributed

import gdask


def after_upgrade(signal: str, value: int) -> int:
    while not os.path.exists(signal):
        time.sleep(0.05)
    return value


def main(address: str, signal: str) -> None:
    with gdask.Client(address) as client:
        scattered = client.scatter(7)
        finished = client.submit(time.time_ns, pure=False)
        first = finished.result()
        failed = client.submit(divmod, 1, 0)
        distributed.wait(failed)
        client.publish_dataset(kept=finished, failed=failed)
        client.set_metadata(["a", "b"], 1)
        distributed.Variable("variable").set(3)
        queue = distributed.Queue("queue")
        for item in (4, finished):
            queue.put(item)
        lock = distributed.Lock("lock")
        lock.acquire()
        pending = client.submit(sum, [client.submit(after_upgrade, signal, 1), scattered])
        client.list_datasets()
        print("ready: yes", flush=True)

        assert pending.result() == 8
        assert client.submit(int, client.get_dataset("kept")).result() == first  # not recomputed
        assert isinstance(client.submit(int, client.get_dataset("failed")).exception(), ZeroDivisionError)
        assert client.get_metadata(["a", "b"]) == 1
        assert distributed.Variable("variable").get() == 3
        assert (queue.get(), queue.get().result(), queue.qsize()) == (4, first, 0)
        assert not distributed.Lock("lock").acquire(timeout=0.1)
        lock.release()
        print("checked: yes", flush=True)


main(*sys.argv[1:])
