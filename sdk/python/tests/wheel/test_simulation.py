"""Hold gdask.Client to core/docs/reference/guarantees.md, on a real cluster whose client connections are delayed and reset.

A seed chooses the workloads, delays and resets. Threads and processes are scheduled by the operating system, so
a seed that has failed may need several runs to fail again. To search other seeds:

    GDASK_SIMULATION_FIRST=1000 GDASK_SIMULATION_SEEDS=200 pytest sdk/python/tests/wheel/test_simulation.py
"""

import asyncio
import gc
import itertools
import os
import queue
import random
import sys
import threading
import time
import traceback
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass

import distributed
import pytest

import gdask
from conftest import WAIT, until
from faultproxy import FROM_SCHEDULER, REQUEST, STREAM, TO_SCHEDULER, Proxy, Reset
from gdask._adapter import requests
from simulatedworkloads import WORKLOADS, User

pytestmark = pytest.mark.usefixtures("background_policies")

FIXED_SEEDS = (6, 7, 10, 11, 38, 81, 88, 134, 193)  # 11 and 88 reset the stream during a cancel or retry; 134 cancels in two threads
CLIENTS = 2
OPERATIONS = 6  # by each user
MAX_RESETS = 4  # for each client; it gives up on a request whose connection breaks five times in a row
HISTORY_LINES = 80


def chosen_seeds():
    first = os.environ.get("GDASK_SIMULATION_FIRST")
    count = os.environ.get("GDASK_SIMULATION_SEEDS")
    if not first and not count:
        return FIXED_SEEDS
    return range(int(first or 0), int(first or 0) + int(count or 1))


def random_reset(rng, last_chunk):
    return Reset(
        kind=rng.choice([STREAM, STREAM, REQUEST]),
        direction=rng.choice([TO_SCHEDULER, FROM_SCHEDULER]),
        chunk=rng.randint(1, last_chunk),
        everything=rng.randrange(4) == 0,
    )


@dataclass
class Plan:
    """What a seed has chosen. Both clients run every workload, so that they share its keys."""

    seed: int
    workloads: list
    resets: list  # for each client
    has_delays: bool

    @classmethod
    def of(cls, seed):
        rng = random.Random(seed)
        names = [name for name in WORKLOADS if name != "burst"]
        load = ["burst"] * (seed % 5 == 0)  # it combines the messages of the other workloads too
        in_turn = [names[(2 * seed + i) % len(names)] for i in range(2)]  # any ten consecutive seeds cover all workloads
        resets = [[random_reset(rng, 30) for _ in range(rng.randint(0, MAX_RESETS))] for _ in range(CLIENTS)]
        return cls(seed, [*in_turn, rng.choice(names), *load], resets, has_delays=rng.randrange(4) > 0)

    def __str__(self):
        lines = [f"seed {self.seed}: {', '.join(self.workloads)}, {'with' if self.has_delays else 'without'} delays"]
        lines += [f"  client{i}: {reset}" for i, resets in enumerate(self.resets) for reset in resets]
        return "\n".join(lines)


class World:
    """One run of a plan: its clients, and the truth that their observations are compared with."""

    until = staticmethod(until)

    def __init__(self, plan, inspector, directory):
        self.plan = plan
        self.inspector = inspector  # a client without faults
        self.directory = directory  # for the files through which tasks report
        self.name = f"seed{plan.seed}"  # also of its lock, queue and variable
        self.new_number = itertools.count(1).__next__

        self.start = time.monotonic()
        self.history = []  # of (time, text)
        self.has_failed = False
        self.proxies = {}  # by the name of their client, including visitors

        self.queues = {}  # by client
        self.puts = []
        self.gets = []
        self.variable_writer = threading.Lock()  # keeps the values in ascending order
        self.last_written = 0

    def log(self, text):
        if not self.has_failed:  # the other users then fail too, because their clients are closed
            self.history.append((time.monotonic(), text))

    def report(self):
        resets = [(at, f"{name}: {reset}") for name, proxy in list(self.proxies.items()) for at, reset in proxy.performed]
        events = sorted(self.history[-HISTORY_LINES:] + resets)
        history = "\n".join(f"  {at - self.start:.4f} {text}" for at, text in events)
        return f"{self.plan}\nto repeat it, set GDASK_SIMULATION_FIRST={self.plan.seed}\nlatest events:\n{history}"

    @contextmanager
    def connect(self, name):
        """Yield a client and its proxy. Nothing is promised before a client has connected, so faults start later."""
        with Proxy(self.inspector.scheduler.address) as proxy:
            self.proxies[name] = proxy
            with gdask.Client(proxy.address, timeout=WAIT, set_as_default=False) as client:
                yield client, proxy

    def disturb(self, name, resets):
        self.proxies[name].disturb(resets, delay_seed=f"{self.name} {name}" if self.plan.has_delays else None)

    @contextmanager
    def visitor(self, name, rng):
        """Yield a client for a short program. Its faults continue while it closes."""
        with self.connect(name) as (client, _):
            self.disturb(name, [random_reset(rng, 4) for _ in range(rng.randrange(2))])
            yield client

    def run(self):
        before = self.keys_in_cluster()
        with ExitStack() as stack:
            users = []
            for i, resets in enumerate(self.plan.resets):
                client, proxy = stack.enter_context(self.connect(f"client{i}"))
                stack.callback(proxy.calm)
                self.queues[client] = distributed.Queue(self.name, client=client)
                self.disturb(f"client{i}", resets)
                for j, workload in enumerate(self.plan.workloads):
                    users.append((User(self, client, f"{self.name}-client{i}-{workload}{j}"), workload))

            run_users(users)
            for proxy in self.proxies.values():
                proxy.calm()

            self.check_queue()
            self.check_cleanup(before)  # while the clients are open, since closing would hide a missing release

    def check_queue(self):
        def has_all_items():
            for shared in self.queues.values():  # a client may keep the item of a cancelled get for its next one
                with suppress(TimeoutError, asyncio.TimeoutError):
                    while len(self.gets) < len(self.puts):
                        self.gets.append(shared.get(timeout=0.05))
            return len(self.gets) >= len(self.puts)

        with suppress(AssertionError):  # the comparison says more than the timeout
            until(has_all_items)
        assert sorted(self.gets) == sorted(self.puts), "queue: the items that arrived are not those that were put"

        for shared in self.queues.values():
            assert shared.qsize() == 0, "queue: an item that has arrived is still in the queue"

    def keys_in_cluster(self):
        stored = self.inspector.run(lambda dask_worker: list(dask_worker.data))
        return set(self.inspector.who_has()).union(*stored.values())

    def check_cleanup(self, before):
        # The scheduler cannot tell a visitor whose goodbye was reset from one that will return within its grace period.
        in_grace = tuple(f"{name}-" for name, proxy in self.proxies.items() if "visitor" in name and proxy.performed)

        def leftovers():
            return {key for key in self.keys_in_cluster() - before if not key.startswith(in_grace)}

        def is_clean():
            if not leftovers():
                return True
            gc.collect()  # actor handles refer to futures
            return False

        with suppress(AssertionError):
            until(is_clean)
        assert not leftovers(), "cleanup: keys outlive their last reference"


def run_users(users):
    """Run each user in a thread, and raise the first violation."""
    outcomes = queue.SimpleQueue()

    def run(user, workload):
        try:
            user.repeat(workload, OPERATIONS)
            outcomes.put(None)
        except BaseException as error:  # a cancellation is not an Exception
            user.log(f"FAILS with {error!r}")
            user.world.has_failed = True
            outcomes.put(error)

    threads = [threading.Thread(target=run, args=pair, name=pair[0].name, daemon=True) for pair in users]
    for thread in threads:
        thread.start()

    for _ in threads:
        try:
            error = outcomes.get(timeout=WAIT)
        except queue.Empty:
            frames = sys._current_frames()
            stacks = [f"{t.name}:\n{''.join(traceback.format_stack(frames[t.ident]))}" for t in threads if t.ident in frames]
            raise AssertionError("completion: calls have not returned\n" + "\n".join(stacks)) from None
        if error is not None:
            raise error


@pytest.fixture(scope="module")
def inspector(background_policies):
    with gdask.LocalCluster(n_workers=2, threads_per_worker=3, dashboard_address=None) as cluster:
        with gdask.Client(cluster.scheduler_address, timeout=WAIT, set_as_default=False) as client:
            client.wait_for_workers(2)
            yield client


@pytest.mark.parametrize("seed", chosen_seeds())
def test_simulation(seed, inspector, tmp_path, monkeypatch):
    monkeypatch.setattr(requests, "NOTICE_TIMEOUT", 0.1)  # each reset of a request would take longer than the rest of the seed
    world = World(Plan.of(seed), inspector, tmp_path)
    try:
        world.run()
    except BaseException:
        print(world.report())
        raise


def test_fixed_seeds_cover_all_workloads():
    assert {workload for seed in FIXED_SEEDS for workload in Plan.of(seed).workloads} == set(WORKLOADS)
