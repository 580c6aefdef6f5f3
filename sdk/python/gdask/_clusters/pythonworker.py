"""Workers of any gdask worker class for Dask's cluster managers."""

from __future__ import annotations

import asyncio
import enum
import json
import logging
import os
import re
import sys
import tempfile
import weakref
from collections.abc import Callable, Mapping
from contextlib import suppress
from importlib import metadata
from types import SimpleNamespace
from typing import Any, ClassVar, NamedTuple, cast

from dask.system import CPU_COUNT
from distributed.comm.core import CommClosedError
from distributed.core import Status, rpc
from distributed.deploy.spec import SpecCluster
from distributed.worker_memory import parse_memory_limit

from gdask import command
from gdask._clusters import commandline, configuration, daskconfig, programinfo, pythonoptions, security
from gdask._clusters.childprocess import ChildProcess
from gdask._clusters.restarts import before_restart
from gdask._clusters.subprocessworker import ProcessWorker

logger = logging.getLogger("distributed.nanny.memory")  # the logger Dask uses to warn about an excessive limit

_ONLY_FOR_PYTHON = ("distributed.worker.preload-argv", "distributed.nanny.preload", "distributed.nanny.preload-argv")


class Launch(NamedTuple):
    """Everything but its name that decides how a worker starts."""

    flags: dict[str, Any]
    variables: dict[str, str]
    inherited: tuple[Any, ...]  # from this program, once
    surroundings: tuple[dict[str, str], str]  # from this program, again at each restart


class PythonWorker(ProcessWorker):
    """A Go worker with its nanny and a Python process that runs its tasks.

    It accepts the keyword arguments of `distributed.Nanny` and has its commonly used attributes. As
    in Dask, `address` is the nanny's address, and the program's main module is imported in the
    process that runs tasks.

    The worker class is `python`. For other classes, `workerchoice` creates subclasses.
    """

    worker_class: ClassVar[str] = "python"
    runtimes: ClassVar[tuple[str, ...]] = ()  # empty if the class is known to start Python by itself, or is not installed
    imports_main: ClassVar[bool] = True
    is_configured: ClassVar[bool] = False  # gdask's configuration selects the class, so the command finds and checks it
    overrides_config: ClassVar[bool] = False  # gdask's configuration has a worker-config for the class, below worker_config
    unlisted: ClassVar[tuple[str, ...]] = ()  # the names for which `gdask plugin list` has no usable entry
    suggests_workers: ClassVar[bool] = False
    config_keys: ClassVar[Mapping[Any, str]] = {}  # class names by their key in worker_config; empty if it is not keyed by class
    class_files: ClassVar[Mapping[str, tuple[str, str]]] = {}  # the module and the file of each class that the program has imported

    @classmethod
    def runs_python(cls) -> bool:
        """Return whether the worker class runs Python tasks."""
        return not cls.runtimes or "python" in cls.runtimes

    @classmethod
    def check(cls, options: dict[str, Any]) -> None:
        """Raise TypeError for keywords and settings that the worker class does not support."""
        if cls.worker_class == "python":
            found = pythonoptions.only_for_dask(options)
        else:
            for name in pythonoptions.unknown_keywords(options):
                commandline.check_keyword(f"worker class {cls.worker_class}", name, pythonoptions.KEYWORDS | pythonoptions.NOT_FOR_PYTHON)
            found = [*pythonoptions.values_for_dask(options), *(pythonoptions.settings_for_dask(options) if cls.runs_python() else ())]

        if found:
            raise TypeError(
                f"the {cls.worker_class} worker class does not support {', '.join(found)}; omit it, "
                'or pass worker_class="dask" to use Dask workers')
        cls._config_variable(options)

    @classmethod
    def check_installed(cls, options: dict[str, Any]) -> None:
        """Raise RuntimeError with the command's explanation if a class is missing, so that nothing has to start first."""
        for name in cls.unlisted:
            if metadata.entry_points(group="gdask.worker_classes", name=name):  # it may be only on this program's sys.path
                continue

            checked = configuration.ask(["config", "check", "--json", f"--worker-class={cls.worker_class}"], options) or {}
            for mistake in checked.get("mistakes", ()):
                if f'worker plugin "{name}"' in mistake["text"]:
                    raise RuntimeError(re.sub(r"; |(?<=\?) ", "\n  ", mistake["text"].removeprefix("--worker-class: ")))  # a line per hint

    @classmethod
    def suggested_count(cls, options: dict[str, Any]) -> int | None:
        """Return the number of workers that the class suggests for this machine. If asking fails, so does the first worker."""
        if not cls.suggests_workers:
            return None

        flags = commandline.flags({"worker-class": cls.worker_class})
        variables = dict(options.get("env") or {}) | cls._config_variable(options)
        return configuration.ask(["python-worker-count", *flags], options | {"env": variables}) or None

    @classmethod
    def configs(cls, options: dict[str, Any]) -> dict[str, dict[str, Any]]:
        """Return each class's part of `worker_config`, by name."""
        config = _as_dict(options.get("worker_config"), "worker_config")
        if not cls.config_keys:
            return {cls.worker_class: config}

        configs: dict[str, dict[str, Any]] = {name: {} for name in cls.config_keys.values()}
        for key, value in config.items():
            if key not in cls.config_keys:
                raise TypeError(f"with a list of worker classes, the keys of worker_config must be among {list(configs)}, got {key!r}")
            configs[cls.config_keys[key]] |= _as_dict(value, f"worker_config[{key!r}]")
        return configs

    @classmethod
    def _config_variable(cls, options: dict[str, Any]) -> dict[str, str]:
        """Return the environment variables that hold `worker_config`. Other users could read it in an argument."""
        configs = cls.configs(options)
        variables: dict[str, Any] = {}
        for name, config in configs.items():
            if cls.is_configured:
                variables |= {"GDASK_WORKER_CONFIG": config} if config else {}
            elif "." not in name and ":" not in name:
                variables |= {f"GDASK_PLUGINS__WORKER__{name.upper()}__CONFIG": config} if config else {}
            elif len(configs) == 1:
                variables["GDASK_PYTHON_CLASS_CONFIG"] = config  # also tells the command that the class exists
            else:
                variables.setdefault("GDASK_PYTHON_CLASS_CONFIGS", {})[name] = config

        if cls.overrides_config and any(configs.values()):
            variables["GDASK_WORKER_CONFIG"] = configs if len(configs) > 1 else configs[cls.worker_class]

        try:  # YAML rejects surrogate pairs
            return {name: json.dumps(value, default=as_json, ensure_ascii=False, allow_nan=False) for name, value in variables.items()}
        except (TypeError, ValueError) as error:
            raise TypeError(f"worker_config for worker class {cls.worker_class} cannot be sent as JSON: {error}") from None

    def __init__(self, scheduler: str, name: Any = None, **options: Any) -> None:
        self.check(options)
        super().__init__(scheduler, name, **options)

        self.scheduler_addr = scheduler
        self.nthreads: int = options.get("nthreads") or CPU_COUNT
        self.resources = options.get("resources")
        self.env = {name: str(value) for name, value in (options.get("env") or {}).items()}
        self.config = pythonoptions.config(options)
        self.security = pythonoptions.security(options)
        limit = parse_memory_limit(options.get("memory_limit", "auto"), self.nthreads, logger=logger)
        self.memory_manager = SimpleNamespace(memory_limit=limit)
        self._first_address: str | None = None
        self._job: Any = None  # a workerpool.Job if the cluster's pool runs this worker
        self._reporter = self  # the pool's workers share the file of its template

        # Each new task process writes its identity to this file before the worker
        # registers, so the file is never staler than the scheduler.
        self._report = programinfo.unnamed_file()
        weakref.finalize(self, os.close, self._report).atexit = False  # needed by clusters that close at exit

    def __repr__(self) -> str:
        return f"<PythonWorker: {self.worker_address}, threads: {self.nthreads}>"

    def command(self) -> tuple[list[str], dict[str, str]]:
        """Return the command line and environment variables for `gdask worker`."""
        flags = commandline.flags(self._flags() | {"name": self.name})
        return [command.find(), "worker", self.scheduler, *flags], self._variables()

    def _flags(self) -> dict[str, Any]:
        return pythonoptions.flags(self.options) | {
            "worker-class": self.worker_class, "nthreads": self.nthreads, "memory-limit": self.memory_manager.memory_limit or 0,
            "runtimes": ",".join(self.runtimes) if self.runs_python() else "",  # listing python starts it before the worker joins
        }

    def _variables(self) -> dict[str, str]:
        variables = self.env | self._config_variable(self.options) | security.scheduler_environment(self.security)
        if self.options.get("preload") and self.runs_python():  # Python runs the keyword's preloads only if the command has none
            variables |= commandline.variables({"distributed.worker.preload": []})
        return variables | programinfo.interpreter() | {
            "GDASK_PYTHON_WORKER_CLASS_FILES": json.dumps(self.class_files) if self.class_files else "",
            "GDASK_PYTHON_WORKER_MERGES_CONFIG": "1" if self.overrides_config else "",
            "GDASK_PYTHON_WORKER_NUMBERED": "1" if isinstance(self.name, int) else "",
        }

    def handover(self) -> daskconfig.Handover:
        """Return the worker's Dask configuration."""
        return daskconfig.Handover(self.config, with_python=True, emptied=_ONLY_FOR_PYTHON if self.runs_python() else ())

    def launch(self) -> Launch:
        """Return how the worker would start now."""
        # Importing gdask.Client changes the first of these sections, and creating a client the second.
        config = [section for section in self.handover().pickled if section[0] not in ("admin", "scheduler")]
        settings = {name: value for name, value in os.environ.items() if name.startswith(programinfo.SETTINGS)}
        return Launch(self._flags(), self._variables(), (config, settings, list(sys.path)), programinfo.surroundings())

    async def start(self) -> None:
        """Start the worker, in its cluster's pool if possible, and wait until it has registered with the scheduler."""
        if pool := getattr(getattr(self._owner(), "scheduler", None), "pool", None):
            try:
                self._job = await pool.take(self)
            except BaseException:
                self.status = Status.failed
                raise
            self._reporter = pool.template if self._job else self
        await super().start()

    def describe(self, address: str, info: Mapping[str, Any]) -> None:
        """Update the attributes from the scheduler's information, since a reload replaces a pool's nannies."""
        self._first_address = address
        self.address = info["nanny"] or address
        self.nthreads = info["nthreads"]
        self.memory_manager.memory_limit = info["memory_limit"] or None

    def _spawn(self, on_line: Callable[[str, int], None], on_exit: Callable[[int], None]) -> ChildProcess:
        if self._job:
            self._job.on_exit = on_exit
            self._join(self._job.address)
            return cast(ChildProcess, self._job)

        arguments, variables = self.command()
        config = self.handover()
        config.warn(self._owner())
        passed = {"stdout": 1, "stderr": 2, "report": self._report}
        plan = getattr(self._owner(), "_gdask_plan", None)
        snapshot, overrides = plan.for_worker(self.options) if plan else (None, {})

        with programinfo.described(config.pickled, passed, self.imports_main, for_worker=True) as (description, files):
            with tempfile.TemporaryFile("w+") as file:  # it may have secrets, and be too large for a variable
                if snapshot:
                    json.dump(snapshot, file)
                    file.seek(0)
                    files.append(file.fileno())
                    description["GDASK_PYTHON_WORKER_SNAPSHOT"] = str(file.fileno())
                return ChildProcess(arguments, config.environment() | overrides | variables | description, on_line, on_exit, files)

    async def _own_address(self, worker_address: str) -> str:
        if self._job:
            return str(self.address)

        self._first_address = worker_address
        if self.worker_class == "python":
            return str((await self._request(worker_address, "identity"))["nanny"])
        workers = (await self._request(self.scheduler, "identity"))["workers"]  # a plugin's worker may not answer that request
        return str(workers.get(worker_address, {}).get("nanny") or worker_address)  # threadpool workers have no nanny

    def _failure(self, status: int) -> Exception:
        return self.start_error(str(super()._failure(status)))

    def start_error(self, message: str) -> Exception:
        """Return the exception for the command's explanation of a failed start."""
        if script := next((report["unguarded"] for report in self._reports() if "unguarded" in report), None):
            return programinfo.MissingGuardError(
                f'each worker imports {script}, so move the code that starts the cluster under `if __name__ == "__main__":`')
        for variable in self._config_variable(self.options):  # the user has never seen its name
            message = message.replace(variable, "worker_config")
        return RuntimeError(message)

    async def _request(self, address: str, operation: str, **arguments: Any) -> Any:
        async with rpc(address, connection_args=self.security.get_connection_args("worker")) as server:
            return await getattr(server, operation)(**arguments)

    def _reported(self, name: str) -> Any:
        """Return a field from the current task process's report, or None if the worker is not running."""
        reports = self._reports() if self.status == Status.running else []
        if job := self._job:
            reports = [each for each in reversed(reports) if each.get("name") == str(self.name) or each.get("address") == job.address]
        return reports[0].get(name) if reports else None

    def _reports(self) -> list[dict[str, Any]]:
        file = self._reporter._report
        reports = []
        for line in os.pread(file, os.fstat(file).st_size, 0).splitlines():
            with suppress(ValueError):  # the end of a longer report that has been overwritten
                reports.append(dict(json.loads(line)))
        return reports

    def share_report(self) -> int:
        """Return the descriptor of the report file, to which several workers may now append."""
        import fcntl  # not on Windows

        fcntl.fcntl(self._report, fcntl.F_SETFL, os.O_APPEND)
        return self._report

    @property
    def worker_address(self) -> str | None:
        """The worker's address, which changes on every restart."""
        if self.status != Status.running:
            return None

        # There is no current report if the class runs no Python, its wrapper has closed
        # the file, or a nanny plugin has switched to a Dask worker.
        address: str | None = self._reported("address")
        if not (address and self.is_alive()) and (cluster := self._cluster()):
            workers = cluster.scheduler_info["workers"]
            return next((a for a, worker in workers.items() if worker["nanny"] == self.address), None if address else self._first_address)
        return address or self._first_address

    @property
    def pid(self) -> int | None:
        """The ID of the process that runs Python tasks."""
        pid: int | None = self._reported("pid")
        return pid

    @property
    def worker_dir(self) -> str | None:
        """The worker's scratch directory."""
        directory: str | None = self._reported("directory")
        return directory

    @property
    def local_directory(self) -> str | None:
        """The nanny's directory, which contains `worker_dir`."""
        directory = self.worker_dir
        return directory and os.path.dirname(directory)

    def is_alive(self) -> bool:
        """Return whether the task process is running, or the worker if that process is unknown."""
        if (pid := self.pid) is None:
            return bool(self.status == Status.running)
        with suppress(OSError):
            os.kill(pid, 0)
            return True
        return False

    async def kill(self, timeout: float = 5, reason: str = "nanny-kill") -> None:
        """Kill the worker. The nanny starts a new one."""
        if self.status == Status.running:
            before_restart(self._owner())
            await self._request(self._nanny(), "kill", timeout=timeout, reason=reason)

    async def restart(self, timeout: float = 30, reason: str = "nanny-restart") -> Any:
        """Restart the worker. Return "OK" once the new worker has registered, or "timed out"."""
        if self.status != Status.running:
            return "OK"  # as in Dask
        before_restart(self._owner())
        return await self._request(self._nanny(), "restart", timeout=timeout, reason=reason)

    def _nanny(self) -> str:
        if self.address == self._first_address:
            raise RuntimeError(f'{self.worker_class} workers have no nanny to restart them; use worker_class="subprocess"')
        return str(self.address)

    async def close(self, timeout: float = 5, reason: str = "nanny-close") -> None:
        """Shut down the worker and its nanny.

        As in Dask, the worker's results are lost. A cluster that is scaling down moves them first.
        """
        if cluster := self._former_cluster():
            cluster.workers[self.name] = self  # the nanny is running, so the worker will be back
            return

        if self._job:
            self._job.is_stopping = True

        address = self.worker_address
        if address is not None and self.is_alive():
            self.status = Status.closing
            # Without this request, the worker would try to hand its results to other
            # workers, and log errors if those are shutting down too.
            leaving: asyncio.Future[Any] = asyncio.ensure_future(self._terminate(address, reason))
            await asyncio.wait([self._exited, leaving], timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
            leaving.cancel()
        await super().close()

    def _former_cluster(self) -> SpecCluster | None:
        """Return the cluster that considers this worker lost, if any.

        Dask clusters check 15 seconds after a worker dies whether it is back. If it is starting
        slowly or has just died again, they close it without starting a replacement.
        """
        for cluster in list(SpecCluster._instances):
            running = self.status == Status.running and cluster.status == Status.running
            if running and self in cluster._created and self.name in cluster.worker_spec.keys() - cluster.workers:
                return cluster
        return None

    async def terminate_nanny(self) -> None:
        """Ask the nanny to stop its worker and exit."""
        with suppress(Exception):  # it has exited
            await self._request(str(self.address), "terminate", reason="nanny-close")

    async def _terminate(self, address: str, reason: str) -> None:
        with suppress(Exception):  # the worker is restarting or has exited, or these handlers are blocked
            if self.address != address:
                await self._request(str(self.address), "close_gracefully", reason=reason)
            with suppress(CommClosedError):  # the worker may close its server before it has replied
                await self._request(address, "terminate", reason=reason)
            await asyncio.shield(self._exited)


class PythonWorkerWithoutMain(PythonWorker):
    """A PythonWorker for SubprocessCluster, which does not require an `if __name__ == "__main__"` guard."""

    imports_main = False


def _as_dict(config: object, name: str) -> dict[str, Any]:
    if not isinstance(config, Mapping | None):
        raise TypeError(f"{name} must be a dict, got {type(config).__name__}")
    return dict(config or {})


def as_json(value: object) -> Any:
    """Convert the other types that a worker class's configuration can have."""
    if isinstance(value, enum.Enum):
        return value.value
    if isinstance(value, Mapping):
        return dict(value)
    if isinstance(value, os.PathLike):
        return os.fsdecode(value)
    raise TypeError(f"it contains a {type(value).__name__}; use strings, numbers, lists and dicts")
