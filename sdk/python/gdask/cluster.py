"""A cluster that one of gdask's own cluster managers starts."""

from __future__ import annotations

import abc
from typing import Any

from gdask import command, tracebacks
from gdask._clusterbase import ClusterWithScheduler


class _WithPools(abc.ABCMeta):
    """Makes `isinstance(x, Cluster)` true for a LocalCluster or SubprocessCluster that has pools, since it works like one."""

    def __instancecheck__(cls, instance: Any) -> bool:
        has_pools = isinstance(instance, ClusterWithScheduler) and instance._pools is not None
        return (cls is Cluster and has_pools) or super().__instancecheck__(instance)


class Cluster(ClusterWithScheduler, metaclass=_WithPools):
    """Run a scheduler on this machine, and start workers with one of gdask's cluster managers.

    >>> with Cluster("ssh", hosts=["node1", "node2"], send="environment") as cluster, Client(cluster) as client:
    ...     client.submit(sum, [1, 2]).result()

    `manager` is "ssh", "slurm", "slurm-allocation", "kubernetes", "local" or the name of a plugin. By default,
    gdask's configuration selects it. These keyword arguments apply to every manager:

    - Workers: `n_workers`, `threads_per_worker`, `memory_limit`, `resources`, `adapt`, `pools`, `time_limit`, `lifetime`,
      `lifetime_stagger`, `lifetime_restart`, `death_timeout`, `processes`, `local_directory`
    - Their software: `send`, `worker_class`, `worker_config`, `runtimes`, `preload`, `env`, `plugin_dir`
    - Network: `host`, `interface`, `scheduler_port`, `contact_address`, `protocol`, `security`, `dashboard_address`
    - Others: `config` (the path of a gdask configuration file), `admission`, `name`, `idle_timeout`, `log_level`

    All other keywords, and the entries of `manager_config`, are the manager's own configuration,
    such as `hosts` for SSH and `partition` for Slurm.

    The constructor returns when every worker has joined or is waiting in a queue. The jobs are
    cancelled when the cluster closes or this process exits for any reason.
    """

    def __init__(self, manager: str | None = None, *, asynchronous: bool = False, loop: Any = None, **keywords: Any) -> None:
        command.check_platform("gdask.Cluster")
        self.manager = manager
        with tracebacks.shortened:
            self._start_pools({**keywords, "asynchronous": asynchronous, "loop": loop})

    def __repr__(self) -> str:
        text = str(super().__repr__())
        return text.replace("(", f"({self.manager!r}, ", 1) if self.manager else text
