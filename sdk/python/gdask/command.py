"""Locate the gdask executable."""

from __future__ import annotations

import os
import shutil
import sysconfig


def find() -> str:
    """Return the path of the gdask executable, trying GDASK_BIN, this Python environment, then PATH."""
    if named := os.environ.get("GDASK_BIN"):
        return named
    installed = os.path.join(sysconfig.get_path("scripts"), "gdask")
    if os.access(installed, os.X_OK):
        return installed
    if found := shutil.which("gdask"):
        return found
    raise FileNotFoundError(
        "gdask executable not found in this Python environment or on PATH; reinstall gdask, or set GDASK_BIN to its path"
    )
