"""Benchmark transfers of large values with Dask or Ray.

    peer.py dask|ray SIZE WORKERS

Each line on stdin requests one run of all measurements. The reply is one line of JSON that maps
measurement names to bytes per second. The process exits at end of input.
"""

import json
import sys
import time

import numpy

SIZE, WORKERS = int(sys.argv[2]), int(sys.argv[3])


def produce(size, number):
    return numpy.full(size, number % 256, dtype="u1")


def consume(value, _):
    return len(value)


def rate(action):
    """Run an action and return its throughput in bytes per second and its result."""
    start = time.perf_counter()
    result = action()
    return SIZE / (time.perf_counter() - start), result


class Dask:
    """A Dask cluster of single-threaded workers."""

    def __init__(self):
        import distributed

        self.wait = distributed.wait
        self.cluster = distributed.LocalCluster(n_workers=WORKERS, threads_per_worker=1, dashboard_address=None)
        self.client = distributed.Client(self.cluster)
        self.client.wait_for_workers(WORKERS)
        self.workers = sorted(self.client.scheduler_info(n_workers=-1)["workers"])

    def use(self, made, number):
        """Consume a value on the second worker."""
        used = self.client.submit(consume, made, number, workers=self.workers[1], pure=False)
        self.wait(used)
        return used

    def measure(self, data, number):
        client = self.client

        def make():
            made = client.submit(produce, SIZE, number, workers=self.workers[0], pure=False)
            self.wait(made)
            return made

        make_and_use, _ = rate(lambda: self.use(make(), number))
        made = make()
        large, used = rate(lambda: self.use(made, number))
        assert used.result() == SIZE
        gather_large, back = rate(lambda: client.gather(made, direct=True))
        assert len(back) == SIZE
        scattered = client.scatter(data, workers=self.workers[:1], direct=True, hash=False)
        shared, _ = rate(lambda: self.use(scattered, number))
        scatter, scattered = rate(lambda: client.scatter(data, direct=True, hash=False))
        gather, _ = rate(lambda: client.gather(scattered, direct=True))
        broadcast, _ = rate(lambda: client.scatter(data, direct=True, hash=False, broadcast=True))
        return {
            "large": large, "made and used": make_and_use, "shared": shared, "scatter": scatter, "broadcast": WORKERS * broadcast,
            "gather": gather, "gather large": gather_large,
        }

    def close(self):
        self.client.close()
        self.cluster.close()


class Ray:
    """A set of Ray actors, each in its own process."""

    def __init__(self):
        import ray

        class Worker:
            def produce(self, size, number):
                return produce(size, number)

            def consume(self, value, number):
                return consume(value, number)

        self.ray = ray
        ray.init(num_cpus=WORKERS, include_dashboard=False, log_to_driver=False)
        actor = ray.remote(num_cpus=1)(Worker)
        self.workers = [actor.remote() for _ in range(WORKERS)]

    def measure(self, data, number):
        ray = self.ray

        def make():
            made = self.workers[0].produce.remote(SIZE, number)
            ray.wait([made], fetch_local=False)
            return made

        make_and_use, _ = rate(lambda: ray.get(self.workers[1].consume.remote(make(), number)))
        made = make()
        large, size = rate(lambda: ray.get(self.workers[1].consume.remote(made, number)))
        assert size == SIZE
        gather_large, back = rate(lambda: ray.get(made))
        assert len(back) == SIZE
        scatter, put = rate(lambda: ray.put(data))
        shared, _ = rate(lambda: ray.get(self.workers[1].consume.remote(put, number)))
        gather, _ = rate(lambda: ray.get(put))

        def to_all():
            value = ray.put(data)
            return ray.get([w.consume.remote(value, number) for w in self.workers])

        broadcast, _ = rate(to_all)
        return {
            "large": large, "made and used": make_and_use, "shared": shared, "scatter": scatter, "broadcast": WORKERS * broadcast,
            "gather": gather, "gather large": gather_large,
        }

    def close(self):
        self.ray.shutdown()


def main():
    system = {"dask": Dask, "ray": Ray}[sys.argv[1]]()
    data = produce(SIZE, 0)
    for number, _ in enumerate(sys.stdin):
        system.measure(data, 2 * number)  # warm-up run that allocates the memory
        print(json.dumps(system.measure(data, 2 * number + 1)), flush=True)
    system.close()


if __name__ == "__main__":
    main()
