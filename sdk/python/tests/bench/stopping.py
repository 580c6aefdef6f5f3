"""Measure how long an interrupt takes to free a worker's only thread, and check that interrupts hit no other task."""

from __future__ import annotations

import random
import statistics
import time
import uuid
from collections.abc import Callable

import gdask

INTERRUPTS = 10_000


def count(start: int, steps: int) -> int:
    for _ in range(steps):
        start += 1
    return start


def seconds_of(function: Callable[[], object]) -> float:
    start = time.perf_counter()
    function()
    return time.perf_counter() - start


def clock(_: float) -> float:
    return time.time()


def short_call(client: gdask.Client) -> float:
    """Return the time at which a new task ran."""
    return client.submit(clock, time.perf_counter()).result()


def seconds_to_free(client: gdask.Client, function: Callable[..., object], *args: int) -> float:
    """Return the time from an interrupt until the next task runs."""
    future = client.submit(function, *args, pure=False)
    while not client.call_stack([future]):
        time.sleep(0.01)
    time.sleep(0.02)

    start = time.time()
    future.cancel(interrupt=True)
    return short_call(client) - start


def measure(client: gdask.Client) -> None:
    latency = statistics.median(seconds_of(lambda: client.submit(abs, time.perf_counter()).result()) for _ in range(2000))
    in_loop = statistics.median(seconds_to_free(client, count, 0, 10**15) for _ in range(100))
    print(f"Short call: {latency * 1000:.2f} ms")
    print(f"Interrupt in a Python loop: {in_loop * 1000:.2f} ms, or {in_loop / latency:.1f} short calls")

    def restart() -> None:
        client.restart()
        short_call(client)

    startup = statistics.median(seconds_of(restart) for _ in range(3))
    kept = client.submit(uuid.uuid4)
    before = client.submit(str, kept, pure=False).result()
    in_c = statistics.median(seconds_to_free(client, time.sleep, 3600) for _ in range(3))
    assert client.submit(str, kept, pure=False).result() == before, "a result was recomputed"
    print(f"Interrupt in a C call: {in_c:.2f} s, with a grace period of 5 s; a restart takes {startup:.2f} s")


def check_bystanders(client: gdask.Client) -> None:
    rng = random.Random(1)
    for n in range(INTERRUPTS):
        stopped = client.submit(count, -n, rng.choice([1, 10**3, 10**4, 10**15]))
        others = [client.submit(count, n, steps) for steps in range(2000, 2004)]
        time.sleep(rng.random() / 1000)
        stopped.cancel(interrupt=True)
        assert client.gather(others) == list(range(n + 2000, n + 2004))
    print(f"{INTERRUPTS:,} interrupts changed none of {4 * INTERRUPTS:,} other tasks")


if __name__ == "__main__":
    for threads, step in ((1, measure), (2, check_bystanders)):
        with gdask.Client(n_workers=1, threads_per_worker=threads, dashboard_address=None) as connected:
            step(connected)
