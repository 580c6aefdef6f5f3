"""The Python side of TestCompare_Copies: copies.py FUNCTION BYTES. Each function checks what the workers received."""

import os
import sys
import zlib

import gdask

TASKS_PER_WORKER = 10


def check_everywhere(client: gdask.Client, future: object, checksum: int) -> None:
    checksums = [client.submit(zlib.crc32, future, workers=[worker], pure=False) for worker in client.nthreads()]
    assert set(client.gather(checksums)) == {checksum}


def warm_up(client: gdask.Client, size: int) -> None:
    check_everywhere(client, b"", 0)


def broadcast(client: gdask.Client, size: int) -> None:
    value = os.urandom(size)
    check_everywhere(client, client.scatter(value, broadcast=True), zlib.crc32(value))


def result(client: gdask.Client, size: int) -> None:
    future = client.submit(os.urandom, size, workers=["w0"])
    check_everywhere(client, future, client.submit(zlib.crc32, future, workers=["w0"]).result())


def closure(client: gdask.Client, size: int) -> None:
    value = os.urandom(size)
    count = TASKS_PER_WORKER * len(client.nthreads())
    assert client.gather(client.map(lambda i: value[i], range(count))) == list(value[:count])


if __name__ == "__main__":
    with gdask.Client(scheduler_file="scheduler.json") as connected:
        globals()[sys.argv[1]](connected, int(sys.argv[2]))
