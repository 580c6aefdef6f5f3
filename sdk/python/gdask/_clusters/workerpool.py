"""Run the workers of LocalCluster and SubprocessCluster in a pool of the scheduler's process.

Dask's SpecCluster still decides which workers exist, since programs read and change its `worker_spec`. A worker that would
start exactly like the pool's becomes a job of the pool, which saves a process and lets a reload replace it. Any other
worker runs `gdask worker`.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import os
import signal
import weakref
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from distributed.core import Status
from distributed.deploy.spec import SpecCluster

from gdask._clusters.pythonworker import PythonWorker

# The scheduler announces workers, but not the states of their jobs. Those are polled while they change.
_SHORTEST_POLL = 0.005  # seconds
_LONGEST_POLL = 0.1


class Job:
    """Takes the place of a worker's ChildProcess. It lasts while the pool has a worker of its name, so it outlives a reload."""

    def __init__(self, worker: PythonWorker, lines: deque[str]) -> None:
        self.worker = worker
        self.lines = lines  # the output of the pool's process, which runs the nanny
        self.joined: asyncio.Future[bool] = asyncio.get_running_loop().create_future()  # false if the pool does not run it
        self.on_exit: Callable[[int], None] = lambda _: None
        self.address = ""
        self.pid = 0
        self.is_stopping = False
        self.has_exited = False

    def stop(self) -> None:
        """Ask the nanny to exit."""
        self._stopping = asyncio.ensure_future(self.worker.terminate_nanny())

    def kill(self) -> None:
        """Kill the worker's process, and stop waiting for it."""
        with suppress(ProcessLookupError):
            if self.pid:
                os.kill(self.pid, signal.SIGKILL)
        self.exit()

    def exit(self) -> None:
        """Tell the worker that its job has ended."""
        if not self.has_exited:
            self.has_exited = True
            self.on_exit(0)
        if not self.joined.done():
            self.joined.set_result(False)


class WorkerPool:
    """Matches a cluster's workers with the jobs of its pool, whose workers all start like `template`."""

    def __init__(self, cluster: SpecCluster, template: PythonWorker) -> None:
        self.template = template
        self.launch = template.launch()
        self.failure = ""  # why the first workers did not start
        self._cluster: Any = weakref.proxy(cluster)
        self._jobs: dict[str, Job] = {}
        self._requested: list[Job] = []
        self._changed = asyncio.Event()
        self._lock = asyncio.Lock()
        self._following: asyncio.Task[None] | None = None

    def start(self) -> None:
        """Begin to follow the pool, whose scheduler has started."""
        self._following = asyncio.ensure_future(self._follow())
        self._following.add_done_callback(lambda _: self.close())  # otherwise an error would leave workers waiting

    def close(self) -> None:
        """End all jobs, since the pool's process has exited."""
        if self._following:
            self._following.cancel()
        for job in [*self._jobs.values(), *self._requested]:
            job.exit()
        self._following = None

    def wake(self) -> None:
        """Compare the workers with the pool again."""
        self._changed.set()

    async def take(self, worker: PythonWorker) -> Job | None:
        """Return a worker's job once it has joined, or None if the worker needs its own process."""
        if self.failure:
            raise self.template.start_error(self.failure)
        if not self._following:
            return None

        job = Job(worker, self._cluster.scheduler.process.lines)
        self._requested.append(job)
        self.wake()
        return job if await job.joined else None

    async def reloaded(self, before: int) -> None:
        """Give the cluster the pool's new size and threads. `before` is its size before the reload."""
        pool = await self._update()
        cluster = self._cluster
        if pool["threads"]:
            cluster.new_spec["options"] |= {"nthreads": pool["threads"], "memory_limit": pool["memory_limit"]}
            self.launch.flags.update({"nthreads": pool["threads"], "memory-limit": pool["memory_limit"]})

        if pool["target"] > before:
            await cluster._correct_state()  # takes over the added workers
        if pool["target"] != before:  # the file's new size includes the workers that have their own processes
            self.forget_closed()
            SpecCluster.scale(cluster, pool["target"])  # the cluster's own method would end adaptive scaling
            await cluster._correct_state()

    @property
    def size(self) -> int:
        """The number of the cluster's workers that the pool runs."""
        return len(self._jobs)

    def forget_closed(self) -> None:
        """Remove the workers that the pool has stopped from the cluster's spec, where they would count toward its size."""
        cluster = self._cluster
        for name, worker in list(cluster.workers.items()):
            if isinstance(job := getattr(worker, "process", None), Job) and job.has_exited:
                cluster.worker_spec.pop(name, None)
                cluster.workers.pop(name, None)

    def is_about_unwanted_worker(self, line: str) -> bool:
        """Return whether a message names a worker that the cluster is removing."""
        wanted = set(map(str, list(self._cluster.worker_spec)))
        return any(job.address and f"{job.address}:" in line for name, job in self._jobs.items() if name not in wanted)

    async def _follow(self) -> None:
        delay: float | None = None
        while True:
            with suppress(asyncio.TimeoutError):
                await asyncio.wait_for(self._changed.wait(), delay)
            delay = _SHORTEST_POLL if self._changed.is_set() or delay is None else min(delay * 1.5, _LONGEST_POLL)
            self._changed.clear()

            with suppress(OSError):  # a reload has replaced the comm plugin, or the scheduler is exiting
                if all(self._is_steady(entry) for entry in (await self._update())["workers"]) and self._have_joined():
                    delay = None

    def _is_steady(self, entry: dict[str, Any]) -> bool:
        return entry["state"] in ("running", "retiring") and entry["address"] in self._cluster.scheduler_info["workers"]

    def _have_joined(self) -> bool:
        return all(job.joined.done() for job in self._jobs.values())

    async def _update(self) -> dict[str, Any]:
        """Fetch the pool's state, apply it to the jobs, and request the new ones. Return that state."""
        async with self._lock:
            [pool] = json.loads(await self._cluster.scheduler_comm.pools())
            pool["workers"] = pool["workers"] or []
            entries = {entry["name"]: entry for entry in pool["workers"]}

            failed = self._end_jobs(entries)
            target = pool["target"] - len(failed)  # as in Dask, they are not retried
            target += self._accept_requests(entries, target)
            for name, entry in entries.items():
                if entry["state"] == "running" and (info := self._cluster.scheduler_info["workers"].get(entry["address"])):
                    self._handle_running(name, entry, info, target)

            try:
                if target != pool["target"]:
                    await self._scale(target, entries)
            finally:  # only now, since the program may react by scaling
                for job in failed:
                    if pool.get("problem") and not job.joined.done():
                        job.joined.set_exception(self.template.start_error(pool["problem"]))
                    job.exit()
            return dict(pool)

    def _end_jobs(self, entries: dict[str, Any]) -> list[Job]:
        """End the jobs that the pool no longer has, and return those that never joined for the caller to end."""
        failed = []
        for name in [name for name, job in self._jobs.items() if name not in entries or job.has_exited]:
            job = self._jobs.pop(name)
            if job.joined.done():
                job.exit()
            else:
                failed.append(job)
        return failed

    def _accept_requests(self, entries: dict[str, Any], target: int) -> int:
        """Give jobs to the workers that the pool has started or would start next. Return by how many it must grow."""
        taken = {*entries, *(str(info["name"]) for info in self._cluster.scheduler_info["workers"].values())}
        free = (name for name in map(str, itertools.count()) if name not in taken)  # in the pool's order
        upcoming = next(free)

        added = 0
        requested, self._requested = self._requested, []
        for job in sorted(requested, key=lambda job: str(job.worker.name).zfill(10)):
            name = str(job.worker.name)
            is_unclaimed = name in entries and name not in self._jobs
            if is_unclaimed and len(self._jobs) < target + added:
                self._jobs[name] = job
            elif (is_unclaimed or name == upcoming) and self._is_like_template(job.worker):
                self._jobs[name] = job
                added += 1
                upcoming = next(free) if name == upcoming else upcoming
            else:
                job.exit()
        return added

    def _is_like_template(self, worker: PythonWorker) -> bool:
        return type(worker) is type(self.template) and worker.launch() == self.launch

    def _handle_running(self, name: str, entry: dict[str, Any], info: dict[str, Any], target: int) -> None:
        cluster = self._cluster
        if job := self._jobs.get(name):
            is_successor = job.address != entry["address"]
            job.address = entry["address"]
            job.pid = entry.get("pid", 0)
            job.worker.describe(job.address, info)
            if job.is_stopping and is_successor:  # a reload was replacing the worker when it was closed
                job.stop()
            if not job.joined.done():
                job.joined.set_result(True)
        elif len(self._jobs) < target and cluster.status == Status.running:  # added by a reload or a command, and no surge worker
            key = type(self.template.name)(name)
            if key not in cluster.workers or cluster.workers[key].status in (Status.closed, Status.failed):
                cluster.workers.pop(key, None)
                cluster.worker_spec.setdefault(key, cluster.new_spec)
                cluster._correct_state()

    async def _scale(self, target: int, entries: dict[str, Any]) -> None:
        try:
            await self._cluster.scheduler_comm.scale(pool="", options=json.dumps({"workers": max(target, 0)}))
        except Exception:  # the pool has a limit, or an admission plugin has refused; the workers then start their own processes
            for name in self._jobs.keys() - entries.keys():
                self._jobs.pop(name).exit()
