"""gdask for Python: Dask's clients and collections with gdask's scheduler and workers.

Programs that import `Client`, `LocalCluster` or `SubprocessCluster` from here, and not from `dask.distributed`, need no other change.
After `gdask.patch_dask()`, programs need no change at all.
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any

from gdask.generated import SearchPath

if TYPE_CHECKING:
    from gdask.client import Client
    from gdask.localcluster import LocalCluster
    from gdask.patch import patch_dask, unpatch_dask
    from gdask.scheduler import Scheduler
    from gdask.sshcluster import SSHCluster
    from gdask.subprocesscluster import SubprocessCluster

__all__ = ["Client", "LocalCluster", "SSHCluster", "Scheduler", "SubprocessCluster", "patch_dask", "unpatch_dask"]

__path__ = SearchPath(__path__)

# Where the names are. Each module is imported when somebody wants a name of it. For Dask reads its settings when it is imported, so
# programs may have to change variables of the environment first. And plugins that import gdask.plugin.v1 need no Dask.
_MODULES = {
    "Client": "gdask.client",
    "LocalCluster": "gdask.localcluster",
    "SSHCluster": "gdask.sshcluster",
    "Scheduler": "gdask.scheduler",
    "SubprocessCluster": "gdask.subprocesscluster",
    "patch_dask": "gdask.patch",
    "unpatch_dask": "gdask.patch",
}


def __getattr__(name: str) -> Any:
    if name == "__version__":
        value = _version()
    elif name in _MODULES:
        value = getattr(importlib.import_module(_MODULES[name]), name)
    else:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    globals()[name] = value
    return value


def _version() -> str:
    from importlib import metadata

    try:
        return metadata.version("gdask")
    except metadata.PackageNotFoundError:  # in a clone
        return "0+unknown"


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
