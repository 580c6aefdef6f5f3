"""Access to workers that run as threads in this process."""

from __future__ import annotations

from collections import ChainMap
from collections.abc import Mapping
from typing import Any

import distributed


class WorkersHere:
    """Present all in-process workers of a cluster as the local worker of a `distributed.Client`.

    The client then gathers and scatters objects by reference. This avoids a copy, and supports
    objects that cannot be copied, such as locks and open files.
    """

    def __init__(self, workers: list[distributed.Worker]) -> None:
        self._emptiest = min(workers, key=lambda worker: len(worker.data))
        self.address: str = self._emptiest.address
        self.data: Mapping[Any, Any] = ChainMap(*(worker.data for worker in workers))

    def update_data(self, data: dict[Any, object]) -> Any:
        """Store the data on the worker that holds the fewest keys."""
        return self._emptiest.update_data(data=data)


def find(cluster: Any) -> WorkersHere | None:
    """Return a cluster's running in-process workers, or None if there are none."""
    if getattr(cluster, "processes", True):
        return None
    workers = [w for w in cluster.workers.values() if isinstance(w, distributed.Worker) and w.status == distributed.core.Status.running]
    return WorkersHere(workers) if workers else None
