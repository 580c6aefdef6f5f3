"""Run Dask clients and collections on gdask's scheduler and workers.

Import `Client`, `LocalCluster` or `SubprocessCluster` from this package instead of
`dask.distributed`; no other change is needed. Alternatively, call `gdask.patch_dask()` and keep the
existing imports.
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

# Maps each public name to the module that defines it. Modules are imported lazily for
# two reasons: Dask reads its configuration at import time, so a program may need to set
# environment variables first, and plugins that import gdask.plugin.v1 do not need Dask.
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
    except metadata.PackageNotFoundError:  # running from a source checkout
        return "0+unknown"


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
