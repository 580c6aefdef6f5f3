"""A cluster on the local machine."""

from __future__ import annotations

import functools
import inspect
import warnings
from contextlib import suppress
from typing import Any, cast

import dask.config
import distributed
from dask.system import CPU_COUNT
from distributed.core import Status
from distributed.deploy.spec import SpecCluster
from distributed.utils import Log, Logs

import gdask_compat
from gdask import command
from gdask._clusters import commandline, dashboardlink, inprocess, programinfo, protocols, pythonoptions, reloading, security, workerchoice
from gdask._clusters.clusterplan import ClusterPlan
from gdask._clusters.configuration import Configuration
from gdask._clusters.pythonworker import PythonWorker
from gdask._code import sendmode
from gdask.scheduler import Scheduler

_KNOWN_CLASSES = (  # worker classes whose keyword arguments can be validated
    None, "python", "dask", "Nanny", "Worker", "distributed.Nanny", "distributed.Worker", distributed.Nanny, distributed.Worker)


def _has_string_names(worker: type) -> bool:
    """Return whether workers register with strings as their names. Only a Python process turns them into numbers."""
    return issubclass(worker, PythonWorker) and not worker.runs_python()


def client_of(cluster: SpecCluster) -> distributed.Client:
    """Return the current client if it is connected to the cluster, or else a new `gdask.Client`."""
    from gdask.client import Client

    with suppress(ValueError):  # no current client
        current: distributed.Client = distributed.Client.current()
        if current.cluster == cluster:
            return current
    return Client(cluster)


class _ConfiguredAdaptive(distributed.Adaptive):
    """The adaptive scaling that gdask's configuration asks for. It bypasses the cluster's `scale`, which stops it."""

    async def scale_up(self, n: Any) -> None:
        SpecCluster.scale(cast(SpecCluster, self.cluster), n)


class ClusterWithScheduler(SpecCluster):
    """A SpecCluster that runs a gdask scheduler.

    Use it as the second base class. It then follows the Dask cluster manager in the method
    resolution order, and receives the scheduler spec that the manager built.
    """

    _adapt_options: dict[str, Any] | None = None  # from the configuration; a subclass sets it before the cluster starts
    _configured_adaptive: distributed.Adaptive | None = None
    _spreads_over_pools = False  # set by _start_pools, for programs that call scale without knowing of pools

    def __init__(self, scheduler: dict[str, Any], workers: dict[Any, Any], worker: dict[str, Any], **options: Any) -> None:
        if _has_string_names(worker["cls"]):
            workers = {str(name): spec for name, spec in workers.items()}
        super().__init__(scheduler={**scheduler, "cls": Scheduler}, workers=workers, worker=worker, **options)

    async def _start(self) -> None:
        await super()._start()
        if self._adapt_options and self._configured_adaptive is None:
            self._configured_adaptive = self.adapt(_ConfiguredAdaptive, **self._adapt_options)

    def scale(self, n: int = 0, memory: Any = None, cores: int | None = None) -> Any:
        """Set the number of workers, as in Dask. This ends any adaptive scaling that the configuration has started."""
        if self._configured_adaptive is not None:
            self._configured_adaptive.stop()
        return super().scale(n, memory, cores)

    def _start_pools(self, keywords: dict[str, Any]) -> None:
        """Start as a `gdask.Cluster`, so that the configuration's pools run in the same code as under the gdask command.

        Only the constructor can tell that this is needed. The object gains a base class instead of being replaced,
        which keeps `isinstance` and the methods of a program's subclass working.
        """
        from gdask.cluster import Cluster

        own = type(self)
        self.__class__ = type(own.__name__, (own, Cluster), {"__module__": own.__module__})
        self.processes = True
        self._spreads_over_pools = True
        assert isinstance(self, Cluster)
        Cluster.__init__(self, **keywords)

    def _new_worker_name(self, worker_number: int) -> int | str:
        return str(worker_number) if _has_string_names(self.new_spec["cls"]) else worker_number

    @property
    def _cluster_class_name(self) -> str:
        """The class name shown before the cluster name in the repr. Dask would repeat the cluster name."""
        return type(self).__name__

    @property
    def dashboard_link(self) -> str:
        """The URL of the dashboard, or "" if there is none."""
        own = dask.config.get("distributed.dashboard.link") != "{scheme}://{host}:{port}/status"
        if not self.scheduler:
            return str(super().dashboard_link)
        printed = str(self.scheduler.dashboard_link)
        return dashboardlink.with_key(str(super().dashboard_link), printed) if own else printed

    def get_client(self) -> distributed.Client:
        """Return the current client if it is connected to this cluster, or else a new client."""
        return client_of(self)

    def reload(self, *, dry_run: bool = False, force: bool = False, surge: bool = True) -> Any:
        """Read the configuration files and installed plugins again, and replace what differs, like ``gdask reload``.

        Running tasks finish first. Returns the report that ``--json`` prints. If the new configuration is invalid or does
        not start, the cluster keeps the previous one, and this raises an exception.
        """
        if self.status != Status.running:
            raise RuntimeError(f"cannot reload cluster {self.name}, which is {self.status.name}")
        return self.sync(reloading.reload, self.scheduler_comm, {"dry_run": dry_run, "force": force, "no_surge": not surge})

    async def _get_logs(self, cluster: bool = True, scheduler: bool = True, workers: Any = True) -> Logs:
        runs = self.scheduler is not None and self.scheduler.status == Status.running
        logs: Logs = await super()._get_logs(cluster, scheduler and runs, workers if runs else False)
        if scheduler and self.scheduler is not None and not runs:  # return what it logged before it exited
            logs["Scheduler"] = Log("\n".join(line for _, line in self.scheduler.get_logs()))
        return logs


class LocalCluster(distributed.LocalCluster, ClusterWithScheduler):
    """Start a gdask scheduler and workers on the local machine.

    Accepts the same keyword arguments as `distributed.LocalCluster`.

    Workers use gdask's `"python"` worker class by default. Dask workers are started instead if an
    argument requires them, such as `data=` or `worker_class="dask"`. With `processes=False`,
    workers run as threads in this process, as in Dask, but the scheduler still runs in a separate
    process.

    `worker_class` can also be a subclass of `gdask.WorkerClass`, its dotted name, or the name of a
    built-in class, an installed plugin or an entry point. Pass the class's configuration as
    `worker_config={...}`. A list combines classes, outermost first; `worker_config` is then keyed by
    class.

    `config` is the path of a gdask configuration file. Keyword arguments take precedence over it, and keys that
    cannot apply cause a warning. If it has pools, the cluster works like a `gdask.Cluster`.

    `send` is the default of the cluster's clients; see `gdask.Client`. `admission` names the scheduler's
    admission plugins; by default, gdask's configuration selects them.
    """

    @functools.wraps(distributed.LocalCluster.__init__)  # type: ignore[misc]  # for help(LocalCluster)
    def __init__(self, *arguments: Any, **keywords: Any) -> None:
        command.check_platform("gdask.localcluster.LocalCluster")
        given = inspect.signature(distributed.LocalCluster).bind(*arguments, **keywords).arguments
        given |= given.pop("worker_kwargs", {})
        self.default_send = given.pop("send", None)
        sendmode.resolve(self.default_send)  # fails before anything has started
        _check(given)

        plan = ClusterPlan(given)
        if plan.for_pools is not None:
            self._start_pools(plan.for_pools)
            return
        self._adapt_options = plan.configured.adapt

        try:
            super().__init__(**_for_dask(given | plan.defaults, plan))
        except programinfo.MissingGuardError as error:
            raise error.with_traceback(None) from None  # only the script's own line is of interest


def _check(given: dict[str, Any]) -> None:
    """Validate the keyword arguments, and replace their deprecated forms."""
    if (port := given.pop("diagnostics_port", None)) is not None:
        warnings.warn("The `diagnostics_port` parameter is deprecated; use `dashboard_address`", DeprecationWarning, stacklevel=3)
        given.setdefault("dashboard_address", port)

    for name in ("n_workers", "threads_per_worker"):
        if (number := given.get(name)) is not None and number < 0:
            raise ValueError(f"{name} must be at least 0, got {number}")
    if given.get("threads_per_worker") == 0:  # Dask's workers read it as one thread per core
        given["threads_per_worker"] = CPU_COUNT if given.get("n_workers") else None
    if given.get("worker_dashboard_address") is False:
        given["worker_dashboard_address"] = None

    if given.get("worker_config") is None:
        given.pop("worker_config", None)
    elif given.get("worker_class") in _KNOWN_CLASSES and given.get("worker_class") is not None:  # the configuration may select one
        raise TypeError("worker_config requires a custom worker class; pass worker_class too")

    if given.get("worker_class") in _KNOWN_CLASSES:  # custom classes may accept any keyword
        known = _keywords() | {"admission", "worker_config"}
        for name in given:
            commandline.check_keyword("LocalCluster", name, known)


def _for_dask(given: dict[str, Any], plan: ClusterPlan) -> dict[str, Any]:
    """Adapt keyword arguments so that Dask's LocalCluster works with an out-of-process scheduler."""
    given.pop("admission", None)
    protocol = given.get("protocol")
    host = given.get("host") or given.get("ip")
    inproc = _is_inproc_in_dask(given)
    if protocol and protocol.startswith("inproc"):  # cannot cross process boundaries
        protocol = None

    given["security"] = security.for_cluster(given.get("security"), host, given.get("interface"), protocol)
    if protocol is None and not (host and "://" in host):
        given["protocol"] = "tls://" if given["security"].require_encryption else "tcp://"

    given["worker_class"] = _worker_class(given, plan.configured)
    if issubclass(given["worker_class"], PythonWorker):
        given |= plan.for_workers
        if given.get("n_workers") != 0:
            given["worker_class"].check_installed(given)
    else:
        plan.use_dask_workers(given["worker_class"], given)
        protocols.check_for_dask_workers(given)
    given["scheduler_kwargs"] = plan.scheduler_options(given.get("scheduler_kwargs"))

    if issubclass(given["worker_class"], PythonWorker) and given.get("processes") is None:
        given["processes"] = True
    if issubclass(given["worker_class"], PythonWorker) and given.get("n_workers") is None:
        given["n_workers"] = given["worker_class"].suggested_count(given)

    in_threads = not given.get("processes") and issubclass(given["worker_class"], distributed.Worker)
    if inproc and in_threads and gdask_compat.usable("in-process workers"):
        given["plugins"] = (*(given.get("plugins") or ()), inprocess.ShareObjects())

    if issubclass(given["worker_class"], PythonWorker) and given["worker_class"].imports_main and given.get("n_workers") != 0:
        programinfo.main_module()  # in a worker that imports a script without a guard, fail before starting anything
    return given


def _is_inproc_in_dask(given: dict[str, Any]) -> bool:
    """Return whether Dask would connect in-process workers with inproc://, which passes objects by reference."""
    if protocol := given.get("protocol"):
        return bool(protocol.startswith("inproc"))
    encrypted = given.get("security") is True or getattr(given.get("security"), "require_encryption", False)
    return not (encrypted or given.get("scheduler_port") or "://" in (given.get("host") or given.get("ip") or ""))


def _worker_class(given: dict[str, Any], configured: Configuration) -> type:
    wanted = given.get("worker_class")
    in_threads = given.get("processes") is not None and not given["processes"]
    if in_threads and wanted is None:
        configured.warn_about_run()
    if in_threads and wanted is None and (selected := configured.custom_class):
        raise TypeError(
            f"processes=False conflicts with worker class {selected}, which gdask's configuration selects; "
            'remove it, or pass worker_class="dask" to run without that class')
    if in_threads and wanted in (None, "dask"):
        if "worker_config" in given:
            raise TypeError("worker_config requires a custom worker class; pass worker_class too")
        return distributed.Worker

    own = {*inspect.signature(distributed.LocalCluster).parameters, "dashboard"}  # Dask warns about "dashboard" and overrides it
    options = {name: value for name, value in given.items() if name not in own or name in ("host", "protocol", "security")}
    if given.get("worker_services"):
        options["worker_services"] = True

    if wanted in (None, "python"):
        if in_threads:
            options["processes=False"] = True
        if given.get("worker_dashboard_address") is not None:
            options["worker_dashboard_address"] = True
    return workerchoice.choose(wanted, options, configured=configured)


def _keywords() -> set[str]:
    """Return the keyword arguments that LocalCluster accepts or forwards to its workers."""
    classes = [distributed.LocalCluster, *distributed.Nanny.__mro__, *distributed.Worker.__mro__]
    signatures = [pythonoptions.signature(cls) for cls in classes if inspect.isfunction(vars(cls).get("__init__"))]  # others are slow
    return {name for signature in signatures for name in signature.parameters} | pythonoptions.KEYWORDS
