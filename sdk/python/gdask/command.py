"""Locate the gdask executable."""

from __future__ import annotations

import os
import shutil
import sys
import sysconfig
from collections.abc import Iterator

_NAME = "gdask.exe" if os.name == "nt" else "gdask"
_ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))  # the directory that contains the package


def find() -> str:
    """Return the path of the gdask executable: GDASK_BIN, the one installed with this package, or one on PATH."""
    if named := os.environ.get("GDASK_BIN"):
        return named
    installed = (path for path in _installed() if os.path.isfile(path) and os.access(path, os.X_OK))
    if found := next(installed, None) or shutil.which("gdask"):
        return found

    raise FileNotFoundError(
        f"gdask executable not found with the package in {_ROOT} or on PATH; set GDASK_BIN to its path, or reinstall gdask "
        "(with `pip install --target`, add --upgrade)"
    )


def _installed() -> Iterator[str]:
    """Yield the places where installers put the executable, the most specific first."""
    from importlib import metadata

    yield os.path.join(_ROOT, "bin", _NAME)  # pip install --target, whose list of files has the wrong path
    for where in ([_ROOT], sys.path):  # an editable install has its list of files apart from the package
        for distribution in metadata.distributions(name="gdask", path=where):
            yield from (os.path.normpath(str(file.locate())) for file in distribution.files or () if file.name == _NAME)
    for scheme in (sysconfig.get_default_scheme(), sysconfig.get_preferred_scheme("user")):  # some installers keep no list
        yield os.path.join(sysconfig.get_path("scripts", scheme), _NAME)


def is_windows() -> bool:
    """Return whether this is Windows, which lacks the Unix calls that gdask's own cluster processes need."""
    return not hasattr(os, "register_at_fork")


def check_platform(what: str) -> None:
    """Raise NotImplementedError on Windows, where this package cannot start a cluster's processes."""
    if is_windows():
        raise NotImplementedError(
            f"{what} needs Linux or macOS; on Windows, connect to a running cluster with gdask.Client(address), "
            "run the program in WSL, or use gdask.LocalCluster, which starts Dask's scheduler and workers there")
