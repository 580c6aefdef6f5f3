"""The client for gdask clusters."""

from __future__ import annotations

import abc
import functools
import importlib
import pickle
import warnings
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

import dask.config
import distributed

import gdask_compat
from gdask import commandtasks, notices
from gdask._adapter import findscheduler, following, joblibbackend, scopedrequests, sending, versions
from gdask._adapter import weight as weights
from gdask._clusters import configuration, dashboardlink, inprocess, programinfo


class Startup(distributed.Client):
    """A client that finds or starts a gdask cluster."""

    _worker: Any = None

    async def _start(self, *args: Any, **options: Any) -> Any:
        await findscheduler.complete(self)
        await programinfo.report_to_run(self._start_arg)
        if self.cluster is None and self.scheduler_file is None and self._start_arg is None:
            if gdask_compat.usable("cluster managers"):
                from gdask import LocalCluster

                # Unlike a plain await, this closes a cluster that fails to start, which frees its ports for the next attempt.
                self.cluster = await LocalCluster(loop=self.loop, asynchronous=self._asynchronous, **self._startup_kwargs).__aenter__()
                findscheduler.use_certificates(self, self.cluster.security)
            elif selected := configuration.class_for_dask(self._startup_kwargs):  # Dask would start its own workers
                raise RuntimeError(f"Client() cannot start worker class {selected} with this version of Dask; use `gdask run` instead")
            else:
                configuration.refuse_admission("Client() starts Dask's scheduler with this version of Dask; use `gdask run` instead")

        try:
            await super()._start(*args, **options)
        except (ValueError, RuntimeError):  # such as a comm plugin's; Dask would leave the client open, which delays the exit
            await self._close()
            raise
        if self._worker is None:  # the scheduler may not know yet which Python this worker runs
            await versions.check(self)
        return self


class InProcessWorkers(scopedrequests.ScopedRequests):
    """A client that shares objects with the workers that run in its process."""

    async def _gather(self, futures: Any, errors: str = "raise", direct: bool | None = None, local_worker: Any = None) -> Any:
        return await super()._gather(futures, errors=errors, direct=self._bypass_scheduler() or direct, local_worker=local_worker)

    async def _scatter(self, data: Any, direct: bool | None = None, **options: Any) -> Any:  # type: ignore[override]
        return await super()._scatter(data, direct=self._bypass_scheduler() or direct, **options)

    def _call_scoped(self, call: Callable[..., Any], /, **fields: Any) -> Any:
        message = fields.get("msg")
        is_run = isinstance(message, dict) and message.get("op") == "run" and isinstance(message.get("kwargs"), bytes)
        if is_run and self._bypass_scheduler():
            call = functools.partial(inprocess.run_sharing_results, call)
        return super()._call_scoped(call, **fields)

    def _bypass_scheduler(self) -> bool:
        return self.scheduler is not None and inprocess.belong_to(self.scheduler.address)


# The base classes of Client, by the part of gdask_compat's table that they need. The module of a
# part that is off may fail to import. The names are relative, because workers rename this package.
_BASES = {
    "client startup": ".client.Startup",
    "in-process workers": ".client.InProcessWorkers",
    "reconnection": "._adapter.reconnect.ReconnectingClient",
    "short calls": "._adapter.runtimetasks.RuntimeTasks",
}


def _usable_bases() -> list[type]:
    paths = (path.rpartition(".") for part, path in _BASES.items() if not gdask_compat.problem(part))
    return [getattr(importlib.import_module(module, __package__), name) for module, _, name in paths]


if TYPE_CHECKING:
    _Base = distributed.Client
else:
    _Base = type("_Base", (*_usable_bases(), scopedrequests.ScopedRequests), {})


# Keywords of LocalCluster that have no effect on what a task computes.
_SIZES = frozenset({"dashboard_address", "memory_limit", "n_workers", "processes", "silence_logs", "threads_per_worker"})


def _for_run(options: dict[str, Any]) -> dict[str, Any]:
    """Return the options of a client without an address, minus those for a cluster that `gdask run` has already started."""
    address = programinfo.run_invitation().get("address")
    ignored = sorted(_SIZES & options.keys())
    if not ignored or not address or address != dask.config.get("scheduler-address", None):
        return options

    warnings.warn(f"ignoring {', '.join(ignored)}, because the client uses the cluster of `gdask run`; use its flags instead", stacklevel=3)
    return {name: value for name, value in options.items() if name not in _SIZES}


class Client(following.Following, _Base, metaclass=abc.ABCMeta):
    """A drop-in `distributed.Client` that uses the extensions of the gdask scheduler.

    If no address is given, the client starts a `gdask.LocalCluster`, passes it any extra keyword
    arguments, and closes it when the client closes.

    The client turns calls and collections into tasks itself, so the scheduler needs none of the
    program's modules. Small results arrive with the message that reports the task as finished.
    When connected to a Dask scheduler, it behaves like `distributed.Client`.

    `weight` is the program's share of the threads relative to other programs whose tasks have the
    same priority. It defaults to `gdask.client.weight` in Dask's configuration, or 1.

    `send="code"` sends the program's modules and editable packages to the cluster, and its tasks run
    with exactly that code. `send="environment"` adds the installed packages, and the interpreter if
    needed. `python -m gdask.environment` lists the files. A module is sent again once the program has
    reloaded it. `send` defaults to `gdask.client.send` in Dask's configuration, or False, which sends nothing.
    """

    _weight = 1.0
    _worker: Any = None  # the distributed.Worker whose tasks use this client; see gdask_worker/taskclient.py

    def __init__(self, *args: Any, weight: float | None = None, send: str | bool | None = None, **options: Any) -> None:
        for part in _BASES:
            gdask_compat.usable(part)
        address = args[0] if args else options.get("address")
        if send is None and isinstance(getattr(address, "scheduler_address", None), str):  # an RPC proxy has every attribute
            send = getattr(address, "default_send", None)
        self._send_mode = sending.resolve(send)
        self._inherits = send is None
        self._weight = weights.resolve(weight)
        if not args and options.get("address") is None:
            options = _for_run(options)

        try:
            super().__init__(*args, **options)
        except programinfo.MissingGuardError as error:
            raise error.with_traceback(None) from None  # only the script's own line is of interest

    async def _ensure_connected(self, timeout: float | None = None) -> None:
        has_sent = bool(self._sent_snapshots)
        if not self._snapshot:
            await self._choose_environment(timeout)

        worker = (self._worker.contact_address or self._worker.address) if self._worker else ""
        with weights.registering(self._weight, worker, self._environment):
            await super()._ensure_connected(timeout=timeout)

        if has_sent:
            await self._offer_again()

    @classmethod
    def __subclasshook__(cls, other: type) -> Any:
        """Make `isinstance(x, Client)` true for the clients that Dask creates, such as those of workers that gdask did not start."""
        return True if cls is Client and issubclass(other, distributed.Client) else NotImplemented

    @property
    def dashboard_link(self) -> Any:
        """The URL of the scheduler's dashboard, or "" if it has none."""
        try:
            link = super().dashboard_link
        except KeyError as error:
            if error.args != ("dashboard",):
                raise
            return ""
        return link and dashboardlink.with_key(link, self._scheduler_identity.get("gdask_dashboard", ""))

    def _repr_html_(self) -> Any:
        return dashboardlink.without_missing(super()._repr_html_())

    def submit_runtime(
        self,
        runtime: str,
        spec: Any,
        *,
        key: Any = None,
        pure: bool = False,
        workers: Any = None,
        allow_other_workers: bool = False,
        resources: Mapping[str, float] | None = None,
        retries: int | None = None,
        priority: float = 0,
        timeout: Any = None,
        fifo_timeout: Any = "100 ms",
    ) -> Any:
        """Submit a task to a runtime that a worker class defines, and return its future.

        >>> rows = client.submit_runtime("sql", {"sql": "select ? as n", "args": [future]}, retries=2)

        `spec` is usually a dict or dataclass. It may hold None, booleans, numbers, strings, bytes, datetimes with a
        time zone, timedeltas, lists and dicts. Futures at any depth are dependencies, and are replaced by their values.

        Each call has its own task, because a runtime may have side effects. With `pure=True`, calls with equal specs
        share one. Like any task, it can run more than once: after an error if it has `retries`, or if its worker or its
        result is lost. `timeout` limits each attempt, as seconds, a timedelta or a string such as "5m". The other
        options are those of `submit`.

        Raises ValueError or TypeError, and sends nothing, if the cluster has no such runtime or the spec does not match
        its schema. Fetching a schema occasionally blocks for one round trip, even in an asynchronous client.
        """
        options = {
            "workers": workers, "allow_other_workers": allow_other_workers, "resources": resources, "retries": retries,
            "user_priority": priority, "fifo_timeout": fifo_timeout, "key": key, "pure": pure, "timeout": timeout,
        }
        return self._submit_to_runtime(runtime, spec, options)

    def submit_command(
        self,
        args: Sequence[Any],
        *,
        cwd: Any = None,
        env: Mapping[str, Any] | None = None,
        stdin: Any = None,
        stdout: Any = None,
        stderr: Any = None,
        key: Any = None,
        workers: Any = None,
        allow_other_workers: bool = False,
        resources: Mapping[str, float] | None = None,
        retries: int | None = None,
        priority: float = 0,
        timeout: Any = None,
        fifo_timeout: Any = "100 ms",
    ) -> Any:
        """Run a program as a task, and return a future for a dict with the bytes of its "stdout" and "stderr".

        >>> client.submit_command(["wc", "-l", path]).result()["stdout"]

        No shell interprets `args`. Each is a string, bytes, a path, a number, or a future for one. The command runs in
        `cwd`, by default the worker's directory, and `env` adds to the worker's environment variables. `stdin`, `stdout`
        and `stderr` name files on the worker, relative to `cwd`. Use them for streams over 64 MiB, which otherwise fail
        the task.

        If the command fails or cannot start, the future raises `gdask.CommandError`. If it is cancelled or times out,
        its process group receives SIGTERM, and SIGKILL 10 seconds later. The other options are those of `submit_runtime`.
        """
        spec = commandtasks.spec_of(args, env, dir=cwd, stdin=stdin, stdout=stdout, stderr=stderr)
        options = {
            "workers": workers, "allow_other_workers": allow_other_workers, "resources": resources, "retries": retries,
            "user_priority": priority, "fifo_timeout": fifo_timeout, "key": key, "pure": False, "timeout": timeout,
            "prefix": commandtasks.key_prefix(spec["args"][0]),
        }
        return self._submit_to_runtime("command", spec, options)

    def _submit_to_runtime(self, runtime: str, spec: Any, options: dict[str, Any]) -> Any:
        if problem := gdask_compat.problem("short calls"):
            raise RuntimeError(f"submit_runtime and submit_command do not support this version of Dask: {problem}")
        from gdask._adapter import runtimetasks

        assert isinstance(self, runtimetasks.RuntimeTasks)
        return self._submit_spec(runtime, spec, options)

    def get_versions(self, check: bool = False, packages: Sequence[str] | None = None) -> Any:
        """Return the versions on the scheduler, the workers and this client. See `distributed.Client.get_versions`.

        With `check=True`, it also compares the modules and packages that this program has imported.
        """
        return self.sync(versions.get, self, super().get_versions, check, packages)

    def ncores(self, workers: Any = None, **kwargs: Any) -> Any:
        """Return the number of threads of each worker. See `distributed.Client.nthreads`."""
        joblibbackend.report_errors()  # joblib loads its backend on demand, and calls this before it submits anything
        return self.nthreads(workers, **kwargs)

    def _is_new_warning(self, text: str) -> bool:
        comparison = getattr(self, "_comparison", None)  # it also gets them with results
        return comparison is None or bool(comparison.is_new(text))

    def subscribe_topic(self, topic: str, handler: Callable[..., Any]) -> None:
        """Subscribe to a topic. See `distributed.Client.subscribe_topic`."""

        def unless_repeated(event: tuple[float, Any]) -> Any:
            message = event[1]  # each worker reports an unsupported Dask, usually the one that this process reported
            repeated = isinstance(message, str) and message.startswith(gdask_compat.PREFIX) and not gdask_compat.is_new(message)
            if isinstance(message, dict) and "gdask_environment" in message:  # a worker's warning about the files of an environment
                is_own = (message["gdask_environment"] or sending.OWN) in self._bindings_so_far()
                repeated = not is_own or not self._is_new_warning(pickle.loads(message["message"]))
            return None if repeated else notices.in_cell(handler, event)

        super().subscribe_topic(topic, unless_repeated if topic == "warn" else handler)
