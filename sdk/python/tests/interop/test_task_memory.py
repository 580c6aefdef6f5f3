"""Tests that the process that runs tasks returns the memory that they have freed."""

import ctypes
import gc
import os
import subprocess
import sys
import time
import weakref

import cloudpickle
import numpy
import psutil
import pyarrow
import pytest
from distributed import Client, Lock, Semaphore

from conftest import ROOT, START, Process, until

BINARY = os.environ.get("GDASK_BIN", ROOT / "bin" / "gdask")
FREED = 200 << 20  # bytes

pytestmark = [
    pytest.mark.skipif(sys.platform != "linux", reason="other systems keep freed pages resident"),
    pytest.mark.usefixtures("background_policies"),  # they free the memory that these tests measure
]


@pytest.fixture(scope="module")
def client():
    cloudpickle.register_pickle_by_value(sys.modules[__name__])
    p = Process("gdask", BINARY, "--worker-class", "python", "--port", "0", "--n-workers", "1", "--threads-per-worker", "1",
                "--dashboard-address", "none")  # fmt: skip
    address = p.wait_for(r"tcp://127\.0\.0\.1:\d+")
    p.wait_for("Ctrl-C")
    with Client(address, timeout=START) as c:
        yield c
    cloudpickle.unregister_pickle_by_value(sys.modules[__name__])
    assert p.stop() == 0, p.text()


def resident(pid=None):
    return psutil.Process(pid).memory_info().rss


def in_arrow():
    buffers = [pyarrow.allocate_buffer(FREED // 100) for _ in range(100)]
    for buffer in buffers:
        ctypes.memset(buffer.address, 1, buffer.size)
    return buffers


def in_malloc():
    blocks = [b"x" * (FREED // 100) for _ in range(101)]
    sys.kept = blocks.pop()  # a live block keeps the heap from shrinking
    return blocks


def in_cycle():
    cycle = [b"x" * FREED]
    cycle.append(cycle)
    return cycle


@pytest.mark.parametrize("allocate", [in_arrow, in_malloc, in_cycle])
def test_collect_garbage_during_task(client, allocate):
    def task():
        import gc

        import gdask_tasks

        gc.disable()  # an automatic collection could make the cycle old while it is still in use
        try:
            gdask_tasks.process.operations["collect-garbage"](None)  # the next request is too soon for a full collection
            before = resident()
            allocate()
            gdask_tasks.process.operations["collect-garbage"](None)
            return resident() - before
        finally:
            gc.enable()

    assert client.submit(task, pure=False).result(timeout=START) < FREED / 2


@pytest.mark.parametrize("allocate", [in_arrow, in_malloc])
def test_memory_returned_when_idle(client, allocate):
    result = client.submit(allocate, pure=False)
    pid, held = client.submit(lambda _: (os.getpid(), resident()), result).result(timeout=START)
    del result
    until(lambda: resident(pid) < held - FREED / 2, what="the memory to be returned")


def test_memory_returned_between_tasks(client):
    def task():
        import gdask_tasks

        blocks = [bytes([i]) * (5 << 20) for i in range(FREED // (5 << 20) * 2)]
        held, heap = resident(), gdask_tasks.process.heap
        del blocks[::2]
        heap.release_huge_pages()
        after_huge = resident()
        heap.after_all = heap.next_check = 0
        heap.release_excess()
        return held - after_huge, held - resident(), all(block == bytes([2 * i + 1]) * (5 << 20) for i, block in enumerate(blocks))

    huge, everything, intact = client.submit(task, pure=False).result(timeout=START)
    assert huge > FREED / 4 and everything > FREED * 3 / 4 and intact


def test_edge_does_not_keep_its_block_when_memory_is_low(client):
    def collect():
        import gdask_tasks

        gdask_tasks.process.operations["collect-garbage"](None)

    edge = client.submit(lambda: numpy.ones((1000, 1000))[:, :1])
    edge.exception(timeout=START)
    client.submit(collect, pure=False).result(timeout=START)
    assert client.submit(lambda e: (memoryview(e.base).nbytes, e.sum()), edge).result(timeout=START) == (16_000, 1000)


def test_spare_shared_memory_returned_between_tasks(client):
    def task():
        import gdask_tasks
        from gdask_program.sharedmemory import pool
        from gdask_tasks.memory import SPARE_AGE

        memory = pool.take(1 << 20)
        pool.free.insert(0, (memory, time.monotonic() - SPARE_AGE))
        memory = weakref.ref(memory)

        heap = gdask_tasks.process.heap
        heap.next_check = 0
        heap.release_excess()
        return memory() is None

    assert client.submit(task, pure=False).result(timeout=START)


def test_cycles_collected_as_in_plain_python(client):
    plain = subprocess.check_output([sys.executable, "-c", "import gc; print(gc.isenabled(), gc.get_threshold())"], text=True)
    assert client.submit(lambda: f"{gc.isenabled()} {gc.get_threshold()}").result(timeout=START) == plain.strip()


@pytest.mark.parametrize("kind", [Lock, Semaphore])
def test_locks_freed_unless_held(client, kind):
    def task():
        released, refused, held = (kind(name=f"freed-{kind.__name__}") for _ in range(3))
        with released:
            pass
        assert held.acquire() and not refused.acquire(timeout=0.01)
        sys.locks = [weakref.ref(lock) for lock in (released, refused, held)]

    def alive():
        gc.collect()
        return [lock() is not None for lock in sys.locks]

    client.submit(task, pure=False).result(timeout=START)
    until(lambda: client.submit(alive, pure=False).result(timeout=START) == [False, False, True], what="the unused locks to be freed")


def test_result_classes_freed(client):
    def task():
        from gdask_tasks import results

        first = type("Row", (), {"__module__": "rows"})
        results.class_of(first())
        first = weakref.ref(first)
        for _ in range(1000):
            results.class_of(type("Row", (), {"__module__": "rows"})())
        gc.collect()
        return first() is None

    assert client.submit(task, pure=False).result(timeout=START)


def test_malloc_settings_not_inherited(client):
    def task():
        with open("/proc/self/environ", "rb") as f:
            return b"glibc.malloc.arena_max" in f.read(), os.environ.get("GLIBC_TUNABLES")

    assert client.submit(task, pure=False).result(timeout=START) == (True, None)
