"""Let dask-jobqueue jobs on other machines connect to a gdask scheduler."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from typing import Any

import dask.config
from distributed.deploy.spec import SpecCluster

from gdask._clusters import configuration, security


def prepare(cluster: SpecCluster | None, options: Mapping[str, Any]) -> dict[str, Any]:
    """Return scheduler options adjusted for a dask-jobqueue cluster.

    Options for other clusters are returned unchanged. As in Dask, the scheduler listens on all
    interfaces unless the options specify a host or an interface. Jobs, none of which has started
    yet, receive their certificates in files that only the current user can read. The files are
    deleted with the cluster object.
    """
    jobqueue = sys.modules.get("dask_jobqueue")
    if not jobqueue or not isinstance(cluster, jobqueue.JobQueueCluster):
        return dict(options)

    if options.get("worker_class") != "dask" and (selected := configuration.class_of_run() or configuration.class_for_dask({})):
        raise TypeError(
            f"dask-jobqueue starts Dask workers, but gdask's configuration selects worker class {selected}; "
            'use gdask.Cluster("slurm"), or pass scheduler_options={"worker_class": "dask"} to run without that class')

    host = options.get("host")
    interface = options.get("interface")
    protocol = options.get("protocol")
    if not host and not interface:
        host = "0.0.0.0"
    options = {**options, "host": host}

    if given := cluster._job_kwargs["security"]:  # configured by the user
        if not given.require_encryption:
            _enable_token(cluster)
        return options

    chosen = security.for_cluster(None, host, interface, protocol)
    if not chosen.require_encryption:
        _enable_token(cluster)
        return options

    if not cluster.shared_temp_directory:
        cluster.shared_temp_directory = _shared_directory()
    cluster.security = chosen
    cluster._job_kwargs.update(security=cluster._get_worker_security(chosen), protocol="tls://")
    return {**options, "security": chosen, "protocol": "tls://"}


def _enable_token(cluster: Any) -> None:
    """Load gdask_token in the jobs, unless they use another Python, which may not have it."""
    keywords = cluster._job_kwargs
    section = keywords.get("config_name") or cluster.job_cls.default_config_name()
    if (keywords.get("python") or dask.config.get(f"jobqueue.{section}.python", None)) in (None, sys.executable):
        keywords["python"] = f"{sys.executable} -m gdask_token"  # unlike --preload, this keeps the configured preloads


def _shared_directory() -> str:
    """Return a directory under the user's home, which the nodes of a batch cluster usually share."""
    cache = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
    path = os.path.join(cache, "gdask", "certificates")
    os.makedirs(path, mode=0o700, exist_ok=True)
    return path
