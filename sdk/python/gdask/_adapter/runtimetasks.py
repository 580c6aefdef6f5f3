"""Submit tasks to runtimes that worker classes define."""

from __future__ import annotations

import asyncio
import hashlib
import json
import math
import time
import uuid
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

import distributed
import msgpack
from dask.core import validate_key
from dask.utils import parse_timedelta
from distributed.protocol.serialize import Serialized

from gdask._adapter import runtimespec, shortcalls, tasks
from gdask._adapter.futures import State

REQUEST_TIMEOUT = 10  # seconds for the scheduler to list its runtimes
INTERVAL = 2  # seconds until a missing schema is requested again
BACKOFF = 60  # the same, after a request that failed


@dataclass
class Runtimes:
    """The scheduler's list of runtimes."""

    schemas: dict[str, Any] = field(default_factory=dict)  # None for a runtime without a schema
    complete: bool = False  # no other runtime is expected
    expires: float = -math.inf

    def check(self, spec: runtimespec.Spec) -> None:
        """Raise ValueError or TypeError if the spec is known to be invalid."""
        if self.complete and spec.runtime not in self.schemas:
            hint = runtimespec.did_you_mean(spec.runtime, self.schemas) or "; start workers of a class that defines it"
            raise ValueError(f"runtime {spec.runtime}: the cluster has no such runtime, only {', '.join(sorted(self.schemas))}{hint}")
        spec.check(self.schemas.get(spec.runtime))


class RuntimeTasks(shortcalls.ShortCalls):
    """A client that implements `gdask.Client.submit_runtime`."""

    _runtimes: Runtimes | None = None  # None until the first call

    def _submit_spec(self, runtime: str, value: Any, options: dict[str, Any]) -> Any:
        if not isinstance(runtime, str) or runtime in ("", "go", "python"):
            raise ValueError(f"runtime {runtime!r} does not take specs; name one that a worker class defines, or use submit for a function")
        if not self._takes_tasks:
            if self.status != "running":
                raise RuntimeError(f"cannot submit to runtime {runtime}: the client is {self.status}; await it first if it is asynchronous")
            raise RuntimeError(
                f"cannot submit to runtime {runtime}: the scheduler is Dask's or an early gdask's; run a current `gdask scheduler`")

        spec = runtimespec.Spec(runtime, value)
        if self.status == "running":  # otherwise the client is reconnecting or closed
            self._check_spec(spec)

        task = _encode(spec, options)
        key = task["key"]
        with self._refcount_lock:
            self._runtimes = self._runtimes or Runtimes()
            self._release_now()
            self._end_if_cancelled(key)
            if key not in self.futures:
                self.futures[key] = state = State(key, self, self._latest_generation + 1)  # the next message's generation
                state.has_spec = True
            return self._send_tasks(tasks.message([task], [key], parse_timedelta(options["fifo_timeout"])))[key]

    def _check_spec(self, spec: runtimespec.Spec) -> None:
        """Check a spec against the cached runtimes, but refresh them before rejecting it."""
        known = self._runtimes
        if known and (known.schemas.get(spec.runtime) is not None or time.monotonic() < known.expires):
            with suppress(ValueError, TypeError):
                known.check(spec)
                return
        self._runtimes = known = self._fetch_runtimes()
        known.check(spec)

    def _fetch_runtimes(self) -> Runtimes:
        try:
            if self.asynchronous:  # the caller occupies the client's event loop, and later tasks must not overtake this one
                with ThreadPoolExecutor(1) as thread:
                    reply = thread.submit(asyncio.run, asyncio.wait_for(self._request_runtimes(), REQUEST_TIMEOUT)).result()
            else:
                scheduler: Any = self.scheduler
                reply = self.sync(scheduler.runtimes, callback_timeout=REQUEST_TIMEOUT)
            schemas = {name: _parse_schema(entry["schema"]) for name, entry in reply["runtimes"].items()}
        except Exception:  # older schedulers do not have the request, and the worker checks the spec anyway
            return Runtimes(expires=time.monotonic() + BACKOFF)
        return Runtimes(schemas, reply["complete"], time.monotonic() + INTERVAL)

    async def _request_runtimes(self) -> Any:
        assert self.scheduler is not None
        async with distributed.rpc(self.scheduler.address, connection_args=self.connection_args) as scheduler:
            return await scheduler.runtimes()

    async def _gather_remote(self, direct: bool, local_worker: bool) -> dict[str, Any]:
        response = await super()._gather_remote(direct, local_worker)
        if self._runtimes and (data := response.get("data")):
            for key, value in data.items():
                if getattr(self.futures.get(key), "has_spec", False):
                    data[key] = runtimespec.result_of(value)
        return response


def _parse_schema(text: str) -> Any:
    try:
        return json.loads(text)
    except ValueError:
        return None


def _encode(spec: runtimespec.Spec, options: Mapping[str, Any]) -> dict[str, Any]:
    """Return the task for a spec."""
    tasks.check_keys(list(spec.dependencies))
    data = msgpack.packb(spec.value, default=int)  # the keys of dependencies may hold NumPy integers
    if (key := options["key"]) is None:  # the scheduler estimates durations by key prefix
        prefix = options.get("prefix") or spec.runtime
        key = f"{prefix}-{hashlib.sha256(data).hexdigest()[:32] if options['pure'] else uuid.uuid4().hex}"
    validate_key(key)
    tasks.check_keys([key])

    task = {**tasks.fields_of(key, shortcalls.annotations_of(options)), "key": key, "runtime": spec.runtime}

    # The scheduler unwraps this frame, so workers receive plain msgpack.
    task["run_spec"] = Serialized({"serializer": "gdask", "type": "msgpack"}, [data])
    task["dependencies"] = msgpack.unpackb(msgpack.packb(list(spec.dependencies), default=int), use_list=False)

    if task.get("retries", 0) < 0:
        raise ValueError(f"invalid retries {task['retries']}: must not be negative")

    if (timeout := parse_timedelta(options["timeout"], "s")) is not None:
        if not 0 < timeout < math.inf:
            raise ValueError(f"invalid timeout {options['timeout']!r}: must be positive, or None for no limit")
        task["timeout"] = float(timeout)
    return task
