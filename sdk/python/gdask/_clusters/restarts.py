"""Let restarted workers follow the program's environment variables and working directory.

In Dask's LocalCluster they do so because the nannies run in the program. Here the nannies run in gdask commands.
"""

from __future__ import annotations

from typing import Any

import distributed

from gdask._clusters import programinfo
from gdask._clusters.childprocess import ChildProcess


def before_restart(cluster: Any) -> None:
    """Tell the commands of gdask's LocalCluster what the program has changed. Other clusters ignore that, as in Dask."""
    if not (isinstance(cluster, distributed.LocalCluster) and hasattr(cluster, "_gdask_plan")):
        return

    for server in (cluster.scheduler, *cluster._created):
        if isinstance(process := getattr(server, "process", None), ChildProcess):
            process.share_changes(fixed=getattr(server, "env", ()))  # `gdask worker` cannot tell them from the program's

    if pool := getattr(cluster, "_worker_pool", None):
        pool.launch = pool.launch._replace(surroundings=programinfo.surroundings())


def cluster_of(client: distributed.Client) -> Any:
    """Return this program's cluster to which a client is connected, even if the client was given only its address."""
    address = getattr(client.scheduler, "address", "")
    return client.cluster or next((each for each in list(distributed.SpecCluster._instances) if each.scheduler_address == address), None)
