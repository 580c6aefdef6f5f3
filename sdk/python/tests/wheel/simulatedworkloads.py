"""The operations that the programs of test_simulation.py repeat, and their tasks.

Each operation checks its own observations, like its namesake in core/scheduler/simulation. Delays and resets may
cost nothing, so any exception is a violation. Workers import this module, so it does not import pytest.
"""

import asyncio
import functools
import math
import random
import time
from contextlib import contextmanager, suppress

import distributed

# Tasks. Those that get a path report to the test through that file.


def mix(number, *inputs):
    """Return a value that differs for each task and each list of inputs."""
    return hash((number, *inputs)) % 1_000_000_007


def node(number, seconds, *inputs):
    time.sleep(seconds)
    return mix(number, *inputs)


def effect(path, number, seconds):
    with path.open("a") as runs:
        runs.write("run\n")
    time.sleep(seconds)
    return number


def flaky(path):
    """Return the number in a file, or fail while there is none."""
    return int(path.read_text())


def parent(number, seconds):
    with distributed.worker_client() as client:
        return client.submit(node, number, seconds, 1, pure=False).result()


class Counter:
    def __init__(self):
        self.calls = []

    def add(self, number, seconds):
        time.sleep(seconds)
        self.calls.append(number)
        return list(self.calls)


def use_counter(counter, number, seconds, _previous):
    return counter.add(number, seconds).result()


def hold(lock, path, seconds):
    """Use a lock that has been acquired, and release it."""
    path.touch(exist_ok=False)  # fails if there is another holder
    time.sleep(seconds)
    path.unlink()
    assert lock.release() is not False, "lock: the holder lost it"


def locked(name, path, number, seconds):
    lock = distributed.Lock(name)
    lock.acquire()
    hold(lock, path, seconds)
    return number


def connection_of(client):
    """Return the number of a client's current connection, or None while it reconnects."""
    return client._gdask.session.link.connection if client.status == "running" and not client._gdask.session.link.holding else None


class User:
    """Repeats one workload in one client."""

    def __init__(self, world, client, name):
        self.world = world
        self.client = client
        self.name = name
        self.rng = random.Random(name)
        self.held = []  # the current operation's futures; a traceback could keep them alive, so they are released explicitly

    def repeat(self, workload, count):
        with self.client.as_current():  # actor handles look for their client
            for _ in range(count):
                WORKLOADS[workload](self)
                self.release()
                self.maybe_sleep()

    def log(self, text):
        self.world.log(f"{self.name} {text}")

    def duration(self, rng=None):
        return math.exp((rng or self.rng).uniform(math.log(0.0001), math.log(0.03)))

    def either(self):
        return self.rng.random() < 0.5

    def maybe_sleep(self):
        """Let messages arrive half of the time."""
        if self.either():
            time.sleep(self.duration())

    def keep(self, future):
        self.held.append(future)
        return future

    def release(self):
        while self.held:
            self.held.pop().release()

    def key(self, name):
        return f"{self.name}-{name}"

    def submit(self, key, number, *inputs, client=None, rng=None):
        """Submit a task under a key, with the result mix(number, *inputs)."""
        self.log(f"submits {key} with number {number}")
        return self.keep((client or self.client).submit(node, number, self.duration(rng), *inputs, key=key))

    def submit_node(self, client, prefix, n):
        """Submit a node of a fixed graph with its inputs, and return its future and its result."""
        shape = random.Random(f"{self.world.name} node {n}")
        inputs = [self.submit_node(client, prefix, shape.randrange(n)) for _ in range(min(n, shape.randrange(3)))]
        future = self.submit(f"{prefix}-node-{n}", n, *(future for future, _ in inputs), client=client, rng=shape)
        for dependency, _ in inputs:
            if self.either():
                dependency.release()
        return future, mix(n, *(value for _, value in inputs))

    def expect(self, guarantee, future, want):
        self.log(f"waits for {future.key}")
        got = future.result()
        assert got == want, f"{guarantee}: got {got} from {future.key}, instead of {want}"

    @contextmanager
    def visit(self):
        """Run a short program with its own client. Its keys must start with the name that this yields."""
        name = self.key(f"visitor-{self.world.new_number()}")
        with self.world.visitor(name, self.rng) as client:
            yield client, name
            self.release()

    # Futures

    def graph(self):
        """Share keys with the other client, and often release them while they run."""
        future, want = self.submit_node(self.client, self.world.name, self.rng.randrange(12))
        if self.rng.randrange(3) == 0:
            time.sleep(self.duration())
        else:
            self.expect("result", future, want)

    def burst(self):
        """Submit short calls so fast that their messages are combined, and release half of them together."""
        number = self.world.new_number()
        mapped = self.client.map(mix, [number] * 20, range(20), pure=self.either())
        self.held += mapped
        futures = [self.keep(self.client.submit(mix, number, future, pure=False)) for future in mapped]
        for future in mapped:
            future.release()
        for n, future in enumerate(futures):
            self.expect("result", future, mix(number, mix(number, n)))

    def once(self):
        number = self.world.new_number()
        path = self.world.directory / f"runs-{number}"
        self.expect("result", self.keep(self.client.submit(effect, path, number, self.duration())), number)
        assert path.read_text() == "run\n", f"single-run: task {number} ran more than once"

    def redefine(self):
        """Give the same three keys a new meaning each time, often while the old tasks run or their results are in flight."""
        number = self.world.new_number()
        left = self.submit(self.key("left"), number)
        right = self.submit(self.key("right"), -number)
        both = self.submit(self.key("both"), number, left, right)

        match self.rng.randrange(4):
            case 0:
                time.sleep(self.duration())
            case 1:
                time.sleep(self.duration())
                self.log(f"cancels {left.key} and {right.key}")
                self.client.cancel([left, right])
            case 2:
                self.expect("new-life", left, mix(number))
            case 3:
                self.expect("new-life", both, mix(number, mix(number), mix(-number)))

    def cancel(self):
        """Submit two tasks again while their cancelled futures still exist."""
        number = self.world.new_number()
        old_input = self.submit(self.key(f"input-{number}"), 0)
        old_dependent = self.submit(self.key(f"dependent-{number}"), 0, old_input)
        self.maybe_sleep()
        self.log(f"cancels {old_input.key}")
        connection = connection_of(self.client)
        old_input.cancel()

        # If the connection broke before the cancellation was answered, the old dependent may share the new task.
        may_be_shared = not old_dependent.cancelled() and (connection is None or connection != connection_of(self.client))
        old = [old_input] if may_be_shared else [old_input, old_dependent]

        self.maybe_sleep()
        dependent = self.submit(old_dependent.key, number, self.submit(old_input.key, number))
        if self.either():  # neither may reach the new tasks
            self.log("cancels and releases the old futures")
            self.client.cancel(old)
            old_input.release()
            old_dependent.release()

        self.expect("cancel", dependent, mix(number, mix(number)))
        assert all(future.cancelled() for future in old), f"cancel: the old futures are {old}"

    def retry(self):
        """Repair the cause of a failure, and run the task again. Then change the result, and do so once more."""
        number = self.world.new_number()
        path = self.world.directory / f"version-{number}"
        future = self.keep(self.client.submit(flaky, path, key=self.key(f"flaky-{number}")))
        dependent = self.submit(self.key(f"after-flaky-{number}"), number, future)
        error = dependent.exception()
        assert isinstance(error, FileNotFoundError), f"result: a task that fails gave {error!r}"

        path.write_text("1")
        if self.rng.randrange(3) == 0:
            self.release()
            self.expect("new-life", self.keep(self.client.submit(flaky, path, key=future.key)), 1)
            return

        retried = self.rng.choice([future, dependent])
        self.log(f"retries {retried.key}")
        retried.retry()
        self.expect("retry", dependent, mix(number, 1))
        self.expect("retry", future, 1)

        path.with_suffix(".new").write_text("2")
        path.with_suffix(".new").replace(path)
        self.log(f"retries {future.key}")
        future.retry()
        self.expect("retry", future, 2)

    def forget(self):
        number = self.world.new_number()
        path = self.world.directory / f"runs-{number}"
        with self.visit() as (client, name):
            distributed.fire_and_forget(self.keep(client.submit(effect, path, number, self.duration(), key=f"{name}-effect")))
        self.world.until(path.exists, what=f"fire-and-forget: the task of {name}")

    def nested(self):
        number = self.world.new_number()
        future = self.keep(self.client.submit(parent, number, self.duration(), key=self.key(f"parent-{number}")))
        self.expect("result", future, mix(number, 1))

    def scatter(self, *, fresh, **options):
        """Unless `fresh` is set, use the same two values, and so the same keys, in both clients."""
        number = self.world.new_number()
        value = 1000 + number if fresh else self.rng.randrange(2)
        self.log(f"scatters {value} with {options}")
        future = self.keep(self.client.scatter(value, **options))
        assert future.status == "finished", f"scatter: it returned {future}"

        self.expect("scatter", self.submit(self.key(f"uses-{number}"), number, future), mix(number, value))
        self.expect("scatter", future, value)

    # Shared state

    def dataset(self):
        """Read what a program that has exited published."""
        with self.visit() as (client, name):
            future, want = self.submit_node(client, name, self.rng.randrange(6))
            client.publish_dataset(future, name=name)

        self.maybe_sleep()
        self.expect("dataset", self.keep(self.client.get_dataset(name)), want)
        self.client.unpublish_dataset(name)

    def new_counter(self):
        return self.keep(self.client.submit(Counter, actor=True, key=self.key(f"counter-{self.world.new_number()}")))

    def actor(self):
        """Check that each call runs once, on the same object."""
        counter = self.new_counter().result()
        calls = []
        for _ in range(self.rng.randint(1, 5)):
            calls.append(self.world.new_number())
            self.log(f"calls {counter.key}")
            seen = counter.add(calls[-1], self.duration()).result()
            assert seen == calls, f"actor: {counter.key} saw the calls {seen}, instead of {calls}"

    def pipeline(self):
        """Pass an actor to a chain of tasks."""
        counter = self.new_counter()
        calls = [self.world.new_number() for _ in range(self.rng.randint(2, 4))]
        last = None
        for number in calls:
            last = self.keep(self.client.submit(use_counter, counter, number, self.duration(), last))

        if self.either():
            counter.release()
        self.expect("actor", last, calls)

    def lock(self):
        path = self.world.directory / "holder"
        if self.either():
            number = self.world.new_number()
            self.expect("lock", self.keep(self.client.submit(locked, self.world.name, path, number, self.duration())), number)
            return

        lock = distributed.Lock(self.world.name, scheduler_rpc=self.client.scheduler, loop=self.client.loop)
        timeout = self.rng.choice([None, self.duration()])
        self.log(f"acquires the lock with timeout {timeout}")
        if lock.acquire(timeout=timeout):
            hold(lock, path, self.duration())
        else:
            assert timeout is not None, "lock: an acquire without a timeout failed"

    def queue(self):
        """Put an item, and try to get one. The world checks at the end that each arrived once."""
        queue = self.world.queues[self.client]
        item = self.world.new_number()
        self.log(f"puts {item}")
        start = time.monotonic()
        queue.put(item)
        self.world.puts.append(item)

        # A get takes about two puts, so this interrupts each of its steps, however busy the machine is.
        seconds = self.rng.uniform(0, 2.5) * min(time.monotonic() - start, 0.1)

        async def get_until_cancelled():
            return await asyncio.wait_for(queue.get(asynchronous=True), seconds)

        is_cancelled = self.rng.randrange(3) > 0
        self.log(f"gets an item, and {'is cancelled' if is_cancelled else 'times out'} after {seconds:.4f} s")
        with suppress(TimeoutError, asyncio.TimeoutError):
            self.world.gets.append(self.client.sync(get_until_cancelled) if is_cancelled else queue.get(timeout=seconds))
            self.log("has got an item")

    def variable(self):
        """Count upwards. A read returns at least the last value whose write has returned."""
        variable = distributed.Variable(self.world.name, client=self.client)
        with self.world.variable_writer:
            value = self.world.new_number()
            variable.set(value)
            self.world.last_written = value

        self.maybe_sleep()
        least = self.world.last_written
        got = variable.get()
        assert got >= least, f"variable: read {got} after {least} was written"


WORKLOADS = {
    "graph": User.graph,
    "once": User.once,
    "redefine": User.redefine,
    "cancel": User.cancel,
    "retry": User.retry,
    "forget": User.forget,
    "nested": User.nested,
    "scatter": functools.partial(User.scatter, fresh=False),
    "scatter-direct": functools.partial(User.scatter, fresh=False, direct=True),
    "scatter-broadcast": functools.partial(User.scatter, fresh=False, broadcast=True),
    "fresh": functools.partial(User.scatter, fresh=True),
    "fresh-direct": functools.partial(User.scatter, fresh=True, direct=True),
    "fresh-broadcast": functools.partial(User.scatter, fresh=True, broadcast=True),
    "dataset": User.dataset,
    "actor": User.actor,
    "pipeline": User.pipeline,
    "lock": User.lock,
    "queue": User.queue,
    "variable": User.variable,
    "burst": User.burst,
}
